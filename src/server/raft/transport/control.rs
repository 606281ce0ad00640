//! The control link, which multiplexes small requests on one connection. It is always kept up, so its state is this
//! member's view of the peer's health.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use kvorum_core::clock::WallClock;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::dial::{Connection, Dialer};
use super::frame::Frame;
use super::message::{Link, Reply, Request};
use super::peer::Peer;
use super::probes::Measurement;
use crate::timing::Timing;

const REDIAL_FIRST: Duration = Duration::from_millis(25);
/// etcd's dial interval. A restarted member is reconnected within one or two heartbeats.
const REDIAL_MAX: Duration = Duration::from_millis(100);
const BATCH: usize = 64;

type Waiter = oneshot::Sender<Reply>;

/// The requesting end, which is cheap to clone.
#[derive(Clone)]
pub(crate) struct Control {
    requests: mpsc::UnboundedSender<(Request, Waiter)>,
    up: watch::Receiver<bool>,
    redial: Arc<Notify>,
}

/// What all control links have in common.
pub(crate) struct ControlContext {
    pub timing: Timing,
    pub dialer: Arc<Dialer>,
    pub wall_clock: WallClock,
}

/// The end that owns the connection.
pub(crate) struct ControlTask {
    requests: mpsc::UnboundedReceiver<(Request, Waiter)>,
    up: watch::Sender<bool>,
    redial: Arc<Notify>,
}

impl Control {
    pub(crate) fn new() -> (Self, ControlTask) {
        let (to_link, requests) = mpsc::unbounded_channel();
        let (set_up, up) = watch::channel(false);
        let redial = Arc::new(Notify::new());
        let task = ControlTask { requests, up: set_up, redial: Arc::clone(&redial) };
        (Self { requests: to_link, up, redial }, task)
    }

    /// Skips the backoff. Call this when the peer has dialed this member, which suggests that it is reachable.
    pub(crate) fn redial_now(&self) {
        self.redial.notify_one();
    }

    /// Sends a request, first waiting for the link if it is down.
    ///
    /// # Errors
    /// `NotConnected` if the link is still down after `limit`, `TimedOut` if it is up, or the error that broke it.
    pub(crate) async fn request(&self, request: Request, limit: Duration) -> io::Result<Reply> {
        timeout(limit, self.send_when_up(request)).await.map_err(|_| self.timeout_error())?
    }

    pub(crate) fn is_up(&self) -> bool {
        *self.up.borrow()
    }

    /// Resolves when [`Self::is_up`] equals `up`.
    pub(crate) async fn until(&self, up: bool) {
        // The link of a closed peer stays down forever.
        if self.up.clone().wait_for(|is_up| *is_up == up).await.is_err() && up {
            std::future::pending().await
        }
    }

    async fn send_when_up(&self, request: Request) -> io::Result<Reply> {
        let mut up = self.up.clone();
        up.wait_for(|up| *up).await.map_err(|_| closed())?;
        let (waiter, reply) = oneshot::channel();
        self.requests.send((request, waiter)).map_err(|_| closed())?;
        match reply.await.map_err(|_| closed())? {
            Reply::Stopped => Err(closed()),
            Reply::Unsupported => Err(io::ErrorKind::Unsupported.into()),
            reply => Ok(reply),
        }
    }

    fn timeout_error(&self) -> io::Error {
        let kind = if self.is_up() { io::ErrorKind::TimedOut } else { io::ErrorKind::NotConnected };
        kind.into()
    }
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the connection to the peer was closed")
}

