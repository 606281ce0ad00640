//! `large-store`: fills members with two versions of each Pod under a memory limit, and times each maintenance
//! operation under load.
//!
//! A failed request, a change of leader or an OOM kill fails the run. Times and sizes are only reported.

mod verify;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvorum_client::Client;
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::cluster::{Cluster, MemoryLimit, Spec, replace, temporary_directory};
use crate::flags::parse_number;
use crate::output::say;
use crate::page::Section;
use crate::traffic::{connect, fill, light_load, revision};
use crate::usage::{anonymous_megabytes, disk_megabytes};
use crate::wait::{OPERATION_TIMEOUT, until, within};
use crate::{pods, program};
use verify::{check_equal_stores, wait_for_pods};

const MEMORY_LIMIT: u64 = 2 << 30;
const CLUSTER_TIMEOUT: Duration = Duration::from_hours(5);

/// The member count and the section of each cluster.
const CLUSTERS: [(usize, Section); 2] = [
    (1, Section { name: "one large member", heading: "# One large member", replaces_page: false }),
    (3, Section { name: "three large members", heading: "# Three large members", replaces_page: false }),
];

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The kvorum binary
    #[arg(long, value_name = "PATH", default_value = "kvorum")]
    kvorum: String,
    /// The kvorumctl binary, which backs up and restores
    #[arg(long, value_name = "PATH", default_value = "kvorumctl")]
    kvorumctl: String,
    /// Size of the one-member store in GB. The three-member store gets a third. Needs twice as much free disk space
    #[arg(long, env = "KVORUM_STORE_GB", default_value = "30", allow_hyphen_values = true)]
    gb: String,
    /// Markdown file in which to replace or append the results (default: standard output)
    #[arg(long, value_name = "PATH")]
    out: Option<String>,
    /// Directory in which to create the members' cgroups (default: this process's cgroup, or its parent in v2)
    #[arg(long, value_name = "PATH", env = "KVORUM_TEST_CGROUP")]
    cgroup: Option<PathBuf>,
    /// Keep the logs and data of a cluster that fails
    #[arg(long, env = "KVORUM_TEST_KEEP", value_parser = clap::builder::FalseyValueParser::new())]
    keep: bool,
}

