//! Negotiation of the cluster feature level (see [`kvorum_core::feature`]).
//!
//! 1. Members exchange their [`MemberLevels`] when they connect.
//! 2. The leader appends `RaiseFeatureLevel` once every member, learners included, is connected and allows it.
//! 3. Each member marks its data directory with the new level before it stores that entry or a snapshot that
//!    includes it. An older binary then refuses the directory, and the member refuses older peers.
//! 4. A command is proposed only if the applied level covers `Command::feature_level`. The proposer checks this,
//!    because a 0.1 leader cannot. The leader checks it again for forwarded proposals.
//!
//! A member that is rolled back between steps 2 and 3 keeps its data and rejoins when it is upgraded again.

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::types::MemberId;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::codec;
use super::error::Error;
use super::shared::Shared;
use super::types::{CommittedLeaderId, OnAnswer, RaftTerm};

/// How often the leader checks whether it can raise the level.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Raises the level while this member leads. Returns once the cluster has the highest level that this member allows.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut status = shared.status.subscribe();
    while shared.state.feature_level() < shared.levels.get().allowed {
        let current = *status.borrow_and_update();
        if !current.is_leader() {
            // The sender lives as long as `shared`.
            let _ = status.changed().await;
            continue;
        }
        // No member may be added between the check and the append.
        let changing = shared.changing.lock().await;
        if let Some(level) = next_level(shared.state.feature_level(), &allowed_levels(&shared))
            && let Ok(raft) = shared.raft()
        {
            // A new leader refuses writes until a quorum has responded, so this may take several attempts.
            let leader = CommittedLeaderId::new(RaftTerm(current.term.0));
            let (responder, finished) = oneshot::channel();
            let responder = OnAnswer::new(move |result| drop(responder.send(result)));
            if raft.write(codec::raise_level(level)).with_leader(leader).responder(responder).await.is_err() {
                return;
            }
            if let Ok(Ok(Ok(_))) = timeout(shared.request_timeout(), finished).await {
                tracing::info!(feature_level = level.0, "raised the cluster feature level");
            }
        }
        drop(changing);
        sleep(POLL_INTERVAL).await;
    }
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

/// Waits until the level is as high as the members allow, but at most for a request timeout.
pub(super) async fn wait_until_settled(shared: &Shared) {
    let deadline = shared.request_deadline();
    loop {
        let applied = shared.applied.index();
        let lowest =
            allowed_levels(shared).into_iter().flatten().min().unwrap_or(shared.levels.get().allowed);
        if lowest <= shared.state.feature_level() || Instant::now() >= deadline {
            return;
        }
        if shared.applied.wait(applied + 1, Instant::now() + POLL_INTERVAL).await == Err(Error::Stopped) {
            return;
        }
    }
}

/// Fails unless the cluster has reached the level that the operation `what` needs.
pub(super) fn require(shared: &Shared, what: &'static str, needed: FeatureLevel) -> Result<(), Error> {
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
