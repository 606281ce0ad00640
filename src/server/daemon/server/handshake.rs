//! The handshakes of one listener: their deadline, their limit, and the reporting of failures.
//!
//! At the limit, a new connection waits until a handshake ends, or evicts the oldest one after a grace period.
//! A burst of clients therefore queues, and stalled connections cannot hold the listener for their whole deadline.
//!
//! Clients wait here and not in the kernel's backlog, so that their hosts can take turns. The peer port has no grace
//! period, and so no queue.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kvorum_tls::{Acceptor, Protocol, Socket, Stream};
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

use crate::rpc::{Line, Turns};

/// The most connections that wait for a slot.
const WAITING_MAX: usize = 4096;
/// The content type of a TLS handshake record. No plain-text request begins with this byte.
const TLS_FIRST_BYTE: u8 = 0x16;

#[derive(Clone, Copy, Debug)]
pub(super) struct HandshakeLimits {
    pub(super) timeout: Duration,
    pub(super) pending_max: usize,
    /// A handshake that is younger than this is not evicted.
    pub(super) grace: Duration,
}

impl HandshakeLimits {
    /// The timeout is etcd's.
    pub(super) const DEFAULT: HandshakeLimits =
        HandshakeLimits { timeout: Duration::from_secs(10), pending_max: 512, grace: Duration::from_secs(3) };
}

/// What a listener accepts.
pub(super) enum Security {
    Plain,
    Tls(Acceptor),
    Both(Acceptor),
}

pub(super) struct Handshakes {
    /// `client`, `peer` or `metrics`.
    endpoint: &'static str,
    security: Security,
    limits: HandshakeLimits,
    slots: Arc<Semaphore>,
    waiting: Semaphore,
    /// Orders the waiting connections by host.
    turns: Arc<Turns>,
    hasher: RandomState,
    /// Start times, oldest first. Dropping a sender evicts its handshake.
    pending: Mutex<VecDeque<(Instant, oneshot::Sender<()>)>>,
    failures: IntCounter,
}

/// The right to perform one handshake.
pub(super) struct Slot {
    remote: Option<SocketAddr>,
    evicted: oneshot::Receiver<()>,
    _permit: OwnedSemaphorePermit,
}

impl Handshakes {
    pub(super) fn new(
        endpoint: &'static str,
        security: Security,
        limits: HandshakeLimits,
        failures: IntCounter,
    ) -> Arc<Handshakes> {
        let slots = Arc::new(Semaphore::new(limits.pending_max));
        Arc::new(Handshakes {
            endpoint,
            security,
            limits,
            slots,
            waiting: Semaphore::new(WAITING_MAX),
            turns: Turns::new(1),
            hasher: RandomState::new(),
            pending: Mutex::default(),
            failures,
        })
    }

    pub(super) fn is_plain_only(&self) -> bool {
        matches!(self.security, Security::Plain)
    }

    /// Waits for a slot in the turn of the remote host. Reports a failure if that host would fill the queue, or the
    /// `free_connections` that the listener can still accept.
    pub(super) async fn reserve_in_turn(
        &self,
        remote: Option<SocketAddr>,
        free_connections: usize,
    ) -> io::Result<Slot> {
        let line = Line(self.hasher.hash_one(remote.map(|address| address.ip())));
        let free = free_connections.min(self.waiting.available_permits());
        let Some(_place) = self.waiting.try_acquire().ok().filter(|_| self.turns.has_room(line, free)) else {
            let error = io::Error::other(
                "too many connections wait for a handshake; make this client reuse its connections, or raise the \
                 member's limits on open files and memory",
            );
            self.report(remote, &error);
            return Err(error);
        };
        let _turn = self.turns.take(line).await;
        Ok(self.reserve(remote).await)
    }

    /// Waits for a slot. Only one task at a time may call this.
    pub(super) async fn reserve(&self, remote: Option<SocketAddr>) -> Slot {
        let acquire = || Arc::clone(&self.slots).acquire_owned();
        self.pending.lock().retain(|(_, sender)| !sender.is_closed());
        let oldest = self.pending.lock().front().map_or_else(Instant::now, |(started, _)| *started);
        let permit = match timeout_at(oldest + self.limits.grace, tokio::task::unconstrained(acquire())).await
        {
            Ok(permit) => permit,
            Err(_) => {
                self.pending.lock().pop_front();
                acquire().await
            }
        };
        let (sender, evicted) = oneshot::channel();
        self.pending.lock().push_back((Instant::now(), sender));
        Slot { remote, evicted, _permit: permit.expect("the semaphore is never closed") }
    }