pub(crate) async fn run(flags: &Flags) -> Result<()> {
    let gigabytes = parse_number("--gb (KVORUM_STORE_GB)", &flags.gb, 0.01..=10_000.0)?;
    program::server_version("--kvorum", &flags.kvorum)?;
    program::output("--kvorumctl", &flags.kvorumctl, "version")?;
    // One cluster's failure does not cost the other's results.
    let mut errors = Vec::new();
    for (members, section) in CLUSTERS {
        say(&format!("starting {}", section.name));
        let text = measure_cluster(flags, members, gigabytes / members as f64).await;
        let outcome =
            text.and_then(|text| section.publish(flags.out.as_deref().unwrap_or_default(), &text, None));
        errors.extend(outcome.err().map(|error| format!("{}: {error:#}", section.name)));
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// Returns the results of one cluster as Markdown.
async fn measure_cluster(flags: &Flags, members: usize, gigabytes: f64) -> Result<String> {
    let spec = Spec {
        binary: flags.kvorum.clone(),
        members,
        flags: vec![format!("--quota-backend-bytes={}", ((gigabytes + 1.0) * 1.2e9) as u64)],
        memory_limit: Some(MemoryLimit { bytes: MEMORY_LIMIT, parent: flags.cgroup.clone() }),
        ..Spec::default()
    };
    let mut store = Store {
        cluster: Cluster::start(spec).await?,
        pods: (gigabytes * 1e9 / 2.0 / pods::pod(0, 0).len() as f64) as usize,
        kvorumctl: flags.kvorumctl.clone(),
        backups: temporary_directory()?,
        text: String::new(),
    };
    let outcome = within(CLUSTER_TIMEOUT, store.run_operations()).await;
    store.cluster.finish(outcome, flags.keep)?;
    Ok(store.text)
}

struct Store {
    cluster: Cluster,
    pods: usize,
    kvorumctl: String,
    backups: TempDir,
    text: String,
}

impl Store {
    async fn run_operations(&mut self) -> Result<()> {
        self.fill().await?;
        let backup_gigabytes;
        if self.cluster.members.len() == 1 {
            self.restart(0).await?;
            backup_gigabytes = self.back_up().await?;
            self.compact().await?;
            self.restore().await?;
        } else {
            let follower = (self.cluster.leadership().await?.leader + 1) % self.cluster.members.len();
            self.restart(follower).await?;
            self.replace(follower).await?;
            backup_gigabytes = self.back_up().await?;
            self.compact().await?;
            check_equal_stores(&self.cluster.members).await?;
        }
        self.record(&format!("\nThe backup takes {backup_gigabytes:.1} GB."));
        Ok(())
    }

    fn record(&mut self, line: &str) {
        say(line);
        self.text.extend([line, "\n"]);
    }

    async fn fill(&mut self) -> Result<()> {
        let (clients, started) = (connect(&self.cluster.members, 6).await?, Instant::now());
        for version in 0..2 {
            fill(&clients, self.pods, 32, pods::pod, version).await?;
        }
        let first = &self.cluster.members[0];
        let text = format!(
            "{} Pods in two versions take {:.1} GB of the quota, {:.1} GB of disk and {:.0} MB of memory.\n\n\
             | operation | seconds | p99 of puts, ms | slowest put, ms |\n|---|--:|--:|--:|\n| load | {:.0} | | |",
            self.pods,
            first.client.status().await?.db_size_in_use as f64 / 1e9,
            disk_megabytes(&first.data_dir) / 1e3,
            anonymous_megabytes(&self.cluster.pids())?,
            started.elapsed().as_secs_f64(),
        );
        self.record(&text);
        Ok(())
    }

    /// Times `operation`. The members other than `stopped` get a light load and must keep their leader.
    async fn measure(
        &mut self,
        title: &str,
        stopped: Option<usize>,
        operation: impl AsyncFnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        let mut clients = connect(&self.cluster.members, self.cluster.members.len()).await?;
        if let Some(index) = stopped {
            clients.remove(index);
        }
        let (term, stop) = (self.cluster.leadership().await?.term, CancellationToken::new());
        let timed = async {
            let started = Instant::now();
            operation(self).await?;
            stop.cancel();
            anyhow::Ok(started.elapsed().as_secs_f64())
        };
        let (seconds, puts) =
            tokio::try_join!(timed, light_load(&clients, &stop)).context(title.to_owned())?;
        if !clients.is_empty() {
            ensure!(self.cluster.leadership().await?.term == term, "{title}: the leader changed");
        }
        let latencies = match puts.count() {
            0 => " | |".to_owned(),
            _ => format!(" {:.0} | {:.0} |", puts.millis(0.99), puts.millis(1.0)),
        };
        self.record(&format!("| {title} | {seconds:.1} |{latencies}"));
        Ok(())
    }

    async fn restart(&mut self, index: usize) -> Result<()> {
        self.measure("restart after SIGKILL", Some(index), async |store| {
            let member = &mut store.cluster.members[index];
            member.kill();
            member.start()?;
            wait_for_pods(member, store.pods).await
        })
        .await
    }

    async fn replace(&mut self, index: usize) -> Result<()> {
        // The lost disk is not the others' disk, so its files are deleted after the measurement.
        let mut lost_data = None;
        self.measure("replace a member", Some(index), async |store| {
            lost_data = Some(replace::remove_member(&mut store.cluster, index).await?);
            let member = replace::add_member(&mut store.cluster).await?;
            wait_for_pods(member, store.pods).await
        })
        .await?;
        drop(lost_data);
        Ok(())
    }

    /// Hashes the data and backs it up. Returns the backup's size in GB.
    async fn back_up(&mut self) -> Result<f64> {
        self.measure("hash all data", None, async |store| {
            store.maintenance_client().hash_kv(Revision(0)).await?;
            Ok(())
        })
        .await?;
        self.measure("back up to a directory", None, async |store| store.run_backup("save").await).await?;
        Ok(disk_megabytes(self.backups.path()) / 1e3)
    }

    async fn compact(&mut self) -> Result<()> {
        self.measure("compact half of the data", None, async |store| {
            let client = store.maintenance_client();
            let before = client.status().await?;
            client
                .compact(&pb::CompactionRequest { revision: revision(before.header)?, physical: true })
                .await?;
            let (before, after) = (before.db_size_in_use, client.status().await?.db_size_in_use);
            ensure!(after < before * 3 / 4, "{after} of {before} bytes are still in use");
            Ok(())
        })
        .await?;
        self.measure("reclaim its space", None, async |store| {
            for member in &store.cluster.members {
                until("the space to be reclaimed", OPERATION_TIMEOUT, async || {
                    let pb::StatusResponse { db_size, db_size_in_use, .. } = member.client.status().await?;
                    ensure!(
                        db_size < db_size_in_use * 9 / 8,
                        "{db_size_in_use} of {db_size} bytes are in use"
                    );
                    Ok(())
                })
                .await?;
            }
            Ok(())
        })
        .await
    }

    /// Restores the backup into a new member, which replaces the only one.
    async fn restore(&mut self) -> Result<()> {
        self.measure("restore that backup", Some(0), async |store| {
            store.cluster.members.remove(0).retire()?.close()?;
            let mut spec = store.cluster.spec.clone();
            spec.flags.push("--kvorum-standby".into());
            store.cluster = Cluster::start(spec).await?;
            store.run_backup("restore").await?;
            wait_for_pods(&mut store.cluster.members[0], store.pods).await
        })
        .await
    }

    fn maintenance_client(&self) -> Client {
        self.cluster.members[0].client.clone().with_call_timeout(OPERATION_TIMEOUT)
    }

    async fn run_backup(&self, command: &str) -> Result<()> {
        let endpoints = format!("--endpoints={}", self.cluster.members[0].endpoint);
        let store = format!("--store=file://{}/store", self.backups.path().display());
        program::run(&self.kvorumctl, &["backup", &endpoints, &store, command]).await
    }
}
