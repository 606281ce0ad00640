//! The Pod of a backup attempt.

use k8s_openapi::api::core::v1::{EnvVar, Pod};
use kube::{Resource, ResourceExt};
use kvorum_api::{
    BackupFormat, BackupRisk, KvorumBackup, KvorumBackupSchedule, KvorumBackupSpec, KvorumCluster,
    KvorumClusterSpec,
};
use kvorum_core::duration::GoDuration;
use kvorum_core::transfer::{
    ACCEPT_VARIABLE, ACKNOWLEDGED_VARIABLE, DECLARE_VARIABLE, FORMAT_VARIABLE, OWNER_VARIABLE, Risk,
};
use kvorum_planner::backup::{ClusterState, adoption, attempt, encryption, retention};
use kvorum_planner::import::role;
use kvorum_planner::names::CONFIRM;

use super::Image;
use super::access::{Access, Credential, cluster_access, variable};
use super::digest_key::digest_access;
use super::helper::{Helper, Scratch};
use super::store::{recipient_flags, store_access};

/// Builds the Pod of the current attempt. Returns `None` if it needs a cluster that is absent or has no status yet.
pub(crate) fn backup_pod(
    backup: &KvorumBackup,
    cluster: Option<&KvorumCluster>,
    image: &Image,
) -> Option<Pod> {
    let spec = &backup.spec;
    let mut args =
        vec!["backup".to_owned(), "save".to_owned(), format!("--name={}", attempt::backup_id(backup))];
    let mut settings = spec.pod.clone();
    let access = if adoption::pending_id(backup).is_some() {
        args.push("--adopt".to_owned());
        if !cluster.is_some_and(encryption::is_supported_by) {
            settings.image.get_or_insert_with(|| image.name.clone());
        }
        store_access(&spec.store, false)
    } else {
        args.push(format!("--id={}", backup.uid()?));
        args.extend(spec.schedule_name.as_ref().map(|name| format!("--schedule={name}")));
        // `kvorumctl` asks one member, so it may not know that the backup is suspect.
        let is_suspect = ClusterState::of(&spec.cluster_name, cluster).suspicion().is_some();
        if let Some(retention) = &spec.retention
            && !is_suspect
            && retention::refusal(retention).is_none()
        {
            args.extend(retention.keep_last.map(|count| format!("--keep-last={count}")));
            args.extend(
                retention
                    .max_age
                    .as_deref()
                    .map(|age| format!("--keep-within={}", GoDuration::days_to_hours(age))),
            );
        }
        access(cluster?, spec)?
    };
    let default_spec = KvorumClusterSpec::default();
    let helper = Helper {
        name: attempt::pod_name(backup),
        namespace: &backup.namespace()?,
        cluster: &spec.cluster_name,
        cluster_spec: cluster.map_or(&default_spec, |cluster| &cluster.spec),
        component: "backup",
        owner: backup.controller_owner_ref(&())?,
        settings: &settings,
        image: &cluster.map_or_else(|| image.clone(), |cluster| pinned_image(cluster, image)),
        args,
        access,
        restart_policy: "Never",
        scratch: Scratch::EmptyDir,
        serves_status: false,
    };
    Some(with_owner(helper.pod(), &spec.cluster_name))
}

/// Makes a writer record whose backups it stores. This is not part of the spec hash, so it replaces no running Pod.
pub(super) fn with_owner(mut pod: Pod, cluster: &str) -> Pod {
    let owner = role::owner(&pod.namespace().unwrap_or_default(), cluster);
    add_variable(&mut pod, Some(variable(OWNER_VARIABLE, owner)));
    pod
}

/// Tells a backup's Pod what the user has said about the store's other histories. It is no part of the spec hash either.
pub(crate) fn add_answers(pod: &mut Pod, backup: &KvorumBackup, schedule: Option<&KvorumBackupSchedule>) {
    let acknowledged = schedule.map(|schedule| schedule.spec.acknowledged_histories.join(","));
    add_variable(
        pod,
        acknowledged.filter(|ids| !ids.is_empty()).map(|ids| variable(ACKNOWLEDGED_VARIABLE, ids)),
    );
    // Kubernetes would expand a reference to a Secret's variable.
    let is_token = |answer: &&String| answer.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    let answer = backup.annotations().get(CONFIRM).filter(is_token);
    add_variable(pod, answer.map(|answer| variable(DECLARE_VARIABLE, answer.clone())));
}

pub(crate) fn add_variable(pod: &mut Pod, added: Option<EnvVar>) {
    for container in pod.spec.iter_mut().flat_map(|spec| &mut spec.containers) {
        container.env.get_or_insert_default().extend(added.clone());
    }
}

/// Returns the access of a Pod that writes to the store. It has the public keys, and never the private one.
pub(super) fn access(cluster: &KvorumCluster, spec: &KvorumBackupSpec) -> Option<Access> {
    let store = &spec.store;
    let (name, namespace, status) = (cluster.name_any(), cluster.namespace()?, cluster.status.as_ref()?);
    let mut access = cluster_access(&name, &namespace, &cluster.spec, status, Credential::Backup)
        .and(store_access(store, false));
    if store.age().is_some() {
        access.args.extend(recipient_flags(store));
        access = access.and(digest_access(&name));
    } else if spec.accept.contains(&BackupRisk::Plaintext) {
        let value = Some(Risk::Plaintext.to_string());
        access.env.push(EnvVar { name: ACCEPT_VARIABLE.to_owned(), value, ..EnvVar::default() });
    }
    if spec.format == Some(BackupFormat::Etcd) {
        access.env.push(variable(FORMAT_VARIABLE, "etcd".to_owned()));
    }
    Some(access)
}

/// Prefers `status.image` to the operator's default, so that an operator upgrade does not restart the archiver.
pub(super) fn pinned_image(cluster: &KvorumCluster, default: &Image) -> Image {
    let name = cluster.status.as_ref().and_then(|status| status.image.as_ref()).unwrap_or(&default.name);
    Image { name: name.clone(), pull_policy: default.pull_policy.clone() }
}
