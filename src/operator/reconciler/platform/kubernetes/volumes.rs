//! The size and binding of a PVC, and whether it can be expanded.

use std::collections::{BTreeMap, BTreeSet};

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::ResourceExt;
use kube::api::ObjectMeta;
use kvorum_api::{KvorumCluster, KvorumClusterSpec};
use kvorum_planner::names::{CLUSTER_LABEL, MemberName, PREDECESSOR_CLAIM, RELEASE_LABEL};
use kvorum_planner::observed::Growth;
use kvorum_planner::validate::bytes;

use crate::objects::{is_quota_outdated, parse_annotations};

/// The PVC conditions that report a failed expansion.
const RESIZE_FAILED: &[&str] = &["ControllerResizeError", "NodeResizeError"];

/// A driver with online expansion resizes the file system at the kubelet's next sync.
const ONLINE_RESIZE_TIME: SignedDuration = SignedDuration::from_mins(2);

/// The start of every [`expansion_name`].
pub(super) const EXPANSION: &str = "size of PVC";

pub(super) type Claims<'a> = BTreeMap<&'a MemberName, &'a PersistentVolumeClaim>;

/// The StorageClasses of the PVCs that are too small or cannot be bound.
#[derive(Clone, Debug, Default)]
pub(super) struct Classes {
    pub(super) found: BTreeMap<String, StorageClass>,
    /// StorageClasses that a PVC names but that do not exist.
    pub(super) missing: BTreeSet<String>,
    /// The API server's errors, by [`expansion_name`].
    pub(super) rejected_sizes: BTreeMap<String, String>,
    /// Why StorageClasses could not be read.
    pub(super) forbidden: Option<String>,
}

/// Returns the PVCs that are not retired.
pub(super) fn in_use(claims: &BTreeMap<MemberName, PersistentVolumeClaim>) -> Claims<'_> {
    let is_in_use = |claim: &PersistentVolumeClaim| {
        parse_annotations(claim.annotations())
            .is_ok_and(|annotations| annotations.is_none_or(|annotations| !annotations.retired))
    };
    claims.iter().filter(|(_, claim)| is_in_use(claim)).collect()
}

/// Returns whether the PVC has or had a volume.
pub(super) fn was_bound(claim: &PersistentVolumeClaim) -> bool {
    let volume = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_deref());
    let phase = claim.status.as_ref().and_then(|status| status.phase.as_deref());
    volume.is_some_and(|name| !name.is_empty()) || matches!(phase, Some("Bound" | "Lost"))
}

pub(super) fn class_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    claim.spec.as_ref()?.storage_class_name.as_deref().filter(|class| !class.is_empty())
}

pub(super) fn requested(claim: &PersistentVolumeClaim) -> Option<f64> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    bytes(&requests.get("storage")?.0)
}

/// Returns the capacity, or the request of an unbound PVC.
pub(super) fn size(claim: &PersistentVolumeClaim) -> Option<f64> {
    capacity(claim).or_else(|| requested(claim))
}

pub(super) fn capacity(claim: &PersistentVolumeClaim) -> Option<f64> {
    bytes(&claim.status.as_ref()?.capacity.as_ref()?.get("storage")?.0)
}

/// Returns whether a restart would raise the member's space quota. Capacity beyond the spec is ignored, so
/// binding an oversized volume restarts nothing.
pub(super) fn needs_larger_quota(pod: &Pod, claim: &PersistentVolumeClaim, spec: &KvorumClusterSpec) -> bool {
    let sizes = capacity(claim).zip(bytes(&spec.storage.size));
    sizes.is_some_and(|(capacity, desired)| {
        spec.storage.quota.is_none() && is_quota_outdated(pod, &spec.pod.extra_args, capacity.min(desired))
    })
}

/// Returns whether a bound PVC requests more than its capacity.
pub(super) fn is_expanding(claim: &PersistentVolumeClaim) -> bool {
    capacity(claim).zip(requested(claim)).is_some_and(|(capacity, requested)| requested - capacity >= 1.0)
}

/// Compares the capacity, because a volume may be larger than its request.
pub(super) fn is_smaller(claim: &PersistentVolumeClaim, spec: &KvorumClusterSpec) -> bool {
    size(claim).zip(bytes(&spec.storage.size)).is_some_and(|(size, wanted)| wanted - size >= 1.0)
}

/// Names the request to expand a PVC, for messages and as the key of its rejection.
pub(super) fn expansion_name(claim: &str, size: &str) -> String {
    format!("{EXPANSION} {claim} to {size}")
}

