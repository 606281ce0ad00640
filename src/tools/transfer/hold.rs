//! Tells a cluster which history a reader still needs, so that early compaction spares it.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use kvorum_client::{Client, ErrorKind};
use kvorum_proto::kvorumpb::HoldRequest;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// etcd has no holds. Neither has Kvorum 0.4, but it may be upgraded.
const UNSUPPORTED_INTERVAL: Duration = Duration::from_mins(1);

/// Renews a hold until it is dropped.
pub struct Hold {
    revision: Arc<AtomicI64>,
    _task: AbortOnDropHandle<()>,
}

impl Hold {
    pub fn new(client: &Client, revision: i64) -> Self {
        let revision = Arc::new(AtomicI64::new(revision));
        let task = tokio::spawn(renew(client.clone().patient(false).each().collect(), revision.clone()));
        Self { revision, _task: AbortOnDropHandle::new(task) }
    }

    /// Releases the history before `revision`.
    pub fn advance(&self, revision: i64) {
        self.revision.fetch_max(revision, Ordering::Relaxed);
    }
}

/// Stays with one member while it responds, so that no outdated hold lingers at another.
async fn renew(mut members: Vec<Client>, revision: Arc<AtomicI64>) {
    let reader = RandomState::new().hash_one(());
    while let Some(member) = members.first() {
        let request = HoldRequest { reader, revision: revision.load(Ordering::Relaxed).max(1) };
        let result = timeout(RENEW_INTERVAL, member.call(&request)).await;
        match result {
            Ok(Ok(_)) => {}
            Ok(Err(error))
                if matches!(error.kind(), ErrorKind::Unimplemented | ErrorKind::PermissionDenied) =>
            {
                sleep(UNSUPPORTED_INTERVAL).await;
            }
            _ => members.rotate_left(1),
        }
        sleep(RENEW_INTERVAL).await;
    }
}
