//! The control link: small requests and their answers, several at once, on one connection that is
//! kept up all the time. Its state is what we know of the peer's health.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use crate::shared::Shared;
use crate::transport::dial::{Connection, dial};
use crate::transport::frame::Frame;
use crate::transport::message::{Link, Reply, Request};
use crate::transport::peer::Peer;
use crate::transport::probes::Measurement;

const REDIAL_FIRST: Duration = Duration::from_millis(25);
/// As often as etcd dials, so that a member that restarts is met within a heartbeat or two.
const REDIAL_MAX: Duration = Duration::from_millis(100);
const BATCH: usize = 64;

type Waiter = oneshot::Sender<Reply>;

/// The asking end; cheap to clone.
#[derive(Clone)]
pub(crate) struct Control {
    requests: mpsc::UnboundedSender<(Request, Waiter)>,
    up: watch::Receiver<bool>,
    called: Arc<Notify>,
}

/// The end that owns the connection.
pub(crate) struct ControlQueue {
    requests: mpsc::UnboundedReceiver<(Request, Waiter)>,
    up: watch::Sender<bool>,
    called: Arc<Notify>,
}

impl Control {
    pub(crate) fn new() -> (Self, ControlQueue) {
        let (to_link, requests) = mpsc::unbounded_channel();
        let (set_up, up) = watch::channel(false);
        let called = Arc::new(Notify::new());
        let queue = ControlQueue { requests, up: set_up, called: Arc::clone(&called) };
        (Self { requests: to_link, up, called }, queue)
    }

    /// The peer has dialled us, so it can be reached: there is no pause before the next attempt.
    pub(crate) fn call_back(&self) {
        self.called.notify_one();
    }

    /// Asks, waiting for the link to come up if it is down.
    ///
    /// # Errors
    /// `NotConnected` while the link is down, `TimedOut`, or what broke the link while we waited.
    pub(crate) async fn request(&self, request: Request, within: Duration) -> io::Result<Reply> {
        timeout(within, self.ask(request)).await.map_err(|_| self.late())?
    }

    pub(crate) fn is_up(&self) -> bool {
        *self.up.borrow()
    }

    /// Resolves when the link is up, or down.
    pub(crate) async fn until(&self, up: bool) {
        // A peer that is closed has no link any more, which is down for good.
        if self.up.clone().wait_for(|is_up| *is_up == up).await.is_err() && up {
            std::future::pending().await
        }
    }

    async fn ask(&self, request: Request) -> io::Result<Reply> {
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

    fn late(&self) -> io::Error {
        let kind = if self.is_up() { io::ErrorKind::TimedOut } else { io::ErrorKind::NotConnected };
        kind.into()
    }
}

fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the connection to the peer was closed")
}

impl ControlQueue {
    pub(crate) fn run(mut self, shared: &Arc<Shared>, peer: &Arc<Peer>) {
        let (for_task, peer_for_task) = (Arc::clone(shared), Arc::clone(peer));
        peer.spawn(shared, async move { self.keep_up(&for_task, &peer_for_task).await });
    }

    async fn keep_up(&mut self, shared: &Arc<Shared>, peer: &Peer) {
        let mut pause = REDIAL_FIRST;
        loop {
            match dial(shared, peer, Link::Control).await {
                Ok(connection) => {
                    peer.connected(connection.peer_levels);
                    self.up.send_replace(true);
                    let error = self.converse(connection, shared, peer).await;
                    self.up.send_replace(false);
                    peer.disconnected(&error);
                    pause = REDIAL_FIRST;
                }
                Err(error) => peer.unreachable(&error),
            }
            // Dropping what was asked meanwhile tells the askers.
            while self.requests.try_recv().is_ok() {}
            tokio::select! {
                () = sleep(pause) => pause = (pause * 2).min(REDIAL_MAX),
                () = self.called.notified() => pause = REDIAL_FIRST,
            }
        }
    }

    /// Carries requests and answers until the link breaks; returns why it did.
    async fn converse(&mut self, connection: Connection, shared: &Shared, peer: &Peer) -> io::Error {
        let Connection { mut reader, mut writer, .. } = connection;
        let mut exchange = Exchange::new();
        let mut batch = Vec::with_capacity(BATCH);
        let mut ping = interval(shared.timing.ping_interval());
        ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let result = tokio::select! {
                frame = reader.next() => frame.and_then(|frame| exchange.answered(frame, peer, shared)),
                count = self.requests.recv_many(&mut batch, BATCH) => {
                    if count == 0 {
                        return closed();
                    }
                    batch.drain(..).for_each(|(request, waiter)| exchange.ask(&request, waiter));
                    writer.send(&mut exchange.out).await
                }
                now = ping.tick() => match exchange.ping(now, shared.timing.link_timeout()) {
                    Ok(()) => writer.send(&mut exchange.out).await,
                    Err(error) => Err(error),
                },
            };
            if let Err(error) = result {
                return error;
            }
        }
    }
}

/// Requests under way on one connection.
struct Exchange {
    next_id: u64,
    waiters: BTreeMap<u64, Waiter>,
    /// When the pings went out that are not answered yet. On a long way there are several.
    pings: BTreeMap<u64, Instant>,
    heard: Instant,
    out: BytesMut,
}

impl Exchange {
    fn new() -> Self {
        Self {
            next_id: 0,
            waiters: BTreeMap::new(),
            pings: BTreeMap::new(),
            heard: Instant::now(),
            out: BytesMut::new(),
        }
    }

    fn ask(&mut self, request: &Request, waiter: Waiter) {
        self.next_id += 1;
        request.put(self.next_id, &mut self.out);
        self.waiters.insert(self.next_id, waiter);
    }

    fn ping(&mut self, now: Instant, patience: Duration) -> io::Result<()> {
        if now.duration_since(self.heard) > patience {
            return Err(io::Error::new(io::ErrorKind::TimedOut, "the peer does not respond to pings"));
        }
        self.next_id += 1;
        Request::Ping.put(self.next_id, &mut self.out);
        self.pings.insert(self.next_id, Instant::now());
        // Waiters that timed out are forgotten here, lest a peer that never answers gathers them.
        self.waiters.retain(|_, waiter| !waiter.is_closed());
        Ok(())
    }

    fn answered(&mut self, frame: Frame, peer: &Peer, shared: &Shared) -> io::Result<()> {
        self.heard = Instant::now();
        if let Some(asked) = self.pings.remove(&frame.id) {
            if let Reply::Pong(theirs_micros) = Reply::get(frame)? {
                let (at, round_trip) = (self.heard, self.heard.duration_since(asked));
                let ours_micros = shared.wall_clock.micros();
                peer.measured(&Measurement { at, round_trip, ours_micros, theirs_micros });
            }
            return Ok(());
        }
        if let Some(waiter) = self.waiters.remove(&frame.id) {
            // Who asked may have gone.
            let _ = waiter.send(Reply::get(frame)?);
        }
        Ok(())
    }
}