/// Returns the state of the PVC's expansion, or `None` if it is large enough.
pub(super) fn growth(
    classes: &Classes,
    claim: &PersistentVolumeClaim,
    spec: &KvorumClusterSpec,
) -> Option<Growth> {
    if !is_smaller(claim, spec) {
        return None;
    }
    if let Some(message) = classes.rejected_sizes.get(&expansion_name(&claim.name_any(), &spec.storage.size))
    {
        return Some(Growth::Refused(message.clone()));
    }
    if capacity(claim).is_none() {
        return Some(Growth::Refused("the PVC cannot be expanded until it is bound".to_owned()));
    }
    if !request_differs(claim, spec)
        && let Some(message) = expansion_error(claim)
    {
        return Some(Growth::Refused(message));
    }
    let Some(class) = class_of(claim) else {
        return Some(Growth::Refused("the PVC cannot be expanded because it has no StorageClass".to_owned()));
    };
    let allows_expansion =
        classes.found.get(class).is_some_and(|class| class.allow_volume_expansion == Some(true));
    match &classes.forbidden {
        Some(message) if !classes.found.contains_key(class) => Some(Growth::Refused(message.clone())),
        _ if allows_expansion => Some(Growth::Growing),
        _ => Some(Growth::Refused(format!("StorageClass {class} does not allow volume expansion"))),
    }
}

/// Returns whether the PVC's request must be updated.
pub(super) fn needs_expansion(
    classes: &Classes,
    claim: &PersistentVolumeClaim,
    spec: &KvorumClusterSpec,
) -> bool {
    request_differs(claim, spec) && growth(classes, claim, spec) == Some(Growth::Growing)
}

/// A larger request counts too: lowering it retries an expansion that the provisioner could not satisfy.
fn request_differs(claim: &PersistentVolumeClaim, spec: &KvorumClusterSpec) -> bool {
    requested(claim)
        .zip(bytes(&spec.storage.size))
        .is_some_and(|(requested, wanted)| (requested - wanted).abs() >= 1.0)
}

/// Returns the provisioner's error, such as an exceeded quota. The provisioner keeps retrying at long intervals.
fn expansion_error(claim: &PersistentVolumeClaim) -> Option<String> {
    let mut conditions = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let failed =
        conditions.find(|found| RESIZE_FAILED.contains(&found.type_.as_str()) && found.status == "True")?;
    Some(failed.message.clone().unwrap_or_else(|| failed.type_.clone()))
}

/// Returns whether an unlabeled PVC has contents, and nothing shows that it belongs to another application.
pub(super) fn may_hold_member(claim: &PersistentVolumeClaim) -> bool {
    let has_contents = was_bound(claim) || claim.spec.as_ref().is_some_and(|spec| spec.data_source.is_some());
    let has_app = ["app", "app.kubernetes.io/name"].iter().any(|label| claim.labels().contains_key(*label));
    has_contents && !has_app && claim.owner_references().is_empty()
}

/// Returns whether the PVC is the one that [`PREDECESSOR_CLAIM`] names, or has the data of the same release under another name.
///
/// A release can use a chart twice, under different aliases. So a PVC of another alias does not count if its cluster is
/// one of `clusters` that was there first. A newer one is a reverted rename, which is about to delete this cluster.
pub(super) fn is_predecessor(
    claim: &impl ResourceExt,
    cluster: &KvorumCluster,
    clusters: &[ObjectMeta],
) -> bool {
    if claim.meta().deletion_timestamp.is_some() {
        return false;
    }
    let Some(owner) = claim.labels().get(CLUSTER_LABEL) else {
        return cluster.annotations().get(PREDECESSOR_CLAIM) == Some(&claim.name_any());
    };
    let labels = [&cluster.spec.storage.labels, claim.labels()];
    let [Some((release, path)), Some((old_release, old_path))] =
        labels.map(|labels| labels.get(RELEASE_LABEL)?.split_once('.'))
    else {
        return false;
    };
    let annotations = parse_annotations(claim.annotations()).ok().flatten();
    let has_data =
        annotations.is_some_and(|annotations| annotations.cluster_id.is_some() && !annotations.retired);
    let is_sibling = |other: &ObjectMeta| {
        other.name.as_ref() == Some(owner)
            && other.deletion_timestamp.is_none()
            && other.creation_timestamp <= cluster.metadata.creation_timestamp
    };
    has_data
        && *owner != cluster.name_any()
        && release == old_release
        && (path == old_path || !clusters.iter().any(is_sibling))
}

/// The state of an expansion whose file system the kubelet has not resized under a running Pod.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum OfflineResize {
    NeedsRestart,
    /// The Pod is newer than the expansion, so another restart would not help.
    RestartFailed,
}

pub(super) fn offline_resize(
    claim: &PersistentVolumeClaim,
    pod: &Pod,
    now: Timestamp,
) -> Option<OfflineResize> {
    let mut conditions = claim.status.as_ref()?.conditions.iter().flatten();
    let pending =
        conditions.find(|found| found.type_ == "FileSystemResizePending" && found.status == "True")?;
    let since = pending
        .last_transition_time
        .as_ref()
        .map(|time| time.0)
        .filter(|time| now.duration_since(*time) >= ONLINE_RESIZE_TIME)?;
    match pod.creation_timestamp()?.0 <= since {
        true => Some(OfflineResize::NeedsRestart),
        false => {
            kvorum_planner::pod_status::condition(pod, "Ready", true).map(|_| OfflineResize::RestartFailed)
        }
    }
}
