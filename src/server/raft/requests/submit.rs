//! Passes queued proposals to the leader: into this member's log if it leads, and otherwise over the forward link.
//!
//! A proposal is tied to the term in which it was taken from the queue, and cannot enter the log in any other.

use std::io;
use std::sync::Arc;

use kvorum_core::types::MemberId;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;

use crate::log::Raft;
use crate::node::status::StatusCell;
use crate::pending::proposals::Proposals;
use crate::transport::peers::Peers;
use crate::types::{CommittedLeaderId, Proposal, RaftTerm, ResponseCallback, TypeConfig};

pub(crate) struct Submitter {
    pub me: MemberId,
    pub raft: Raft,
    pub status: StatusCell,
    pub proposals: Arc<Proposals>,
    pub peers: Arc<Peers>,
}

impl Submitter {
    /// Runs until the member stops. Everything that is queued at a wake-up is sent as one batch.
    pub(crate) async fn run(self) {
        loop {
            self.proposals.wait_for_queued().await;
            let status = self.status.get();
            match status.leader {
                // The proposals stay queued. A new leader or the next tick wakes this task again.
                None => {}
                Some(leader) if leader == self.me => self.append_queued(status.term.0).await,
                Some(leader) => {
                    if let Some(peer) = self.peers.get(leader) {
                        peer.forward.send_queued(&self.proposals, status.term.0);
                    }
                }
            }
        }
    }

    async fn append_queued(&self, term: u64) {
        for outgoing in self.proposals.take(term) {
            let (sequence, proposals) = (outgoing.sequence, Arc::clone(&self.proposals));
            let on_refused = move || proposals.mark_refused(term, [sequence]);
            if let Err(error) = append(&self.raft, term, outgoing.proposal, on_refused).await {
                // openraft has stopped. The monitor reports the fault, and the shutdown fails all proposals.
                tracing::debug!(%error, "proposal cannot be written");
                return;
            }
        }
    }
}

/// Passes a proposal to openraft, to be appended only in `term`. Calls `on_refused` if it is certain that the proposal
/// is not in the log and never will be.
pub(super) async fn append(
    raft: &Raft,
    term: u64,
    proposal: Proposal,
    on_refused: impl FnOnce() + Send + 'static,
) -> io::Result<()> {
    let responder = ResponseCallback::new(move |result: ClientWriteResult<TypeConfig>| {
        if let Err(ClientWriteError::ForwardToLeader(_)) = result {
            on_refused();
        }
    });
    let write = raft.write(proposal).with_leader(CommittedLeaderId::new(RaftTerm(term))).responder(responder);
    write.await.map_err(io::Error::other)
}
