//! Mounts the members' certificates.

use k8s_openapi::api::core::v1::{Pod, SecretVolumeSource, Volume, VolumeMount};
use kvorum_planner::tls::member_secret_name;

use crate::step::Launch;

/// Each Secret is mounted in a subdirectory with its name.
pub(super) const SECRETS_DIRECTORY: &str = "/etc/kvorum/secrets";

/// Returns a volume for `secret` and its mount.
pub(crate) fn secret_volume(name: &str, secret: &str) -> (Volume, VolumeMount) {
    let source = SecretVolumeSource { secret_name: Some(secret.to_owned()), ..SecretVolumeSource::default() };
    let mount = VolumeMount {
        name: name.to_owned(),
        mount_path: format!("{SECRETS_DIRECTORY}/{secret}"),
        read_only: Some(true),
        ..VolumeMount::default()
    };
    (Volume { name: name.to_owned(), secret: Some(source), ..Volume::default() }, mount)
}

pub(super) fn mount_certificates(pod: &mut Pod, launch: &Launch) {
    let Some(spec) = pod.spec.as_mut().filter(|_| !launch.settings.tls().mode.is_off()) else { return };
    let (volume, mount) = secret_volume("kvorum-tls", &member_secret_name(launch.member.cluster()));
    spec.volumes.get_or_insert_default().push(volume);
    spec.containers[0].volume_mounts.get_or_insert_default().push(mount);
}
