//! The flags, variables and volumes that give a helper Pod access to a cluster.

use k8s_openapi::api::core::v1::{EnvFromSource, EnvVar, KeyToPath, SecretVolumeSource, Volume, VolumeMount};
use kvorum_api::{KvorumClusterSpec, KvorumClusterStatus};
use kvorum_planner::auth::{BACKUP_KEY, OPERATOR_KEY, credentials_secret_name};
use kvorum_planner::names::CLIENT_PORT;
use kvorum_planner::tls::client_secret_name;

use super::client_name;

const TLS_MOUNT: &str = "/etc/kvorum/client-tls";
const CREDENTIAL_MOUNT: &str = "/etc/kvorum/credential";

/// The parts of a Pod that give access to one or more services.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) args: Vec<String>,
    pub(crate) env: Vec<EnvVar>,
    pub(crate) env_from: Vec<EnvFromSource>,
    pub(crate) volumes: Vec<Volume>,
    pub(crate) mounts: Vec<VolumeMount>,
}

/// Which service credential a Pod gets. `Backup` can only read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Credential {
    Operator,
    Backup,
}

impl Access {
    pub(crate) fn and(mut self, other: Self) -> Self {
        self.args.extend(other.args);
        self.env.extend(other.env);
        self.env_from.extend(other.env_from);
        self.volumes.extend(other.volumes);
        self.mounts.extend(other.mounts);
        self
    }

    pub(crate) fn volume(volume: Volume, path: &str, read_only: bool) -> Self {
        let mount = VolumeMount {
            name: volume.name.clone(),
            mount_path: path.to_owned(),
            read_only: read_only.then_some(true),
            ..VolumeMount::default()
        };
        Self { volumes: vec![volume], mounts: vec![mount], ..Self::default() }
    }

    /// Mounts all keys of a Secret in the directory `path`.
    pub(crate) fn secret(volume: &str, secret: &str, path: &str) -> Self {
        Self::secret_items(volume, secret, None, path)
    }

    /// Mounts one key of a Secret in the directory `path`, and hides the others.
    pub(crate) fn secret_key(volume: &str, secret: &str, key: &str, path: &str) -> Self {
        let item = KeyToPath { key: key.to_owned(), path: key.to_owned(), ..KeyToPath::default() };
        Self::secret_items(volume, secret, Some(vec![item]), path)
    }

    fn secret_items(volume: &str, secret: &str, items: Option<Vec<KeyToPath>>, path: &str) -> Self {
        let source = SecretVolumeSource { secret_name: Some(secret.to_owned()), items, ..Default::default() };
        Self::volume(
            Volume { name: volume.to_owned(), secret: Some(source), ..Volume::default() },
            path,
            true,
        )
    }
}

pub(crate) fn variable(name: &str, value: String) -> EnvVar {
    EnvVar { name: name.to_owned(), value: Some(value), value_from: None }
}

/// Returns access through the client Service. The status takes precedence over the spec, because TLS and
/// credentials apply only after a rolling update.
pub(crate) fn cluster_access(
    name: &str,
    namespace: &str,
    spec: &KvorumClusterSpec,
    status: &KvorumClusterStatus,
    credential: Credential,
) -> Access {
    let uses_tls = status.endpoints.first().map_or(spec.tls.is_some(), |url| url.starts_with("https://"));
    let scheme = if uses_tls { "https" } else { "http" };
    let endpoint = format!("--endpoints={scheme}://{}.{namespace}.svc:{CLIENT_PORT}", client_name(name));
    let mut access = Access { args: vec![endpoint], ..Access::default() };
    if uses_tls {
        access = access.and(Access::secret("client-tls", &client_secret_name(name), TLS_MOUNT));
        let files = [("cacert", "ca.crt"), ("cert", "tls.crt"), ("key", "tls.key")];
        access.args.extend(files.map(|(flag, file)| format!("--{flag}={TLS_MOUNT}/{file}")));
    }
    // A cluster that has started without its source, because of `ifAvailable`, may have no credentials.
    if status.credentials_secret.is_some() || (spec.bootstrap.imports_data() && status.cluster_id.is_none()) {
        let key = match credential {
            Credential::Operator => OPERATOR_KEY,
            Credential::Backup => BACKUP_KEY,
        };
        access = access.and(Access::secret_key(
            "credential",
            &credentials_secret_name(name),
            key,
            CREDENTIAL_MOUNT,
        ));
        access.args.push(format!("--credential-file={CREDENTIAL_MOUNT}/{key}"));
    }
    access
}
