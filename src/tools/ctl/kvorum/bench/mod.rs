//! `bench`: how fast a cluster is and what it costs, seen from a client that costs little itself.
//!
//! flags -> [`load::Load`] -> [`load::run`] with CPU counted around it -> [`report::Report`] -> text or JSON.
//! Requests per second depend on the machine and on what else it does; CPU per operation is the figure to trust.
//!
//! The public items are the load generator, which `kvorum-bench` also uses.

pub mod cpu;
pub mod grpc;
pub mod load;
pub mod operation;
pub mod report;

use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{Client, Error};
use kvorum_core::types::MemberId;
use load::Load;
use operation::Operation;
use report::Report;

use crate::base::fail::Failure;
use crate::base::runtime::block_on;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::etcdctl::kv;

pub(crate) fn put(session: Session) -> Result<(), Failure> {
    let flags = &session.flags;
    let operation = Operation::Put {
        key_size: positive(&session, "key-size")?,
        value_size: usize::try_from(flags.int("val-size")).map_err(|_| below_zero("val-size"))?,
        key_space: positive(&session, "key-space-size")?,
        sequential: flags.bool("sequential-keys"),
    };
    block_on(measure_and_print(session, operation))
}

pub(crate) fn range(session: Session) -> Result<(), Failure> {
    let (key, range_end) = match session.args() {
        [key] => (key.clone(), Vec::new()),
        [key, end] => (key.clone(), end.clone()),
        _ => return Err(Failure::bad_args("bench range needs a key and an optional range_end")),
    };
    let flags = &session.flags;
    let operation = Operation::Range {
        key: Bytes::from(key),
        range_end: range_end.into(),
        serializable: kv::is_serializable(flags.text("consistency"))?,
        limit: flags.int("limit"),
        keys_only: flags.bool("keys-only"),
        count_only: flags.bool("count-only"),
    };
    block_on(measure_and_print(session, operation))
}

async fn measure_and_print(mut session: Session, operation: Operation) -> Result<(), Failure> {
    let (client, _) = session.open()?;
    let flags = &session.flags;
    let load = Load {
        operation,
        connections: positive(&session, "conns")?,
        clients: positive(&session, "clients")?,
        total: Some(positive(&session, "total")?),
        at_most: None,
        per_second: u64::try_from(flags.int("rate")).map_err(|_| below_zero("rate"))?,
    };
    let target = match flags.bool("target-leader") {
        true => find_leader(&client)
            .await?
            .ok_or_else(|| Failure::failed("no endpoint is the leader; list all members in --endpoints"))?,
        false => client.clone(),
    };
    let servers = servers(&client, flags.text("server-pids"))?;
    target.authenticate().await?;
    let report = measure(&load, &target, &servers).await.map_err(Failure::failed)?;
    print(if flags.bool("json") { report.json() } else { report.text() })
}

/// Runs a load and measures its CPU time, which excludes connection setup. The client must have authenticated.
pub async fn measure(load: &Load, client: &Client, servers: &[u32]) -> Result<Report, String> {
    let workers = load::connect(load, client).await?;
    let before = cpu::Usage::now(servers);
    let figures = load::run(load, workers).await;
    let used = cpu::Usage::now(servers).since(&before);
    Ok(Report::new(load, figures, used))
}

/// Returns a client for the leader's endpoint, if it is one of the client's.
pub async fn find_leader(client: &Client) -> Result<Option<Client>, Error> {
    for member in client.each() {
        let status = match member.status().await {
            Ok(status) => status,
            // A member that is down does not lead.
            Err(Error::Deadline { .. } | Error::Unreachable { .. }) => continue,
            Err(error) => return Err(error),
        };
        let me = status.header.map(|header| MemberId(header.member_id));
        if me == Some(MemberId(status.leader)) {
            return Ok(Some(member));
        }
    }
    Ok(None)
}

/// The servers' processes: those that were named, or those of this machine that listen on the endpoints' ports.
fn servers(client: &Client, named: &str) -> Result<Vec<u32>, Failure> {
    if named.is_empty() {
        return Ok(cpu::listeners(client.endpoints()));
    }
    named
        .split(',')
        .map(|pid| {
            pid.trim().parse().map_err(|_| {
                Failure::bad_args(format!(
                    "--server-pids: {pid:?} is not a process ID; expected a list such as 123,124"
                ))
            })
        })
        .collect()
}

fn positive(session: &Session, name: &str) -> Result<usize, Failure> {
    match usize::try_from(session.flags.int(name)) {
        Ok(value) if value > 0 => Ok(value),
        _ => Err(Failure::bad_args(format!("--{name} is {}; must be at least 1", session.flags.int(name)))),
    }
}

fn below_zero(name: &str) -> Failure {
    Failure::bad_args(format!("--{name} must not be negative"))
}

/// Time without end for loads that are bounded by their number of requests.
const FOR_EVER: Duration = Duration::from_secs(365 * 24 * 3600);
