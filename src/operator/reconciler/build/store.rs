//! The flags, variables and volumes that give a helper Pod access to a backup store.

use k8s_openapi::api::core::v1::{EnvFromSource, PersistentVolumeClaimVolumeSource, SecretEnvSource, Volume};
use kvorum_api::{BackupStore, EncryptionType};
use kvorum_planner::backup::{STORE_MOUNT, store_url};

use super::access::Access;

const CA_MOUNT: &str = "/etc/kvorum/store-ca";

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

/// Returns the flags that refer to no mounted Secret.
fn store_flags(store: &BackupStore) -> Vec<String> {
    let url = store_url(store);
    let encryption = store.encryption.as_ref();
    let algorithm = encryption.map(|encryption| match encryption.kind {
        EncryptionType::Aes256 => "AES256",
        EncryptionType::Kms => "aws:kms",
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
