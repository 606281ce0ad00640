//! `workloads`: runs idle, light and Kubernetes loads and costly requests, each on a new cluster of each server.
//!
//! A failed request fails the run. Times and sizes are only reported.

mod apiserver;
mod events;
mod kubernetes;
mod pause;
mod requests;
mod small_store;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use kvorum_client::Client;
use tokio::time::sleep;

use crate::cluster::{Cluster, Spec};
use crate::comparison::{Comparison, Server};
use crate::figures::Figures;
use crate::flags::{BadFlag, parse_number, select_rows};
use crate::machine;
use crate::output::say;
use crate::page::Section;
use crate::pods::{self, Values};
use crate::program::server_version;
use crate::traffic::{LIGHT_RATE, connect, count_keys, fill, light_load, put, stop_after};
use crate::usage::{Meter, anonymous_megabytes, disk_megabytes};
use crate::wait::within;
use kubernetes::Kubernetes;

/// The name, title and member count of a workload.
type Row = (&'static str, &'static str, usize);

const ROWS: [Row; 20] = [
    ("idle", "idle", 3),
    ("idle-limited", "idle under a memory limit of 128 MiB", 3),
    ("light", "200 puts of 2 kB a second", 3),
    ("events", "kernel events", 3),
    ("history", "8 versions of 10,000 Pods, one member", 1),
    ("random", "the same with incompressible values", 1),
    ("history-slow", "Pod versions from 32 slow clients, one member", 1),
    ("small-store", "small store after equal work", 3),
    ("kubernetes", "Kubernetes", 3),
    ("apiserver", "Pods through kube-apiserver", 3),
    ("list", "page of 500 Pods", 1),
    ("cold", "page of 500 Pods with a cold cache", 1),
    ("conflict", "update that conflicts", 1),
    ("compare", "value compare", 3),
    ("catch-up", "watch that catches up on 4,000 Pods", 1),
    ("large-put", "put of 200 kB", 1),
    ("large-get", "get of 200 kB", 1),
    ("churn", "put while range watchers come and go", 1),
    ("hash", "HashKV over 4,000 Pods", 1),
    ("pause", "one member with Pods, around a pause", 1),
];
const DEFAULT_SCALE: f64 = 0.15;
/// etcd has no such flag, and does not adapt to a limit.
const MEMORY_LIMIT_FLAG: &str = "--kvorum-memory-limit-bytes=134217728";
const HISTORY_VERSIONS: u64 = 8;
const SLOW_CLIENTS: usize = 32;
const SLOW_PODS: usize = 3500;
/// The pause of a slow client after each put, which gives about 2,000 puts a second in all.
const SLOW_PAUSE_MICROS: std::ops::Range<u64> = 4_000..20_000;
const TIMED: Duration = Duration::from_secs(30);
/// The time of a row of [`requests`], in all rounds together.
const REPEATED_SECONDS: u32 = 20;
/// Lets deferred work end.
const SETTLE: Duration = Duration::from_secs(5);
const ROW_TIMEOUT: Duration = Duration::from_mins(100);
const SECTION: Section =
    Section { name: "workloads", heading: "# Workloads at a fixed rate", replaces_page: false };

#[derive(clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    comparison: Comparison,
    /// The kube-apiserver binary (default: skip its row, or search PATH if --rows names it)
    #[arg(long, value_name = "PATH")]
    kube_apiserver: Option<String>,
    /// Workloads to run, separated by commas or spaces: idle, idle-limited, light, events, history, random,
    /// history-slow, small-store, kubernetes, apiserver, list, cold, conflict, compare, catch-up, large-put,
    /// large-get, churn, hash, pause (default: all but pause). events needs perf and root
    #[arg(long, env = "KVORUM_WORKLOAD_ROWS")]
    rows: Option<String>,
    /// The Kubernetes workload's share of a 5,000-node cluster. Below the default, it also shrinks history-slow,
    /// small-store and pause
    #[arg(long, env = "KVORUM_WORKLOAD_SCALE", default_value = "0.15", allow_hyphen_values = true)]
    scale: String,
    /// How long to measure each round of a timed row on each server (default: at least 20 in all rounds together)
    #[arg(long, allow_hyphen_values = true)]
    seconds: Option<String>,
    /// How long the row pause waits
    #[arg(long, default_value = "660", allow_hyphen_values = true)]
    pause_seconds: String,
    /// Markdown file in which to replace or append the results. Rows that do not run stay in it (default: standard output)
    #[arg(long, value_name = "PATH")]
    out: Option<String>,
    /// Keep the logs and data of a cluster that fails
    #[arg(long, env = "KVORUM_TEST_KEEP", value_parser = clap::builder::FalseyValueParser::new())]
    keep: bool,
}

