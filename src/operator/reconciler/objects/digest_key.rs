//! The Secret that keys the digests of a cluster's encrypted backups, and its mount.
//!
//! Backups recognize their history by these digests, so all of a cluster's backups and archivers need the same key. The
//! Secret has no owner, because a cluster that is recreated on its old volumes continues that history.

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::ObjectMeta;
use kvorum_planner::backup::encryption::{DIGEST_KEY, digest_secret_name};

use super::access::Access;
use super::helper::HELPER_LABEL;
use super::{FIELD_MANAGER, map};

const MOUNT: &str = "/etc/kvorum/digest-key";

pub(crate) fn digest_secret(cluster: &str, namespace: &str, key: &str) -> Secret {
    let labels = [
        (HELPER_LABEL, cluster),
        ("app.kubernetes.io/part-of", "kvorum"),
        ("app.kubernetes.io/managed-by", FIELD_MANAGER),
    ];
    let metadata = ObjectMeta {
        name: Some(digest_secret_name(cluster)),
        namespace: Some(namespace.to_owned()),
        labels: Some(map(&labels)),
        ..ObjectMeta::default()
    };
    let string_data = Some(map(&[(DIGEST_KEY, key)]));
    Secret { metadata, string_data, immutable: Some(true), ..Secret::default() }
}

pub(super) fn digest_access(cluster: &str) -> Access {
    let args = vec![format!("--digest-key-file={MOUNT}/{DIGEST_KEY}")];
    Access { args, ..Access::secret_key("digest-key", &digest_secret_name(cluster), DIGEST_KEY, MOUNT) }
}

/// Lets a Pod that writes plaintext recognize the cluster's encrypted backups. It is not part of the spec hash.
pub(crate) fn mount_digest_key(pod: &mut Pod, cluster: &str) {
    let (Some(spec), access) = (pod.spec.as_mut(), digest_access(cluster)) else { return };
    spec.volumes.get_or_insert_default().extend(access.volumes);
    let container = &mut spec.containers[0];
    container.volume_mounts.get_or_insert_default().extend(access.mounts);
    container.args.get_or_insert_default().extend(access.args);
}
