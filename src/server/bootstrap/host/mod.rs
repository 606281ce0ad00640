//! The seam between this crate and the machine that it runs on.
//!
//! Files, requests to peers, blocking work and random numbers come from a [`Host`], and time comes from tokio's clock.
//! A [`Simulator`] can therefore cut the power at each write and repeat the run exactly (docs/develop/simulation.md).
//! The crate's `clippy.toml` rejects direct uses elsewhere. Discovery services, SRV records and the conversion from
//! etcd are not simulated.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this module is the seam")]

pub(crate) mod http;

use std::io;
use std::path::Path;
use std::sync::Arc;

use ::http::{Request, Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use kvorum_client::Names;
use kvorum_core::hints::PeerHints;
use kvorum_core::host_url::HostUrl;
use kvorum_raft as raft;
use kvorum_storage::fs::Disk;
use kvorum_storage::{DataDir, Layout, OpenError, ReadLock, Volume, read_json_on, write_json_durably_on};
use kvorum_tls::Connector;
use serde::Serialize;
use serde::de::DeserializeOwned;

use self::http::PeerHttp;

/// Replaces the machine for one process.
pub trait Simulator: Send + Sync {
    fn random(&self) -> u64;

    /// Sends one HTTP request to a peer, on a new connection.
    fn send(&self, url: &HostUrl, request: Request<Bytes>)
    -> BoxFuture<'static, io::Result<Response<Bytes>>>;

    /// Resolves after the time that a thread might wait for the disk or the CPU.
    fn blocking_delay(&self) -> BoxFuture<'static, ()>;
}

/// The real or a simulated machine. Cheap to clone.
#[derive(Clone)]
pub struct Host {
    pub(crate) volume: Arc<dyn Volume>,
    pub(crate) http: PeerHttp,
    simulator: Option<Arc<dyn Simulator>>,
}

impl Default for Host {
    /// Returns the real machine, for tools that contact no peer.
    fn default() -> Self {
        Self::real(Names::default(), Connector::default())
    }
}

impl Host {
    pub(crate) fn real(names: Names, tls: Connector) -> Self {
        Self { volume: Arc::new(Disk::default()), http: PeerHttp::new(names, tls, None), simulator: None }
    }

    pub(crate) fn with_hints(mut self, hints: PeerHints) -> Self {
        self.http.hints = hints;
        self
    }

    pub fn simulated(simulator: Arc<dyn Simulator>, volume: Arc<dyn Volume>) -> Self {
        let http = PeerHttp::new(Names::default(), Connector::default(), Some(Arc::clone(&simulator)));
        Self { volume, http, simulator: Some(simulator) }
    }

    pub(crate) fn random(&self) -> u64 {
        self.simulator.as_ref().map_or_else(rand::random, |simulator| simulator.random())
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(task);
    }

    /// Runs work that may block. It continues if the caller gives up, and fails only if it panics.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let task = match self.simulator.clone() {
            None => tokio::task::spawn_blocking(work),
            // Other tasks run both before the work takes effect and before its result is seen.
            Some(simulator) => tokio::spawn(async move {
                simulator.blocking_delay().await;
                let result = work();
                simulator.blocking_delay().await;
                result
            }),
        };
        task.await.map_err(io::Error::other)
    }

    /// Opens or creates a data directory, and locks it.
    pub fn open_directory(&self, root: &Path, wal_dir: Option<&Path>) -> Result<DataDir, OpenError> {
        match self.simulator {
            None => DataDir::open(root, wal_dir),
            Some(_) => DataDir::open_on(&*self.volume, root, wal_dir),
        }
    }

    /// Keeps a member from starting on the directory. A simulated machine runs one process, and needs no lock.
    pub(crate) fn lock_for_reading(&self, layout: &Layout) -> io::Result<Option<ReadLock>> {
        self.simulator.is_none().then(|| ReadLock::take(layout)).transpose()
    }

    pub(crate) fn read_json<T: DeserializeOwned>(&self, path: &Path) -> io::Result<Option<T>> {
        read_json_on(&*self.volume.read_only(), path)
    }

    /// Replaces a file atomically and durably.
    pub(crate) fn write_json(&self, path: &Path, contents: &impl Serialize) -> io::Result<()> {
        write_json_durably_on(&*self.volume, path, contents)
    }
}

/// Starts Raft. A real member reads its data on another thread, so that probes get a response meanwhile.
pub(crate) async fn start_raft(
    start: raft::Start,
    simulator: Option<Arc<dyn raft::Simulator>>,
) -> Result<raft::Handle, raft::StartError> {
    if let Some(simulator) = simulator {
        return Box::pin(raft::start_simulated(start, simulator)).await;
    }
    match tokio::task::spawn_blocking(move || raft::start(start)).await {
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        started => started.map_err(|error| raft::StartError::Thread(error.into()))?,
    }
}