impl Flags {
    fn apiserver(&self) -> &str {
        self.kube_apiserver.as_deref().unwrap_or("kube-apiserver")
    }
}

/// The factor for the amount of work in a counted row.
#[derive(Clone, Copy)]
struct Share(f64);

impl Share {
    fn at(scale: f64) -> Share {
        Share((scale / DEFAULT_SCALE).min(1.0))
    }

    fn of(self, count: usize) -> usize {
        (count as f64 * self.0).ceil() as usize
    }
}

pub(crate) async fn run(flags: &Flags) -> Result<()> {
    let list = flags.rows.as_deref().unwrap_or_default();
    let mut rows = select(list)?;
    if flags.kube_apiserver.is_none() && !list.contains("apiserver") {
        rows.retain(|row| row.0 != "apiserver");
    }
    if !list.contains("pause") {
        rows.retain(|row| row.0 != "pause");
    }
    let scale = parse_number("--scale (KVORUM_WORKLOAD_SCALE)", &flags.scale, 0.001..=100.0)?;
    let seconds =
        flags.seconds.as_deref().map(|text| parse_number("--seconds", text, 1.0..=3600.0)).transpose()?;
    let pause_seconds = parse_number("--pause-seconds", &flags.pause_seconds, 1.0..=86_400.0)?;
    let mut versions = flags.comparison.versions()?;
    if rows.iter().any(|row| row.0 == "apiserver") {
        versions += &format!(", {}", server_version("--kube-apiserver", flags.apiserver())?);
    }
    let header = flags.comparison.header();
    if rows.iter().any(|(name, ..)| *name == "events") {
        events::check_available().await?;
    }
    let mut table = format!(
        "Measured on {versions}.\n{}.\n{}\n{header}",
        machine::describe(),
        describe_loads(&rows, scale, pause_seconds)?
    );
    for &row in &rows {
        let (name, title, _) = row;
        let duration =
            seconds.map_or(default_duration(name, flags.comparison.rounds), Duration::from_secs_f64);
        let turn = async |server: Server| measure(flags, server, row, scale, duration).await;
        let lines = match name {
            "pause" => pause::run(flags, row, Share::at(scale), Duration::from_secs_f64(pause_seconds)).await,
            _ => flags.comparison.run(title, turn).await,
        };
        table += &lines?;
    }
    let unmeasured: Vec<_> =
        ROWS.iter().filter(|row| !rows.contains(row)).map(|row| row.1.to_owned()).collect();
    SECTION.publish_rows(flags.out.as_deref().unwrap_or_default(), &table, &unmeasured)
}

/// Returns one line for each setting that the figures of `rows` depend on.
fn describe_loads(rows: &[Row], scale: f64, pause_seconds: f64) -> Result<String> {
    let runs = |name: &str| rows.iter().any(|row| row.0 == name);
    let mut lines = vec![pods::describe()?];
    if runs("kubernetes") {
        lines.push(format!("The Kubernetes load is scaled by {scale}."));
    }
    if scale < DEFAULT_SCALE && ["history-slow", "small-store", "pause"].into_iter().any(runs) {
        lines.push(format!("The counted work is scaled by {:.3}.", Share::at(scale).0));
    }
    if runs("pause") {
        lines.push(format!("The pause lasts at least {pause_seconds} s."));
    }
    Ok(lines.join("\n") + "\n")
}

