//! The Pods of a backup attempt and of an archiver.

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use kvorum_api::{BackupStore, KvorumBackup, KvorumBackupSchedule, KvorumCluster};
use kvorum_planner::backup::{archive, attempt};

use super::Image;
use super::access::{Access, Credential, cluster_access};
use super::helper::Helper;
use super::store::store_access;

/// Builds the Pod of the current attempt. Returns `None` if the cluster has no status yet.
pub(crate) fn backup_pod(backup: &KvorumBackup, cluster: &KvorumCluster, image: &Image) -> Option<Pod> {
    let spec = &backup.spec;
    let mut args = vec![
        "backup".to_owned(),
        "save".to_owned(),
        format!("--name={}", attempt::backup_id(backup)),
        format!("--id={}", backup.uid()?),
    ];
    args.extend(spec.schedule_name.as_ref().map(|name| format!("--schedule={name}")));
    if let Some(retention) = &spec.retention {
        args.extend(retention.keep_last.map(|count| format!("--keep-last={count}")));
        args.extend(retention.max_age.as_deref().map(|age| format!("--keep-within={}", go_duration(age))));
    }
    let helper = Helper {
        name: attempt::pod_name(backup),
        namespace: &backup.namespace()?,
        cluster: &spec.cluster_name,
        cluster_spec: &cluster.spec,
        component: "backup",
        owner: backup.controller_owner_ref(&())?,
        settings: &spec.pod,
        image: &pinned_image(cluster, image),
        args,
        access: access(cluster, &spec.store)?,
        restart_policy: "Never",
        serves_status: false,
    };
    Some(helper.pod())
}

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
    let helper = Helper {
        name: archive::pod_name(schedule, now),
        namespace: &schedule.namespace()?,
        cluster: &spec.cluster_name,
        cluster_spec: &cluster.spec,
        component: "archiver",
        owner: schedule.controller_owner_ref(&())?,
        settings: &spec.pod,
        image: &pinned_image(cluster, image),
        args,
        access: access(cluster, &spec.store)?,
        restart_policy: "Always",
        serves_status: true,
    };
    Some(helper.pod())
}

fn access(cluster: &KvorumCluster, store: &BackupStore) -> Option<Access> {
    let (name, namespace, status) = (cluster.name_any(), cluster.namespace()?, cluster.status.as_ref()?);
    Some(
        cluster_access(&name, &namespace, &cluster.spec, status, Credential::Backup)
            .and(store_access(store, false)),
    )
}

/// Prefers `status.image` to the operator's default, so that an operator upgrade does not restart the archiver.
fn pinned_image(cluster: &KvorumCluster, default: &Image) -> Image {
    let name = cluster.status.as_ref().and_then(|status| status.image.as_ref()).unwrap_or(&default.name);
    Image { name: name.clone(), pull_policy: default.pull_policy.clone() }
}

/// Converts days to hours, the largest unit of a duration flag.
fn go_duration(age: &str) -> String {
    match age.strip_suffix('d').and_then(|days| days.parse::<u32>().ok()) {
        Some(days) => format!("{}h", u64::from(days) * 24),
        None => age.to_owned(),
    }
}
