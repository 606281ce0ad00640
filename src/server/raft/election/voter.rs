//! Responds to vote and pre-vote requests. It may refuse a request or waive the leader lease, but only openraft
//! grants a vote.
//!
//! Each method returns `None` if this member cannot respond, because Raft has stopped or has no vote to report.

use std::sync::Arc;

use kvorum_core::types::MemberId;
use openraft::raft::{VoteRequest, VoteResponse};

use super::failover::Failover;
use crate::log::{Raft, RaftExt};
use crate::node::vote::LatestVote;
use crate::node::vote_floor::VoteFloor;
use crate::types::TypeConfig;

pub(crate) struct Voter {
    pub raft: Raft,
    pub latest_vote: LatestVote,
    pub vote_floor: VoteFloor,
    pub failover: Arc<Failover>,
}

impl Voter {
    pub(crate) async fn vote(
        &self,
        mut request: VoteRequest<TypeConfig>,
    ) -> Option<VoteResponse<TypeConfig>> {
        if !self.vote_floor.admits(request.last_log_id) {
            return self.refuse();
        }
        self.failover.record_campaign(request.vote.leader_id.term.0);
        // openraft ignores the leader lease for a transfer.
        let waives_lease = request.leadership_transfer_from.is_some()
            || self.failover.has_lost_leader()
            || self.raft.is_in_bootstrap_term();
        request.leadership_transfer_from = self.latest_vote.get().filter(|_| waives_lease);
        self.raft.vote(request).await.ok()
    }

    pub(crate) async fn pre_vote(
        &self,
        candidate: MemberId,
        request: VoteRequest<TypeConfig>,
    ) -> Option<VoteResponse<TypeConfig>> {
        if !self.vote_floor.admits(request.last_log_id) || self.failover.withholds_pre_vote(candidate).await {
            return self.refuse();
        }
        self.raft.pre_vote(request).await.ok()
    }

    fn refuse(&self) -> Option<VoteResponse<TypeConfig>> {
        Some(VoteResponse::new(self.latest_vote.get()?, self.raft.last_log_id(), false))
    }
}
