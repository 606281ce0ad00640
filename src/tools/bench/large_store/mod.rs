//! `large-store`: fills members under a memory limit, and times each maintenance operation under load.
//!
//! A failed request, a change of leader, an OOM kill or a restore with another hash fails the run. Times and sizes are only reported.

mod bucket;
mod shape;
mod verify;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kvorum_client::Client;
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb as pb;
use tokio_util::sync::CancellationToken;

use crate::cluster::{Cluster, MemoryLimit, Spec, replace};
use crate::flags::parse_number;
use crate::machine;
use crate::output::say;
use crate::page::Section;
use crate::program;
use crate::traffic::{connect, revision};
use crate::usage::{anonymous_megabytes, disk_megabytes};
use crate::wait::{OPERATION_TIMEOUT, until, within};
use bucket::Bucket;
use shape::{Shape, create_keys};
use verify::{check_equal_stores, wait_for_keys};

const CLUSTER_TIMEOUT: Duration = Duration::from_hours(5);

#[derive(Clone, Copy, clap::ValueEnum)]
enum Run {
    /// One member with two versions of each Pod
    Pods,
    /// One member with 100,000 objects and 500,000 versions for each GB
    Objects,
    /// Three members with a third as many Pods, of which one is replaced
    Three,
}

impl Run {
    /// Returns the member count, the data and the section.
    fn plan(self) -> (usize, Shape, Section) {
        let (members, shape, name, heading) = match self {
            Self::Pods => (1, Shape::Pods, "one large member", "# One large member"),
            Self::Objects => (1, Shape::Objects, "many small objects", "# Many small objects"),
            Self::Three => (3, Shape::Pods, "three large members", "# Three large members"),
        };
        (members, shape, Section { name, heading, replaces_page: false })
    }
}

#[derive(clap::Args)]
pub(crate) struct Flags {
    /// The kvorum binary
    #[arg(long, value_name = "PATH", default_value = "kvorum")]
    kvorum: String,
    /// The kvorumctl binary, which backs up and restores
    #[arg(long, value_name = "PATH", default_value = "kvorumctl")]
    kvorumctl: String,
    /// The minio binary, which serves the S3 bucket
    #[arg(long, value_name = "PATH", default_value = "minio")]
    minio: String,
    /// Comma-separated clusters to run
    #[arg(long, value_delimiter = ',', default_value = "pods,objects,three")]
    rows: Vec<Run>,
    /// Size of a one-member store in GB, before compression. Needs about as much free disk space
    #[arg(long, env = "KVORUM_STORE_GB", default_value = "100", allow_hyphen_values = true)]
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
    program::output("--minio", &flags.minio, "--version")?;
    // One cluster's failure does not cost the other's results.
    let mut errors = Vec::new();
    for (members, shape, section) in flags.rows.iter().map(|run| run.plan()) {
        say(&format!("starting {}", section.name));
        let text = measure_cluster(flags, members, shape, gigabytes / members as f64).await;
        let outcome =
            text.and_then(|text| section.publish(flags.out.as_deref().unwrap_or_default(), &text, None));
        errors.extend(outcome.err().map(|error| format!("{}: {error:#}", section.name)));
    }
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

/// Returns the results of one cluster as Markdown.
async fn measure_cluster(flags: &Flags, members: usize, shape: Shape, gigabytes: f64) -> Result<String> {
    let spec = Spec {
        binary: flags.kvorum.clone(),
        members,
        flags: vec![format!("--quota-backend-bytes={}", ((gigabytes + 1.0) * 1.2e9) as u64)],
        memory_limit: Some(MemoryLimit {
            bytes: shape.memory_limit(gigabytes),
            parent: flags.cgroup.clone(),
        }),
        ..Spec::default()
    };
    let mut store = Store {
        cluster: Cluster::start(spec).await?,
        shape,
        keys: shape.keys(gigabytes),
        text: format!("{}.\n\n", machine::describe()),
    };
    let outcome = within(CLUSTER_TIMEOUT, store.run_operations(flags)).await;
    store.cluster.finish(outcome, flags.keep)?;
    Ok(store.text)
}

struct Store {
    cluster: Cluster,
    shape: Shape,
    keys: usize,
    text: String,
}

impl Store {
    async fn run_operations(&mut self, flags: &Flags) -> Result<()> {
        self.fill().await?;
        let members = self.cluster.members.len();
        let restarted = (self.cluster.leadership().await?.leader + 1) % members;
        self.restart(restarted).await?;
        if members > 1 {
            self.replace(restarted).await?;
            self.compact(revision(self.maintenance_client().status().await?.header)?).await?;
            return check_equal_stores(&self.cluster.members).await;
        }
        self.measure("hash all data", None, async |store| store.hash(0).await).await?;
        let bucket = Bucket::start(&flags.minio, &flags.kvorumctl, flags.cgroup.clone()).await?;
        let save = async |store: &mut Self| bucket.run("save", &store.cluster.members[0].endpoint).await;
        let (saved, save_memory) = self.measure("back up to S3", None, save).await?;
        let revision = saved["backup"]["revision"].as_i64().context("the backup has no revision")?;
        // At the compacted revision itself, HashKV would return the hash from before the compaction.
        self.compact(revision - 1).await?;
        let expected = self.hash(revision).await?;
        let restore_memory = self.restore(&bucket).await?;
        let found = self.hash(0).await?;
        ensure!(found == expected, "the restored member has hash {found} instead of {expected}");
        self.record(&format!(
            "\nThe backup takes {:.1} GB. `kvorumctl` used {save_memory} MiB to save it and {restore_memory} MiB to restore it.",
            bucket.gigabytes()
        ));
        Ok(())
    }

