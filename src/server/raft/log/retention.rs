//! Keeps the WAL within its byte budget (`Wal::budget_bytes`).
//!
//! - A checkpoint is due after half the budget has been applied, whatever `--snapshot-count` says.
//! - At most an eighth of the budget stays behind the checkpoint for followers that lag.
//! - A slow checkpoint, snapshot transfer or follower can hold more. If the WAL then exceeds three quarters of the
//!   budget and less than one budget is free on its volume, it is *full*: the member stops waiting for followers
//!   and refuses puts until the WAL has shrunk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kvorum_state::apply::Command;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::shared::Shared;

#[derive(Default)]
pub(crate) struct Retention {
    /// Notified each time the WAL has grown by a small part of its budget.
    pub grown: Notify,
    is_full: AtomicBool,
}

impl Retention {
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Refuses puts while the WAL is full. Deletes and compactions pass, because they shrink the next checkpoint.
    pub(crate) fn admit(&self, command: &Command) -> Result<(), Error> {
        if self.is_full() && command.may_put() { Err(Error::TooManyRequests) } else { Ok(()) }
    }
}

/// Purges the WAL by size and tracks whether it is full, until Raft stops.
pub(crate) async fn limit_wal(shared: Arc<Shared>) {
    let Ok(raft) = shared.raft() else { return };
    let budget = shared.wal.budget_bytes();
    loop {
        let checkpoint = raft.metrics().borrow_watched().snapshot;
        if let Some(through) = checkpoint.and_then(|last| shared.wal.last_beyond(last.index, budget / 8))
            && raft.trigger().purge_log(through).await.is_err()
        {
            return;
        }
        let wal = shared.wal.clone();
        let is_full = wal.last_beyond(u64::MAX, budget / 4 * 3).is_some()
            && matches!(shared.host.spawn_blocking(move || wal.free_bytes()).await, Ok(Ok(free)) if free < budget);
        let was_full = shared.retention.is_full.swap(is_full, Ordering::Relaxed);
        if is_full {
            if !was_full {
                tracing::warn!(
                    budget,
                    "the WAL is about to fill its volume; refusing puts until it is purged"
                );
            }
            sleep(shared.timing.election).await;
            shared.checkpoint_due.notify_one();
        } else {
            shared.retention.grown.notified().await;
        }
    }
}

/// Starts a checkpoint when one is due. As etcd does, it first waits for snapshot transfers: their receivers need
/// the entries that the checkpoint would purge.
pub(crate) async fn make_checkpoints(shared: Arc<Shared>) {
    loop {
        shared.checkpoint_due.notified().await;
        let since = Instant::now();
        while shared.sending.load(Ordering::Relaxed) > 0
            && since.elapsed() < shared.timing.install_timeout()
            && !shared.checkpoints.is_short()
            && !shared.retention.is_full()
        {
            sleep(shared.timing.election).await;
        }
        let Ok(raft) = shared.raft() else { return };
        if raft.trigger().snapshot().await.is_err() {
            return;
        }
    }
}
