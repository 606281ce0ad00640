//! One server's turn at one size of a row, and the ways to measure it.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use kvorum_client::Client;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::cluster::{Cluster, Member, Spec, temporary_directory};
use crate::pods;
use crate::tools::Tools;
use crate::traffic::{connect, fill, saturate};
use crate::usage::children_cpu_seconds;

const SERVER_FLAGS: [&str; 2] = ["--quota-backend-bytes=17179869184", "--log-level=error"];
/// Lets deferred work end, before a measurement and within it. A longer pause would add an idle server's CPU time.
const SETTLE: Duration = Duration::from_millis(400);
const FILL_CLIENTS: usize = 4;
const FILL_TXN_BYTES: usize = 150_000;
const FILL_TXN_PUTS_MAX: usize = 100;
/// The kernel reports CPU time in steps of 10 ms. A request that needs preparation is therefore repeated until it has
/// used this share of the turn's duration, but at most [`PREPARED_REQUESTS_MAX`] times.
const PREPARED_CPU_SHARE: f64 = 0.2;
const PREPARED_REQUESTS_MAX: usize = 20;

/// What all turns of a run have in common.
#[derive(Clone)]
pub(super) struct Setting {
    pub duration: Duration,
    /// A directory in memory.
    pub tmpfs: PathBuf,
    /// For files that take long to make, and that later turns use again.
    pub fixtures: PathBuf,
}

pub(super) struct Turn {
    pub cluster: Cluster,
    pub tools: Tools,
    /// In the row's unit.
    pub size: usize,
    /// For the row's own files.
    pub directory: TempDir,
    pub setting: Setting,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Cost {
    cpu_seconds: f64,
    /// The time from the start of the requests to their end.
    seconds: f64,
    pub requests: usize,
}

impl Cost {
    /// Returns the CPU time of one request.
    pub(super) fn micros(self) -> f64 {
        self.cpu_seconds * 1e6 / self.requests as f64
    }

    /// Returns the time of one request, if they ran one after another.
    pub(super) fn millis(self) -> f64 {
        self.seconds * 1e3 / self.requests as f64
    }
}

pub(super) fn spec(binary: &str, flags: &[&str]) -> Spec {
    let flags = SERVER_FLAGS.iter().chain(flags).map(|flag| (*flag).to_owned()).collect();
    Spec { binary: binary.to_owned(), members: 1, flags, ..Spec::default() }
}

impl Turn {
    pub(super) async fn start(binary: &str, tools: Tools, size: usize, setting: Setting) -> Result<Turn> {
        let directory = temporary_directory()?;
        Ok(Turn { cluster: Cluster::start(spec(binary, &[])).await?, tools, size, directory, setting })
    }

    /// Replaces the cluster with an empty one that has more flags, and has not started.
    pub(super) fn replace_cluster(&mut self, flags: &[&str]) -> Result<()> {
        self.cluster = Cluster::prepare(spec(&self.cluster.spec.binary, flags))?;
        Ok(())
    }

    pub(super) fn member(&self) -> &Member {
        &self.cluster.members[0]
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }

    pub(super) async fn connect(&self, count: usize) -> Result<Vec<Client>> {
        connect(&self.cluster.members, count).await
    }

    /// Writes one version of `count` keys, not in their order. Returns the revision of each transaction.
    pub(super) async fn fill(
        &self,
        count: usize,
        values: impl Fn(usize, u64) -> Bytes,
        version: u64,
    ) -> Result<Vec<i64>> {
        let batch = (FILL_TXN_BYTES / values(0, version).len()).clamp(1, FILL_TXN_PUTS_MAX);
        fill(&self.connect(FILL_CLIENTS).await?, count, batch, values, version).await
    }

    /// Creates as many Pods as the size says, and updates each once. Returns the last revision.
    pub(super) async fn write_pods(&self) -> Result<i64> {
        self.fill(self.size, pods::pod, 0).await?;
        Ok(self.fill(self.size, pods::pod, 1).await?.into_iter().max().unwrap_or_default())
    }

    /// Measures the server while each client keeps one request in flight.
    pub(super) async fn repeat<C: Clone>(
        &self,
        clients: &[C],
        request: impl AsyncFn(C, usize) -> Result<()>,
    ) -> Result<Cost> {
        self.measure(&self.cluster.pids(), saturate(clients, self.setting.duration, request)).await
    }

    /// Measures the programs that `command` runs, without the server.
    pub(super) async fn repeat_command(&self, command: impl AsyncFn() -> Result<()>) -> Result<Cost> {
        self.measure(&[], saturate(&[()], self.setting.duration, async |(), _| command().await)).await
    }

    /// Measures the server and the tools in `request`, but not in `prepare`, which precedes each request.
    pub(super) async fn repeat_prepared(
        &mut self,
        prepare: impl AsyncFn(&mut Turn) -> Result<()>,
        request: impl AsyncFn(&mut Turn) -> Result<()>,
    ) -> Result<Cost> {
        let mut cost = Cost::default();
        let end = Instant::now() + self.setting.duration;
        let enough_seconds = self.setting.duration.as_secs_f64() * PREPARED_CPU_SHARE;
        while Instant::now() < end
            || (cost.cpu_seconds < enough_seconds && cost.requests < PREPARED_REQUESTS_MAX)
        {
            prepare(self).await?;
            self.settle().await;
            let before = children_cpu_seconds(&self.cluster.pids())?;
            let started = Instant::now();
            request(self).await?;
            cost.seconds += started.elapsed().as_secs_f64();
            self.settle().await;
            cost.cpu_seconds += children_cpu_seconds(&self.cluster.pids())? - before;
            cost.requests += 1;
        }
        Ok(cost)
    }

    /// Like [`Self::repeat_prepared`] without its pauses, for a command that leaves the server no deferred work.
    pub(super) async fn time_command(
        &mut self,
        prepare: impl AsyncFn(&mut Turn) -> Result<()>,
        command: impl AsyncFn(&Turn) -> Result<()>,
    ) -> Result<Cost> {
        let mut cost = Cost::default();
        let end = Instant::now() + self.setting.duration;
        while cost.requests == 0 || Instant::now() < end {
            prepare(self).await?;
            let before = children_cpu_seconds(&self.cluster.pids())?;
            let started = Instant::now();
            command(self).await?;
            cost.seconds += started.elapsed().as_secs_f64();
            cost.cpu_seconds += children_cpu_seconds(&self.cluster.pids())? - before;
            cost.requests += 1;
        }
        Ok(cost)
    }

    /// Counts the CPU time of `pids`, and of the programs that end during `requests`.
    async fn measure(&self, pids: &[u32], requests: impl Future<Output = Result<usize>>) -> Result<Cost> {
        self.settle().await;
        let before = children_cpu_seconds(pids)?;
        let started = Instant::now();
        let requests = requests.await?;
        let seconds = started.elapsed().as_secs_f64();
        self.settle().await;
        Ok(Cost { cpu_seconds: children_cpu_seconds(pids)? - before, seconds, requests })
    }

    async fn settle(&self) {
        sleep(SETTLE.min(self.setting.duration)).await;
    }
}
