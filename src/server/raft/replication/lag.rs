//! A follower that is slower than clients write. openraft keeps of the log whatever is on its way to a follower, and to this one
//! more and more would be, until the disk is full.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use crate::shared::Shared;

/// For so long it may lack what would have been dropped of the log otherwise: most catch up within seconds.
const PATIENCE: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 30 });

#[derive(Default)]
pub(crate) struct Lag {
    looked_at: Option<Instant>,
    /// Since when it is watched, and how many entries it lacked then.
    since: Option<(Instant, u64)>,
}

impl Lag {
    /// Whether a follower that has come to `reached` is to get a checkpoint in place of the log, as in etcd whoever the log
    /// does not reach back to. One that comes nearer gets there by itself, and would lose that with a checkpoint.
    pub(crate) fn is_hopeless(&mut self, shared: &Shared, reached: u64) -> bool {
        let now = Instant::now();
        if self.looked_at.is_some_and(|at| now - at < PATIENCE / 10) {
            return false;
        }
        self.looked_at = Some(now);
        let Some(metrics) = shared.raft.get().map(|raft| raft.metrics()) else { return false };
        let (last, checkpoint) = {
            let metrics = metrics.borrow_watched();
            (metrics.last_log_index.unwrap_or(0), metrics.snapshot.map_or(0, |last| last.index))
        };
        if reached < checkpoint && shared.retention.is_full() {
            return true;
        }
        if checkpoint <= reached.saturating_add(shared.catchup_entries) {
            self.since = None;
            return false;
        }
        let lacks = last.saturating_sub(reached);
        let (since, lacked) = *self.since.get_or_insert((now, lacks));
        let is_over = now - since >= PATIENCE;
        self.since.take_if(|_| is_over);
        is_over && lacks >= lacked
    }
}
