//! Follows openraft's metrics and passes each change on: to the status, the set of peers and the waiting requests.
//!
//! A change of leader or membership is handled at once. Log indexes change with every message, so they are published
//! only once per tick. The tick also times out requests. A sole member and a follower that hears from its leader tick
//! less often while their log stands still.

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::types::{LogIndex, MemberId, Term};
use kvorum_core::verdict::Cause;
use kvorum_state::apply::State;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::election::heartbeat::{has_lost_quorum, is_sole_voter};
use crate::error::Error;
use crate::host::Host;
use crate::lease::timers::LeaseTimers;
use crate::log::Raft;
use crate::log::role_changes::RoleChanges;
use crate::log::store::CommitHint;
use crate::log::sync_gate::SyncGate;
use crate::node::election_timer::{ElectionTimer, LeaderContact};
use crate::node::exit::ExitSignals;
use crate::node::running_time::RunningClock;
use crate::node::status::{Role, Status, StatusCell};
use crate::node::verdict::VerdictCell;
use crate::pending::applied::AppliedIndex;
use crate::pending::proposals::{Proposals, Timeouts};
use crate::timing::Timing;
use crate::transport::peers::Peers;
use crate::types::{Metrics, RaftTerm, StoredMembership, client_index};

/// The published indexes and the commit index in the WAL are at most this old.
const TICK_MAX: Duration = Duration::from_millis(100);

/// An idle member ticks with its pings, and at least this often.
const IDLE_TICK_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Monitor {
    pub me: MemberId,
    pub timing: Timing,
    pub raft: Raft,
    pub status: StatusCell,
    pub verdict: VerdictCell,
    pub state: State,
    pub applied: Arc<AppliedIndex>,
    pub proposals: Arc<Proposals>,
    pub peers: Arc<Peers>,
    pub lease_timers: Arc<LeaseTimers>,
    pub election_timer: ElectionTimer,
    pub leader_contact: LeaderContact,
    pub sync_gate: SyncGate,
    pub running: RunningClock,
    pub commit_hint: CommitHint,
    pub exit: Arc<ExitSignals>,
    pub stop: CancellationToken,
    pub host: Host,
}

/// What the monitor's task remembers between updates.
#[derive(Default)]
struct Observed {
    membership: Arc<StoredMembership>,
    /// When the current leader was first seen.
    elected_at: Option<Instant>,
}

impl Monitor {
    /// Runs until Raft stops.
    pub(crate) async fn run(self: Arc<Self>, mut roles: RoleChanges) {
        let metrics = self.raft.metrics();
        let mut progress = self.raft.data_metrics();
        let mut observed = Observed::default();
        let mut tick = self.host.interval(self.timing.heartbeat.min(TICK_MAX));
        // A tick has run since the last wake-up from idle.
        let mut has_ticked = false;
        loop {
            let is_idle = self.update(&metrics.borrow_watched(), &mut observed) && has_ticked;
            let idle_tick = self.host.next_tick(self.idle_period(&observed));
            tokio::select! {
                changed = roles.changed() => {
                    if changed.is_err() {
                        // openraft has exited. Its last metrics hold the reason, unless it ended abruptly.
                        self.update(&metrics.borrow_watched(), &mut observed);
                        if !self.stop.is_cancelled() {
                            self.exit.fail("the Raft task exited unexpectedly".to_owned());
                        }
                        return;
                    }
                }
                // The first branch handles the exit of openraft.
                _ = timeout_at(idle_tick, WatchReceiver::changed(&mut progress)), if is_idle => has_ticked = false,
                _ = tick.tick(), if !is_idle => {
                    self.commit_hint.write();
                    self.expire_requests(Instant::now(), observed.elected_at);
                    has_ticked = true;
                }
            }
        }
    }

    fn idle_period(&self, observed: &Observed) -> Duration {
        let has_peers = observed.membership.nodes().any(|(id, _)| *id != self.me);
        if has_peers { self.timing.ping_interval().min(IDLE_TICK_MAX) } else { IDLE_TICK_MAX }
    }

    /// Returns the published status with up-to-date indexes.
    pub(crate) fn current_status(&self) -> Status {
        let status = self.status.get();
        self.with_indexes(status, &self.raft.metrics().borrow_watched())
    }

