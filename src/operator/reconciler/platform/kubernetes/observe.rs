//! Converts a cluster's Kubernetes objects to the planner's input.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use kube::core::ObjectMeta;
use kvorum_planner::names::{
    CHART, CLIENT_PORT, CUT_OVER, DISCOVERY_PORT, MemberName, REPLACE, RESTART, discovery_name,
};
use kvorum_planner::observed::{
    Claim, Confirmed, Growth, Identity, Member, MemberPod, Observed, PodState, Registry, Service, Volume,
    VolumeAnnotations, VolumeState,
};
use kvorum_planner::pod_status::{self, ContainerState};
use kvorum_planner::settings::Settings;
use kvorum_planner::validate::bytes;

use super::volumes::OfflineResize;
use super::{Found, causes, orphan, sidecars, volumes};
use crate::objects::data::is_ephemeral;
use crate::objects::{
    CLUSTER_LABEL, DISCOVERY, HOLDS, MEMBER, REQUESTED_CLASS, SETTINGS, addressing, left_service_at,
    parse_annotations,
};
use crate::platform::{PlatformError, last_error};

/// A Pod that its node rejects is not recreated before this age.
const REJECTION_BACKOFF: SignedDuration = SignedDuration::from_secs(10);

/// Returns everything except the members' responses.
pub(super) fn observed(found: &Found) -> Result<Observed, PlatformError> {
    let cluster = &found.cluster;
    let identity = Identity {
        name: cluster.name_any(),
        namespace: cluster.namespace().unwrap_or_default(),
        uid: cluster.uid().unwrap_or_default(),
    };
    let pods =
        found.pods.iter().map(|(name, pod)| (name.clone(), member_pod(found, name, pod, &identity.uid)));
    let pods = BTreeMap::from_iter(pods);
    let volumes = volumes_of(found, &pods)?;
    Ok(Observed {
        generation: cluster.metadata.generation.unwrap_or_default(),
        spec: cluster.spec.clone(),
        deleting: cluster.metadata.deletion_timestamp.is_some(),
        orphaning: orphan::is_orphaning(found),
        last_status: cluster.status.clone().unwrap_or_default(),
        now: found.now,
        addressing: addressing(&identity.name, &identity.namespace),
        members: Member::join(pods, volumes),
        nodes: found.topology.nodes.clone(),
        nodes_error: found.topology.forbidden.clone().or_else(|| found.classes.forbidden.clone()),
        refused: found.refused.clone(),
        declared_storage: found.declared_storage,
        claim_sizes: found.claim_sizes,
        replace_annotation: cluster.annotations().get(REPLACE).map(|member| member.trim().to_owned()),
        restart: restart_value(&cluster.metadata).cloned(),
        is_cut_over: cluster.annotations().get(CUT_OVER).is_some_and(|value| value == "true"),
        is_from_subchart: cluster.annotations().contains_key(CHART),
        is_from_export: cluster.labels().contains_key("velero.io/restore-name"),
        registry: registry(found),
        confirmed: Confirmed::read(cluster.annotations()),
        cluster: identity,
        ..Observed::empty()
    })
}

/// A discovery Service without its Pod counts as terminated.
fn registry(found: &Found) -> Registry {
    let owner = found.cluster.uid().unwrap_or_default();
    let pod = found.discovery.as_ref().map(|pod| {
        let described = pod_at(found.now, pod, &owner);
        let host = described.client_url.as_deref().and_then(|url| Some(url.rsplit_once(':')?.0));
        Service {
            settings: described.settings,
            client_url: host.map(|host| format!("{host}:{DISCOVERY_PORT}")),
            state: described.state,
        }
    });
    let has_service = found.services.contains_key(&discovery_name(&found.cluster.name_any()));
    Registry { service: pod.or_else(|| has_service.then(Service::without_pod)), token: None }
}

/// An `emptyDir` counts as gone as soon as its Pod stops, because no container can start on it again.
fn volumes_of(
    found: &Found,
    pods: &BTreeMap<MemberName, MemberPod>,
) -> Result<BTreeMap<MemberName, Volume>, PlatformError> {
    let mut volumes = BTreeMap::new();
    for (name, claim) in &found.claims {
        volumes.insert(name.clone(), volume(found, name, claim)?);
    }
    for ((name, pod), described) in found.pods.iter().zip(pods.values()) {
        if is_ephemeral(pod) && !described.state.is_stopping() && !described.state.is_terminated() {
            let usable = Volume::usable(record("Pod", pod)?);
            let (node, persistent_volume) = (described.node.clone(), pod.uid());
            volumes.insert(name.clone(), Volume { is_ephemeral: true, node, persistent_volume, ..usable });
        }
    }
    Ok(volumes)
}

