//! A digest of the live keys of a cluster at one revision, read as a client reads them.
//!
//! It uses neither snapshots nor watches, so a restore drill can use it to check data that came from both.

use std::time::Duration;

use kvorum_client::{Client, Error, ErrorKind};
use kvorum_core::transfer::{FailureReason as Reason, KeyDigest};
use kvorum_proto::etcdserverpb::RangeRequest;
use kvorum_transfer::feed::ZERO;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::error::Result;
use crate::format::key_digest::Hasher;
use crate::member::{Member, cluster_error};

const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns `None` if the revision has been compacted.
pub(crate) async fn read(client: &Client, revision: i64, mut hasher: Hasher) -> Result<Option<KeyDigest>> {
    let request = RangeRequest { key: ZERO, range_end: ZERO, revision, ..Default::default() };
    let stalled = |_| {
        Reason::ClusterUnavailable.error(format!("the cluster sent no keys for {STALL_TIMEOUT:?}; retry"))
    };
    let mut parts = match client.range_parts(&request).await {
        Ok(parts) => parts,
        Err(error) => return classify(error),
    };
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

/// A digest that is being read for the manifest of a backup in etcd's format. A failure to read it does not fail the backup.
pub(crate) struct PendingDigest {
    revision: i64,
    task: Option<AbortOnDropHandle<Result<Option<KeyDigest>>>>,
}

impl PendingDigest {
    /// Reads nothing from a cluster without an incarnation, because no drill would trust the result.
    pub(crate) fn start(member: &Member, revision: i64) -> Self {
        let client = member.client.clone();
        let task = (revision > 0 && !member.timeline.incarnation.is_empty()).then(|| {
            AbortOnDropHandle::new(tokio::spawn(
                async move { read(&client, revision, Hasher::ordered()).await },
            ))
        });
        Self { revision, task }
    }

    /// Returns the digest if it is of `revision`.
    pub(crate) async fn finish(self, revision: i64) -> Option<KeyDigest> {
        self.task.filter(|_| self.revision == revision)?.await.ok()?.ok()?
    }
}
