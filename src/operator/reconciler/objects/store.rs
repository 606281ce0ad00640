//! The flags, variables and volumes that give a helper Pod access to a backup store.

use k8s_openapi::api::core::v1::{EnvFromSource, PersistentVolumeClaimVolumeSource, SecretEnvSource, Volume};
use kvorum_api::{BackupStore, EncryptionType, IDENTITY_KEY, RestoreBootstrap};
use kvorum_planner::backup::encryption::ENCRYPT_FLAG;
use kvorum_planner::backup::{STORE_MOUNT, store_url};
use kvorum_planner::import::JobKind;

use super::access::Access;

const CA_MOUNT: &str = "/etc/kvorum/store-ca";
const IDENTITY_MOUNT: &str = "/etc/kvorum/identity";

/// Returns access to the store. `read_only` applies to a PVC.
pub(crate) fn store_access(store: &BackupStore, read_only: bool) -> Access {
    let mut access = Access { args: store_flags(store), ..Access::default() };
    if let Some(name) = &store.credentials_secret {
        let secret_ref = Some(SecretEnvSource { name: name.clone(), optional: None });
        access.env_from.push(EnvFromSource { secret_ref, ..EnvFromSource::default() });
    }
    if let Some(name) = &store.ca_secret {
        access = access.and(Access::secret_key("store-ca", name, "ca.crt", CA_MOUNT));
        access.args.push(format!("--store-cacert={CA_MOUNT}/ca.crt"));
    }
    if let Some(volume) = &store.persistent_volume_claim {
        let claim =
            PersistentVolumeClaimVolumeSource { claim_name: volume.claim_name.clone(), read_only: None };
        let volume =
            Volume { name: "store".to_owned(), persistent_volume_claim: Some(claim), ..Volume::default() };
        access = access.and(Access::volume(volume, STORE_MOUNT, read_only));
    }
    access
}

/// Returns the flags that make a backup or an archiver encrypt.
pub(super) fn recipient_flags(store: &BackupStore) -> impl Iterator<Item = String> {
    store.age().into_iter().flat_map(|age| &age.recipients).map(|key| format!("{ENCRYPT_FLAG}{key}"))
}

/// Returns access to the private key in a Secret. Only a Pod that decrypts may get it.
pub(crate) fn identity_access(secret: Option<&str>) -> Access {
    let Some(secret) = secret else { return Access::default() };
    let args = vec![format!("--identity-file={IDENTITY_MOUNT}/{IDENTITY_KEY}")];
    Access { args, ..Access::secret_key("identity", secret, IDENTITY_KEY, IDENTITY_MOUNT) }
}

/// Returns the access of a job that reads the source of a restore. A survey decrypts nothing, and gets no private key.
pub(crate) fn restore_access(store: &BackupStore, restore: &RestoreBootstrap, kind: JobKind) -> Access {
    let access = store_access(store, true);
    if kind == JobKind::Survey {
        return access;
    }
    access.and(identity_access(restore.identity_secret.as_deref().or(store.identity_secret())))
}

/// Returns the flags that refer to no mounted Secret.
fn store_flags(store: &BackupStore) -> Vec<String> {
    let url = store_url(store);
    let encryption = store.encryption.as_ref();
    let algorithm =
        encryption.and_then(|encryption| match encryption.server_side.unwrap_or(encryption.kind) {
            EncryptionType::Aes256 => Some("AES256"),
            EncryptionType::Kms => Some("aws:kms"),
            EncryptionType::Age => None,
        });
    let timeout = store.timeout_seconds.map(|seconds| format!("{seconds}s"));
    let flags = [
        ("store", Some(url.as_str())),
        ("store-endpoint", store.endpoint.as_deref()),
        ("store-region", store.region.as_deref()),
        ("store-workload-identity", store.workload_identity.then_some("true")),
        ("store-virtual-hosted", store.virtual_hosted_style.then_some("true")),
        ("store-timeout", timeout.as_deref()),
        ("sse", algorithm),
        ("sse-kms-key-id", encryption.and_then(|encryption| encryption.kms_key_id.as_deref())),
    ];
    flags.into_iter().filter_map(|(flag, value)| Some(format!("--{flag}={}", value?))).collect()
}
