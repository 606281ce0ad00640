//! Negotiation of the cluster feature level (see [`kvorum_core::feature`]).
//!
//! 1. Members exchange their [`MemberLevels`] when they connect.
//! 2. The leader appends `RaiseFeatureLevel` once every member, learners included, is connected and allows it.
//! 3. Each member marks its data directory with the new level before it stores that entry or a snapshot that
//!    includes it. An older binary then refuses the directory, and the member refuses older peers.
//! 4. A command is proposed only if the applied level covers `Command::feature_level`. The proposer checks this,
//!    and the leader checks it again for forwarded proposals.
//! 5. From level 2 on, the leader assigns a [`History`] ID if the cluster has none.
//!
//! A member that is rolled back between steps 2 and 3 keeps its data and rejoins when it is upgraded again.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::types::{MemberId, Term};
use kvorum_state::apply::{Command, History, State};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{Instant, sleep, timeout};

use crate::codec;
use crate::error::Error;
use crate::host::Host;
use crate::log::Raft;
use crate::node::levels::LevelStore;
use crate::node::status::StatusCell;
use crate::pending::applied::AppliedIndex;
use crate::timing::Timing;
use crate::transport::peers::Peers;
use crate::types::{CommittedLeaderId, Proposal, RaftTerm, ResponseCallback};

/// How often the leader checks whether it can raise the level.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) struct LevelNegotiation {
    pub me: MemberId,
    pub timing: Timing,
    pub raft: Raft,
    pub status: StatusCell,
    pub state: State,
    pub levels: LevelStore,
    pub applied: Arc<AppliedIndex>,
    pub peers: Arc<Peers>,
    pub host: Host,
    /// The lock of [`super::change::MembershipChanges`].
    pub change_lock: Arc<Mutex<()>>,
}

impl LevelNegotiation {
    /// Raises the level and assigns the history ID while this member leads. Returns once neither is left to do.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut status = self.status.subscribe();
        loop {
            let current = *status.borrow_and_update();
            let can_rise = self.state.feature_level() < self.levels.get().allowed;
            if !can_rise && self.state.history().is_some() {
                return;
            }
            let is_applied = if current.is_leader() && self.needs_history() {
                self.assign_history(current.term).await
            } else if current.is_leader() && can_rise {
                self.raise_level(current.term).await
            } else {
                // This cannot fail, because `self` holds the sender.
                let _ = status.changed().await;
                continue;
            };
            if !is_applied {
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    fn needs_history(&self) -> bool {
        self.state.feature_level() >= History::FEATURE_LEVEL && self.state.history().is_none()
    }

    async fn assign_history(&self, term: Term) -> bool {
        let history = NonZeroU64::new(self.host.random()).unwrap_or(NonZeroU64::MIN);

        self.append(term, codec::leader_proposal(Command::AssignHistory(history))).await
    }

    async fn raise_level(&self, term: Term) -> bool {
        // No member may be added between the check and the append.
        let _changing = self.change_lock.lock().await;
        let Some(level) = next_level(self.state.feature_level(), &self.allowed_levels()) else {
            return false;
        };
        let is_applied = self.append(term, codec::raise_level(level)).await;
        if is_applied {
            tracing::info!(feature_level = level.0, "raised the cluster feature level");
        }
        is_applied
    }

    /// Appends an entry to this leader's log, and returns whether it was applied in time. A new leader refuses writes
    /// until a quorum has responded, so this may take several attempts.
    pub(super) async fn append(&self, term: Term, entry: Proposal) -> bool {
        let leader = CommittedLeaderId::new(RaftTerm(term.0));
        let (responder, finished) = oneshot::channel();
        let responder = ResponseCallback::new(move |result| drop(responder.send(result)));
        self.raft.write(entry).with_leader(leader).responder(responder).await.is_ok()
            && matches!(timeout(self.timing.request_timeout(), finished).await, Ok(Ok(Ok(_))))
    }

    /// Returns the level that each member allows, or `None` for a member that is not connected.
    fn allowed_levels(&self) -> Vec<Option<FeatureLevel>> {
        let membership = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
        let levels = |id: MemberId| -> Option<MemberLevels> {
            if id == self.me { Some(self.levels.get()) } else { self.peers.get(id)?.levels() }
        };
        membership.nodes().map(|(id, _)| Some(levels(*id)?.allowed)).collect()
    }

    /// Waits until the level is as high as the members allow and the cluster has the history ID that the level calls
    /// for, but at most for a request timeout.
    pub(crate) async fn wait_until_settled(&self) {
        let deadline = self.timing.request_deadline();
        loop {
            let applied = self.applied.index();
            let lowest =
                self.allowed_levels().into_iter().flatten().min().unwrap_or(self.levels.get().allowed);
            if (lowest <= self.state.feature_level() && !self.needs_history()) || Instant::now() >= deadline {
                return;
            }
            if self.applied.wait(applied + 1, Instant::now() + POLL_INTERVAL).await == Err(Error::Stopped) {
                return;
            }
        }
    }

    /// Fails unless the cluster has reached the level that the command needs.
    pub(crate) fn require(&self, command: &Command) -> Result<(), Error> {
        let (what, needed) = (command.name(), command.feature_level());
        let current = self.state.feature_level();
        if needed <= current { Ok(()) } else { Err(Error::FeatureLevelTooLow { what, needed, current }) }
    }
}

/// Returns the level to raise the cluster to, given the level that each member allows.
fn next_level(current: FeatureLevel, allowed: &[Option<FeatureLevel>]) -> Option<FeatureLevel> {
    allowed.iter().copied().min()?.filter(|level| *level > current)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_rises_to_the_lowest_that_all_members_allow() {
        let [zero, one, two] = [0, 1, 2].map(|level| Some(FeatureLevel(level)));
        assert_eq!(next_level(FeatureLevel(0), &[one, two, one]), one);
        assert_eq!(next_level(FeatureLevel(0), &[one, zero, one]), None);
        assert_eq!(next_level(FeatureLevel(0), &[one, None, one]), None);
        assert_eq!(next_level(FeatureLevel(1), &[zero, zero]), None);
        assert_eq!(next_level(FeatureLevel(0), &[]), None);
    }
}
