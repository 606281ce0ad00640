//! The archiver's Pod. It runs for months, so it must neither hold up a drain nor stay on a lost node.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Pod, PodAffinityTerm, Toleration};
use kube::{Resource, ResourceExt};
use kvorum_api::{HelperPodSettings, KvorumBackupSchedule, KvorumCluster, PodSettings};
use kvorum_planner::backup::archive;
use kvorum_planner::helper::short_hash;

use super::backup::{access, pinned_image, with_owner};
use super::helper::{Helper, Scratch, VOLUME_LABEL};
use super::metadata::SAFE_TO_EVICT;
use super::{Image, USER, container_security_context, match_labels, pod_security_context};

/// The label with a hash of the Pod's name, by which its replacement avoids it.
const ID_LABEL: &str = "kvorum.dev/archiver";

/// By default, Kubernetes tolerates these taints for five minutes.
const LOST_NODE_TAINTS: [&str; 2] = ["node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready"];
const LOST_NODE_SECONDS: i64 = 5;

/// Builds the archiver's Pod. Returns `None` without `spec.archive`, or if the cluster has no status yet.
pub(crate) fn archiver_pod(
    schedule: &KvorumBackupSchedule,
    cluster: &KvorumCluster,
    image: &Image,
    now: Timestamp,
) -> Option<Pod> {
    let spec = &schedule.spec;
    let args = vec![
        "backup".to_owned(),
        "archive".to_owned(),
        format!("--schedule={}", schedule.name_any()),
        format!("--flush-interval={}s", spec.archive.as_ref()?.flush_interval_seconds),
    ];
    let name = archive::pod_name(schedule, now);
    let helper = Helper {
        name: name.clone(),
        namespace: &schedule.namespace()?,
        cluster: &spec.cluster_name,
        cluster_spec: &cluster.spec,
        component: "archiver",
        owner: schedule.controller_owner_ref(&())?,
        settings: &settings(&spec.pod, &cluster.spec.pod),
        image: &pinned_image(cluster, image),
        args,
        access: access(cluster, &spec.backup_spec())?,
        restart_policy: "Always",
        scratch: scratch(&cluster.spec.pod),
        serves_status: true,
    };
    let mut pod = with_owner(helper.pod(), &spec.cluster_name);
    pod.labels_mut().insert(ID_LABEL.to_owned(), short_hash(&name));
    Some(pod)
}

/// Keeps a new archiver off the nodes of the `lost` ones, which the scheduler may still consider healthy.
///
/// The rule refers to the Pods, so it ends when a node returns and removes its Pod. It is not part of the spec hash.
pub(crate) fn avoid_lost(pod: &mut Pod, lost: &[String]) {
    let Some(spec) = pod.spec.as_mut().filter(|_| !lost.is_empty()) else { return };
    let affinity = spec.affinity.get_or_insert_default();
    // The other users of the store's PVC are on the lost node. Kubernetes decides whether the volume can move.
    let joins_volume = |term: &PodAffinityTerm| {
        let labels = term.label_selector.as_ref().and_then(|selector| selector.match_labels.as_ref());
        labels.is_some_and(|labels| labels.contains_key(VOLUME_LABEL))
    };
    affinity.pod_affinity.take_if(|affinity| {
        affinity.required_during_scheduling_ignored_during_execution.iter().flatten().any(joins_volume)
    });
    let terms = lost.iter().map(|name| PodAffinityTerm {
        label_selector: Some(match_labels(&[(ID_LABEL, &short_hash(name))])),
        topology_key: "kubernetes.io/hostname".to_owned(),
        ..PodAffinityTerm::default()
    });
    let anti_affinity = affinity.pod_anti_affinity.get_or_insert_default();
    anti_affinity.required_during_scheduling_ignored_during_execution.get_or_insert_default().extend(terms);
}

/// Adds the archiver's defaults to the schedule's settings, which take precedence.
fn settings(own: &HelperPodSettings, members: &PodSettings) -> HelperPodSettings {
    let mut settings = own.clone();
    settings.annotations.entry(SAFE_TO_EVICT.to_owned()).or_insert_with(|| "true".to_owned());
    // This moves a Pod whose silence proves nothing, because the operator has never reached it.
    let is_set =
        |taint: &str| own.tolerations.iter().any(|toleration| toleration.key.as_deref() == Some(taint));
    let brief = LOST_NODE_TAINTS.into_iter().filter(|taint| !is_set(taint)).map(|taint| Toleration {
        key: Some(taint.to_owned()),
        operator: Some("Exists".to_owned()),
        effect: Some("NoExecute".to_owned()),
        toleration_seconds: Some(LOST_NODE_SECONDS),
        ..Toleration::default()
    });
    // The first toleration that matches a taint applies.
    let others = if own.tolerations.is_empty() { &members.tolerations } else { &own.tolerations };
    settings.tolerations = brief.chain(others.iter().cloned()).collect();
    settings
}

/// `kubectl drain` refuses a Pod with an emptyDir, so base backups use the image's `/tmp` if they can. Only the image's
/// own user may write there.
fn scratch(members: &PodSettings) -> Scratch {
    let explicit =
        members.container_security_context.as_ref().and_then(|context| context.read_only_root_filesystem);
    let user = container_security_context(members).run_as_user.or(pod_security_context(members).run_as_user);
    if explicit != Some(true) && user == Some(USER) { Scratch::Container } else { Scratch::EmptyDir }
}
