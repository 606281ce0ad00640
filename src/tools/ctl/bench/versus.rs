//! Compares three-member Kvorum and etcd clusters on this machine.
//!
//! Both clusters start with fresh data on the same disk. The load alternates between them in short turns, so that
//! noise on the machine affects both, and the result is the median over the rounds.

mod cluster;
mod page;
mod rows;
mod security;

use std::collections::BTreeMap;
use std::process::{Command, Stdio};
use std::time::Duration;

use cluster::Cluster;
use kvorum_client::Client;
use kvorum_proto::etcdserverpb as pb;
use page::{update_page, version_line, write_page};
use rows::{READ_KEY, ROWS, Row, Setup, VALUE_BYTES};

use super::report::Report;
use super::{cpu, leader, measure};
use crate::fail::{Exit, Failure};
use crate::{Session, block_on, print, say};

/// The kernel reports CPU time in ticks of 10 ms, so a shorter turn would be too imprecise.
const TURN_MIN: Duration = Duration::from_millis(250);

/// A server and its results.
struct Contender<'a> {
    name: &'static str,
    binary: &'a str,
    version: String,
    /// One report per round, by row ID.
    reports: BTreeMap<&'static str, Vec<Report>>,
    /// The largest member's memory at the end of each setup.
    resident_bytes: Vec<u64>,
}

pub(crate) fn versus_etcd(session: &Session) -> Result<(), Failure> {
    let flags = &session.flags;
    let rows = rows::select(flags.text("rows")).map_err(Failure::bad_args)?;
    let rounds = super::positive(session, "rounds")?;
    let turn = turn_length(flags.int("seconds"), rounds).map_err(Failure::bad_args)?;
    let mut contenders = vec![Contender::new("kvorum", flags.text("kvorum"))?];
    if !flags.bool("kvorum-only") {
        contenders.push(Contender::new("etcd", flags.text("etcd"))?);
    }
    block_on(async {
        // An interrupt drops the clusters, which cleans them up.
        tokio::select! {
            result = compete(&mut contenders, &rows, rounds, turn) => result,
            () = interrupted() => Err(Failure::new(Exit::Failed, "interrupted")),
        }
    })?;
    let page = page::render(&contenders, &rows, rounds, turn);
    match flags.text("out") {
        "" => print(update_page("", &page)),
        file => write_page(file, &page)
            .map_err(|error| Failure::new(Exit::Failed, format!("writing {file}: {error}"))),
    }
}

/// Divides `seconds` among the turns of a full run, so that a partial run gives comparable figures.
fn turn_length(seconds: i64, rounds: usize) -> Result<Duration, String> {
    let turns = u32::try_from(rounds.saturating_mul(2 * ROWS.len())).unwrap_or(u32::MAX);
    let turn = Duration::from_secs(u64::try_from(seconds).unwrap_or_default()) / turns;
    if turn < TURN_MIN {
        let least = (TURN_MIN * turns).as_secs_f64().ceil();
        return Err(format!("--seconds {seconds} is too short for {rounds} rounds; use at least {least}"));
    }
    Ok(turn)
}

async fn compete(
    contenders: &mut [Contender<'_>],
    rows: &[&Row],
    rounds: usize,
    turn: Duration,
) -> Result<(), Failure> {
    for rows in rows.chunk_by(|a, b| a.setup == b.setup) {
        let setup = rows[0].setup;
        say(&format!("preparing the {} rows\n", setup.name()));
        let mut running = Vec::new();
        for contender in contenders.iter_mut() {
            running.push((contender.start(setup).await?, contender));
        }
        for round in 1..=rounds {
            say(&format!("round {round} of {rounds}\n"));
            for row in rows {
                for ((cluster, client), contender) in &mut running {
                    contender.take_turn(cluster, client, row, turn).await?;
                }
            }
            // Neither server always goes first.
            running.reverse();
        }
        for ((cluster, _), contender) in running {
            let largest = cluster.pids().into_iter().filter_map(cpu::resident_bytes).max();
            contender.resident_bytes.push(largest.unwrap_or_default());
        }
    }
    Ok(())
}

impl<'a> Contender<'a> {
    fn new(name: &'static str, binary: &'a str) -> Result<Self, Failure> {
        let version = version(binary)?;
        Ok(Contender { name, binary, version, reports: BTreeMap::new(), resident_bytes: Vec::new() })
    }

    async fn start(&self, setup: Setup) -> Result<(Cluster, Client), Failure> {
        let (cluster, client) = Cluster::start(self.name, self.binary, setup == Setup::Secure).await?;
        let value = vec![b'v'; VALUE_BYTES].into();
        client.put(&pb::PutRequest { key: READ_KEY.into(), value, ..Default::default() }).await?;
        self.check(&measure(&setup.initial_load(), &client, &[]).await?)?;
        Ok((cluster, client))
    }

    async fn take_turn(
        &mut self,
        cluster: &Cluster,
        client: &Client,
        row: &Row,
        turn: Duration,
    ) -> Result<(), Failure> {
        let target = if row.connections == 1 { leader(client).await? } else { client.clone() };
        let report = measure(&row.load(turn), &target, &cluster.pids()).await?;
        say(&format!(
            "  {}, {}: {:.0}/s, p50 {:.2} ms, p99 {:.2} ms, server CPU {:.1} us\n",
            row.title,
            self.name,
            report.per_second,
            report.p50_ms,
            report.p99_ms,
            report.server_cpu_us.unwrap_or_default()
        ));
        self.check(&report)?;
        self.reports.entry(row.id).or_default().push(report);
        Ok(())
    }

    fn check(&self, report: &Report) -> Result<(), Failure> {
        let Report { work, errors, first_error: Some(error), .. } = report else { return Ok(()) };
        Err(Failure::new(Exit::Failed, format!("{work}: {errors} requests failed at {}: {error}", self.name)))
    }
}

fn version(binary: &str) -> Result<String, Failure> {
    let output = Command::new(binary).arg("--version").stdin(Stdio::null()).output();
    let output =
        output.map_err(|error| Failure::new(Exit::Failed, format!("starting {binary:?}: {error}")))?;
    Ok(version_line(&String::from_utf8_lossy(&output.stdout)).to_owned())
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
