//! Moves the leadership to a voter that can serve more members than the leader.
//!
//! Members do not relay for each other. If one link breaks, the leader keeps its quorum, but no request through the
//! member at the other end completes. So the leader asks each voter which members it can reach. It hands over if a
//! voter has working links to all the members that the leader serves, and to more. A report can be missing or too
//! hopeful, so the leadership may come back. A [`Backoff`] then makes further attempts rare.
//!
//! For example, A leads, and the link between A and C breaks. B reaches both, so B becomes the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use kvorum_core::types::MemberId;
use tokio::time::{Instant, sleep};

use super::transfer::LeaderTransfer;
use crate::log::RaftExt;
use crate::transport::message::{Reply, Request};

/// The members that each voter can reach. A voter that did not respond is missing.
type Reports = BTreeMap<MemberId, Vec<MemberId>>;

pub(crate) struct ConnectivityCheck {
    pub transfer: Arc<LeaderTransfer>,
}

impl ConnectivityCheck {
    /// Runs until the member stops. It sleeps unless this member leads.
    pub(crate) async fn run(self) {
        let (mut status, election) = (self.transfer.status.subscribe(), self.transfer.timing.election);
        let mut backoff = Backoff::default();
        while status.wait_for(|status| status.is_leader()).await.is_ok() {
            sleep(2 * election).await;
            let Some(first) = self.find_target().await else { continue };
            // A member that has just started connects to the others one after another.
            sleep(election).await;
            let Some(second) = self.find_target().await else { continue };
            let target = second.id;
            if let Some(unserved) = second.still_unserved(&first)
                && backoff.try_attempt(Instant::now(), election)
            {
                tracing::warn!(to = %target, %unserved, "another member can reach more members than this leader; giving up leadership");
                if let Err(error) = self.transfer.move_to(target, Instant::now() + 2 * election).await {
                    tracing::warn!(%error, "leadership transfer was not confirmed");
                }
            }
        }
    }

    async fn find_target(&self) -> Option<Target> {
        let LeaderTransfer { me, timing, raft, status, peers, .. } = &*self.transfer;
        let voters = raft.voters();
        if !status.get().is_leader() || voters.len() < 3 {
            return None;
        }
        let ask = |voter: MemberId| async move {
            let peer = peers.get(voter).filter(|peer| peer.control.is_up())?;
            match peer.control.request(Request::Reachable, timing.election).await {
                Ok(Reply::Reachable(members)) => Some((voter, members)),
                _ => None,
            }
        };
        let mut reports: Reports =
            join_all(voters.iter().copied().map(ask)).await.into_iter().flatten().collect();
        reports.insert(*me, peers.reachable(timing.link_timeout()));
        choose_target(*me, &voters.into_iter().collect(), &reports)
    }
}

/// A voter that could serve more members than the leader.
struct Target {
    id: MemberId,
    /// The voters that it could serve and the leader cannot.
    unserved: BTreeSet<MemberId>,
}

impl Target {
    /// Returns a voter that both checks found unserved. The reports are not taken at one instant, so they can disagree
    /// on a member that stops or starts. In a rolling update, that is another member each time.
    fn still_unserved(&self, earlier: &Self) -> Option<MemberId> {
        self.unserved.intersection(&earlier.unserved).next().copied().filter(|_| self.id == earlier.id)
    }
}

/// Spaces one member's handovers by 4, 16, 64, 256 and then 1,024 election timeouts.
#[derive(Default)]
struct Backoff {
    /// The last attempt, and the pause after it.
    last: Option<(Instant, Duration)>,
}

impl Backoff {
    fn try_attempt(&mut self, now: Instant, election: Duration) -> bool {
        let pause = match self.last {
            Some((at, pause)) if now - at < pause => return false,
            Some((at, pause)) if now - at < pause + 64 * election => (4 * pause).min(1024 * election),
            // The last handover has lasted.
            _ => 4 * election,
        };
        self.last = Some((now, pause));
        true
    }
}

/// Returns the voters that `leader` could serve, itself included. A link needs both ends to dial each other.
fn served_by(leader: MemberId, voters: &BTreeSet<MemberId>, reports: &Reports) -> BTreeSet<MemberId> {
    let reaches = |from, to| reports.get(&from).is_none_or(|members| members.contains(&to));
    voters
        .iter()
        .copied()
        .filter(|&voter| voter == leader || (reaches(leader, voter) && reaches(voter, leader)))
        .collect()
}

fn choose_target(me: MemberId, voters: &BTreeSet<MemberId>, reports: &Reports) -> Option<Target> {
    let served = served_by(me, voters, reports);
    let candidates = reports.keys().map(|&voter| (voter, served_by(voter, voters, reports)));
    let better = candidates.filter(|(_, own)| own.len() > served.len() && own.is_superset(&served));
    better.max_by_key(|(_, own)| own.len()).map(|(id, own)| Target { id, unserved: &own - &served })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Member 1 leads.
    fn check(voters: u64, reports: &[(u64, &[u64])]) -> Option<Target> {
        let reports = reports
            .iter()
            .map(|(id, members)| (MemberId(*id), members.iter().copied().map(MemberId).collect()));
        choose_target(MemberId(1), &(1..=voters).map(MemberId).collect(), &reports.collect())
    }

    fn target(voters: u64, reports: &[(u64, &[u64])]) -> Option<u64> {
        check(voters, reports).map(|target| target.id.0)
    }

    #[test]
    fn members_that_stop_one_after_another_do_not_move_the_leadership() {
        // Member 4 reports just before a member stops, and the leader just after.
        let without_2 = check(4, &[(1, &[3, 4]), (4, &[1, 2, 3])]).unwrap();
        let without_3 = check(4, &[(1, &[2, 4]), (4, &[1, 2, 3])]).unwrap();
        let without_both = check(4, &[(1, &[4]), (4, &[1, 2, 3])]).unwrap();
        assert_eq!(without_3.id, without_2.id);
        assert_eq!(without_3.still_unserved(&without_2), None);
        assert_eq!(without_2.still_unserved(&without_2), Some(MemberId(2)));
        assert_eq!(
            without_both.still_unserved(&without_3),
            Some(MemberId(3)),
            "a restart hides no broken link"
        );
    }

    #[test]
    fn handovers_that_do_not_last_become_rare() {
        let (start, second, mut backoff) = (Instant::now(), Duration::from_secs(1), Backoff::default());
        let mut attempt = |at: &u32| backoff.try_attempt(start + second * *at, second);
        assert_eq!(
            (0..2000).step_by(10).filter(&mut attempt).collect::<Vec<_>>(),
            [0, 10, 30, 100, 360, 1390]
        );
        assert!(attempt(&5000) && attempt(&5010));
    }

    #[test]
    fn the_leadership_moves_only_if_more_members_are_served_and_none_is_lost() {
        assert_eq!(target(3, &[(1, &[2, 3]), (2, &[1, 3]), (3, &[1, 2])]), None);
        assert_eq!(target(3, &[(1, &[2]), (2, &[1])]), None, "member 3 is down");
        assert_eq!(target(3, &[(1, &[2]), (2, &[1, 3])]), Some(2));
        assert_eq!(
            target(3, &[(1, &[2, 3]), (2, &[1, 3]), (3, &[2])]),
            Some(2),
            "member 3 cannot dial the leader"
        );
        assert_eq!(target(3, &[(1, &[2, 3]), (2, &[1, 3]), (3, &[])]), None, "member 3 dials no peer");
        assert_eq!(target(5, &[(1, &[2, 3]), (2, &[1, 4, 5]), (3, &[1])]), None, "member 3 would be cut off");
    }
}
