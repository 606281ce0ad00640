//! The leader's heartbeats. A leader without a quorum must not prevent an election.
//!
//! An openraft leader does not step down when it loses its quorum. Its heartbeats would keep the followers that
//! still receive them from voting, so it sends only an occasional one until a quorum responds again.

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::types::MemberId;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use crate::log::Raft;
use crate::log::role_changes::RoleChanges;
use crate::node::election_timer::ElectionTimer;
use crate::node::tasks::Tasks;
use crate::timing::Timing;
use crate::transport::peers::Peers;
use crate::types::Metrics;

pub(crate) struct Heartbeats {
    pub me: MemberId,
    pub timing: Timing,
    pub raft: Raft,
    pub election_timer: ElectionTimer,
    pub peers: Arc<Peers>,

    pub tasks: Tasks,
}

impl Heartbeats {
    /// Runs until Raft stops. It sleeps unless this member leads other members.
    pub(crate) async fn run(self, mut roles: RoleChanges) {
        let raft = &self.raft;
        let (elections, metrics) = (raft.server_metrics(), raft.metrics());
        let mut tick = self.tasks.host.interval(self.timing.heartbeat);
        let mut probe = QuorumProbe::default();
        loop {
            let leads_others = {
                let current = elections.borrow_watched();
                let mut members = current.membership_config.membership().nodes();
                current.state == ServerState::Leader && members.any(|(id, _)| *id != self.me)
            };
            if !leads_others {
                probe = QuorumProbe::default();
                if roles.changed().await.is_err() {
                    return;
                }
                continue;
            }
            tick.tick().await;
            let now = Instant::now();
            if !has_lost_quorum(self.me, &metrics.borrow_watched(), &self.election_timer, &self.timing) {
                probe = QuorumProbe::default();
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
    !is_sole_voter(me, metrics) && silence.is_some_and(|silence| silence > timing.quorum_timeout())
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
}
