//! Mounts the members' certificates, and points kvorumctl in their containers at them.

use k8s_openapi::api::core::v1::{EnvVar, Pod, SecretVolumeSource, Volume, VolumeMount};
use kvorum_planner::step::StartOptions;
use kvorum_planner::tls::member_secret_name;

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

pub(super) fn mount_certificates(pod: &mut Pod, start_options: &StartOptions, host: String) {
    if start_options.settings.tls().mode.is_off() {
        return;
    }
    let Some(spec) = &mut pod.spec else { return };
    let (volume, mount) = secret_volume("kvorum-tls", &member_secret_name(start_options.member.cluster()));
    spec.volumes.get_or_insert_default().push(volume);
    let member = &mut spec.containers[0];
    member.env.get_or_insert_default().extend(client_defaults(&mount.mount_path, host));
    member.volume_mounts.get_or_insert_default().push(mount);
}

/// Returns the variables with which `kubectl exec ... -- kvorumctl` needs no flags. They are not part of `Settings`, so
/// they restart no Pod. They are not `ETCDCTL_` variables, because etcdctl rejects a flag whose variable is also set.
fn client_defaults(directory: &str, host: String) -> [EnvVar; 4] {
    let defaults = [
        ("CACERT", format!("{directory}/server-ca.crt")),
        ("CERT", format!("{directory}/client.crt")),
        ("KEY", format!("{directory}/client.key")),
        // A certificate that the user provides need not be valid for the loopback address.
        ("SERVER_NAME", host),
    ];
    defaults.map(|(name, value)| EnvVar {
        name: format!("KVORUMCTL_DEFAULT_{name}"),
        value: Some(value),
        value_from: None,
    })
}
