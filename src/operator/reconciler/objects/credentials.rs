//! Gives a member's Pod the hashes of the service credentials. The tokens themselves are never mounted.

use k8s_openapi::api::core::v1::{EnvVar, KeyToPath, Pod};
use kvorum_planner::auth::{CREDENTIALS_VARIABLE, HASHES_KEY, credentials_secret_name};
use kvorum_planner::step::StartOptions;

use super::secret_volume;

pub(super) fn mount_hashes(pod: &mut Pod, start_options: &StartOptions) {
    if !start_options.settings.has_credentials() {
        return;
    }
    let Some(spec) = &mut pod.spec else { return };
    let (mut volume, mount) =
        secret_volume("kvorum-credentials", &credentials_secret_name(start_options.member.cluster()));
    let hashes =
        KeyToPath { key: HASHES_KEY.to_owned(), path: HASHES_KEY.to_owned(), ..KeyToPath::default() };
    volume.secret.get_or_insert_default().items = Some(vec![hashes]);
    spec.volumes.get_or_insert_default().push(volume);
    let member = &mut spec.containers[0];
    member.env.get_or_insert_default().push(EnvVar {
        name: CREDENTIALS_VARIABLE.to_owned(),
        value: Some(format!("{}/{HASHES_KEY}", mount.mount_path)),
        value_from: None,
    });
    member.volume_mounts.get_or_insert_default().push(mount);
}
