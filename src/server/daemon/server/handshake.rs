//! The handshakes of one listener: their deadline, their limit, and the reporting of failures.
//!
//! At the limit, a new connection waits until a handshake ends, or evicts the oldest one after a grace period.
//! A burst of clients therefore queues, and stalled connections cannot hold the listener for their whole deadline.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kvorum_tls::{Acceptor, Protocol, Socket, Stream};
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout, timeout_at};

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
        Arc::new(Handshakes { endpoint, security, limits, slots, pending: Mutex::default(), failures })
    }

    pub(super) fn is_plain_only(&self) -> bool {
        matches!(self.security, Security::Plain)
    }

    /// Waits for a slot. Only the listener's accept loop calls this.
    pub(super) async fn reserve(&self, socket: &Socket) -> Slot {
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
        let remote = socket.remote_address().ok().flatten();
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
    use tokio::net::UnixStream;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn listener(timeout: Duration, grace: Duration) -> (Arc<Handshakes>, Socket) {
        let limits = HandshakeLimits { timeout, pending_max: 2, grace };
        let failures = IntCounter::new("failures", "Failures.").unwrap();
        (Handshakes::new("client", Security::Plain, limits, failures), UnixStream::pair().unwrap().0.into())
    }

    async fn stall(handshakes: &Handshakes, slot: Slot) -> Option<()> {
        handshakes.supervise(slot, std::future::pending()).await
    }

    #[tokio::test]
    async fn a_full_listener_waits_for_a_handshake_to_time_out() {
        let (handshakes, socket) = listener(Duration::from_millis(1), HOUR);
        let (first, _second) = (handshakes.reserve(&socket).await, handshakes.reserve(&socket).await);
        assert!(handshakes.reserve(&socket).now_or_never().is_none());
        assert_eq!(stall(&handshakes, first).await, None);
        assert!(handshakes.reserve(&socket).now_or_never().is_some());
    }

    #[tokio::test]
    async fn only_the_oldest_handshake_is_evicted() {
        let (handshakes, socket) = listener(HOUR, Duration::ZERO);
        let (first, second) = (handshakes.reserve(&socket).await, handshakes.reserve(&socket).await);
        assert_eq!(tokio::join!(stall(&handshakes, first), handshakes.reserve(&socket)).0, None);
        assert!(stall(&handshakes, second).now_or_never().is_none());
    }
}
