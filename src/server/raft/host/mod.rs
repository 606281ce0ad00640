//! The seam between a member and the machine that it runs on.
//!
//! Tasks, blocking work, random numbers and connections all come from a [`Host`], and time comes from tokio's clock.
//! A [`Simulator`] can therefore run a member on one thread and repeat the run exactly (docs/develop/simulation.md). The
//! crate's `clippy.toml` rejects direct uses elsewhere.
#![allow(clippy::disallowed_methods, reason = "this module is the seam")]

mod net;
mod pipe;
mod runtime;
mod ticks;

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio::time::Instant;

pub(crate) use self::net::accept;
pub use self::net::{Duplex, PeerStream};
pub(crate) use self::runtime::SeededRuntime;

/// Replaces the machine for one member.
pub trait Simulator: Send + Sync {
    fn random(&self) -> u64;

    /// Opens a connection to a peer.
    fn connect(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<PeerStream>>;

    /// Resolves after the time that a thread might wait for the disk or the CPU.
    fn blocking_delay(&self) -> BoxFuture<'static, ()>;

    /// Is pending while the process is paused.
    fn poll_running(&self, context: &mut Context<'_>) -> Poll<()>;
}

/// A runtime, and the real or simulated machine under it. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Host {
    runtime: Handle,
    simulator: Option<Arc<dyn Simulator>>,
    /// Periodic timers count from here.
    epoch: Instant,
}

impl Host {
    fn new(runtime: Handle, simulator: Option<Arc<dyn Simulator>>) -> Self {
        Self { runtime, simulator, epoch: Instant::now() }
    }

    /// Returns the real machine with the caller's runtime, if it has one.
    pub(crate) fn current() -> Option<Self> {
        Some(Self::new(Handle::try_current().ok()?, None))
    }

    /// Returns a simulated machine with the caller's runtime.
    pub(crate) fn simulated(simulator: Arc<dyn Simulator>) -> Self {
        Self::new(Handle::current(), Some(simulator))
    }

    /// Runs `body` on a new thread. Its argument has a single-threaded runtime of its own.
    pub(crate) fn spawn_thread(
        name: &str,
        body: impl FnOnce(io::Result<(&Runtime, Host)>) + Send + 'static,
    ) -> io::Result<()> {
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => body(Ok((&runtime, Self::new(runtime.handle().clone(), None)))),
            Err(error) => body(Err(error)),
        };
        std::thread::Builder::new().name(name.into()).spawn(run).map(drop)
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        match &self.simulator {
            None => self.runtime.spawn(task),
            Some(simulator) => self.spawn_pausable(Arc::clone(simulator), Box::pin(task)),
        }
    }

    fn spawn_pausable<T: Send + 'static>(
        &self,
        simulator: Arc<dyn Simulator>,
        mut task: BoxFuture<'static, T>,
    ) -> JoinHandle<T> {
        self.runtime.spawn(poll_fn(move |context| {
            ready!(simulator.poll_running(context));
            task.as_mut().poll(context)
        }))
    }

    /// Starts work that may block. A simulation runs it inline, so it must not wait for another task.
    pub(crate) fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match &self.simulator {
            None => self.runtime.spawn_blocking(work),
            Some(simulator) => {
                let simulator = Arc::clone(simulator);
                self.spawn_pausable(Arc::clone(&simulator), Box::pin(run_inline(simulator, work)))
            }
        }
    }

    pub(crate) fn random(&self) -> u64 {
        self.simulator.as_ref().map_or_else(rand::random, |simulator| simulator.random())
    }

    /// Returns a uniformly distributed duration in `range`.
    pub(crate) fn random_duration(&self, range: Range<Duration>) -> Duration {
        let nanos = u64::try_from((range.end - range.start).as_nanos()).unwrap_or(u64::MAX);
        range.start + Duration::from_nanos(self.random() % nanos.max(1))
    }
}

/// Other tasks run both before the work takes effect and before its result is seen, as they do beside a thread.
async fn run_inline<T>(simulator: Arc<dyn Simulator>, work: impl FnOnce() -> T) -> T {
    simulator.blocking_delay().await;
    let result = work();
    simulator.blocking_delay().await;
    result
}
