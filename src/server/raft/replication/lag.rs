//! Detects a follower that is slower than the clients' writes. openraft never purges entries that are in flight, so
//! such a follower would make the leader's log grow until the disk is full.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use crate::resources::wal_pressure::WalPressure;
use crate::types::MetricsReceiver;

/// How long a follower may need entries that would otherwise be purged. Most catch up within seconds.
const GRACE_PERIOD: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 30 });

pub(crate) struct LagPolicy {
    /// This many entries stay in the log before a checkpoint.
    pub catchup_entries: u64,
    pub wal_pressure: Arc<WalPressure>,
    /// Set once openraft has started, because it needs the network first.
    pub raft_metrics: OnceLock<MetricsReceiver>,
}

/// Tracks one follower.
#[derive(Default)]
pub(crate) struct Lag {
    checked_at: Option<Instant>,
    /// The start of the grace period, and the follower's lag in entries at that time.
    since: Option<(Instant, u64)>,
}

impl Lag {
    /// Returns whether to send a snapshot instead of more entries, as etcd does for a follower that is behind its log.
    /// A follower whose lag is shrinking catches up on its own, and a snapshot would discard that progress.
    pub(crate) fn needs_snapshot(&mut self, policy: &LagPolicy, matched: u64) -> bool {
        let now = Instant::now();
        if self.checked_at.is_some_and(|at| now - at < GRACE_PERIOD / 10) {
            return false;
        }
        self.checked_at = Some(now);
        let Some(metrics) = policy.raft_metrics.get() else { return false };
        let (last, checkpoint) = {
            let metrics = metrics.borrow_watched();
            (metrics.last_log_index.unwrap_or(0), metrics.snapshot.map_or(0, |last| last.index))
        };
        if matched < checkpoint && policy.wal_pressure.must_purge() {
            return true;
        }
        if checkpoint <= matched.saturating_add(policy.catchup_entries) {
            self.since = None;
            return false;
        }
        let lag = last.saturating_sub(matched);
        let (since, initial_lag) = *self.since.get_or_insert((now, lag));
        let is_over = now - since >= GRACE_PERIOD;
        self.since.take_if(|_| is_over);
        is_over && lag >= initial_lag
    }
}
