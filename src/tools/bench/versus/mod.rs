//! `versus-etcd`: compares three-member Kvorum and etcd clusters on this machine.
//!
//! Rows with the same setup share a pair of clusters, and only one cluster is under load at a time. Timed rows
//! alternate between the two, so that noise on the machine affects both. The rows before them run on each cluster
//! before the next one starts. A failed row does not end the run.

mod chart;
mod disruption;
mod etcd_tool;
mod results;
mod rows;
mod sampling;
mod tables;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ArgAction;
use clap::builder::BoolishValueParser;
use kvorum_client::Client;

use crate::cluster::{Cluster, Spec};
use crate::flags::BadFlag;
use crate::output::say;
use crate::page::Section;
use crate::program::server_version;
use crate::wait::unless_interrupted;
use results::{Results, Sample};
use rows::{ROWS, Row, Scale, Setup, Work};

const MEMBERS: usize = 3;
const QUOTA_GIB: u64 = 8;
const SECTION: Section = Section { name: "server", heading: "# Kvorum against etcd", replaces_page: true };

/// The kernel reports CPU time in ticks of 10 ms, so a shorter turn would be too imprecise.
const TURN_MIN: Duration = Duration::from_millis(250);

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The etcd binary
    #[arg(long, value_name = "PATH", default_value = "etcd")]
    etcd: String,
    /// The kvorum binary
    #[arg(long, value_name = "PATH", default_value = "kvorum")]
    kvorum: String,
    /// The kvorum binary of an earlier release, as a third server
    #[arg(long, value_name = "PATH")]
    earlier: Option<String>,
    /// The binary of etcd's benchmark tool (default: skip its row)
    #[arg(long, value_name = "PATH")]
    benchmark_tool: Option<String>,
    /// Markdown file to write; only its 'generated: server' section if it has one. The chart for NAME.md is NAME.svg
    /// (default: standard output)
    #[arg(long, value_name = "PATH")]
    out: Option<String>,
    /// Number of rounds for timed rows
    #[arg(long, value_name = "INT", default_value_t = 6, allow_hyphen_values = true)]
    rounds: i64,
    /// Measuring time of all timed rows; a partial run takes its share
    #[arg(long, value_name = "INT", default_value_t = 300, allow_hyphen_values = true)]
    seconds: i64,
    /// Factor for the numbers of keys, leases and counted requests, at most 100
    #[arg(long, default_value = "1", allow_hyphen_values = true)]
    scale: String,
    /// Comma-separated rows to run: put, get, serializable, secure, keepalive, list, update, watch, baseline, tool,
    /// failover, keys, values, or one such as put-100 (default: all)
    #[arg(long)]
    rows: Option<String>,
    /// Measure Kvorum without etcd
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, value_parser = BoolishValueParser::new())]
    #[arg(num_args = 0..=1, require_equals = true, default_value = "false", default_missing_value = "true")]
    kvorum_only: bool,
}

/// What to measure, and for how long.
struct Plan {
    rows: Vec<&'static Row>,
    rounds: usize,
    /// The duration of one round of a timed row on one cluster.
    turn: Duration,
    scale: Scale,
    benchmark_tool: String,
}

/// A server and its results.
struct Contender<'a> {
    name: &'static str,
    binary: &'a str,
    version: String,
    results: Results,
}

pub(crate) async fn run(flags: &Flags) -> Result<()> {
    let plan = Plan::new(flags).map_err(BadFlag)?;
    let mut contenders = vec![Contender::new("kvorum", &flags.kvorum)?];
    if !flags.kvorum_only {
        contenders.push(Contender::new("etcd", &flags.etcd)?);
    }
    if let Some(earlier) = &flags.earlier {
        contenders.push(Contender::new("earlier", earlier)?);
    }
    let outcome = unless_interrupted(compete(&mut contenders, &plan)).await;
    if contenders.iter().any(|contender| contender.results.has_samples()) {
        let chart = match &contenders[..] {
            [kvorum, etcd, ..] if !flags.kvorum_only => {
                chart::render(&kvorum.results, &etcd.results, plan.scale)
            }
            _ => None,
        };
        SECTION.publish(
            flags.out.as_deref().unwrap_or_default(),
            &tables::render(&contenders, &plan),
            chart,
        )?;
    }
    outcome?;
    let has_failed = |id: &&str| contenders.iter().any(|contender| contender.results.error(id).is_some());
    let failed: Vec<_> = plan.rows.iter().map(|row| row.id).filter(has_failed).collect();
    ensure!(failed.is_empty(), "failed rows: {}", failed.join(","));
    Ok(())
}

