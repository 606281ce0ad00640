//! `bench put` and `bench range`. The names of their flags follow etcd's benchmark tool.

use bytes::Bytes;
use kvorum_client::Client;

use super::load::Load;
use super::operation::Operation;
use super::{cpu, find_leader, measure};
use crate::base::command::{Command, command_with, group};
use crate::base::fail::Failure;
use crate::base::options::{Size, flags_of};
use crate::base::runtime::block_on;
use crate::base::session::Session;
use crate::base::stdout::print;
use crate::etcdctl::kv;

pub(crate) fn command() -> Command {
    let subcommands = [
        command_with("put", "Benchmarks puts", put),
        command_with("range <KEY> [RANGE_END]", "Benchmarks reads of a key or range", range),
    ];
    group("bench", "Benchmarks a cluster", subcommands).flags(flags_of::<GroupOptions>())
}

#[derive(clap::Args)]
#[command(next_help_heading = "Load")]
struct GroupOptions {
    /// Connections
    #[arg(long, default_value = "1")]
    conns: i64,
    /// Clients, each with one request in flight
    #[arg(long, default_value = "1")]
    clients: i64,
    /// Maximum requests per second (0: no limit)
    #[arg(long, default_value = "0")]
    rate: i64,
    /// Send everything to the leader
    #[arg(long)]
    target_leader: bool,
    /// PIDs to measure CPU of (default: processes listening on the endpoint ports)
    #[arg(long, default_value = "", help_heading = "Report")]
    server_pids: String,
    /// Print results as JSON
    #[arg(long, help_heading = "Report")]
    json: bool,
}

#[derive(clap::Args)]
#[command(next_help_heading = "Requests")]
struct PutOptions {
    /// Total number of requests
    #[arg(long, default_value = "10000")]
    total: i64,
    /// Key size, in bytes or with a unit
    #[arg(long, default_value = "8")]
    key_size: Size,
    /// Value size, such as 256 or 4Ki
    #[arg(long, default_value = "8")]
    val_size: Size,
    /// Number of distinct keys
    #[arg(long, default_value = "1")]
    key_space_size: i64,
    /// Use sequential keys instead of random ones
    #[arg(long)]
    sequential_keys: bool,
}

fn put(session: Session, options: PutOptions) -> Result<(), Failure> {
    let session = session.discover_endpoints()?;
    let operation = Operation::Put {
        key_size: positive("key-size", options.key_size.0)?,
        value_size: usize::try_from(options.val_size.0).map_err(|_| below_zero("val-size"))?,
        key_space: positive("key-space-size", options.key_space_size)?,
        sequential: options.sequential_keys,
    };
    block_on(measure_and_print(session, operation, options.total))
}

#[derive(clap::Args)]
#[command(next_help_heading = "Requests")]
struct RangeOptions {
    /// Total number of requests
    #[arg(long, default_value = "10000")]
    total: i64,
    /// Linearizable (l) or serializable (s)
    #[arg(long, default_value = "l")]
    consistency: String,
    /// Maximum number of results per request
    #[arg(long, default_value = "0")]
    limit: i64,
    /// Keys without values
    #[arg(long)]
    keys_only: bool,
    /// Return only the key count
    #[arg(long)]
    count_only: bool,
}

fn range(session: Session, options: RangeOptions) -> Result<(), Failure> {
    let session = session.discover_endpoints()?;
    let (key, range_end) = match session.args() {
        [key] => (key.clone(), Vec::new()),
        [key, end] => (key.clone(), end.clone()),
        _ => return Err(Failure::bad_args("bench range needs a key and an optional range_end")),
    };
    let operation = Operation::Range {
        key: Bytes::from(key),
        range_end: range_end.into(),
        serializable: kv::is_serializable(&options.consistency)?,
        limit: options.limit,
        keys_only: options.keys_only,
        count_only: options.count_only,
    };
    block_on(measure_and_print(session, operation, options.total))
}

async fn measure_and_print(mut session: Session, operation: Operation, total: i64) -> Result<(), Failure> {
    let (client, _) = session.open()?;
    let options: GroupOptions = session.options();
    let load = Load {
        operation,
        connections: positive("conns", options.conns)?,
        clients: positive("clients", options.clients)?,
        total: Some(positive("total", total)?),
        at_most: None,
        per_second: u64::try_from(options.rate).map_err(|_| below_zero("rate"))?,
    };
    let target = match options.target_leader {
        true => find_leader(&client)
            .await?
            .ok_or_else(|| Failure::failed("no endpoint is the leader; list all members in --endpoints"))?,
        false => client.clone(),
    };
    let servers = servers(&client, &options.server_pids)?;
    target.authenticate().await?;
    let report = measure(&load, &target, &servers).await.map_err(Failure::failed)?;
    print(if options.json { report.json() } else { report.text() })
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

fn positive(name: &str, value: i64) -> Result<usize, Failure> {
    match usize::try_from(value) {
        Ok(value) if value > 0 => Ok(value),
        _ => Err(Failure::bad_args(format!("--{name} is {value}; must be at least 1"))),
    }
}

fn below_zero(name: &str) -> Failure {
    Failure::bad_args(format!("--{name} must not be negative"))
}
