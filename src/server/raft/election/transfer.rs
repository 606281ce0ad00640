//! Leadership transfer. The leader refuses writes from the moment a transfer starts, so it starts one only to a
//! voter that is connected.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_core::types::{MemberId, Term};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, timeout_at};

use crate::error::Error;
use crate::log::{Raft, RaftExt};
use crate::node::status::StatusCell;
use crate::pending::reads::Reads;
use crate::timing::Timing;
use crate::transport::peer::PeerState;
use crate::transport::peers::Peers;
use crate::types::APPEND_ENTRIES_MAX;

pub(crate) struct LeaderTransfer {
    pub me: MemberId,
    pub timing: Timing,
    pub raft: Raft,
    pub status: StatusCell,
    pub reads: Arc<Reads>,
    pub peers: Arc<Peers>,
}

impl LeaderTransfer {
    /// Transfers the leadership to `target`. As in etcd's MoveLeader, this member must lead and `target` must vote.
    pub(crate) async fn move_to(&self, target: MemberId, deadline: Instant) -> Result<(), Error> {
        if !self.status.get().is_leader() {
            return Err(Error::NotLeader);
        }
        // A new leader may not have applied the current membership yet.
        self.reads.wait().await?;
        if !self.raft.voters().contains(&target) {
            return Err(Error::BadTransferee);
        }
        if target == self.me {
            return Ok(());
        }
        let start_term = self.status.get().term;
        // A target that is unreachable or far behind would block all writes during the transfer.
        while self.status.get().is_leader() && !self.is_caught_up(target) {
            if Instant::now() >= deadline {
                return Err(Error::TimeoutLeaderTransfer);
            }
            sleep(self.timing.heartbeat).await;
        }
        self.transfer(target, start_term, deadline).await
    }

    /// Returns whether `target` is connected and at most one append behind.
    pub(super) fn is_caught_up(&self, target: MemberId) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.as_ref().and_then(|all| all.get(&target).copied().flatten());
        let is_near = matched.is_some_and(|at| metrics.last_log_index <= Some(at.index + APPEND_ENTRIES_MAX));
        let is_connected = |peer: PeerState| peer.id == target && peer.active_since.is_some();
        is_near && self.peers.states().into_iter().any(is_connected)
    }

    /// Transfers the leadership to the best voter, and tries the next one if it disconnects or takes too long. Returns
    /// as soon as no candidate is left.
    pub(crate) async fn move_to_best(&self, deadline: Instant) -> Result<(), Error> {
        self.move_to_best_except(BTreeSet::from([self.me]), deadline).await
    }

    pub(super) async fn move_to_best_except(
        &self,
        mut tried: BTreeSet<MemberId>,
        deadline: Instant,
    ) -> Result<(), Error> {
        let start_term = self.status.get().term;
        let mut outcome = Err(Error::BadTransferee);
        while let Some(target) = self.best_target(&tried) {
            tried.insert(target);
            let attempt_deadline = deadline.min(Instant::now() + self.timing.transfer_timeout());
            tokio::select! {
                result = self.transfer(target, start_term, attempt_deadline) => outcome = result,
                () = self.until_disconnected(target) => tracing::warn!(to = %target, "lost the connection to the transferee"),
            }
            let status = self.status.get();
            if status.term > start_term && status.leader.is_some() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                break;
            }
        }
        outcome
    }

    /// Returns the untried, connected voter with the longest log, and among those the one connected longest. Returns
    /// `None` if the connected voters are no quorum, because no election could succeed.
    fn best_target(&self, tried: &BTreeSet<MemberId>) -> Option<MemberId> {
        let replicated = self.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
        let voters = self.raft.voters();
        let connected =
            self.peers.states().into_iter().filter_map(|state| Some((state.id, state.active_since?)));
        let connected: Vec<_> = connected.filter(|(id, _)| voters.contains(id)).collect();
        if connected.len() + usize::from(voters.contains(&self.me)) <= voters.len() / 2 {
            return None;
        }
        let rank = |(id, since): &(MemberId, std::time::Instant)| {
            let matched = replicated.get(id).copied().flatten().map(|position| position.index);
            (matched, Reverse(*since))
        };
        connected.into_iter().filter(|(id, _)| !tried.contains(id)).max_by_key(rank).map(|(id, _)| id)
    }

    async fn until_disconnected(&self, target: MemberId) {
        if let Some(peer) = self.peers.get(target) {
            peer.control.until(false).await;
        }
    }

    async fn transfer(&self, target: MemberId, start_term: Term, deadline: Instant) -> Result<(), Error> {
        tracing::info!(to = %target, "transferring leadership");
        self.raft.trigger().transfer_leader(target).await.map_err(|_| Error::Stopped)?;
        let mut status = self.status.subscribe();
        // The transfer also ends if another member wins the election.
        let elected = status.wait_for(|status| status.leader.is_some() && status.term > start_term);
        match timeout_at(deadline, elected).await {
            Ok(Ok(status)) if status.leader == Some(target) => Ok(()),
            Ok(_) => Err(Error::LeaderChanged),
            Err(_) => Err(Error::TimeoutLeaderTransfer),
        }
    }
}
