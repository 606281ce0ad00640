//! Fast failover: elects a new leader as soon as a quorum has lost its connections to the old one.
//!
//! When a process exits, the kernel closes its connections, so every follower's link to it breaks at once. One broken
//! link proves nothing, and a campaign that ignores the leader lease could depose a healthy leader. So a follower
//! first asks the other voters whether they have lost the same leader in the same term, and campaigns only if they
//! form a quorum with it. A voter waives the lease only while its own link is down ([`Failover::has_lost_leader`]),
//! and the leader never does. The follower with the longest log campaigns first.
//!
//! The same steps replace a leader that is alive but cannot be dialed. Its heartbeats still arrive over its own
//! connections, but the followers' reads and writes need theirs. [`Failover::withholds_pre_vote`] keeps it from
//! winning again.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use kvorum_core::types::{MemberId, Term};
use tokio::time::{Instant, sleep, timeout};

use crate::log::{Raft, RaftExt};
use crate::node::fitness::FitnessCell;
use crate::node::status::{Status, StatusCell};
use crate::node::vote_floor::VoteFloor;
use crate::timing::Timing;
use crate::transport::message::{Leadership, Reply, Request};
use crate::transport::peers::Peers;
use crate::types::LogId;

/// The voter with the highest rank campaigns first: the one with the longest log, and then the lowest ID.
type Rank = (Option<LogId>, Reverse<MemberId>);

pub(crate) struct Failover {
    pub me: MemberId,
    pub timing: Timing,
    pub raft: Raft,
    pub status: StatusCell,
    pub peers: Arc<Peers>,
    pub vote_floor: VoteFloor,
    pub fitness: FitnessCell,
    /// The highest term of any known campaign. The status shows that term only after the vote is durable.
    pub campaign_term: AtomicU64,
}

/// Returns the current leadership, unless there is no leader or this member leads.
fn followed(status: &Status) -> Option<Leadership> {
    let leader = status.leader.filter(|leader| *leader != status.me)?;
    Some(Leadership { leader, term: status.term.0 })
}

impl Failover {
    /// Watches the links to each leader until the member stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut status = self.status.subscribe();
        loop {
            let current =
                status.wait_for(|status| followed(status).is_some()).await.map(|status| followed(&status));
            let Ok(Some(current)) = current else { return };
            tokio::select! {
                _ = status.wait_for(|status| followed(status) != Some(current)) => {}
                () = self.watch_leader(current) => {}
            }
        }
    }

    /// Returns when the link to the leader has broken and recovered.
    async fn watch_leader(&self, leadership: Leadership) {
        let Some(peer) = self.peers.get(leadership.leader) else {
            return sleep(self.timing.heartbeat).await;
        };
        peer.forward.connect();
        // The links to a new leader may still be coming up.
        let _ = timeout(self.timing.dial_timeout(), peer.until_usable()).await;
        peer.until_unusable().await;
        // The other voters may be slow to notice or to respond. A campaign changes the term, which cancels this loop.
        let mut agreed_at = None;
        while !peer.is_usable() {
            if self.raft.voters().contains(&self.me)
                && self.vote_floor.admits(self.raft.last_log_id())
                && self.fitness.verdict.get().may_lead()
                && let Some(ranks) = self.ask_quorum(leadership).await
            {
                // The voter with the highest rank syncs its own vote before it asks for ours. Ranks are compared in
                // each round, because the leader's last entries may still arrive.
                let own = (self.raft.last_log_id(), Reverse(self.me));
                let waited = agreed_at.get_or_insert_with(Instant::now).elapsed();
                if ranks.iter().all(|rank| *rank < own) || waited >= self.timing.election * 3 / 4 {
                    self.campaign(leadership).await;
                }
            }
            sleep(self.timing.heartbeat).await;
        }
    }

    pub(super) fn record_campaign(&self, term: u64) {
        self.campaign_term.fetch_max(term, Ordering::AcqRel);
    }

    async fn campaign(&self, lost: Leadership) {
        // A second campaign would only split the vote.
        if self.status.get().term != Term(lost.term) || self.campaign_term.load(Ordering::Acquire) > lost.term
        {
            return;
        }
        // The status shows the new term only after the vote is synced. Do not campaign again meanwhile.
        self.record_campaign(lost.term + 1);
        tracing::info!(leader = %lost.leader, term = lost.term, "starting an election because a quorum lost its connections to the leader");
        if let Err(error) = self.raft.trigger().elect(false).await {
            tracing::debug!(%error, "cannot campaign");
        }
    }

    /// Returns the ranks of the other voters that have lost the leader, if they form a quorum with this member.
    async fn ask_quorum(&self, lost: Leadership) -> Option<Vec<Rank>> {
        let voters = self.raft.voters();
        let quorum = voters.len() / 2 + 1;
        let others = voters.into_iter().filter(|voter| *voter != self.me && *voter != lost.leader);
        let mut responses: FuturesUnordered<_> = others.map(|voter| self.ask_voter(voter, lost)).collect();
        let mut agreed = Vec::new();
        while agreed.len() + 1 < quorum {
            agreed.extend(responses.next().await?);
        }
        // A voter that responds a little later may rank higher, and two campaigns would split the vote.
        let remaining = async {
            while let Some(rank) = responses.next().await {
                agreed.extend(rank);
            }
        };
        let _ = timeout(self.timing.heartbeat / 2, remaining).await;
        Some(agreed)
    }

    /// Returns the voter's rank if it has lost the leader too.
    async fn ask_voter(&self, voter: MemberId, lost: Leadership) -> Option<Rank> {
        let peer = self.peers.get(voter).filter(|peer| peer.control.is_up())?;
        match peer.control.request(Request::LeaderLost(lost), self.timing.election).await {
            Ok(Reply::LeaderLost { is_lost: true, last }) => Some((last, Reverse(voter))),
            _ => None,
        }
    }

    /// Responds to a voter that has lost the leader. That voter may have noticed first, so this waits briefly for this
    /// member's own link to break.
    pub(crate) async fn serve(&self, lost: Leadership) -> Reply {
        let link_breaks = async {
            match self.peers.get(lost.leader) {
                Some(peer) => peer.until_unusable().await,
                None => std::future::pending().await,
            }
        };
        let is_followed = self.status.get().term.0 == lost.term && lost.leader != self.me;
        let is_lost = is_followed && timeout(self.timing.heartbeat / 2, link_breaks).await.is_ok();
        Reply::LeaderLost { is_lost, last: self.raft.last_log_id() }
    }

    /// Returns whether the link to the current leader is down, in which case a candidate may ignore its lease.
    pub(crate) fn has_lost_leader(&self) -> bool {
        let leader = followed(&self.status.get()).and_then(|followed| self.peers.get(followed.leader));
        leader.is_some_and(|peer| !peer.is_usable())
    }

    /// Returns whether to refuse a pre-vote, because this member cannot dial the candidate but can dial a quorum
    /// without it.
    pub(crate) async fn withholds_pre_vote(&self, candidate: MemberId) -> bool {
        let Some(peer) = self.peers.get(candidate) else { return false };
        let voters = self.raft.voters();
        let is_usable =
            |id: &&MemberId| **id == self.me || self.peers.get(**id).is_some_and(|peer| peer.is_usable());
        // A candidate that has just started is being dialed back.
        voters.iter().filter(is_usable).count() > voters.len() / 2
            && timeout(self.timing.heartbeat, peer.until_usable()).await.is_err()
    }
}
