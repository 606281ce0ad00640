//! Confirms that this member still leads, without waking openraft.
//!
//! A linearizable read needs a moment after its start at which a quorum had voted for no later leader. The leader's
//! commit index then covers every write that any client had seen (Ongaro's thesis, 6.4). openraft can check that too,
//! but wakes its core task on every voter. Here a voter responds from its [`LatestVote`], and a follower's request for
//! the read index counts as its response.
//!
//! openraft is asked only if [`LeaderCommit`] has no index for this term yet, or during a joint configuration.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_core::types::MemberId;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;

use crate::log::Raft;
use crate::node::leader_commit::LeaderCommit;
use crate::node::vote::LatestVote;
use crate::transport::message::{Reply, Request};
use crate::transport::peers::Peers;

pub(crate) struct LeadershipCheck {
    pub me: MemberId,
    pub election_timeout: Duration,
    pub raft: Raft,
    pub latest_vote: LatestVote,
    pub leader_commit: LeaderCommit,
    pub peers: Arc<Peers>,
}

impl LeadershipCheck {
    /// Returns the read index for a follower whose latest vote is for this member in `term`, if the two are a quorum.
    pub(super) fn read_index_with(&self, follower: MemberId, term: u64) -> Option<u64> {
        if self.latest_vote.term_for(self.me) != Some(term) {
            return None;
        }
        let voters = self.voters()?;
        let agreeing = [self.me, follower].iter().filter(|id| voters.contains(id)).count();
        (agreeing > voters.len() / 2).then(|| self.leader_commit.index_in(term)).flatten()
    }

    /// Returns the read index if a quorum confirms that this member leads.
    pub(super) async fn read_index(&self) -> Option<u64> {
        let term = self.latest_vote.term_for(self.me);
        let committed = term.and_then(|term| Some((term, self.leader_commit.index_in(term)?)));
        match (committed, self.voters()) {
            (Some((term, index)), Some(voters)) => self.ask_quorum(term, &voters).await.then_some(index),
            _ => {
                let linearizer = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await.ok()?;
                Some(linearizer.read_log_id().index() + 1)
            }
        }
    }

    /// Asks the other voters until a quorum has confirmed or all have responded.
    async fn ask_quorum(&self, term: u64, voters: &[MemberId]) -> bool {
        let others = voters.iter().filter(|id| **id != self.me);
        let mut responses: FuturesUnordered<_> = others.map(|id| self.ask_voter(*id, term)).collect();
        let mut agreeing = usize::from(voters.contains(&self.me));
        while agreeing <= voters.len() / 2 {
            match responses.next().await {
                Some(is_confirmed) => agreeing += usize::from(is_confirmed),
                None => return false,
            }
        }
        true
    }

    async fn ask_voter(&self, voter: MemberId, term: u64) -> bool {
        let Some(peer) = self.peers.get(voter) else { return false };
        let response = peer.control.request(Request::ConfirmLeader(term), self.election_timeout).await;
        matches!(response, Ok(Reply::ConfirmLeader(true)))
    }

    /// Returns whether this member's latest vote is for `leader` in `term`.
    pub(crate) fn confirm(&self, leader: MemberId, term: u64) -> bool {
        self.latest_vote.term_for(leader) == Some(term)
    }

    /// Returns the voters, or `None` in a joint configuration, which needs two quorums.
    fn voters(&self) -> Option<Vec<MemberId>> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        (membership.get_joint_config().len() == 1).then(|| membership.voter_ids().collect())
    }
}
