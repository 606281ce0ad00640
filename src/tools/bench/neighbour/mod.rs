//! `noisy-neighbour`: measures what one user's load does to another, on a new cluster of Kvorum and then of etcd.
//!
//! Both users call the leader. Failed requests are a result here, so they are counted and do not fail the run.

mod users;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use kvorum_proto::kvorumpb::{Tenant, TenantSetRequest};

use self::users::{Flood, Login, NOISY, NOISY_PREFIX, Quiet, Request};
use crate::cluster::{Cluster, Network, Spec};
use crate::comparison::{Comparison, Server};
use crate::figures::Figures;
use crate::flags::parse_number;
use crate::machine;
use crate::output::say;
use crate::page::Section;
use crate::wait::within;

const SECTION: Section =
    Section { name: "noisy-neighbour", heading: "# A noisy neighbour", replaces_page: false };
const ROW_TIMEOUT: Duration = Duration::from_mins(15);
const TENANT_QUOTA_BYTES: u64 = 8 << 20;

#[derive(clap::Args)]
#[command(after_help = "Example:\n  kvorum-bench noisy-neighbour --rows idle,writes,large")]
pub(crate) struct Flags {
    #[command(flatten)]
    comparison: Comparison,
    /// What the other user does, separated by commas (default: all)
    #[arg(long, value_delimiter = ',')]
    rows: Vec<Row>,
    /// How long to measure each round of a row on each server
    #[arg(long, default_value = "8", allow_hyphen_values = true)]
    seconds: String,
    /// Markdown file in which to replace or append the results (default: standard output)
    #[arg(long, value_name = "PATH")]
    out: Option<String>,
    /// Keep the logs and data of a cluster that fails
    #[arg(long, env = "KVORUM_TEST_KEEP", value_parser = clap::builder::FalseyValueParser::new())]
    keep: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Row {
    Idle,
    Writes,
    Reader,
    Monitor,
    Alone,
    Distant,
    Large,
    Lists,
    Fill,
    Watches,
    Leases,
    Logins,
    Scans,
}

#[derive(Clone, Copy, Default)]
struct Scenario {
    title: &'static str,
    /// Runs to its end before the measurement.
    before: Option<Flood>,
    /// The measurement ends early if this runs out of requests.
    during: Option<Flood>,
    quiet: Quiet,
    quota_mib: u64,
    /// etcd has neither a memory limit nor tenants.
    memory_mib: u64,
    has_tenant: bool,
    round_trip: Option<Duration>,
}

impl Row {
    fn scenario(self) -> Scenario {
        let base = |title| Scenario { title, quota_mib: 2048, memory_mib: 1024, ..Scenario::default() };
        let flood = |request, in_flight, requests| Some(Flood { request, in_flight, requests });
        let (small, large) = (Request::Put { bytes: 256 }, Request::Put { bytes: 100_000 });
        match self {
            Row::Idle => base("the other user is idle"),
            Row::Writes => Scenario { during: flood(small, 1000, 1_000_000), ..base("floods small puts") },
            Row::Reader => Scenario {
                title: "floods small puts, and the quiet user only reads",
                quiet: Quiet::Reader,
                ..Row::Writes.scenario()
            },
            Row::Monitor => Scenario {
                title: "floods small puts, beside one get in 5 s",
                quiet: Quiet::Monitor,
                ..Row::Writes.scenario()
            },
            Row::Alone => Scenario {
                title: "floods small puts, with no other user",
                quiet: Quiet::Absent,
                ..Row::Writes.scenario()
            },
            Row::Distant => Scenario {
                title: "floods small puts, members 20 ms apart",
                round_trip: Some(Duration::from_millis(20)),
                ..Row::Writes.scenario()
            },
            Row::Large => Scenario { during: flood(large, 200, 10_000), ..base("floods puts of 100 kB") },
            Row::Lists => Scenario {
                before: flood(Request::Put { bytes: 2048 }, 50, 5000),
                during: flood(Request::List, 32, usize::MAX),
                ..base("lists 10 MB")
            },
            Row::Fill => Scenario {
                before: flood(large, 4, 450),
                quota_mib: 32,
                has_tenant: true,
                ..base("has put 45 MB, with a quota of 32 MiB")
            },
            Row::Watches => Scenario {
                before: flood(Request::Watch, 50, 5000),
                memory_mib: 256,
                ..base("has opened 5,000 watch streams, with 256 MiB")
            },
            Row::Leases => Scenario {
                before: flood(Request::Lease, 400, 60_000),
                memory_mib: 128,
                has_tenant: true,
                ..base("has requested 60,000 leases, with 128 MiB")
            },
            Row::Logins => Scenario {
                during: flood(Request::Login, 300, usize::MAX),
                quiet: Quiet::Logins,
                ..base("runs a login loop")
            },
            Row::Scans => Scenario {
                before: flood(Request::CreateKeys, 4, 1000),
                during: flood(Request::Scan, 50, usize::MAX),
                ..base("floods transactions that scan 100,000 keys")
            },
        }
    }
}

pub(crate) async fn run(flags: &Flags) -> Result<()> {
    let duration = Duration::from_secs_f64(parse_number("--seconds", &flags.seconds, 0.1..=300.0)?);
    let versions = flags.comparison.versions()?;
    let header = flags.comparison.header();
    let mut table = format!(
        "Measured on {versions}. The latencies and errors are those of the quiet user.\n{}.\n\n{header}",
        machine::describe(),
    );
    for row in if flags.rows.is_empty() { Row::value_variants() } else { &flags.rows } {
        let scenario = row.scenario();
        let turn = async |server: Server| measure(flags, server, scenario, duration).await;
        table += &flags.comparison.run(scenario.title, turn).await?;
    }
    SECTION.publish(flags.out.as_deref().unwrap_or_default(), &table, None)
}

async fn measure(flags: &Flags, server: Server, scenario: Scenario, duration: Duration) -> Result<Figures> {
    let binary = flags.comparison.binary(server);
    let is_kvorum = server != Server::Etcd;
    let mut spec = Spec {
        binary: binary.to_owned(),
        members: 3,
        flags: ["--log-level=error", "--auto-compaction-retention=5m"].map(String::from).into(),
        network: scenario.round_trip.map(Network::with_round_trip),
        ..Spec::default()
    };
    // Each new watch logs in, so only the row on logins pays the default cost of a hash.
    if scenario.quiet != Quiet::Logins {
        spec.flags.push("--bcrypt-cost=4".into());
    }
    spec.flags.push(format!("--quota-backend-bytes={}", scenario.quota_mib << 20));
    spec.flags
        .extend(is_kvorum.then(|| format!("--kvorum-memory-limit-bytes={}", scenario.memory_mib << 20)));
    let cluster = Cluster::start(spec).await?;
    let workload = async {
        let leader = &cluster.members[cluster.leadership().await?.leader];
        if is_kvorum && scenario.has_tenant {
            let tenant = Tenant {
                name: NOISY.into(),
                prefix: NOISY_PREFIX.into(),
                quota_bytes: Some(TENANT_QUOTA_BYTES),
                ..Tenant::default()
            };
            leader
                .client
                .call(&TenantSetRequest { tenant: Some(tenant) })
                .await
                .context("setting the tenant")?;
        }
        Login::create_users(leader)
            .await?
            .run(scenario.quiet, scenario.before, scenario.during, duration)
            .await
    };
    let outcome = within(ROW_TIMEOUT, workload).await;
    let figures = cluster.finish(outcome, flags.keep)?;
    say(&format!("{}: {binary}: {figures:.2?}", scenario.title));
    Ok(figures)
}
