//! The leader's heartbeats. A leader without a quorum, or with a hung disk, must not prevent an election.
//!
//! An openraft leader does not step down when it loses its quorum. Its heartbeats would keep the followers that
//! still receive them from voting, so it sends only an occasional one until a quorum responds again.

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::types::MemberId;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::transfer::LeaderTransfer;
use crate::log::Raft;
use crate::node::election_timer::ElectionTimer;
use crate::node::tasks::Tasks;
use crate::timing::Timing;
use crate::transport::peers::Peers;
use crate::types::{Metrics, client_index};

pub(crate) struct Heartbeats {
    pub me: MemberId,
    pub timing: Timing,
    pub raft: Raft,
    pub election_timer: ElectionTimer,
    pub peers: Arc<Peers>,
    pub transfer: Arc<LeaderTransfer>,
    pub tasks: Tasks,
}

impl Heartbeats {
    /// Runs until Raft stops. It sleeps unless this member leads other members.
    pub(crate) async fn run(self) {
        let raft = &self.raft;
        let (mut elections, metrics) = (raft.server_metrics(), raft.metrics());
        let mut tick = self.tasks.host.interval(self.timing.heartbeat);
        let (mut probe, mut stall) = (QuorumProbe::default(), StallDetector::default());
        loop {
            let leads_others = {
                let current = elections.borrow_watched();
                let mut members = current.membership_config.membership().nodes();
                current.state == ServerState::Leader && members.any(|(id, _)| *id != self.me)
            };
            if !leads_others {
                (probe, stall) = Default::default();
                if WatchReceiver::changed(&mut elections).await.is_err() {
                    return;
                }
                continue;
            }
            tick.tick().await;
            let now = Instant::now();
            let (has_quorum, (synced, last)) = {
                let metrics = metrics.borrow_watched();
                (
                    !has_lost_quorum(self.me, &metrics, &self.election_timer, &self.timing),
                    log_progress(self.me, &metrics),
                )
            };
            if has_quorum {
                probe = QuorumProbe::default();
                if stall.is_stalled(now, synced, last, self.timing.stall_timeout()) {
                    self.tasks.spawn(resign(Arc::clone(&self.transfer)));
                }
            } else if !probe.is_due(
                now,
                self.peers.is_quorum_connected_since(now),
                self.timing.quorum_probe_interval(),
            ) {
                continue;
            }
            if raft.trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }
}

pub(crate) fn is_sole_voter(me: MemberId, metrics: &Metrics) -> bool {
    metrics.membership_config.voter_ids().all(|voter| voter == me)
}

/// Returns whether no quorum has responded to this leader for two election timeouts.
pub(crate) fn has_lost_quorum(
    me: MemberId,
    metrics: &Metrics,
    timer: &ElectionTimer,
    timing: &Timing,
) -> bool {
    // Before the first response, the silence counts from the election.
    let silence = match metrics.last_quorum_acked {
        Some(acked) => Some(openraft::Instant::elapsed(&*acked)),
        None => timer.started().map(|elected| elected.elapsed()),
    };
    !is_sole_voter(me, metrics) && silence.is_some_and(|silence| silence > 2 * timing.election)
}

/// Returns how far this leader has synced its log, and where the log ends.
fn log_progress(me: MemberId, metrics: &Metrics) -> (u64, u64) {
    let synced = metrics.replication.as_ref().and_then(|all| *all.get(&me)?);
    (client_index(synced), metrics.last_log_index.map_or(0, |index| index + 1))
}

/// The leader's unsynced entries pile up in memory. If a follower is down or needs data from this disk, nothing
/// commits either.
async fn resign(transfer: Arc<LeaderTransfer>) {
    tracing::warn!("the WAL sync is stalled; giving up leadership");
    if let Err(error) = transfer.move_to_best(transfer.timing.request_deadline()).await {
        tracing::warn!(%error, "leadership transfer was not confirmed");
    }
}

/// Decides when a leader without a quorum sends a heartbeat.
#[derive(Default)]
struct QuorumProbe {
    sent: Option<Instant>,
    was_connected: bool,
}

impl QuorumProbe {
    /// A probe is due once per `interval`, and when a majority has reconnected.
    fn is_due(&mut self, now: Instant, is_connected: bool, interval: Duration) -> bool {
        let has_reconnected = !std::mem::replace(&mut self.was_connected, is_connected) && is_connected;
        let is_due = has_reconnected || self.sent.is_none_or(|sent| now - sent >= interval);
        if is_due {
            self.sent = Some(now);
        }
        is_due
    }
}

/// Detects a leader whose own WAL has entries to sync but makes no progress.
#[derive(Default)]
struct StallDetector {
    /// The synced index, and since when it has been behind.
    behind: Option<(u64, Instant)>,
}

impl StallDetector {
    /// Returns true at most once per `timeout`.
    fn is_stalled(&mut self, now: Instant, synced: u64, last: u64, timeout: Duration) -> bool {
        let unchanged = self.behind.filter(|(index, _)| *index == synced);
        self.behind = (synced < last).then(|| unchanged.unwrap_or((synced, now)));
        self.behind.take_if(|(_, since)| now - *since >= timeout).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_leader_without_a_quorum_probes_rarely_or_after_a_reconnect() {
        let (start, mut probe) = (Instant::now(), QuorumProbe::default());
        let due = (0..12).filter(|second| probe.is_due(start + SECOND * *second, *second >= 6, 4 * SECOND));
        assert_eq!(due.collect::<Vec<_>>(), [0, 4, 6, 10]);
    }

    #[test]
    fn only_a_wal_that_stands_still_with_unsynced_entries_is_stalled() {
        let stalled_at = |indexes: fn(u64) -> (u64, u64)| {
            let (start, mut detector) = (Instant::now(), StallDetector::default());
            (0..20).find(|second| {
                let (synced, last) = indexes(u64::from(*second));
                detector.is_stalled(start + SECOND * *second, synced, last, 5 * SECOND)
            })
        };
        assert_eq!(stalled_at(|_| (7, 7)), None);
        assert_eq!(stalled_at(|second| (second / 2, second + 9)), None);
        assert_eq!(stalled_at(|second| (second.min(3), second)), Some(9));
    }
}
