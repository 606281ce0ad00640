//! Gives a member that was added as a voter its vote, once it has caught up.
//!
//! openraft uses a membership as soon as it is in the log. A new voter that is not running yet would count towards
//! the quorum at once, so a cluster of one could not even commit its growth to two. (etcd uses a membership once it is
//! applied, and then waits for the new member too.) So a new voter first joins openraft's membership as a non-voter.
//! Its record says that it is not a learner, so member lists and the reconfiguration rules treat it as a voter.

use std::sync::Arc;

use kvorum_core::membership::Member;
use kvorum_core::membership::rules::{LearnerProgress, is_in_step};
use kvorum_core::types::MemberId;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::sleep;

use super::change::MembershipChanges;
use crate::log::role_changes::RoleChanges;
use crate::types::{Metrics, client_index};

/// Promotes pending voters whenever this member leads, until Raft stops.
pub(crate) async fn run(changes: Arc<MembershipChanges>, mut roles: RoleChanges) {
    let mut metrics = changes.raft.metrics();
    loop {
        let caught_up = find_caught_up(&metrics.borrow_watched());
        let has_pending = pending_voters(&metrics.borrow_watched()).next().is_some();
        match caught_up {
            Some(member) if changes.grant_vote(member).await => {
                tracing::info!(%member, "new member caught up and became a voter");
            }
            // Another change is in progress, or this member has lost the leadership.
            Some(_) => sleep(changes.timing.heartbeat).await,
            None => {
                // Replication progress changes with every write, so watch it only while a voter is pending.
                let is_running = match has_pending {
                    true => WatchReceiver::changed(&mut metrics).await.is_ok(),
                    false => roles.changed().await.is_ok(),
                };
                if !is_running {
                    return;
                }
            }
        }
    }
}

/// Returns a pending voter that has caught up. Only the leader knows that, so other members get `None`.
fn find_caught_up(metrics: &Metrics) -> Option<MemberId> {
    let replication = metrics.replication.as_ref()?;
    let leader = metrics.last_log_index.map_or(0, |index| index + 1);
    let is_caught_up = |id: &MemberId| {
        let learner = replication.get(id).copied().flatten().map(|position| client_index(Some(position)));
        learner.is_some() && is_in_step(LearnerProgress { learner, leader })
    };
    pending_voters(metrics).find(is_caught_up)
}

/// Returns the members that were added as voters but do not vote yet.
fn pending_voters(metrics: &Metrics) -> impl Iterator<Item = MemberId> {
    let membership = metrics.membership_config.membership();
    let is_pending = |(id, member): &(&MemberId, &Member)| {
        !member.is_learner && !membership.voter_ids().any(|voter| voter == **id)
    };
    membership.nodes().filter(is_pending).map(|(id, _)| *id)
}
