//! Fills members with Pods and as much history under a memory limit, and runs each maintenance operation under load.

use std::fmt::Write;
use std::time::{Duration, Instant};

use kvorum::client::{Client, Role};
use kvorum::proto::etcdserverpb as pb;
use kvorum::types::Revision;
use tokio_util::sync::CancellationToken;

use crate::cgroup::Cgroup;
use crate::common::bench::{Bench, Turn, story};
use crate::common::call::{add_member, remove_member};
use crate::common::cluster::{Cluster, Plan};
use crate::common::member::Member;
use crate::common::wait::{holds, until};
use crate::kubernetes::end_of;
use crate::traffic::{connect, fill, light_load};
use crate::usage::{disk_megabytes, memory_megabytes};
use crate::{kvorum, pods, positive_number, program, report};

const MEMORY_LIMIT: u64 = 2 << 30;
const LIMIT: Duration = Duration::from_mins(60);

#[test]
fn one_member() {
    story(Turn::Alone, LIMIT, async |bench| {
        let mut store = Store::fill(bench, 1, positive_number("KVORUM_STORE_GB", 30.0)).await;
        store.restart(0).await;
        store.back_up_and_compact().await;
        store.restore().await;
        store.publish("one large member");
    });
}

#[test]
fn three_members() {
    story(Turn::Alone, LIMIT, async |bench| {
        let mut store = Store::fill(bench, 3, positive_number("KVORUM_STORE_GB", 30.0) / 3.0).await;
        let follower = (store.cluster.leadership().await.leader + 1) % 3;
        store.restart(follower).await;
        store.replace(follower).await;
        store.back_up_and_compact().await;
        store.cluster.assert_equal_stores().await;
        store.publish("three large members");
    });
}

struct Store<'a> {
    bench: &'a Bench,
    cluster: Cluster,
    /// Dropped after the members.
    cgroups: Vec<Cgroup<'a>>,
    pods: usize,
    backup_gigabytes: f64,
    table: String,
}

impl<'a> Store<'a> {
    async fn fill(bench: &'a Bench, members: usize, gigabytes: f64) -> Self {
        let pods = (gigabytes * 1e9 / 2.0 / pods::pod(0, 0).len() as f64) as usize;
        let flags = vec![format!("--quota-backend-bytes={}", ((gigabytes + 1.0) * 1.2e9) as u64)];
        let cluster = Cluster::prepare(bench, Plan { server: kvorum(), members, flags, ..Plan::default() });
        let mut store =
            Store { bench, cluster, cgroups: Vec::new(), pods, backup_gigabytes: 0.0, table: String::new() };
        (0..members).for_each(|member| store.limit_memory(member));
        store.cluster.start().await;
        let (clients, started) = (connect(&store.cluster.members, 6).await, Instant::now());
        for version in 0..2 {
            fill(&clients, pods, 32, pods::pod, version).await;
        }
        let members = &store.cluster.members;
        store.table = format!(
            "{pods} Pods in two versions take {:.1} GB of the quota, {:.1} GB of disk and {:.0} MB of memory.\n\n\
             | operation | seconds | p99 of puts, ms | slowest put, ms |\n|---|--:|--:|--:|\n| load | {:.0} | | |\n",
            members[0].status().await.unwrap().db_size_in_use as f64 / 1e9,
            disk_megabytes(&members[0].data_dir) / 1e3,
            memory_megabytes(members),
            started.elapsed().as_secs_f64(),
        );
        bench.note(&store.table);
        store
    }

    fn limit_memory(&mut self, index: usize) {
        let member = &mut self.cluster.members[index];
        let cgroup = Cgroup::new(self.bench, &member.name, MEMORY_LIMIT);
        cgroup.wrap(&mut member.program, &mut member.flags);
        self.cgroups.push(cgroup);
    }

    /// Times `operation`. Unless it takes the only member away, the others get a light load and keep their leader.
    async fn measure(&mut self, title: &str, away: Option<usize>, operation: impl AsyncFnOnce(&mut Self)) {
        let mut clients = connect(&self.cluster.members, self.cluster.members.len()).await;
        away.map(|index| clients.remove(index));
        let (term, stop) = (self.cluster.leadership().await.term, CancellationToken::new());
        let timed = async {
            let started = Instant::now();
            operation(self).await;
            stop.cancel();
            started.elapsed().as_secs_f64()
        };
        let (seconds, puts) = tokio::join!(timed, light_load(&clients, &stop));
        let mut row = format!("| {title} | {seconds:.1} |");
        if clients.is_empty() {
            row += " | |";
        } else {
            assert_eq!(self.cluster.leadership().await.term, term, "{title} cost the leadership");
            write!(row, " {:.0} | {:.0} |", puts.millis(0.99), puts.millis(1.0)).unwrap();
        }
        self.bench.note(&row);
        writeln!(self.table, "{row}").unwrap();
    }

