//! A digest of the live keys of a cluster at one revision, read as a client reads them.
//!
//! It uses neither snapshots nor watches, so a restore drill can use it to check data that came from both.

use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256};
use kvorum_client::{Client, Error, ErrorKind};
use kvorum_core::transfer::{FailureReason as Reason, KeyDigest};
use kvorum_proto::etcdserverpb::RangeRequest;
use kvorum_proto::mvccpb::KeyValue;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::feed::ZERO;
use crate::layout::Manifest;
use crate::member::{Member, cluster_error};
use crate::{Identities, Keys, Result};

const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns `None` if the revision has been compacted.
pub(crate) async fn read(client: &Client, revision: i64) -> Result<Option<KeyDigest>> {
    let request = RangeRequest { key: ZERO, range_end: ZERO, revision, ..Default::default() };
    let stalled = |_| {
        Reason::ClusterUnavailable.error(format!("the cluster sent no keys for {STALL_TIMEOUT:?}; retry"))
    };
    let mut parts = match client.range_parts(&request).await {
        Ok(parts) => parts,
        Err(error) => return classify(error),
    };
    let mut hasher = Hasher::new();
    while let Some(part) = timeout(STALL_TIMEOUT, parts.next()).await.map_err(stalled)? {
        match part {
            Ok(part) => part.range_response.iter().flat_map(|range| &range.kvs).for_each(|kv| hasher.add(kv)),
            Err(error) => return classify(error),
        }
    }
    Ok(Some(hasher.finish()))
}

fn classify(error: Error) -> Result<Option<KeyDigest>> {
    match error.kind() {
        ErrorKind::Compacted => Ok(None),
        ErrorKind::Unimplemented => Err(Reason::ReferenceUnavailable
            .error("the cluster has no RangeStream call; a drill needs Kvorum, or etcd 3.7 or later")),
        _ => Err(cluster_error(error)),
    }
}

/// A digest that is being read for a backup's manifest. A failure to read it does not fail the backup.
pub(crate) struct PendingDigest {
    revision: i64,
    task: Option<AbortOnDropHandle<Result<Option<KeyDigest>>>>,
}

impl PendingDigest {
    /// Reads nothing from a cluster without an incarnation, because no drill would trust the result.
    pub(crate) fn start(member: &Member, revision: i64) -> Self {
        let client = member.client.clone();
        let task = (revision > 0 && !member.timeline.incarnation.is_empty())
            .then(|| AbortOnDropHandle::new(tokio::spawn(async move { read(&client, revision).await })));
        Self { revision, task }
    }

    /// Returns the digest if it is of `revision`.
    pub(crate) async fn finish(self, revision: i64) -> Option<KeyDigest> {
        self.task.filter(|_| self.revision == revision)?.await.ok()?.ok()?
    }
}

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

/// Manifests store the result, so this encoding must not change. docs/reference/backup-format.md describes it.
struct Hasher {
    context: Context,
    keys: u64,
}

impl Hasher {
    fn new() -> Self {
        Self { context: Context::new(&SHA256), keys: 0 }
    }

    fn add(&mut self, kv: &KeyValue) {
        for bytes in [&kv.key, &kv.value] {
            self.context.update(&(bytes.len() as u64).to_be_bytes());
            self.context.update(bytes);
        }
        for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
            self.context.update(&number.to_be_bytes());
        }
        self.keys += 1;
    }

    fn finish(self) -> KeyDigest {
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