fn record(kind: &str, holder: &impl ResourceExt) -> Result<Option<VolumeAnnotations>, PlatformError> {
    parse_annotations(holder.annotations()).map_err(|error| {
        PlatformError::new(format!("read annotations of {kind} {}", holder.name_any()), error)
    })
}

fn volume(found: &Found, name: &MemberName, claim: &PersistentVolumeClaim) -> Result<Volume, PlatformError> {
    let annotations = record("PVC", claim)?;
    // Kubernetes never binds a PVC again after its volume was deleted.
    let is_lost = claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Lost");
    let state = match claim.metadata.deletion_timestamp.is_some() {
        true => VolumeState::Terminating,
        false if is_lost => VolumeState::Lost,
        false => VolumeState::Usable,
    };
    let resize = found.pods.get(name).and_then(|pod| volumes::offline_resize(claim, pod, found.now));
    let smaller = match volumes::growth(&found.classes, claim, &found.grown_spec) {
        Some(Growth::Growing) if resize == Some(OfflineResize::RestartFailed) => Some(Growth::Refused(
            "a restart of the Pod has not resized its file system; see the PVC's events".to_owned(),
        )),
        growth => growth,
    };
    let is_in_use = annotations.as_ref().is_some_and(|annotations| !annotations.retired);
    Ok(Volume {
        state,
        is_ephemeral: false,
        // A retired volume is not expanded.
        smaller: if is_in_use { smaller } else { None },
        node: found.topology.bound.get(name).cloned(),
        persistent_volume: claim.spec.as_ref().and_then(|spec| spec.volume_name.clone()),
        claim: Some(Claim {
            class: volumes::class_of(claim).map(ToOwned::to_owned),
            requested_bytes: volumes::requested(claim)
                .or_else(|| bytes(&found.grown_spec.storage.size))
                .unwrap_or_default() as u64,
            requested_class: claim.annotations().get(REQUESTED_CLASS).cloned(),
            ever_bound: volumes::was_bound(claim),
            capacity_bytes: volumes::capacity(claim).map(|size| size as u64),
            shrunk_to_bytes: claim
                .annotations()
                .get(crate::objects::SHRUNK_TO)
                .and_then(|size| Some(bytes(size)? as u64)),
        }),
        annotations,
    })
}

/// Describes a member's Pod, including the facts that depend on its PVC.
fn member_pod(found: &Found, name: &MemberName, pod: &Pod, owner: &str) -> MemberPod {
    let mut described = pod_at(found.now, pod, owner);
    let claim = found.claims.get(name);
    described.quota_outdated = claim.is_some_and(|claim| {
        volumes::needs_larger_quota(pod, claim, &found.grown_spec)
            || volumes::offline_resize(claim, pod, found.now) == Some(OfflineResize::NeedsRestart)
    });
    if described.state.is_starting()
        && described.node.is_none()
        && let Some(detail) = causes::unscheduled(pod, claim, &found.classes)
    {
        described.state = PodState::Starting { detail };
    }
    described
}

/// Returns the annotation [`RESTART`] of the resource or of a Pod. An empty value requests nothing.
pub(super) fn restart_value(metadata: &ObjectMeta) -> Option<&String> {
    metadata.annotations.as_ref()?.get(RESTART).filter(|value| !value.is_empty())
}

/// Returns the settings that the Pod was created with.
pub(super) fn settings_of(pod: &Pod) -> Settings {
    pod.annotations().get(SETTINGS).and_then(|text| Settings::parse(text).ok()).unwrap_or_default()
}

pub(super) fn describe_pod(pod: &Pod, owner: &str) -> MemberPod {
    let state = state(pod, owner);
    // A terminating member may still respond, and be gone a moment later.
    let is_queried = pod_status::phase(pod) == Some("Running") && !state.is_stopping();
    let is_active = !state.is_stopping() && !state.is_terminated();
    MemberPod {
        created: pod.creation_timestamp().map(|created| created.0),
        quota_outdated: false,
        has_default_compaction: (pod.spec.iter().flat_map(|spec| &spec.containers))
            .flat_map(|container| container.env.iter().flatten())
            .any(kvorum_planner::arguments::is_default_compaction),
        restart: restart_value(&pod.metadata).cloned(),
        sidecar_failure: if state == PodState::Running { sidecars::unready_sidecar(pod) } else { None },
        file_restore: if is_active { sidecars::file_restore(pod) } else { None },
        has_restarted: own_container(pod)
            .is_some_and(|container| pod_status::is_unready_since_restart(pod, container)),
        settings: settings_of(pod),
        is_inspect_only: pod.annotations().get(HOLDS).is_some_and(|holds| holds == "true"),
        client_url: if is_queried { pod_status::ip(pod).map(client_url) } else { None },
        ready: pod_status::condition(pod, "Ready", true).is_some(),
        left_service_at: left_service_at(pod),
        node: pod_status::node(pod).map(str::to_owned),
        state,
    }
}