    async fn restart(&mut self, index: usize) {
        self.measure("restart after SIGKILL", Some(index), async |store| {
            let member = &mut store.cluster.members[index];
            member.kill();
            member.start();
            wait_for_pods(member, store.pods).await;
        })
        .await;
    }

    async fn replace(&mut self, index: usize) {
        self.measure("replace a member", Some(index), async |store| {
            let mut old = store.cluster.members.remove(index);
            let (id, client) = (old.id().await, store.cluster.client());
            old.kill();
            old.wipe();
            remove_member(&client, id).await;
            let learner = add_member(&client, &store.cluster.place_joining().peer_url, Role::Learner).await;
            store.limit_memory(2);
            store.cluster.members[2].start();
            until("the promotion", LIMIT, async || {
                client.promote_member(learner, None).await.map_err(|error| error.to_string())
            })
            .await;
            wait_for_pods(&store.cluster.members[2], store.pods).await;
        })
        .await;
    }

    async fn back_up_and_compact(&mut self) {
        self.measure("hash all data", None, async |store| {
            let client = store.cluster.members[0].client().clone().with_call_timeout(LIMIT);
            client.hash_kv(Revision(0)).await.unwrap();
        })
        .await;
        self.measure("back up to a directory", None, async |store| store.run_backup("save").await).await;
        self.backup_gigabytes = disk_megabytes(&self.bench.folder().join("store")) / 1e3;
        self.measure("compact half of the data", None, async |store| {
            let client = store.cluster.members[0].client().clone().with_call_timeout(LIMIT);
            let before = client.status().await.unwrap();
            let revision = before.header.unwrap().revision;
            client.compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
            let after = client.status().await.unwrap().db_size_in_use;
            assert!(after < before.db_size_in_use * 3 / 4, "{after} bytes are in use after the compaction");
        })
        .await;
        self.measure("reclaim its space", None, async |store| {
            for member in &store.cluster.members {
                until("the reclaimed space", LIMIT, async || {
                    let status = member.status().await.unwrap();
                    holds(status.db_size < status.db_size_in_use * 9 / 8, status.db_size)
                })
                .await;
            }
        })
        .await;
    }

    /// Restores the backup into a new member, which replaces the only one.
    async fn restore(&mut self) {
        self.measure("restore that backup", Some(0), async |store| {
            store.cluster.members[0].kill();
            store.cluster.members[0].wipe();
            let mut plan = store.cluster.plan.clone();
            plan.flags.push("--kvorum-standby".into());
            store.cluster = Cluster::prepare(store.bench, plan);
            store.limit_memory(0);
            store.cluster.start().await;
            store.run_backup("restore").await;
            wait_for_pods(&store.cluster.members[0], store.pods).await;
        })
        .await;
    }

    async fn run_backup(&self, command: &str) {
        let endpoints = format!("--endpoints={}", self.cluster.members[0].client_url);
        let store = format!("--store=file://{}/store", self.bench.folder().display());
        let mut process = tokio::process::Command::new(program("kvorumctl"));
        let output =
            process.args(["backup", &endpoints, &store, command]).kill_on_drop(true).output().await.unwrap();
        assert!(output.status.success(), "backup {command}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn publish(&self, section: &str) {
        let text = format!("{}\nThe backup takes {:.1} GB.\n", self.table, self.backup_gigabytes);
        self.bench.note(&text);
        report::publish(section, &text).unwrap();
    }
}

/// Waits until the member has every Pod, and checks the last one.
async fn wait_for_pods(member: &Member, count: usize) {
    let client: &Client = member.client();
    let all = pb::RangeRequest {
        key: pods::PREFIX.into(),
        range_end: end_of(pods::PREFIX),
        count_only: true,
        ..Default::default()
    };
    until("all Pods", LIMIT, async || {
        let found = client.range(&all).await.map_err(|error| error.to_string())?.count;
        holds(found == count as i64, found)
    })
    .await;
    let last =
        client.range(&pb::RangeRequest { key: pods::key(count - 1), ..Default::default() }).await.unwrap();
    assert!(last.kvs[0].value == pods::pod(count - 1, 1));
}
