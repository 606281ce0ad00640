//! Negotiation of the cluster feature level (see [`kvorum_core::feature`]).
//!
//! 1. Members exchange their [`MemberLevels`] when they connect.
//! 2. The leader appends `RaiseFeatureLevel` once every member, learners included, is connected and allows it.
//! 3. Each member marks its data directory with the new level before it stores that entry or a snapshot that
//!    includes it. An older binary then refuses the directory, and the member refuses older peers.
//! 4. A command is proposed only if the applied level covers `Command::feature_level`. The proposer checks this,
//!    because a 0.1 leader cannot. The leader checks it again for forwarded proposals.
//! 5. From level 2 on, the leader assigns a [`History`] ID if the cluster has none.
//!
//! A member that is rolled back between steps 2 and 3 keeps its data and rejoins when it is upgraded again.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::types::{MemberId, Term};
use kvorum_state::apply::{Command, Envelope, History, ProposalId};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::codec;
use crate::error::Error;
use crate::shared::Shared;
use crate::types::{CommittedLeaderId, OnAnswer, Proposal, RaftTerm};

/// How often the leader checks whether it can raise the level.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Raises the level and assigns the history ID while this member leads. Returns once neither is left to do.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut status = shared.status.subscribe();
    loop {
        let current = *status.borrow_and_update();
        let can_rise = shared.state.feature_level() < shared.levels.get().allowed;
        if !can_rise && shared.state.history().is_some() {
            return;
        }
        let is_applied = if current.is_leader() && needs_history(&shared) {
            assign_history(&shared, current.term).await
        } else if current.is_leader() && can_rise {
            raise_level(&shared, current.term).await
        } else {
            // The sender lives as long as `shared`.
            let _ = status.changed().await;
            continue;
        };
        if !is_applied {
            sleep(POLL_INTERVAL).await;
        }
    }
}

fn needs_history(shared: &Shared) -> bool {
    shared.state.feature_level() >= History::FEATURE_LEVEL && shared.state.history().is_none()
}

async fn assign_history(shared: &Shared, term: Term) -> bool {
    let history = NonZeroU64::new(shared.host.random()).unwrap_or(NonZeroU64::MIN);
    let envelope = Envelope { id: ProposalId::default(), command: Command::AssignHistory(history) };
    append(shared, term, codec::proposal(&envelope.encode())).await
}

async fn raise_level(shared: &Shared, term: Term) -> bool {
    // No member may be added between the check and the append.
    let _changing = shared.changing.lock().await;
    let Some(level) = next_level(shared.state.feature_level(), &allowed_levels(shared)) else { return false };
    let is_applied = append(shared, term, codec::raise_level(level)).await;
    if is_applied {
        tracing::info!(feature_level = level.0, "raised the cluster feature level");
    }
    is_applied
}

/// Appends an entry to this leader's log, and returns whether it was applied in time. A new leader refuses writes
/// until a quorum has responded, so this may take several attempts.
async fn append(shared: &Shared, term: Term, entry: Proposal) -> bool {
    let Ok(raft) = shared.raft() else { return false };
    let leader = CommittedLeaderId::new(RaftTerm(term.0));
    let (responder, finished) = oneshot::channel();
    let responder = OnAnswer::new(move |result| drop(responder.send(result)));
    raft.write(entry).with_leader(leader).responder(responder).await.is_ok()
        && matches!(timeout(shared.request_timeout(), finished).await, Ok(Ok(Ok(_))))
}

/// Returns the level to raise the cluster to, given the level that each member allows.
fn next_level(current: FeatureLevel, allowed: &[Option<FeatureLevel>]) -> Option<FeatureLevel> {
    allowed.iter().copied().min()?.filter(|level| *level > current)
}

/// Returns the level that each member allows, or `None` for a member that is not connected.
fn allowed_levels(shared: &Shared) -> Vec<Option<FeatureLevel>> {
    let Ok(raft) = shared.raft() else { return Vec::new() };
    let membership = Arc::clone(&raft.metrics().borrow_watched().membership_config);
    let levels = |id: MemberId| -> Option<MemberLevels> {
        if id == shared.me { Some(shared.levels.get()) } else { shared.peers.get(id)?.levels() }
    };
    membership.nodes().map(|(id, _)| Some(levels(*id)?.allowed)).collect()
}

/// Waits until the level is as high as the members allow and the cluster has the history ID that the level calls for,
/// but at most for a request timeout.
pub(crate) async fn wait_until_settled(shared: &Shared) {
    let deadline = shared.request_deadline();
    loop {
        let applied = shared.applied.index();
        let lowest =
            allowed_levels(shared).into_iter().flatten().min().unwrap_or(shared.levels.get().allowed);
        if (lowest <= shared.state.feature_level() && !needs_history(shared)) || Instant::now() >= deadline {
            return;
        }
        if shared.applied.wait(applied + 1, Instant::now() + POLL_INTERVAL).await == Err(Error::Stopped) {
            return;
        }
    }
}

/// Fails unless the cluster has reached the level that the operation `what` needs.
pub(crate) fn require(shared: &Shared, what: &'static str, needed: FeatureLevel) -> Result<(), Error> {
    let current = shared.state.feature_level();
    if needed <= current { Ok(()) } else { Err(Error::FeatureLevelTooLow { what, needed, current }) }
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
