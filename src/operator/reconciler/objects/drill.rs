//! The Pod of a restore drill. `kvorumctl` starts the throwaway member in its own container, without a port.

use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use kvorum_api::{HelperPodSettings, KvorumBackupSchedule, KvorumCluster};
use kvorum_planner::backup::drill::{COMPONENT, DrillStart, archive_wait_seconds};

use super::Image;
use super::access::{Credential, cluster_access};
use super::backup::pinned_image;
use super::helper::{Helper, Scratch};
use super::store::{identity_access, store_access};

/// Builds what all attempts have in common. Returns `None` without `spec.drill`, or if the cluster has no status yet.
pub(crate) fn drill_pod(
    schedule: &KvorumBackupSchedule,
    cluster: &KvorumCluster,
    image: &Image,
) -> Option<Pod> {
    let (spec, namespace) = (&schedule.spec, schedule.namespace()?);
    let drill = spec.drill.as_ref()?;
    let mut args =
        vec!["backup".to_owned(), "drill".to_owned(), format!("--schedule={}", schedule.name_any())];
    args.extend(archive_wait_seconds(spec).map(|seconds| format!("--archive-wait={seconds}s")));
    args.extend((!drill.check_archive).then(|| "--skip-archive-check".to_owned()));
    // The limits in `spec.pod` are for `kvorumctl` alone, and too low for a member.
    let resources = drill.resources.clone().or_else(|| cluster.spec.pod.resources.clone());
    let status = cluster.status.as_ref()?;
    let access = cluster_access(&spec.cluster_name, &namespace, &cluster.spec, status, Credential::Backup);
    let helper = Helper {
        name: String::new(),
        namespace: &namespace,
        cluster: &spec.cluster_name,
        cluster_spec: &cluster.spec,
        component: COMPONENT,
        owner: schedule.controller_owner_ref(&())?,
        settings: &HelperPodSettings { resources, ..spec.pod.clone() },
        image: &pinned_image(cluster, image),
        args,
        access: access
            .and(store_access(&spec.store, true))
            .and(identity_access(spec.store.identity_secret())),
        restart_policy: "Never",
        scratch: Scratch::EmptyDir,
        serves_status: false,
    };
    Some(helper.pod())
}

/// Adds what differs between attempts. It is not part of the spec hash.
pub(crate) fn drill_attempt(mut pod: Pod, start: &DrillStart) -> Pod {
    pod.metadata.name = Some(start.pod_name.clone());
    if let Some(container) = pod.spec.as_mut().and_then(|spec| spec.containers.first_mut()) {
        let flag = start.min_revision.map(|revision| format!("--min-revision={revision}"));
        container.args.get_or_insert_default().extend(flag);
    }
    pod
}