/// A Pod that terminates at once was rejected by its node, for example under disk pressure. It counts as failing for a
/// while, because an immediate replacement would be rejected too.
fn pod_at(now: Timestamp, pod: &Pod, owner: &str) -> MemberPod {
    let described = describe_pod(pod, owner);
    let is_new =
        described.created.is_some_and(|created| now.duration_since(created).abs() < REJECTION_BACKOFF);
    let state = match described.state {
        PodState::Terminated { detail } if is_new => PodState::Failing { detail },
        state => state,
    };
    MemberPod { state, ..described }
}

fn client_url(address: &str) -> String {
    if address.contains(':') {
        format!("http://[{address}]:{CLIENT_PORT}")
    } else {
        format!("http://{address}:{CLIENT_PORT}")
    }
}

/// A terminating Pod counts as stopping until it is gone, even on a dead node. Only its node can confirm that it no longer
/// writes to its volume.
fn state(pod: &Pod, owner: &str) -> PodState {
    if pod_status::is_terminating(pod) || !belongs_to(pod, owner) {
        return PodState::Stopping;
    }
    let container = ContainerState::of(own_container(pod));
    match pod_status::phase(pod) {
        _ if pod_status::has_ended(pod) => PodState::Terminated { detail: describe_end(pod, container) },
        Some("Running") => running_state(pod, container),
        _ => sidecars::startup_state(pod).unwrap_or_else(|| pending_state(pod, container)),
    }
}

fn own_container(pod: &Pod) -> Option<&ContainerStatus> {
    pod_status::container(pod, &[MEMBER, DISCOVERY])
}

/// The Pod of an earlier resource with this name is about to be garbage-collected. A member's Pod without an owner is
/// adopted, because it was orphaned or restored from a backup.
pub(super) fn belongs_to(pod: &Pod, owner: &str) -> bool {
    let owners = pod.owner_references();
    let is_orphan = owners.is_empty() && pod.labels().contains_key(CLUSTER_LABEL);
    is_orphan || owners.iter().any(|reference| reference.uid == owner)
}

fn running_state(pod: &Pod, container: ContainerState<'_>) -> PodState {
    match container {
        ContainerState::Unknown => {
            PodState::Starting { detail: "the container has no status yet".to_owned() }
        }
        ContainerState::Running => PodState::Running,
        ContainerState::Exited(exit) => PodState::Failing { detail: describe_exit(pod, exit) },
        ContainerState::Waiting(waiting) => match waiting.crash() {
            Some(exit) => PodState::Failing { detail: describe_exit(pod, exit) },
            None => pending_state(pod, container),
        },
    }
}

fn pending_state(pod: &Pod, container: ContainerState<'_>) -> PodState {
    match container {
        ContainerState::Waiting(waiting) if waiting.is_stuck() => {
            PodState::Failing { detail: waiting.detail() }
        }
        ContainerState::Waiting(waiting) => PodState::Starting { detail: waiting.detail() },
        _ => PodState::Starting {
            detail: pod_status::scheduler_message(pod).unwrap_or("the Pod is not scheduled yet").to_owned(),
        },
    }
}

fn describe_end(pod: &Pod, container: ContainerState<'_>) -> String {
    let eviction = pod.status.as_ref().and_then(|status| status.message.as_ref().or(status.reason.as_ref()));
    match (eviction, container) {
        (Some(message), _) => message.clone(),
        (None, ContainerState::Exited(exit)) => describe_exit(pod, exit),
        (None, _) => "the Pod terminated".to_owned(),
    }
}

fn describe_exit(pod: &Pod, exit: &ContainerStateTerminated) -> String {
    if pod_status::is_oom_killed(exit) {
        return causes::oom_killed(pod);
    }
    let error = exit.message.as_deref().map(last_error).unwrap_or_default();
    format!("the container exited with code {}{error}", exit.exit_code)
}