/// Parses `--rows`. An empty list selects all rows.
fn select(list: &str) -> Result<Vec<Row>, BadFlag> {
    select_rows("--rows (KVORUM_WORKLOAD_ROWS)", list, &ROWS, |row| row.0)
}

fn default_duration(name: &str, rounds: u32) -> Duration {
    match name {
        "kubernetes" => kubernetes::DURATION,
        "idle" | "idle-limited" | "light" | "events" | "apiserver" => TIMED,
        _ => Duration::from_secs(REPEATED_SECONDS.div_ceil(rounds).into()),
    }
}

fn spec(flags: &Flags, server: Server, (name, _, members): Row) -> Spec {
    let mut settings = vec!["--quota-backend-bytes=17179869184".to_owned(), "--log-level=error".to_owned()];
    match name {
        "cold" => settings.push(requests::COLD_FLAG.to_owned()),
        "idle-limited" if server != Server::Etcd => settings.push(MEMORY_LIMIT_FLAG.to_owned()),
        _ => {}
    }
    Spec { binary: flags.comparison.binary(server).to_owned(), members, flags: settings, ..Spec::default() }
}

async fn measure(flags: &Flags, server: Server, row: Row, scale: f64, duration: Duration) -> Result<Figures> {
    let (name, ..) = row;
    let binary = flags.comparison.binary(server);
    let mut cluster = Cluster::start(spec(flags, server, row)).await?;
    say(&format!("{name}: {binary}: process IDs {:?}", cluster.pids()));
    sleep(SETTLE).await;
    let workload = async {
        match name {
            "idle" | "idle-limited" => idle(&cluster, duration).await,
            "light" => light(&cluster, duration).await,
            "events" => kernel_events(&cluster, duration).await,
            "history" => history(&cluster, pods::pod).await,
            "random" => history(&cluster, pods::encrypted).await,
            "history-slow" => slow_history(&cluster, Share::at(scale).of(SLOW_PODS)).await,
            "small-store" => small_store::measure(&mut cluster, Share::at(scale)).await,
            "apiserver" => apiserver::measure(&cluster, duration, flags.apiserver()).await,
            "list" => requests::list(&cluster, duration).await,
            "cold" => requests::list_cold(&mut cluster, duration).await,
            "conflict" => requests::conflict(&cluster, duration).await,
            "compare" => requests::compare_value(&cluster, duration).await,
            "catch-up" => requests::catch_up(&cluster, duration).await,
            "large-put" => requests::put_large(&cluster, duration).await,
            "large-get" => requests::get_large(&cluster, duration).await,
            "churn" => requests::churn_watchers(&cluster, duration).await,
            "hash" => requests::hash(&cluster, duration).await,
            _ => kubernetes(&cluster, duration, scale).await,
        }
    };
    let outcome = within(ROW_TIMEOUT, workload).await;
    let figures = cluster.finish(outcome, flags.keep)?;
    say(&format!("{name}: {binary}: {figures:.2?}"));
    Ok(figures)
}

async fn idle(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    let used = Meter::start(cluster.pids());
    sleep(duration).await;
    let seconds = duration.as_secs_f64();
    Ok(vec![
        ("CPU ms per second", used.cpu_seconds()? * 1e3 / seconds),
        ("wake-ups per second", used.wake_ups() / seconds),
        ("anonymous MB", anonymous_megabytes(&cluster.pids())?),
    ])
}

async fn light(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    let clients = connect(&cluster.members, 30).await?;
    let used = Meter::start(cluster.pids());
    let puts = light_load(&clients, &stop_after(duration)).await?;
    let count = puts.count() as f64;
    Ok(vec![
        ("CPU us per put", used.cpu_seconds()? * 1e6 / count),
        ("wake-ups per put", used.wake_ups() / count),
        ("kB written per put", used.written_bytes().unwrap_or(f64::NAN) / 1e3 / count),
        ("p50 ms", puts.millis(0.5)),
        ("p99 ms", puts.millis(0.99)),
    ])
}

