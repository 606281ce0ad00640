//! Compares three-member Kvorum and etcd clusters on this machine.
//!
//! Rows with the same setup share a pair of clusters, and only one cluster is under load at a time. Repeated rows
//! alternate between the two, so that noise on the machine affects both. A failed row does not end the run.

mod chart;
mod cluster;
mod disruption;
mod etcd_tool;
mod page;
mod results;
mod rows;
mod sampling;
mod security;

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use cluster::Cluster;
use results::{Results, Sample};
use rows::{ROWS, Row, Scale, Setup, Work};

use crate::fail::{Exit, Failure};
use crate::{Session, block_on, print, say};

/// The kernel reports CPU time in ticks of 10 ms, so a shorter turn would be too imprecise.
const TURN_MIN: Duration = Duration::from_millis(250);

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

pub(crate) fn versus_etcd(session: &Session) -> Result<(), Failure> {
    let flags = &session.flags;
    let rounds = super::positive(session, "rounds")?;
    let benchmark_tool = flags.text("benchmark-tool").to_owned();
    let plan = Plan {
        rows: rows::select(flags.text("rows"), !benchmark_tool.is_empty()).map_err(Failure::bad_args)?,
        rounds,
        turn: turn_length(flags.int("seconds"), rounds).map_err(Failure::bad_args)?,
        scale: Scale::parse(flags.text("scale")).map_err(Failure::bad_args)?,
        benchmark_tool,
    };
    let mut contenders = vec![Contender::new("kvorum", flags.text("kvorum"))?];
    if !flags.bool("kvorum-only") {
        contenders.push(Contender::new("etcd", flags.text("etcd"))?);
    }
    let outcome = block_on(async {
        // An interrupt drops the clusters, which cleans them up.
        tokio::select! {
            () = compete(&mut contenders, &plan) => Ok(()),
            () = interrupted() => Err(Failure::failed("interrupted")),
        }
    });
    if contenders.iter().any(|contender| contender.results.has_samples()) {
        publish(flags.text("out"), &contenders, &plan)?;
    }
    outcome?;
    let has_failed = |id: &&str| contenders.iter().any(|contender| contender.results.error(id).is_some());
    let failed: Vec<_> = plan.rows.iter().map(|row| row.id).filter(has_failed).collect();
    if failed.is_empty() {
        Ok(())
    } else {
        Err(Failure::failed(format!("failed rows: {}", failed.join(","))))
    }
}

/// Writes the page to `file`. Prints it instead if there is no file or it cannot be written.
fn publish(file: &str, contenders: &[Contender<'_>], plan: &Plan) -> Result<(), Failure> {
    let tables = page::render(contenders, plan);
    if file.is_empty() {
        return print(page::update_page("", &tables));
    }
    let chart = match contenders {
        [kvorum, etcd] => chart::render(&kvorum.results, &etcd.results, plan.scale),
        _ => None,
    };
    page::write_page(file, &tables, chart).or_else(|error| {
        print(page::update_page("", &tables))?;
        Err(Failure::failed(format!("writing {file}: {error}")))
    })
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
        say(&format!("{} s: starting clusters for {}\n", start.elapsed().as_secs(), rows[0].setup.title()));
        let mut running = Vec::new();
        for contender in contenders.iter_mut() {
            match contender.start(rows, plan).await {
                Ok(cluster) => running.push((cluster, contender)),
                Err(failure) => rows.iter().for_each(|row| contender.record(row, Err(failure.clone()))),
            }
        }
        // Adjacent timed rows are interleaved, which spreads each row's rounds over a longer time.
        for rows in rows.chunk_by(|a, b| a.is_timed() && b.is_timed()) {
            for _ in 0..rows[0].rounds(plan.rounds) {
                for row in rows {
                    for (cluster, contender) in &mut running {
                        contender.take_turn(cluster, row, plan).await;
                    }
                }
                // Neither server always goes first.
                running.reverse();
            }
        }
    }
    say(&format!("{} s: finished\n", start.elapsed().as_secs()));
}

impl<'a> Contender<'a> {
    fn new(name: &'static str, binary: &'a str) -> Result<Self, Failure> {
        Ok(Contender { name, binary, version: version(binary)?, results: Results::default() })
    }

    /// Starts a cluster for `rows` and loads its initial data.
    async fn start(&mut self, rows: &[&Row], plan: &Plan) -> Result<Cluster, Failure> {
        let setup = rows[0].setup;
        let mut cluster = Cluster::start(self.name, self.binary, setup == Setup::Secure, plan.scale).await?;
        let sample = sampling::take(&mut cluster, setup, &Work::Fill, plan).await?;
        if let Work::Fill = rows[0].work {
            self.record(rows[0], Ok(sample));
        }
        Ok(cluster)
    }

    async fn take_turn(&mut self, cluster: &mut Cluster, row: &Row, plan: &Plan) {
        if self.results.error(row.id).is_none() {
            self.record(row, sampling::take(cluster, row.setup, &row.work, plan).await);
        }
    }

    fn record(&mut self, row: &Row, outcome: Result<Sample, Failure>) {
        let outcome = outcome.map_err(|failure| failure.message().to_owned());
        let text = outcome.as_ref().map_or_else(|error| format!("FAILED: {error}"), results::describe);
        say(&format!("  {:<17} {:<6} {text}\n", row.id, self.name));
        self.results.record(row.id, outcome);
    }
}

fn version(binary: &str) -> Result<String, Failure> {
    let output = Command::new(binary).arg("--version").stdin(Stdio::null()).output();
    let output =
        output.map_err(|error| Failure::new(Exit::Failed, format!("starting {binary:?}: {error}")))?;
    Ok(page::version_line(&String::from_utf8_lossy(&output.stdout)).to_owned())
}

async fn interrupted() {
    use tokio::signal::unix::{SignalKind, signal};
    match (signal(SignalKind::interrupt()), signal(SignalKind::terminate())) {
        (Ok(mut interrupt), Ok(mut terminate)) => {
            tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
        }
        // Without handlers the signals end the program by themselves.
        _ => std::future::pending().await,
    }
}
