//! Starts hyper's timeout for the headers of an HTTP/1 request at the request's first byte.
//!
//! hyper starts it when the previous response ends, which closes idle connections. etcd keeps them, and a client that
//! reuses one just as it closes loses its request. TCP keepalives find dead clients, and a full pool evicts idle ones.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::{Sleep, Timer};

/// The timer of one connection.
#[derive(Clone, Default)]
pub(super) struct HeaderTimer {
    /// Whether the client has sent anything since hyper began to wait for the next request.
    has_input: Arc<AtomicBool>,
}

impl HeaderTimer {
    pub(super) fn note_input(&self) {
        self.has_input.store(true, Relaxed);
    }
}

impl Timer for HeaderTimer {
    fn sleep(&self, timeout: Duration) -> Pin<Box<dyn Sleep>> {
        Box::pin(HeaderTimeout { timer: self.clone(), timeout, running: None })
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(deadline.saturating_duration_since(Instant::now()))
    }

    /// hyper calls this before each request but the first.
    fn reset(&self, sleep: &mut Pin<Box<dyn Sleep>>, deadline: Instant) {
        self.has_input.store(false, Relaxed);
        *sleep = self.sleep_until(deadline);
    }
}

struct HeaderTimeout {
    timer: HeaderTimer,
    timeout: Duration,
    running: Option<Pin<Box<tokio::time::Sleep>>>,
}

impl Sleep for HeaderTimeout {}

impl Future for HeaderTimeout {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // This needs no waker, because hyper polls the timeout after each read that leaves the headers incomplete.
        if !self.timer.has_input.load(Relaxed) {
            return Poll::Pending;
        }
        let timeout = self.timeout;
        self.running.get_or_insert_with(|| Box::pin(tokio::time::sleep(timeout))).as_mut().poll(cx)
    }
}
