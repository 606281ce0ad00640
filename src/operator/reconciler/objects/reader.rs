//! The Pod that reads a schedule's store for the plugin. It has no credential for the cluster, and opens no port.

use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use kvorum_api::{KvorumBackupSchedule, KvorumCluster, KvorumClusterSpec};
use kvorum_planner::backup::encryption;
use kvorum_planner::backup::reader::{COMPONENT, LIFETIME, ReaderStart, SOCKET};

use super::Image;
use super::backup::pinned_image;
use super::helper::{Helper, Scratch};
use super::store::{identity_access, store_access};

pub(crate) fn reader_pod(
    schedule: &KvorumBackupSchedule,
    cluster: Option<&KvorumCluster>,
    image: &Image,
    start: &ReaderStart,
) -> Option<Pod> {
    let spec = &schedule.spec;
    let mut settings = spec.pod.clone();
    // The release that added encryption also added the command, and it reads the stores of earlier ones.
    if !cluster.is_some_and(encryption::is_supported_by) {
        settings.image.get_or_insert_with(|| image.name.clone());
    }
    let default_spec = KvorumClusterSpec::default();
    let helper = Helper {
        name: start.pod_name.clone(),
        namespace: &schedule.namespace()?,
        cluster: &spec.cluster_name,
        cluster_spec: cluster.map_or(&default_spec, |cluster| &cluster.spec),
        component: COMPONENT,
        owner: schedule.controller_owner_ref(&())?,
        settings: &settings,
        image: &cluster.map_or_else(|| image.clone(), |cluster| pinned_image(cluster, image)),
        args: vec![
            "backup".to_owned(),
            "serve-past".to_owned(),
            format!("--schedule={}", schedule.name_any()),
            format!("--socket={SOCKET}"),
        ],
        access: store_access(&spec.store, true).and(identity_access(start.identity_secret.as_deref())),
        restart_policy: "Never",
        scratch: Scratch::EmptyDir,
        serves_status: false,
    };
    let mut pod = helper.pod();
    // The kubelet enforces the limit while the operator is down.
    pod.spec.as_mut()?.active_deadline_seconds = Some(LIFETIME.as_secs());
    Some(pod)
}