    fn record(&mut self, line: &str) {
        say(line);
        self.text.extend([line, "\n"]);
    }

    async fn fill(&mut self) -> Result<()> {
        let (clients, started) = (connect(&self.cluster.members, 6).await?, Instant::now());
        self.shape.fill(&clients, self.keys).await?;
        let first = &self.cluster.members[0];
        let text = format!(
            "{} take {:.1} GB of the quota, {:.1} GB of disk and {:.0} MB of memory.\n\n\
             | operation | seconds | p99 of puts, ms | slowest put, ms |\n|---|--:|--:|--:|\n| load | {:.0} | | |",
            self.shape.describe(self.keys),
            first.client.status().await?.db_size_in_use as f64 / 1e9,
            disk_megabytes(&first.data_dir) / 1e3,
            anonymous_megabytes(&self.cluster.pids())?,
            started.elapsed().as_secs_f64(),
        );
        self.record(&text);
        Ok(())
    }

    /// Times `operation`. The members other than `stopped` get a light load and must keep their leader.
    async fn measure<T>(
        &mut self,
        title: &str,
        stopped: Option<usize>,
        operation: impl AsyncFnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let mut clients = connect(&self.cluster.members, self.cluster.members.len()).await?;
        if let Some(index) = stopped {
            clients.remove(index);
        }
        let (term, stop) = (self.cluster.leadership().await?.term, CancellationToken::new());
        let timed = async {
            let started = Instant::now();
            let output = operation(self).await?;
            stop.cancel();
            anyhow::Ok((output, started.elapsed().as_secs_f64()))
        };
        let ((output, seconds), puts) =
            tokio::try_join!(timed, create_keys(&clients, &stop)).context(title.to_owned())?;
        if !clients.is_empty() {
            ensure!(self.cluster.leadership().await?.term == term, "{title}: the leader changed");
        }
        let latencies = match puts.count() {
            0 => " | |".to_owned(),
            _ => format!(" {:.0} | {:.0} |", puts.millis(0.99), puts.millis(1.0)),
        };
        self.record(&format!("| {title} | {seconds:.1} |{latencies}"));
        Ok(output)
    }

    async fn restart(&mut self, index: usize) -> Result<()> {
        self.measure("restart after SIGKILL", Some(index), async |store| {
            let member = &mut store.cluster.members[index];
            member.kill();
            member.start()?;
            wait_for_keys(member, store.shape, store.keys).await
        })
        .await
    }

    async fn replace(&mut self, index: usize) -> Result<()> {
        // The lost disk is not the others' disk, so its files are deleted after the measurement.
        let mut lost_data = None;
        self.measure("replace a member", Some(index), async |store| {
            lost_data = Some(replace::remove_member(&mut store.cluster, index).await?);
            let member = replace::add_member(&mut store.cluster).await?;
            wait_for_keys(member, store.shape, store.keys).await
        })
        .await?;
        drop(lost_data);
        Ok(())
    }

    async fn hash(&self, revision: i64) -> Result<u32> {
        Ok(self.maintenance_client().hash_kv(Revision(revision)).await?.hash)
    }

    async fn compact(&mut self, revision: i64) -> Result<()> {
        self.measure("compact the history", None, async |store| {
            let client = store.maintenance_client();
            let before = client.status().await?;
            client.compact(&pb::CompactionRequest { revision, physical: true }).await?;
            let (before, after) = (before.db_size_in_use, client.status().await?.db_size_in_use);
            ensure!(after < before * 3 / 4, "{after} of {before} bytes are still in use");
            Ok(())
        })
        .await?;
        self.measure("reclaim its space", None, async |store| {
            for member in &store.cluster.members {
                until("the space to be reclaimed", OPERATION_TIMEOUT, async || {
                    let pb::StatusResponse { db_size, db_size_in_use, .. } = member.client.status().await?;
                    // A segment stays while at least half of it is live.
                    ensure!(
                        db_size < db_size_in_use * 5 / 4,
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

    /// Restores the backup into a new member, which replaces the only one. Returns the tool's memory in MiB.
    async fn restore(&mut self, bucket: &Bucket) -> Result<u64> {
        self.cluster.members.remove(0).retire()?.close()?;
        let mut spec = self.cluster.spec.clone();
        spec.flags.push("--kvorum-standby".into());
        self.cluster = Cluster::start(spec).await?;
        self.measure("restore that backup", Some(0), async |store| {
            let (_, memory) = bucket.run("restore", &store.cluster.members[0].endpoint).await?;
            wait_for_keys(&mut store.cluster.members[0], store.shape, store.keys).await.map(|()| memory)
        })
        .await
    }

    fn maintenance_client(&self) -> Client {
        self.cluster.members[0].client.clone().with_call_timeout(OPERATION_TIMEOUT)
    }
}