impl ControlTask {
    /// Keeps the link connected until the task is cancelled.
    pub(super) async fn run(mut self, context: Arc<ControlContext>, peer: Arc<Peer>) {
        let mut backoff = REDIAL_FIRST;
        loop {
            match context.dialer.dial(&peer, Link::Control).await {
                Ok(connection) => {
                    peer.on_connected(
                        &context.dialer.name_of(&peer),
                        connection.peer_levels,
                        connection.is_registered.then_some(connection.process_id),
                    );
                    self.up.send_replace(true);
                    let error = self.exchange_messages(connection, &context, &peer).await;
                    self.up.send_replace(false);
                    peer.on_disconnected(&context.dialer.name_of(&peer), &error);
                    backoff = REDIAL_FIRST;
                }
                Err(error) => peer.on_dial_failed(&context.dialer.name_of(&peer), &error),
            }
            // Dropping the queued requests fails them.
            while self.requests.try_recv().is_ok() {}
            tokio::select! {
                () = sleep(backoff) => backoff = (backoff * 2).min(REDIAL_MAX),
                () = self.redial.notified() => backoff = REDIAL_FIRST,
            }
        }
    }

    /// Returns the error that broke the link.
    async fn exchange_messages(
        &mut self,
        connection: Connection,
        context: &ControlContext,
        peer: &Peer,
    ) -> io::Error {
        let Connection { mut reader, mut writer, .. } = connection;
        let mut in_flight = InFlight::new();
        let mut batch = Vec::with_capacity(BATCH);
        let mut ping = context.dialer.host.interval(context.timing.ping_interval());
        loop {
            let result = tokio::select! {
                frame = reader.next() => frame.and_then(|frame| in_flight.on_frame(frame, peer, context)),
                count = self.requests.recv_many(&mut batch, BATCH) => {
                    if count == 0 {
                        return closed();
                    }
                    batch.drain(..).for_each(|(request, waiter)| in_flight.push_request(&request, waiter));
                    writer.send(&mut in_flight.out).await
                }
                now = ping.tick() => match in_flight.ping(now, context.timing.link_timeout()) {
                    Ok(()) => writer.send(&mut in_flight.out).await,
                    Err(error) => Err(error),
                },
            };
            if let Err(error) = result {
                return error;
            }
        }
    }
}

/// The outstanding requests of one connection.
struct InFlight {
    next_id: u64,
    waiters: BTreeMap<u64, Waiter>,
    /// The send times of the outstanding pings. A distant peer can have several.
    pings: BTreeMap<u64, Instant>,
    received_at: Instant,
    out: BytesMut,
}

impl InFlight {
    fn new() -> Self {
        Self {
            next_id: 0,
            waiters: BTreeMap::new(),
            pings: BTreeMap::new(),
            received_at: Instant::now(),
            out: BytesMut::new(),
        }
    }

    fn push_request(&mut self, request: &Request, waiter: Waiter) {
        self.next_id += 1;
        request.put(self.next_id, &mut self.out);
        self.waiters.insert(self.next_id, waiter);
    }

    fn ping(&mut self, now: Instant, link_timeout: Duration) -> io::Result<()> {
        if now.duration_since(self.received_at) > link_timeout {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer does not respond to pings"));
        }
        self.next_id += 1;
        Request::Ping.put(self.next_id, &mut self.out);
        self.pings.insert(self.next_id, Instant::now());
        // Remove requests that have timed out, so that they do not accumulate if the peer never responds.
        self.waiters.retain(|_, waiter| !waiter.is_closed());
        Ok(())
    }

    fn on_frame(&mut self, frame: Frame, peer: &Peer, context: &ControlContext) -> io::Result<()> {
        self.received_at = Instant::now();
        if let Some(sent_at) = self.pings.remove(&frame.id) {
            if let Reply::Pong(theirs_micros) = Reply::get(frame)? {
                let (at, round_trip) = (self.received_at, self.received_at.duration_since(sent_at));
                let ours_micros = context.wall_clock.micros();
                peer.on_pong(&Measurement { at, round_trip, ours_micros, theirs_micros });
            }
            return Ok(());
        }
        if let Some(waiter) = self.waiters.remove(&frame.id) {
            // The caller may have given up.
            let _ = waiter.send(Reply::get(frame)?);
        }
        Ok(())
    }
}
