//! Linearizable reads. All waiting readers share one round trip.
//!
//! A round gets the read index from the leader, or on the leader from a quorum (see [`super::leadership`]). Its readers
//! continue when this member has applied that index. A round fails if the link to the leader breaks or the leader
//! changes. Its readers then join the next round, which starts as soon as there is a leader.

use std::sync::Arc;

use kvorum_core::types::{MemberId, Term};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::leadership::LeadershipCheck;
use crate::error::Error;
use crate::node::status::{Status, StatusCell};
use crate::node::vote::LatestVote;
use crate::pending::applied::{AppliedIndex, Waiter};
use crate::pending::reads::{Reads, Round};
use crate::timing::Timing;
use crate::transport::message::{Reply, Request};
use crate::transport::peers::Peers;

pub(crate) struct ReadIndex {
    pub me: MemberId,
    pub timing: Timing,
    pub status: StatusCell,
    pub latest_vote: LatestVote,
    pub reads: Arc<Reads>,
    pub applied: Arc<AppliedIndex>,
    pub peers: Arc<Peers>,
    pub leadership: LeadershipCheck,
}

/// Readers that share a deadline.
struct Batch {
    deadline: Instant,
    readers: Vec<Waiter>,
}

impl ReadIndex {
    /// Runs rounds until the member stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut status = self.status.subscribe();
        // These include the readers of failed rounds.
        let mut batches: Vec<Batch> = Vec::new();
        loop {
            if batches.is_empty() {
                self.reads.wait_until_due().await;
            }
            let Round { since, readers, followers, .. } = self.reads.take_round();
            if let Some(since) = since.filter(|_| !readers.is_empty()) {
                batches.push(Batch { deadline: since + self.timing.request_timeout(), readers });
            }
            if batches.is_empty() && followers.is_empty() {
                continue;
            }
            let current = term_and_leader(&status.borrow_and_update());
            let index = tokio::select! {
                biased;
                index = self.fetch(current.1) => index,
                () = until_leader_changes(&mut status, current) => None,
            };
            for follower in followers {
                // A follower retries on its own.
                let _ = follower.send(index);
            }
            match index {
                Some(index) => {
                    batches
                        .drain(..)
                        .for_each(|batch| self.applied.register(index, batch.deadline, batch.readers));
                }
                None => {
                    expire(&mut batches);
                    if !batches.is_empty() {
                        tokio::select! {
                            () = until_leader_changes(&mut status, current) => {}
                            () = sleep(self.timing.heartbeat) => {}
                        }
                    }
                }
            }
        }
    }

    /// Returns the index that a read starting now must see, or `None` if `leader` does not confirm one.
    async fn fetch(&self, leader: Option<MemberId>) -> Option<u64> {
        let leader = leader?;
        if leader == self.me {
            return self.leadership.read_index().await;
        }
        let peer = self.peers.get(leader)?;
        let term = self.latest_vote.term_for(leader)?;
        match peer.control.request(Request::ReadIndex(term), self.timing.election).await {
            Ok(Reply::ReadIndex(index)) => index,
            _ => None,
        }
    }

    /// Returns the read index for a follower whose latest vote was for this member in `term` when it asked.
    pub(crate) async fn serve(&self, follower: MemberId, term: u64) -> Option<u64> {
        self.peers.expedite_commit(follower);
        if !self.status.get().is_leader() {
            return None;
        }
        if let Some(index) = self.leadership.read_index_with(follower, term) {
            return Some(index);
        }
        self.reads.index_for_follower().await
    }
}

fn term_and_leader(status: &Status) -> (Term, Option<MemberId>) {
    (status.term, status.leader)
}

/// Compares values, so that a notification from before `current` was read does not count as a change.
async fn until_leader_changes(status: &mut watch::Receiver<Status>, current: (Term, Option<MemberId>)) {
    // This cannot fail, because the caller holds the `StatusCell`.
    let _ = status.wait_for(|status| term_and_leader(status) != current).await;
}

fn expire(batches: &mut Vec<Batch>) {
    let now = Instant::now();
    for batch in batches.extract_if(.., |batch| batch.deadline <= now) {
        batch.readers.into_iter().for_each(|reader| drop(reader.send(Err(Error::Timeout))));
    }
}
