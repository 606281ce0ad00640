//! The digest of a cluster's live keys, as a manifest stores it.

use aws_lc_rs::digest::{Context, SHA256};
use kvorum_core::transfer::{FailureReason as Reason, KeyDigest};
use kvorum_proto::mvccpb::KeyValue;

use super::layout::Manifest;
use crate::encryption::{Identities, Keys};
use crate::error::Result;

/// Records a digest in a manifest, and encrypts it if `keys` have recipients.
pub(crate) fn record(manifest: &mut Manifest, digest: KeyDigest, keys: &Keys) {
    let Some(encryptor) = keys.encryptor() else {
        manifest.key_digest = Some(digest);
        return;
    };
    let plaintext = serde_json::to_vec(&digest).expect("the digest is a struct");
    manifest.encrypted_key_digest = Some(hex::encode(encryptor.recipients.encrypt(&plaintext)));
}

/// Returns the digest in a manifest, if it has one.
pub(crate) fn recorded(manifest: &Manifest, identities: &Identities) -> Result<Option<KeyDigest>> {
    let Some(text) = &manifest.encrypted_key_digest else { return Ok(manifest.key_digest.clone()) };
    let path = Manifest::path(&manifest.info.name);
    let plaintext = identities.decrypt_all(&path, &hex::decode(text).unwrap_or_default())?;
    let digest = plaintext.ok().and_then(|plaintext| serde_json::from_slice(&plaintext).ok());
    digest.map(Some).ok_or_else(|| {
        Reason::BackupCorrupt.error(format!("{path} is not valid: its encryptedKeyDigest is damaged"))
    })
}

/// Manifests store the result, so this encoding must not change. docs/develop/formats.md describes it.
pub(crate) struct Hasher {
    context: Context,
    keys: u64,
}

impl Hasher {
    pub(crate) fn new() -> Self {
        Self { context: Context::new(&SHA256), keys: 0 }
    }

    pub(crate) fn add(&mut self, kv: &KeyValue) {
        for bytes in [&kv.key, &kv.value] {
            self.context.update(&(bytes.len() as u64).to_be_bytes());
            self.context.update(bytes);
        }
        for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
            self.context.update(&number.to_be_bytes());
        }
        self.keys += 1;
    }

    pub(crate) fn finish(self) -> KeyDigest {
        KeyDigest { keys: self.keys, sha256: hex::encode(self.context.finish()) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn sha256(kv: &KeyValue) -> String {
        let mut hasher = Hasher::new();
        hasher.add(kv);
        hasher.finish().sha256
    }

    #[test]
    fn the_key_digest_is_stable_and_covers_every_field() {
        let (key, value) = ("ab".into(), "c".into());
        let kv = KeyValue { key, value, create_revision: 1, mod_revision: 2, version: 3, lease: 4 };
        assert_eq!(sha256(&kv), "505656609dca4747cc1c0520ba356c28e3e96795cc463012e59073dfa4c7ff7d");
        let variants = [
            KeyValue { key: "a".into(), value: "bc".into(), ..kv.clone() },
            KeyValue { value: "d".into(), ..kv.clone() },
            KeyValue { create_revision: 9, ..kv.clone() },
            KeyValue { mod_revision: 9, ..kv.clone() },
            KeyValue { version: 9, ..kv.clone() },
            KeyValue { lease: 9, ..kv.clone() },
            kv,
        ];
        assert_eq!(variants.iter().map(sha256).collect::<BTreeSet<_>>().len(), variants.len());
    }
}