    /// Performs the TLS handshake, if this connection has one.
    pub(super) async fn negotiate(&self, socket: Socket, offered: &'static [Protocol]) -> io::Result<Stream> {
        let mut first = [0];
        if socket.peek(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match (&self.security, first) {
            (Security::Tls(acceptor), _) | (Security::Both(acceptor), [TLS_FIRST_BYTE]) => {
                acceptor.accept(socket, offered).await
            }
            _ => Ok(socket.into()),
        }
    }

    /// Runs `handshake` until it ends, times out or is evicted. Reports a failure and returns None.
    pub(super) async fn supervise<T>(
        &self,
        mut slot: Slot,
        handshake: impl Future<Output = io::Result<T>>,
    ) -> Option<T> {
        let HandshakeLimits { timeout: deadline, pending_max, .. } = self.limits;
        let result = tokio::select! {
            biased;
            result = timeout(deadline, handshake) => result.map_err(|_| format!("timed out after {deadline:?}")),
            _ = &mut slot.evicted => Err(format!("was aborted because {pending_max} are pending")),
        };
        let result = result.unwrap_or_else(|reason| Err(io::Error::other(format!("handshake {reason}"))));
        result.inspect_err(|error| self.report(slot.remote, error)).ok()
    }

    fn report(&self, remote: Option<SocketAddr>, error: &io::Error) {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof, Unsupported};
        // These come from TCP probes, and from gRPC clients while the member starts or stops.
        let is_routine = self.is_plain_only()
            || matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof | Unsupported);
        if !is_routine {
            self.failures.inc();
        }
        let (remote_addr, endpoint) = (remote.map(tracing::field::display), self.endpoint);
        match is_routine {
            false => tracing::warn!(remote_addr, %error, "rejected connection on {endpoint} endpoint"),
            true => tracing::debug!(remote_addr, %error, "rejected connection on {endpoint} endpoint"),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn listener(timeout: Duration, grace: Duration) -> Arc<Handshakes> {
        let limits = HandshakeLimits { timeout, pending_max: 2, grace };
        let failures = IntCounter::new("failures", "Failures.").unwrap();
        Handshakes::new("client", Security::Plain, limits, failures)
    }

    async fn stall(handshakes: &Handshakes, slot: Slot) -> Option<()> {
        handshakes.supervise(slot, std::future::pending()).await
    }

    #[tokio::test]
    async fn a_full_listener_waits_for_a_handshake_to_time_out() {
        let handshakes = listener(Duration::from_millis(1), HOUR);
        let (first, _second) = (handshakes.reserve(None).await, handshakes.reserve(None).await);
        assert!(handshakes.reserve(None).now_or_never().is_none());
        assert_eq!(stall(&handshakes, first).await, None);
        assert!(handshakes.reserve(None).now_or_never().is_some());
    }

    #[tokio::test]
    async fn only_the_oldest_handshake_is_evicted() {
        let handshakes = listener(HOUR, Duration::ZERO);
        let (first, second) = (handshakes.reserve(None).await, handshakes.reserve(None).await);
        assert_eq!(tokio::join!(stall(&handshakes, first), handshakes.reserve(None)).0, None);
        assert!(stall(&handshakes, second).now_or_never().is_none());
    }

    #[tokio::test]
    async fn a_handshake_waits_for_one_of_a_runaway_host() {
        let handshakes = listener(HOUR, HOUR);
        let connect = |host: u8, port: u16| {
            Box::pin(handshakes.reserve_in_turn(Some(SocketAddr::from(([127, 0, 0, host], port))), 2))
        };
        let stalled = [connect(1, 1).await.unwrap(), connect(1, 2).await.unwrap()];
        let mut runaway = Vec::from_iter((3..12).map(|port| connect(1, port)));
        assert!(runaway.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        assert!(connect(1, 12).now_or_never().unwrap().is_err(), "the host has used up its share");
        let mut quiet = connect(2, 1);
        assert!(quiet.as_mut().now_or_never().is_none());

        drop(stalled);
        let admitted = Vec::from_iter(runaway.iter_mut().filter_map(|waiter| waiter.now_or_never()));
        assert_eq!(admitted.len(), 1);
        assert!(quiet.now_or_never().unwrap().is_ok());
    }
}
