//! The digest of a cluster's live keys, as a manifest stores it.

use aws_lc_rs::digest::{Context, SHA256, digest};
use kvorum_core::transfer::{FailureReason as Reason, KeyDigest};
use kvorum_proto::mvccpb::KeyValue;
use kvorum_snapshot::packed::KeySum;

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

/// Manifests store the result, so these encodings must not change. docs/develop/formats.md describes them.
pub(crate) enum Hasher {
    /// Hashes the keys and values in order.
    Ordered { context: Context, keys: u64 },
    /// A member computes this one from its index, for a packed backup.
    Sum(KeySum),
}

impl Hasher {
    pub(crate) fn ordered() -> Self {
        Self::Ordered { context: Context::new(&SHA256), keys: 0 }
    }

    /// Returns the kind that a manifest records.
    pub(crate) fn of(manifest: &Manifest) -> Self {
        if manifest.packed { Self::Sum(KeySum::default()) } else { Self::ordered() }
    }

    pub(crate) fn add(&mut self, kv: &KeyValue) {
        let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
        let (context, keys) = match self {
            Self::Ordered { context, keys } => (context, keys),
            Self::Sum(sum) => return sum.add(&kv.key, numbers, &kv.value),
        };
        for bytes in [&kv.key, &kv.value] {
            context.update(&(bytes.len() as u64).to_be_bytes());
            context.update(bytes);
        }
        for number in numbers {
            context.update(&number.to_be_bytes());
        }
        *keys += 1;
    }

    pub(crate) fn finish(self) -> KeyDigest {
        let (keys, sha256) = match self {
            Self::Ordered { context, keys } => (keys, context.finish()),
            Self::Sum(sum) => (sum.keys, digest(&SHA256, &sum.sum.to_le_bytes())),
        };
        KeyDigest { keys, sha256: hex::encode(sha256) }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn sha256(packed: bool, kv: &KeyValue) -> String {
        let mut hasher = Hasher::of(&Manifest { packed, ..Manifest::default() });
        hasher.add(kv);
        hasher.finish().sha256
    }

    #[test]
    fn the_key_digest_is_stable_and_covers_every_field() {
        let (key, value) = ("ab".into(), "c".into());
        let kv = KeyValue { key, value, create_revision: 1, mod_revision: 2, version: 3, lease: 4 };
        assert_eq!(sha256(false, &kv), "505656609dca4747cc1c0520ba356c28e3e96795cc463012e59073dfa4c7ff7d");
        assert_eq!(sha256(true, &kv), "970256633b62c61f51743cffa86f5a36140206541e448742e5241d0746fc1b1a");
        let variants = [
            KeyValue { key: "a".into(), value: "bc".into(), ..kv.clone() },
            KeyValue { value: "d".into(), ..kv.clone() },
            KeyValue { create_revision: 9, ..kv.clone() },
            KeyValue { mod_revision: 9, ..kv.clone() },
            KeyValue { version: 9, ..kv.clone() },
            KeyValue { lease: 9, ..kv.clone() },
            kv,
        ];
        for packed in [false, true] {
            assert_eq!(
                BTreeSet::from_iter(variants.iter().map(|kv| sha256(packed, kv))).len(),
                variants.len()
            );
        }
    }
}
