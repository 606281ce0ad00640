//! Passes queued proposals to the leader: into this member's log if it leads, and otherwise over the forward link.
//!
//! A proposal is tied to the term in which it was taken from the queue, and cannot enter the log in any other.

use std::sync::Arc;

use kvorum_core::types::MemberId;

use super::appender::Appender;
use crate::node::status::StatusCell;
use crate::pending::proposals::Proposals;
use crate::transport::peers::Peers;

pub(crate) struct Submitter {
    pub me: MemberId,
    pub appender: Arc<Appender>,
    pub status: StatusCell,
    pub proposals: Arc<Proposals>,
    pub peers: Arc<Peers>,
}

impl Submitter {
    /// Runs until the member stops. Everything that is queued at a wake-up is sent as one batch.
    pub(crate) async fn run(self) {
        loop {
            self.proposals.wait_for_queued().await;
            if self.status.get().is_leader() {
                self.appender.wait_for_lease().await;
            }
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
            if let Err(error) = self.appender.append(term, outgoing.proposal, on_refused).await {
                // openraft has stopped. The monitor reports the fault, and the shutdown fails all proposals.
                tracing::debug!(%error, "proposal cannot be written");
                return;
            }
        }
    }
}
