//! The follower's end of the forward link. It sends proposals to the leader, each at most once, and receives only
//! refusals. The follower responds to a client when it applies the entry.
//!
//! A follower keeps this link up even while it has no proposals, so that it knows whether writes can reach the leader.

use std::io;
use std::sync::Arc;

use bytes::BytesMut;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep};

use super::dial::{Connection, Dialer};
use super::message::{Link, Propose, Refused, Request};
use super::peer::Peer;
use crate::node::status::StatusCell;
use crate::pending::proposals::{Outgoing, Proposals};
use crate::timing::Timing;

/// A frame ends with the proposal that reaches this size. The proposals that waited for a leader may not fit in one
/// frame.
const FRAME_BYTES: usize = 1 << 20;

/// The proposing end.
#[derive(Clone)]
pub(crate) struct Forward {
    batches: mpsc::UnboundedSender<Batch>,
    is_blocked: watch::Receiver<bool>,
    dial_wanted: Arc<Notify>,
}

/// What all forward links have in common.
pub(crate) struct ForwardContext {
    pub timing: Timing,
    pub dialer: Arc<Dialer>,
    pub status: StatusCell,
    pub proposals: Arc<Proposals>,
}

/// The end that owns the connection.
pub(crate) struct ForwardTask {
    batches: mpsc::UnboundedReceiver<Batch>,
    /// The term of the last batch that went out.
    term: u64,
    is_blocked: watch::Sender<bool>,
    dial_wanted: Arc<Notify>,
}

/// Proposals for the leader of one term.
struct Batch {
    term: u64,
    proposals: Vec<Outgoing>,
}

impl Forward {
    pub(crate) fn new() -> (Self, ForwardTask) {
        let (to_link, batches) = mpsc::unbounded_channel();
        let (set_blocked, is_blocked) = watch::channel(false);
        let dial_wanted = Arc::new(Notify::new());
        let task =
            ForwardTask { batches, term: 0, is_blocked: set_blocked, dial_wanted: Arc::clone(&dial_wanted) };
        (Self { batches: to_link, is_blocked, dial_wanted }, task)
    }

    /// Dials the peer, which has become the leader, unless the link is up.
    pub(crate) fn connect(&self) {
        self.dial_wanted.notify_one();
    }

    /// Returns whether dialing has failed for an election timeout or longer.
    pub(crate) fn is_blocked(&self) -> bool {
        *self.is_blocked.borrow()
    }

    /// Resolves when [`Self::is_blocked`] equals `blocked`, or the peer is closed.
    pub(crate) async fn until_blocked(&self, blocked: bool) {
        let _ = self.is_blocked.clone().wait_for(|is_blocked| *is_blocked == blocked).await;
    }

    /// Sends the queued proposals for `term`. Those that certainly did not arrive are marked as refused.
    pub(crate) fn send_queued(&self, table: &Proposals, term: u64) {
        let proposals = table.take(term);
        if let Err(mpsc::error::SendError(batch)) = self.batches.send(Batch { term, proposals }) {
            refuse(table, &batch);
        }
    }
}

fn refuse(table: &Proposals, batch: &Batch) {
    table.mark_refused(batch.term, batch.proposals.iter().map(|outgoing| outgoing.sequence));
}

impl ForwardTask {
    /// Dials if there are proposals, if the peer leads, and after a failed dial until one succeeds.
    pub(super) async fn run(mut self, context: Arc<ForwardContext>, peer: Arc<Peer>) {
        let mut failing_since = None;
        loop {
            let redial = async {
                sleep(context.timing.heartbeat).await;
                peer.control.until(true).await;
            };
            let first = tokio::select! {
                batch = self.batches.recv() => match batch {
                    Some(batch) => Some(batch),
                    None => return,
                },
                () = self.dial_wanted.notified() => None,
                () = redial, if failing_since.is_some() || context.status.get().leader == Some(peer.id) => None,
            };
            let started = Instant::now();
            match context.dialer.dial(&peer, Link::Forward).await {
                Ok(connection) => {
                    failing_since = None;
                    self.is_blocked.send_replace(false);
                    let error = self.exchange_messages(connection, first, &context, &peer).await;
                    tracing::debug!(peer = %peer.id, %error, "forward link closed");
                    context.proposals.mark_link_lost(self.term, Instant::now());
                }
                Err(error) => {
                    tracing::debug!(peer = %peer.id, %error, "proposals cannot be forwarded");
                    if let Some(batch) = &first {
                        refuse(&context.proposals, batch);
                    }
                    let is_blocked =
                        failing_since.get_or_insert(started).elapsed() >= context.timing.election;
                    // A peer that is down has already been reported.
                    if is_blocked && !self.is_blocked.send_replace(true) && peer.control.is_up() {
                        tracing::warn!(peer = %peer.id, %error, "cannot open a connection to forward writes to peer");
                    }
                }
            }
        }
    }

    /// Returns the error that broke the link.
    async fn exchange_messages(
        &mut self,
        connection: Connection,
        first: Option<Batch>,
        context: &ForwardContext,
        peer: &Peer,
    ) -> io::Error {
        let Connection { mut reader, mut writer, .. } = connection;
        let mut out = BytesMut::new();
        // Clients may have given up while the connection was being dialed.
        let mut queued = first.or_else(|| self.batches.try_recv().ok());
        while let Some(mut batch) = queued {
            let is_cancelled = |outgoing: &mut Outgoing| !context.proposals.is_awaited(outgoing.sequence);
            let cancelled = batch.proposals.extract_if(.., is_cancelled).collect();
            refuse(&context.proposals, &Batch { term: batch.term, proposals: cancelled });
            self.put(&batch, &mut out);
            queued = self.batches.try_recv().ok();
        }
        let mut ping = context.dialer.host.interval(context.timing.ping_interval());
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
                        context.proposals.mark_refused(term, sequences);
                    }
                    Err(error) => return error,
                },
                _ = ping.tick() => {
                    if context.timing.ping_interval() * unanswered_pings >= context.timing.bulk_link_timeout() {
                        return io::Error::new(io::ErrorKind::TimedOut, "the peer does not respond to pings");
                    }
                    if context.status.get().leader == Some(peer.id) {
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