    /// Returns whether this member may stop ticking while nothing is written.
    fn update(&self, metrics: &Metrics, observed: &mut Observed) -> bool {
        if let Err(fatal) = &metrics.running_state
            && !self.stop.is_cancelled()
        {
            self.exit.fail(fatal.to_string());
        }
        if !Arc::ptr_eq(&observed.membership, &metrics.membership_config) {
            observed.membership = Arc::clone(&metrics.membership_config);
            self.peers.update(observed.membership.membership());
        }
        let is_leader = metrics.state == ServerState::Leader;
        self.sync_gate.set_needs_followers(is_leader && !is_sole_voter(self.me, metrics));
        // The only member of a cluster sends no heartbeats and cannot lose its leader.
        let is_alone =
            is_leader && metrics.membership_config.membership().nodes().all(|(id, _)| *id == self.me);
        self.raft.runtime_config().tick(!is_alone);
        let status = self.status_from(metrics);
        let leader = status.leader.and_then(|leader| self.peers.get(leader));
        let is_blocked = leader.is_some_and(|leader| leader.forward.is_blocked());
        self.verdict.update(|verdict| {
            verdict.with(Cause::NoLeader, status.leader.is_none()).with(Cause::ForwardingBlocked, is_blocked)
        });
        let previous = self.status.publish(status);
        if (previous.leader, previous.term) != (status.leader, status.term) {
            observed.elected_at = status.leader.map(|_| Instant::now());
            self.on_leader_change(&status);
        }
        let is_following = !is_leader
            && status.leader.is_some()
            && !self.leader_contact.is_silent_for(2 * self.timing.heartbeat);
        is_alone || (is_following && self.proposals.is_empty())
    }

    fn on_leader_change(&self, status: &Status) {
        match status.leader {
            Some(leader) => {
                let members = self.state.members();
                let leader_name =
                    members.get(leader).map(|member| member.name.as_str()).filter(|name| !name.is_empty());
                tracing::info!(%leader, leader_name, term = %status.term, "leader elected");
            }
            None => tracing::warn!(term = %status.term, "no leader"),
        }
        self.running.set_running(status.leader.is_some());
        if !status.is_leader() {
            self.lease_timers.interrupt();
        }
        self.proposals.unpark();
    }

    fn status_from(&self, metrics: &Metrics) -> Status {
        let role = match metrics.state {
            ServerState::Leader => Role::Leader,
            ServerState::Candidate => Role::Candidate,
            ServerState::Follower => Role::Follower,
            ServerState::Learner | ServerState::Shutdown => Role::Learner,
        };
        let is_leader_lost = match role {
            Role::Leader => has_lost_quorum(self.me, metrics, &self.election_timer, &self.timing),
            _ => self.leader_contact.is_silent_for(2 * self.timing.election),
        };
        let status = Status {
            me: self.me,
            term: client_term(metrics),
            leader: metrics.current_leader.filter(|_| !is_leader_lost),
            role: if role == Role::Leader && is_leader_lost { Role::Follower } else { role },
            ..Status::default()
        };
        self.with_indexes(status, metrics)
    }

    fn with_indexes(&self, status: Status, metrics: &Metrics) -> Status {
        let applied = LogIndex(self.applied.index());
        Status {
            last_log: LogIndex(metrics.last_log_index.map_or(0, |index| index + 1)),
            // openraft updates its metrics shortly after the entries are applied.
            committed: applied.max(LogIndex(client_index(metrics.cluster_committed))),
            applied,
            membership_index: self.state.members().changed_at(),
            ..status
        }
    }

    fn expire_requests(&self, now: Instant, elected_at: Option<Instant>) {
        self.applied.expire(now);
        self.proposals.unpark();
        let status = self.status.get();
        let timeouts = Timeouts {
            request: self.timing.request_timeout(),
            // By then the status no longer names a leader that has died.
            link_lost: 3 * self.timing.election,
            leader_term: status.leader.map(|_| status.term.0),
        };
        self.proposals.expire(now, timeouts, |since| self.timeout_error(since, elected_at));
    }

    /// As etcd does, attributes a timeout to a leader failure or a lost connection if possible.
    fn timeout_error(&self, proposed_at: Instant, elected_at: Option<Instant>) -> Error {
        if let Some(elected_at) = elected_at {
            let failed_at = elected_at.checked_sub(2 * self.timing.election).unwrap_or(elected_at);
            if failed_at < proposed_at && proposed_at < elected_at {
                return Error::TimeoutLeaderFailure;
            }
        }
        let is_connected = match self.status.get().leader {
            None => true,
            Some(leader) if leader == self.me => self.peers.is_quorum_connected_since(proposed_at),
            Some(leader) => self.peers.is_connected_since(leader, proposed_at),
        };
        if is_connected { Error::Timeout } else { Error::TimeoutConnectionLost }
    }
}

/// Returns 0 until a joining member has heard from the cluster, although openraft starts at the first term.
fn client_term(metrics: &Metrics) -> Term {
    let is_new = metrics.last_log_index.is_none() && metrics.current_term == RaftTerm::default();
    if is_new { Term(0) } else { Term(metrics.current_term.0) }
}
