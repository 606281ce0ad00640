//! `bulk`: compares what it costs Kvorum and etcd to move data, and their latency with a delay between the members.
//!
//! Each workload gets a new cluster of Kvorum and then of etcd. A failed request or a wrong value fails the workload,
//! and the results of the others are still written.

mod backups;
mod cost;
mod delay;
mod maintenance;

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cluster::{Cluster, Network, Spec};
use crate::comparison::{Comparison, Server};
use crate::figures::{Figures, compare};
use crate::flags::parse_number;
use crate::output::say;
use crate::page::Section;
use crate::tools::{ToolFlags, Tools};
use crate::traffic::{connect, fill};
use crate::{machine, pods};

const MEMBERS: usize = 3;
const FILL_CLIENTS: usize = 6;
/// The same as in the initial load of the Kubernetes workload.
const PODS_PER_TRANSACTION: usize = 10;
const SECTION: Section =
    Section { name: "bulk", heading: "# Moving data and distant members", replaces_page: false };
const BACKUP_SECTION: Section =
    Section { name: "backups", heading: "# Backup and restore", replaces_page: false };

/// The figures of one server, each with the title of its workload.
type Results = Vec<(String, Figures)>;

#[derive(clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    comparison: Comparison,
    #[command(flatten)]
    tools: ToolFlags,
    /// Size of two versions of all Pods, in MB. Needs ten times as much free disk space
    #[arg(long, default_value = "500", allow_hyphen_values = true)]
    mb: String,
    /// Comma-separated workloads to run
    #[arg(long, value_delimiter = ',', default_value = "create,maintenance,delay,backups")]
    rows: Vec<Workload>,
    /// Markdown file in which to replace or append the results (default: standard output)
    #[arg(long, value_name = "PATH")]
    out: Option<String>,
    /// Keep the logs and data of a cluster that fails
    #[arg(long, env = "KVORUM_TEST_KEEP", value_parser = clap::builder::FalseyValueParser::new())]
    keep: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Workload {
    /// Create Pods in bulk, and then update each
    Create,
    /// Bring a member back, and replace a member
    Maintenance,
    /// Put and read with 2, 30 and 100 ms between the members
    Delay,
    /// Back up and restore Pods, small values and incompressible values
    Backups,
}

/// The settings of one server's measurements.
struct Contender<'a> {
    server: Server,
    flags: &'a Flags,
    pods: usize,
}

pub(crate) async fn run(flags: &Flags) -> Result<()> {
    let megabytes = parse_number("--mb", &flags.mb, 1.0..=30_000.0)?;
    let versions = flags.comparison.versions()?;
    let header = flags.comparison.header();
    if flags.rows.contains(&Workload::Backups) {
        flags.tools.check(&flags.comparison)?;
    }
    let pods = (megabytes * 1e6 / 2.0 / pods::pod(0, 0).len() as f64) as usize;
    let mut errors = Vec::new();
    let (backups, others): (Vec<_>, Vec<_>) =
        flags.rows.iter().partition(|workload| **workload == Workload::Backups);
    for (section, workloads) in [(SECTION, others), (BACKUP_SECTION, backups)] {
        let mut lines = String::new();
        for workload in workloads {
            match compare_servers(flags, pods, workload).await {
                Ok(text) => lines += &text,
                Err(error) => errors.push(format!("{error:#}")),
            }
        }
        if !lines.is_empty() {
            let text = format!(
                "Measured on {versions}, with {pods} Pods, whose two versions take {megabytes} MB.\n{}.\n\n{header}{lines}",
                machine::describe(),
            );
            section.publish(flags.out.as_deref().unwrap_or_default(), &text, None)?;
        }
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// Returns the table's lines for one workload.
async fn compare_servers(flags: &Flags, pods: usize, workload: Workload) -> Result<String> {
    let mut rows: Vec<(String, Vec<Figures>)> = Vec::new();
    for (column, server) in flags.comparison.turns() {
        let results = Contender { server, flags, pods }.measure(workload).await.context(server.name())?;
        for (index, (title, figures)) in results.into_iter().enumerate() {
            if index == rows.len() {
                rows.push((title, vec![Figures::new(); flags.comparison.servers().len()]));
            }
            rows[index].1[column].extend(figures);
        }
    }
    Ok(rows.iter().map(|(title, columns)| compare(title, &flags.comparison.names(), columns)).collect())
}

impl Contender<'_> {
    async fn measure(&self, workload: Workload) -> Result<Results> {
        match workload {
            Workload::Create => self.create_pods().await,
            Workload::Maintenance => maintenance::measure(self).await,
            Workload::Delay => delay::measure(self).await,
            Workload::Backups => backups::measure(self).await,
        }
    }

    async fn create_pods(&self) -> Result<Results> {
        let mut cluster = Cluster::start(self.spec(Duration::ZERO, &[])).await?;
        let outcome = async {
            let mut results = Results::new();
            for (version, title) in [(0, "create Pods in bulk"), (1, "update Pods in bulk")] {
                let write = async |cluster: &mut Cluster| self.write_pods(cluster, version).await;
                let cost = cost::measure(&mut cluster, write).await;
                results.push(self.report(title, cost.map(cost::Cost::with_traffic))?);
            }
            Ok(results)
        }
        .await;
        cluster.finish(outcome, self.flags.keep)
    }

    /// Writes one version of all Pods.
    async fn write_pods(&self, cluster: &Cluster, version: u64) -> Result<()> {
        let clients = connect(&cluster.members, FILL_CLIENTS).await?;
        fill(&clients, self.pods, PODS_PER_TRANSACTION, pods::pod, version).await.map(drop)
    }

    fn binary(&self) -> &str {
        self.flags.comparison.binary(self.server)
    }

    fn tools(&self) -> Tools {
        self.flags.tools.of(self.server)
    }

    fn spec(&self, round_trip: Duration, flags: &[&str]) -> Spec {
        let quota = format!("--quota-backend-bytes={}", (self.pods as u64 * 100_000).max(8 << 30));
        let common = [quota.as_str(), "--log-level=error"];
        Spec {
            binary: self.binary().to_owned(),
            members: MEMBERS,
            flags: common.iter().chain(flags).map(|flag| (*flag).to_owned()).collect(),
            network: Some(Network::with_round_trip(round_trip)),
            ..Spec::default()
        }
    }

    /// Gives a measurement its title, and shows it as progress.
    fn report(&self, title: &str, figures: Result<Figures>) -> Result<(String, Figures)> {
        let figures = figures.context(title.to_owned())?;
        say(&format!("{title}: {}: {figures:.2?}", self.binary()));
        Ok((title.to_owned(), figures))
    }
}
