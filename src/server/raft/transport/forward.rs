//! The forward link: a follower's proposals to the leader, each batch in one frame, and back what
//! the leader refused. Answers do not come this way: the follower answers when it applies.
//!
//! A follower keeps this link up even while it has no proposals, so that it knows whether writes can reach the leader.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::pending::proposals::Outgoing;
use crate::shared::Shared;
use crate::transport::PING_LEVEL;
use crate::transport::dial::{Connection, dial};
use crate::transport::message::{Link, Propose, Refused, Request};
use crate::transport::peer::Peer;

/// A frame ends behind the proposal that brings it here: what waited for a leader together may be more than one holds.
const FRAME_BYTES: usize = 1 << 20;

/// The proposing end.
#[derive(Clone)]
pub(crate) struct Forward {
    batches: mpsc::UnboundedSender<Batch>,
    is_blocked: watch::Receiver<bool>,
    wanted: Arc<Notify>,
}

/// The end that owns the connection.
pub(crate) struct ForwardQueue {
    batches: mpsc::UnboundedReceiver<Batch>,
    /// The term of the last batch that went out.
    term: u64,
    is_blocked: watch::Sender<bool>,
    wanted: Arc<Notify>,
}

/// Proposals for the leader of one term.
struct Batch {
    term: u64,
    proposals: Vec<Outgoing>,
}

impl Forward {
    pub(crate) fn new() -> (Self, ForwardQueue) {
        let (to_link, batches) = mpsc::unbounded_channel();
        let (set_blocked, is_blocked) = watch::channel(false);
        let wanted = Arc::new(Notify::new());
        let queue = ForwardQueue { batches, term: 0, is_blocked: set_blocked, wanted: Arc::clone(&wanted) };
        (Self { batches: to_link, is_blocked, wanted }, queue)
    }

    /// Dials the peer, which has become the leader, unless the link is up.
    pub(crate) fn connect(&self) {
        self.wanted.notify_one();
    }

    /// Returns whether dialing has failed for an election timeout or longer.
    pub(crate) fn is_blocked(&self) -> bool {
        *self.is_blocked.borrow()
    }

    /// Resolves when [`Self::is_blocked`] equals `blocked`, or the peer is closed.
    pub(crate) async fn until_blocked(&self, blocked: bool) {
        let _ = self.is_blocked.clone().wait_for(|is_blocked| *is_blocked == blocked).await;
    }

    /// Sends them once. What surely did not arrive is given back as refused.
    pub(crate) fn send(&self, shared: &Shared, term: u64, proposals: Vec<Outgoing>) {
        if let Err(mpsc::error::SendError(batch)) = self.batches.send(Batch { term, proposals }) {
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

    /// Dials if there are proposals, if the peer leads, and after a failed dial until one succeeds.
    async fn carry(&mut self, shared: &Arc<Shared>, peer: &Peer) {
        let mut failing_since = None;
        loop {
            let redial = async {
                sleep(shared.timing.heartbeat).await;
                peer.control.until(true).await;
            };
            let first = tokio::select! {
                batch = self.batches.recv() => match batch {
                    Some(batch) => Some(batch),
                    None => return,
                },
                () = self.wanted.notified() => None,
                () = redial, if failing_since.is_some() || shared.status().leader == Some(peer.id) => None,
            };
            let started = Instant::now();
            match dial(shared, peer, Link::Forward).await {
                Ok(connection) => {
                    failing_since = None;
                    self.is_blocked.send_replace(false);
                    let error = self.converse(connection, first, shared, peer).await;
                    tracing::debug!(peer = %peer.id, %error, "forward link closed");
                    shared.proposals.link_lost(self.term, Instant::now());
                }
                Err(error) => {
                    tracing::debug!(peer = %peer.id, %error, "proposals cannot be forwarded");
                    if let Some(batch) = &first {
                        give_back(shared, batch);
                    }
                    let is_blocked = failing_since.get_or_insert(started).elapsed() >= shared.timing.election;
                    // A peer that is down has already been reported.
                    if is_blocked && !self.is_blocked.send_replace(true) && peer.control.is_up() {
                        tracing::warn!(peer = %peer.id, %error, "cannot open a connection to forward writes to peer");
                    }
                }
            }
        }
    }

    /// Carries batches until the link breaks; returns why it did.
    async fn converse(
        &mut self,
        connection: Connection,
        first: Option<Batch>,
        shared: &Shared,
        peer: &Peer,
    ) -> io::Error {
        let Connection { mut reader, mut writer, .. } = connection;
        let mut out = BytesMut::new();
        // Clients may have given up while the connection was being dialed.
        let mut queued = first.or_else(|| self.batches.try_recv().ok());
        while let Some(mut batch) = queued {
            let is_cancelled = |outgoing: &mut Outgoing| !shared.proposals.is_awaited(outgoing.sequence);
            let cancelled = batch.proposals.extract_if(.., is_cancelled).collect();
            give_back(shared, &Batch { term: batch.term, proposals: cancelled });
            self.put(&batch, &mut out);
            queued = self.batches.try_recv().ok();
        }
        let mut ping = interval(shared.timing.ping_interval());
        ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Counted rather than timed, so that a pause of this process is not taken for silence.
        let mut unanswered_pings = 0;
        loop {
            if let Err(error) = writer.send(&mut out).await {
                return error;
            }
            tokio::select! {
                frame = reader.next() => match frame.and_then(Refused::get) {
                    Ok(Refused { term, sequences }) => {
                        unanswered_pings = 0;
                        shared.refused(term, sequences);
                    }
                    Err(error) => return error,
                },
                _ = ping.tick() => {
                    if shared.timing.ping_interval() * unanswered_pings >= shared.timing.bulk_link_timeout() {
                        return io::Error::new(io::ErrorKind::TimedOut, "the peer does not respond to pings");
                    }
                    if shared.state.feature_level() >= PING_LEVEL && shared.status().leader == Some(peer.id) {
                        unanswered_pings += 1;
                        Request::Ping.put(0, &mut out);
                    }
                }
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
