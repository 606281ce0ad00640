//! The forward link: a follower's proposals to the leader, each batch in one frame, and back what
//! the leader refused. Answers do not come this way: the follower answers when it applies.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::dial::{Connection, dial};
use super::message::{Link, Propose, Refused};
use crate::peers::Peer;
use crate::proposals::Outgoing;
use crate::shared::Shared;

/// A frame ends behind the proposal that brings it here: what waited for a leader together may be more than one holds.
const FRAME_BYTES: usize = 1 << 20;

/// The proposing end.
#[derive(Clone)]
pub(crate) struct Forward(mpsc::UnboundedSender<Batch>);

/// The end that owns the connection.
pub(crate) struct ForwardQueue {
    batches: mpsc::UnboundedReceiver<Batch>,
    /// The term of the last batch that went out.
    term: u64,
}

/// Proposals for the leader of one term.
struct Batch {
    term: u64,
    proposals: Vec<Outgoing>,
}

impl Forward {
    pub(crate) fn new() -> (Self, ForwardQueue) {
        let (to_link, batches) = mpsc::unbounded_channel();
        (Self(to_link), ForwardQueue { batches, term: 0 })
    }

    /// Sends them once. What surely did not arrive is given back as refused.
    pub(crate) fn send(&self, shared: &Shared, term: u64, proposals: Vec<Outgoing>) {
        if let Err(mpsc::error::SendError(batch)) = self.0.send(Batch { term, proposals }) {
            give_back(shared, &batch);
        }
    }
}

fn give_back(shared: &Shared, batch: &Batch) {
    shared.refused(batch.term, batch.proposals.iter().map(|outgoing| outgoing.sequence));
}

impl ForwardQueue {
    pub(crate) fn run(mut self, shared: &Arc<Shared>, peer: &Arc<Peer>) {
        let (for_task, peer_for_task) = (Arc::clone(shared), Arc::clone(peer));
        peer.spawn(shared, async move { self.carry(&for_task, &peer_for_task).await });
    }

    /// Dials when there is something to carry.
    async fn carry(&mut self, shared: &Arc<Shared>, peer: &Peer) {
        while let Some(first) = self.batches.recv().await {
            match dial(shared, peer, Link::Forward).await {
                Ok(connection) => {
                    let error = self.converse(connection, first, shared).await;
                    tracing::debug!(peer = %peer.id, %error, "forward link closed");
                    shared.proposals.link_lost(self.term, Instant::now());
                }
                Err(error) => {
                    tracing::debug!(peer = %peer.id, %error, "proposals cannot be forwarded");
                    give_back(shared, &first);
                }
            }
        }
    }

    /// Carries batches until the link breaks; returns why it did.
    async fn converse(&mut self, connection: Connection, first: Batch, shared: &Shared) -> io::Error {
        let Connection { mut reader, mut writer, .. } = connection;
        let mut out = BytesMut::new();
        // Clients may have given up while the connection was being dialed.
        let mut queued = Some(first);
        while let Some(mut batch) = queued {
            let is_cancelled = |outgoing: &mut Outgoing| !shared.proposals.is_awaited(outgoing.sequence);
            let cancelled = batch.proposals.extract_if(.., is_cancelled).collect();
            give_back(shared, &Batch { term: batch.term, proposals: cancelled });
            self.put(&batch, &mut out);
            queued = self.batches.try_recv().ok();
        }
        loop {
            if let Err(error) = writer.send(&mut out).await {
                return error;
            }
            tokio::select! {
                frame = reader.next() => match frame.and_then(Refused::get) {
                    Ok(Refused { term, sequences }) => shared.refused(term, sequences),
                    Err(error) => return error,
                },
                next = self.batches.recv() => match next {
                    Some(next) => {
                        self.put(&next, &mut out);
                        while let Ok(more) = self.batches.try_recv() {
                            self.put(&more, &mut out);
                        }
                    }
                    None => return io::ErrorKind::ConnectionAborted.into(),
                },
            }
        }
    }

    fn put(&mut self, batch: &Batch, out: &mut BytesMut) {
        self.term = batch.term;
        let mut bytes = 0;
        let fits = |last: &Outgoing, _: &Outgoing| {
            bytes += last.proposal.0.len();
            let fits = bytes < FRAME_BYTES;
            if !fits {
                bytes = 0;
            }
            fits
        };
        for proposals in batch.proposals.chunk_by(fits) {
            let proposals = proposals.iter().map(|outgoing| (outgoing.sequence, &outgoing.proposal.0));
            Propose::put(batch.term, proposals, out);
        }
    }
}
