//! Keeps the WAL within its byte budget (`Wal::budget_bytes`).
//!
//! - A checkpoint is due after half the budget has been applied, whatever `--snapshot-count` says. On a sole member,
//!   it can be due earlier.
//! - At most an eighth of the budget stays behind the checkpoint for followers that lag.
//! - A slow checkpoint, snapshot transfer or follower can hold more. If the WAL then exceeds three quarters of the
//!   budget and less than one budget is free on its volume, it is *full*: the member stops waiting for followers
//!   and refuses puts until the WAL has shrunk.

use std::sync::Arc;

use kvorum_core::read_time::read_time;
use kvorum_state::apply::State;
use kvorum_storage::Checkpoints;
use kvorum_storage::wal::Wal;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, sleep_until};

use super::Raft;
use crate::host::Host;
use crate::resources::wal_pressure::WalPressure;
use crate::timing::Timing;

/// A snapshot may cross a network that is this many times slower than a disk.
const TRANSFER_SLOWDOWN: u32 = 10;

pub(crate) struct Retention {
    pub timing: Timing,
    pub raft: Raft,
    pub state: State,
    pub wal: Wal,
    pub checkpoints: Checkpoints,
    pub pressure: Arc<WalPressure>,
    pub host: Host,
}

impl Retention {
    /// Purges the WAL by size and tracks whether it is full, until Raft stops.
    pub(crate) async fn limit_wal(self: Arc<Self>) {
        let budget = self.wal.budget_bytes();
        loop {
            let checkpoint = self.raft.metrics().borrow_watched().snapshot;
            if let Some(through) = checkpoint.and_then(|last| self.wal.last_beyond(last.index, budget / 8))
                && self.raft.trigger().purge_log(through).await.is_err()
            {
                return;
            }
            let wal = self.wal.clone();
            let is_full = wal.last_beyond(u64::MAX, budget / 4 * 3).is_some()
                && matches!(self.host.spawn_blocking(move || wal.free_bytes()).await, Ok(Ok(free)) if free < budget);
            let was_full = self.pressure.set_full(is_full);
            if is_full {
                if !was_full {
                    tracing::warn!(
                        budget,
                        "the WAL is about to fill its volume; refusing puts until it is purged"
                    );
                }
                sleep(self.timing.election).await;
                self.pressure.checkpoint_due.notify_one();
            } else {
                self.pressure.grown.notified().await;
            }
        }
    }

    /// Starts a checkpoint when one is due. As etcd does, it first waits for snapshot transfers: their receivers need
    /// the entries that the checkpoint would purge.
    pub(crate) async fn make_checkpoints(self: Arc<Self>) {
        loop {
            self.pressure.checkpoint_due.notified().await;
            if let Some(time) = self.pressure.checkpoint_retry_time() {
                sleep_until(time).await;
            }
            let since = Instant::now();
            let transfer_time = TRANSFER_SLOWDOWN * read_time(self.state.store().size_in_use_in_bytes());
            while self.pressure.has_snapshot_transfer()
                && since.elapsed() < transfer_time + self.timing.install_timeout()
                && !self.pressure.is_full()
                && self.wal_may_grow().await
            {
                sleep(self.timing.election).await;
            }
            if self.raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }

    async fn wal_may_grow(&self) -> bool {
        let (wal, checkpoints) = (self.wal.clone(), self.checkpoints.clone());
        let unwritten = self.state.store().unwritten_bytes();
        let check = move || {
            let (free, budget) = (wal.free_bytes().unwrap_or(0), wal.budget_bytes());
            let is_large = wal.last_beyond(u64::MAX, budget / 8 * 5).is_some();
            !is_nearly_full(is_large, free, budget)
                && has_space(checkpoints.is_short(), free, budget, unwritten)
        };
        self.host.spawn_blocking(check).await.unwrap_or(false)
    }
}

/// Returns whether another eighth of the budget can make the WAL full. The checkpoint must start before that, or puts
/// are refused until it ends.
fn is_nearly_full(exceeds_five_eighths: bool, free_bytes: u64, wal_budget: u64) -> bool {
    exceeds_five_eighths && free_bytes < wal_budget / 8 * 9
}

/// Returns whether the WAL may grow while a checkpoint waits. The free share of the volume does not decide alone: a
/// large volume that is mostly full would then never finish a transfer, because each would need another.
fn has_space(is_mostly_full: bool, free_bytes: u64, wal_budget: u64, unwritten_bytes: u64) -> bool {
    !is_mostly_full || free_bytes >= 2 * wal_budget + unwritten_bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_stops_waiting_an_eighth_before_the_wal_is_full() {
        assert_eq!([71, 72].map(|free| is_nearly_full(true, free, 64)), [true, false]);
        assert!(!is_nearly_full(false, 71, 64));
    }

    #[test]
    fn a_transfer_keeps_its_entries_on_a_mostly_full_volume_until_space_runs_out() {
        const MIB: u64 = 1 << 20;
        assert!(has_space(true, 50_000 * MIB, 512 * MIB, MIB));
        assert!(has_space(false, 100 * MIB, 64 * MIB, MIB));
        assert!(!has_space(true, 1000 * MIB, 512 * MIB, MIB));
        // At feature level 0, the next checkpoint holds all values.
        assert!(!has_space(true, 2000 * MIB, 512 * MIB, 1500 * MIB));
    }
}