impl Plan {
    fn new(flags: &Flags) -> Result<Plan, String> {
        let rounds = usize::try_from(flags.rounds).ok().filter(|rounds| *rounds > 0);
        let rounds = rounds.ok_or_else(|| format!("--rounds is {}; must be at least 1", flags.rounds))?;
        let benchmark_tool = flags.benchmark_tool.clone().unwrap_or_default();
        Ok(Plan {
            rows: rows::select(flags.rows.as_deref().unwrap_or_default(), !benchmark_tool.is_empty())?,
            rounds,
            turn: turn_length(flags.seconds, rounds)?,
            scale: Scale::parse(&flags.scale)?,
            benchmark_tool,
        })
    }
}

/// Divides `seconds` among the turns of a full run, so that a partial run gives comparable figures.
fn turn_length(seconds: i64, rounds: usize) -> Result<Duration, String> {
    let timed = ROWS.iter().filter(|row| row.is_timed()).count();
    let turns = u32::try_from(rounds.saturating_mul(2 * timed)).unwrap_or(u32::MAX);
    let turn = Duration::from_secs(u64::try_from(seconds).unwrap_or_default()) / turns;
    if turn < TURN_MIN {
        let least = (TURN_MIN * turns).as_secs_f64().ceil();
        return Err(format!("--seconds {seconds} is too short for {rounds} rounds; use at least {least}"));
    }
    Ok(turn)
}

async fn compete(contenders: &mut [Contender<'_>], plan: &Plan) {
    let start = Instant::now();
    for rows in plan.rows.chunk_by(|a, b| a.setup == b.setup) {
        say(&format!("{} s: starting clusters for {}", start.elapsed().as_secs(), rows[0].setup.title()));
        // An idle etcd deletes the WAL files of its load up to 30 s later, which can stall the disk for a second.
        // A row that runs only once would charge that to the other server.
        let (alone, in_turns) = rows.split_at(rows.iter().take_while(|row| !row.is_timed()).count());
        let mut running = Vec::new();
        for contender in contenders.iter_mut() {
            match contender.start(rows, plan).await {
                Ok(cluster) => {
                    let mut started = [(cluster, contender)];
                    take_turns(&mut started, alone, plan).await;
                    if !in_turns.is_empty() {
                        running.extend(started);
                    }
                }
                Err(error) => rows.iter().for_each(|row| contender.record(row, Err(format!("{error:#}")))),
            }
        }
        take_turns(&mut running, in_turns, plan).await;
    }
    say(&format!("{} s: finished", start.elapsed().as_secs()));
}

async fn take_turns(running: &mut [(Cluster, &mut Contender<'_>)], rows: &[&Row], plan: &Plan) {
    // Adjacent timed rows are interleaved, which spreads each row's rounds over a longer time.
    for rows in rows.chunk_by(|a, b| a.is_timed() && b.is_timed()) {
        for _ in 0..rows[0].rounds(plan.rounds) {
            for row in rows {
                for (cluster, contender) in running.iter_mut() {
                    contender.take_turn(cluster, row, plan).await;
                }
            }
            // Neither server always goes first.
            running.reverse();
        }
    }
}

impl<'a> Contender<'a> {
    fn new(name: &'static str, binary: &'a str) -> Result<Self> {
        let version = server_version(&format!("--{name}"), binary)?;
        Ok(Contender { name, binary, version, results: Results::default() })
    }

    /// Starts a cluster for `rows` and loads its initial data.
    async fn start(&mut self, rows: &[&Row], plan: &Plan) -> Result<Cluster> {
        let setup = rows[0].setup;
        let quota = (QUOTA_GIB << 30) * u64::from(plan.scale.limit_factor());
        let spec = Spec {
            binary: self.binary.to_owned(),
            members: MEMBERS,
            // At the default log level, etcd spends CPU on a warning for each request that takes over 100 ms.
            flags: vec!["--log-level=error".to_owned(), format!("--quota-backend-bytes={quota}")],
            is_secure: setup == Setup::Secure,
            inherits_settings: true,
            ..Spec::default()
        };
        let mut cluster = Cluster::start(spec).await?;
        let sample = sampling::take(&mut cluster, setup, &Work::Fill, plan).await?;
        if let Work::Fill = rows[0].work {
            self.record(rows[0], Ok(sample));
        }
        Ok(cluster)
    }

    async fn take_turn(&mut self, cluster: &mut Cluster, row: &Row, plan: &Plan) {
        if self.results.error(row.id).is_none() {
            let outcome = sampling::take(cluster, row.setup, &row.work, plan).await;
            self.record(row, outcome.map_err(|error| format!("{error:#}")));
        }
    }

    fn record(&mut self, row: &Row, outcome: Result<Sample, String>) {
        let text = outcome.as_ref().map_or_else(|error| format!("FAILED: {error}"), results::describe);
        say(&format!("  {:<17} {:<6} {text}", row.id, self.name));
        self.results.record(row.id, outcome);
    }
}

/// Returns a client for the leader's endpoint.
async fn leader(cluster: &Cluster) -> Result<Client> {
    kvorum_ctl::bench::find_leader(&cluster.client).await?.context("no member is the leader")
}