async fn kernel_events(cluster: &Cluster, duration: Duration) -> Result<Figures> {
    let pids = cluster.pids();
    // perf counts for whole seconds.
    let seconds = duration.as_secs() as f64;
    let idle = events::count(&pids, duration).await?;
    let clients = connect(&cluster.members, 30).await?;
    // The load outlasts the count, which starts a little later.
    let stop = stop_after(duration + Duration::from_secs(1));
    let (_, busy) = tokio::try_join!(light_load(&clients, &stop), events::count(&pids, duration))?;
    let puts = LIGHT_RATE * seconds;
    Ok(vec![
        ("system calls per idle second", idle.system_calls / seconds),
        ("hand-offs per idle second", idle.hand_offs / seconds),
        ("syncs per idle second", idle.syncs / seconds),
        ("system calls per put", busy.system_calls / puts),
        ("hand-offs per put", busy.hand_offs / puts),
        ("syncs per put", busy.syncs / puts),
    ])
}

async fn history(cluster: &Cluster, values: Values) -> Result<Figures> {
    let clients = connect(&cluster.members, 30).await?;
    let used = Meter::start(cluster.pids());
    for version in 0..HISTORY_VERSIONS {
        fill(&clients, 10_000, 1, values, version).await?;
    }
    history_figures(cluster, &used).await
}

/// Each client pauses after each put, so that the batches of the WAL are small.
async fn slow_history(cluster: &Cluster, count: usize) -> Result<Figures> {
    let clients = connect(&cluster.members, SLOW_CLIENTS).await?;
    let used = Meter::start(cluster.pids());
    let started = Instant::now();
    let write = async |(first, client): (usize, &Client)| {
        for version in 0..HISTORY_VERSIONS {
            for pod in (first..count).step_by(SLOW_CLIENTS) {
                client.put(&put(pods::key(pod), pods::pod(pod, version))).await?;
                sleep(Duration::from_micros(rand::random_range(SLOW_PAUSE_MICROS))).await;
            }
        }
        anyhow::Ok(())
    };
    try_join_all(clients.iter().enumerate().map(write)).await?;
    let rate = count as f64 * HISTORY_VERSIONS as f64 / started.elapsed().as_secs_f64();
    let stored = count_keys(&clients[0], pods::PREFIX).await?;
    ensure!(stored == count, "the member has {stored} of {count} Pods");
    let mut figures = history_figures(cluster, &used).await?;
    figures.push(("puts per second", rate));
    Ok(figures)
}

async fn history_figures(cluster: &Cluster, used: &Meter) -> Result<Figures> {
    sleep(SETTLE).await;
    Ok(vec![
        ("MB on disk", disk_megabytes(&cluster.members[0].data_dir)),
        ("MB written", used.written_bytes().unwrap_or(f64::NAN) / 1e6),
        ("CPU s", used.cpu_seconds()?),
    ])
}

async fn kubernetes(cluster: &Cluster, duration: Duration, scale: f64) -> Result<Figures> {
    let load = Kubernetes::create(&connect(&cluster.members, 12).await?, scale).await?;
    sleep(SETTLE).await;
    let servers = connect(&cluster.members, 3).await?;
    let used = Meter::start(cluster.pids());
    let [pods, leases, pages] = load.run(&servers, duration).await?;
    let seconds = duration.as_secs_f64();
    Ok(vec![
        ("CPU ms per second", used.cpu_seconds()? * 1e3 / seconds),
        ("MB written per second", used.written_bytes().unwrap_or(f64::NAN) / 1e6 / seconds),
        ("Pod update, p50 ms", pods.millis(0.5)),
        ("Pod update, p99 ms", pods.millis(0.99)),
        ("Lease update, p99 ms", leases.millis(0.99)),
        ("list page, p50 ms", pages.millis(0.5)),
        ("anonymous MB", anonymous_megabytes(&cluster.pids())?),
        ("MB on disk", disk_megabytes(&cluster.members[0].data_dir)),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workloads_are_separated_by_commas_or_spaces() {
        let names = |list| select(list).unwrap().iter().map(|row| row.0).collect::<Vec<_>>();
        assert_eq!(names("light, idle random"), ["light", "idle", "random"]);
        assert_eq!(names("").len(), ROWS.len());
    }
}
