//! A connected majority keeps serving through slow and partial failures. Member 0 is the initial leader.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use futures::future::join_all;
use kvorum::client::Client;
use kvorum::proto::etcdserverpb::LeaseGrantRequest;
use kvorum::types::LeaseId;
use kvorum_proto::kvorumpb::DrainClientsRequest;
use kvorum_testkit::address::Address;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test, server_test};
use kvorum_testkit::gateway::Gateway;
use kvorum_testkit::load::put;
use kvorum_testkit::local::{LocalCluster, spec};
use kvorum_testkit::member::Member;
use kvorum_testkit::network::LinkFault;
use kvorum_testkit::process::{Process, read_log};
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::{etcd, server, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::time::sleep;

use crate::disk::{HUNG, SlowDisk};
use crate::testbed::{Testbed, launch};

const LIMIT: Duration = Duration::from_secs(30);

/// Runs a case, then checks that every member recovers and that the history is correct.
fn run(plan: ClusterConfig, case: impl AsyncFnOnce(&mut Testbed<'_>)) {
    server_test(LIMIT, async |ctx| {
        let mut testbed = Testbed::new(ctx, plan).await;
        testbed.expect_write_on_every_member().await;
        testbed.sort_leader_first().await;
        case(&mut testbed).await;
        testbed.verify().await;
    });
}

/// Runs each case with two sets of timing flags, which exposes timeouts that do not scale with them.
macro_rules! delay_cases {
    ($($case:ident),*) => {$(
        mod $case {
            use super::{ClusterConfig, run};

            #[test]
            fn default_timing() {
                run(ClusterConfig::default(), super::$case);
            }

            #[test]
            fn doubled_timing() {
                let plan = ClusterConfig::default();
                run(ClusterConfig { heartbeat: 2 * plan.heartbeat, election: 2 * plan.election, ..plan }, super::$case);
            }
        }
    )*};
}

delay_cases!(slow_disk_election, slow_link_election, slow_leader_links, very_slow_leader_links);

/// The longest sync or round trip that a cluster must tolerate.
fn max_delay(testbed: &Testbed<'_>) -> Duration {
    testbed.election_timeout() * 45 / 100
}

/// Asserts that each of `members` serves a write and a linearizable read at the first attempt.
async fn assert_serving(testbed: &Testbed<'_>, members: &[usize]) {
    join_all(members.iter().map(async |&index| {
        let (client, name) = (testbed.client(index, 4), &testbed.cluster.members[index].name);
        client.put(0).await.unwrap_or_else(|error| panic!("put on {name}: {error}"));
        client.get(0).await.unwrap_or_else(|error| panic!("get on {name}: {error}"));
    }))
    .await;
}

async fn assert_leader_unchanged(testbed: &mut Testbed<'_>) {
    assert_eq!(testbed.cluster.leadership().await.leader, 0, "the leader changed");
}

async fn assert_failover(testbed: &mut Testbed<'_>) {
    assert_leader_unchanged(testbed).await;
    testbed.kill(0).await;
    testbed.expect_writes_for(&[1, 2], 3 * testbed.election_timeout()).await;
    testbed.start(0).await;
}

async fn slow_disk_election(testbed: &mut Testbed<'_>) {
    let followers = testbed.cluster.members[1..].iter();
    let disks =
        join_all(followers.map(|member| SlowDisk::attach(testbed.ctx, member, max_delay(testbed)))).await;
    assert_serving(testbed, &[0, 1, 2]).await;
    join_all(disks.iter().map(SlowDisk::wait_for_sync)).await;
    assert_failover(testbed).await;
}

async fn slow_link_election(testbed: &mut Testbed<'_>) {
    for (one, other) in [(0, 1), (0, 2), (1, 2)] {
        testbed.inject_both_ways(one, other, LinkFault::Delay(max_delay(testbed) / 2));
    }
    let started = Instant::now();
    assert_serving(testbed, &[0, 1, 2]).await;
    assert!(started.elapsed() >= max_delay(testbed), "peer traffic bypassed the proxy");
    assert_failover(testbed).await;
}

async fn slow_leader_links(testbed: &mut Testbed<'_>) {
    assert_leader_serves(testbed, max_delay(testbed)).await;
}

/// The leader's lease is valid only for a quarter of the time.
async fn very_slow_leader_links(testbed: &mut Testbed<'_>) {
    assert_leader_serves(testbed, testbed.election_timeout() * 80 / 100).await;
}

async fn assert_leader_serves(testbed: &mut Testbed<'_>, round_trip: Duration) {
    for follower in [1, 2] {
        testbed.inject_both_ways(0, follower, LinkFault::Delay(round_trip / 2));
    }
    // While the cluster is idle, only heartbeats confirm the leader.
    sleep(4 * testbed.election_timeout()).await;
    for _ in 0..3 {
        assert_serving(testbed, &[0, 1, 2]).await;
    }
    assert_leader_unchanged(testbed).await;
}

/// The leader has no quorum, but still reaches member 2, whose vote members 3 and 4 need.
fn partial_partition(fault: LinkFault) {
    run(ClusterConfig { members: 5, ..ClusterConfig::default() }, async |testbed| {
        testbed.kill(1).await;
        assert_leader_unchanged(testbed).await;
        testbed.inject_both_ways(0, 3, fault);
        testbed.inject_both_ways(0, 4, fault);
        testbed.expect_writes_for(&[2, 3, 4], 8 * testbed.election_timeout()).await;
        assert_serving(testbed, &[2, 3, 4]).await;
        testbed.start(1).await;
    });
}

#[test]
fn partial_partition_with_dropped_packets() {
    partial_partition(LinkFault::Drop);
}

#[test]
fn partial_partition_with_rejected_connections() {
    partial_partition(LinkFault::Reject);
}

#[test]
fn rolled_back_follower_catches_up() {
    run(ClusterConfig::default(), async |testbed| {
        let (data, backup) = (testbed.cluster.members[1].data_dir.clone(), testbed.ctx.dir().join("backup"));
        testbed.kill(1).await;
        assert!(Command::new("cp").arg("-a").args([&data, &backup]).status().expect("run cp").success());
        testbed.start(1).await;
        for _ in 0..30 {
            testbed.expect_write(&[1]).await;
        }
        testbed.kill(1).await;
        testbed.cluster.members[1].wipe();
        fs::rename(backup, data).expect("restore the backup");
        // A new leader would not know how much of the log the follower had acknowledged.
        assert_leader_unchanged(testbed).await;
        testbed.start(1).await;
        testbed.expect_write(&[1]).await;
        join_all(testbed.cluster.members.iter().map(assert_idle)).await;
    });
}

/// Asserts that a member is not in a busy loop.
async fn assert_idle(member: &Member) {
    const SECONDS: u64 = 3;
    let cpu_ticks = || -> u64 {
        let stat = read_log(&member.process().proc_dir().join("stat"));
        let (_, fields) = stat.rsplit_once(')').expect("the process exists");
        // utime and stime in proc_pid_stat(5).
        fields.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<u64>().expect("a number")).sum()
    };
    let before = cpu_ticks();
    sleep(Duration::from_secs(SECONDS)).await;
    let percent = 100 * (cpu_ticks() - before) / (SECONDS * rustix::param::clock_ticks_per_second());
    assert!(percent < 6, "{} uses {percent}% of a core without any requests", member.name);
}

#[test]
fn hung_sync_on_a_follower_fails_no_request_on_the_others() {
    run(ClusterConfig::default(), async |testbed| {
        let disk = SlowDisk::attach(testbed.ctx, &testbed.cluster.members[1], HUNG).await;
        for _ in 0..40 {
            assert_serving(testbed, &[0, 2]).await;
            sleep(testbed.election_timeout() / 4).await;
        }
        disk.wait_for_sync().await;
        drop(disk);
        assert_leader_unchanged(testbed).await;
    });
}

#[test]
fn hung_sync_on_the_leader_transfers_leadership() {
    run(ClusterConfig::default(), async |testbed| {
        let (before, election) = (testbed.cluster.leadership().await, testbed.election_timeout());
        let started = Instant::now();
        let disk = SlowDisk::attach(testbed.ctx, &testbed.cluster.members[0], HUNG).await;
        let transfer = async {
            disk.wait_for_sync().await;
            until("a new leader", 8 * election, async || {
                sleep(election / 10).await;
                let status = testbed.cluster.members[1].status().await.map_err(|error| error.to_string())?;
                holds(![0, before.id.0].contains(&status.leader), status)
            })
            .await;
            started.elapsed()
        };
        let (elapsed, ()) = tokio::join!(transfer, testbed.expect_writes_for(&[1, 2], 10 * election));
        testbed.ctx.note(&format!("new leader after {elapsed:.1?}"));
        assert!(elapsed >= 3 * election, "the leader stepped down after only {elapsed:?}");
        assert_serving(testbed, &[1, 2]).await;
    });
}

#[test]
fn clock_steps_of_a_day_stop_neither_server() {
    for server in [etcd(), server()] {
        kvorum_test(LIMIT, async |ctx| {
            let cluster = Cluster::start_new(ctx, ClusterConfig { server, ..ClusterConfig::default() }).await;
            for member in &cluster.members {
                let shifted = member.shift_clock(Duration::from_hours(24));
                let ahead = put(member.client(), "key", "ahead").await;
                drop(shifted);
                assert_ne!(put(member.client(), "key", "back").await, ahead);
            }
        });
    }
}

#[test]
fn a_stalled_member_confirms_no_renewal_without_a_leader() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.move_leader_to(0).await;
        let [leader, stalled, other] = &cluster.members[..] else { panic!("three members") };
        let lease = leader.client().call(&LeaseGrantRequest { id: 0, ttl: 600 }).await.unwrap().id;
        let _disk = SlowDisk::attach(ctx, stalled, HUNG).await;
        until("the stall", WAIT_TIMEOUT, async || {
            put(leader.client(), "key", "value").await;
            stalled.state().await?.blocked.ok_or_else(String::new)
        })
        .await;
        let renew = async || stalled.client().keep_alive_once(LeaseId(lease)).await;
        until("a renewal", WAIT_TIMEOUT, async || renew().await.map_err(|error| error.to_string())).await;
        let gateway = Gateway::new(&stalled.client_url);
        let status = async |path, body: &str| gateway.send(http::Method::POST, path, body).await.status();
        assert_eq!(status("/v3/kv/range", r#"{"key":"a2V5","serializable":true}"#).await, 503);
        until("a renewal in JSON", WAIT_TIMEOUT, async || {
            let status = status("/v3/lease/keepalive", &format!(r#"{{"ID":"{lease}"}}"#)).await;
            holds(status == 200, status)
        })
        .await;
        leader.pause();
        other.pause();
        assert!(renew().await.is_err());
    });
}

#[test]
fn a_member_that_stalls_during_a_drain_accepts_its_cancellation_and_renews_leases() {
    kvorum_test(3 * LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.move_leader_to(0).await;
        let [leader, stalled, _] = &cluster.members[..] else { panic!("three members") };
        let lease = leader.client().call(&LeaseGrantRequest { id: 0, ttl: 600 }).await.unwrap().id;
        let id = stalled.id().await;
        let connect = || stalled.client().clone().reconnect();
        let drain = DrainClientsRequest { member_id: id.0, duration_ms: 60_000 };
        until("the drain", WAIT_TIMEOUT, async || {
            connect().call(&drain).await.map_err(|error| error.to_string())
        })
        .await;
        let _disk = SlowDisk::attach(ctx, stalled, HUNG).await;
        until("the stall", WAIT_TIMEOUT, async || {
            put(leader.client(), "key", "value").await;
            stalled.state().await?.blocked.ok_or_else(String::new)
        })
        .await;
        connect().cancel_drain(id).await.unwrap();

        // Unlike Kvorum's client, etcd's gets through only if the member offers the connection.
        let mut etcdctl = tokio::process::Command::new(tool("etcdctl"));
        etcdctl.args(["--endpoints", &stalled.client_url, "--dial-timeout=30s", "lease", "keep-alive"]);
        etcdctl.arg(format!("{lease:x}")).stdout(std::process::Stdio::piped()).kill_on_drop(true);
        let mut holder = etcdctl.spawn().unwrap();
        let mut lines = BufReader::new(holder.stdout.take().unwrap()).lines();
        let line = lines.next_line().await.unwrap().unwrap_or_default();
        assert!(line.contains("keepalived"), "{line}");
    });
}

fn return_at_new_address(update_member_list: bool) {
    let address = Address::claim();
    run(ClusterConfig::default(), async |testbed| {
        let id = testbed.cluster.members[1].id().await;
        testbed.kill(1).await;
        if update_member_list {
            let client = testbed.cluster.members[0].client();
            client.update_member(id, &[address.peer_url()], None).await.expect("update the peer URL");
        }
        testbed.expect_write(&[0]).await;
        let member = &mut testbed.cluster.members[1];
        for flag in &mut member.flags {
            *flag = flag.replace(&member.peer_url, &address.peer_url());
        }
        member.peer_url = address.peer_url();
        testbed.start(1).await;
        testbed.expect_write(&[1]).await;
        // The next election needs the member that moved.
        assert_failover(testbed).await;
    });
}

#[test]
fn member_returns_at_a_new_peer_address_after_member_update() {
    return_at_new_address(true);
}

#[test]
fn member_returns_at_a_new_peer_address_without_member_update() {
    return_at_new_address(false);
}

#[test]
fn unready_member_fails_no_write() {
    server_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let follower = (cluster.leadership().await.leader + 1) % 3;
        let member = &mut cluster.members[follower];
        member.stop().await;
        member.wipe();
        member.start();
        // The operator needs this endpoint even if the member serves no gRPC.
        until("/kvorum/state to respond", WAIT_TIMEOUT, async || member.state().await).await;
        let writers = GoWriters::start(ctx, &cluster.client(), 1).await;
        sleep(Duration::from_secs(8)).await;
        writers.assert_no_errors(ctx).await;
        let health = cluster.members[follower].client().ready().await.expect("the member serves HTTP");
        assert!(!health.healthy, "the member with the empty data directory is ready");
    });
}

/// Restarts a member three times under load. An `offset` of 0 selects the current leader.
fn graceful_stop(offset: usize) {
    server_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let writers = GoWriters::start(ctx, &cluster.client(), 16).await;
        for _ in 0..3 {
            // gRPC reconnects to the restarted member after a backoff.
            sleep(Duration::from_secs(3)).await;
            let index = (cluster.leadership().await.leader + offset) % 3;
            cluster.members[index].stop().await;
            cluster.start().await;
        }
        writers.assert_no_errors(ctx).await;
    });
}

#[test]
fn graceful_stop_of_a_follower_fails_no_write() {
    graceful_stop(1);
}

#[test]
fn graceful_stop_of_the_leader_fails_no_write() {
    graceful_stop(0);
}

#[test]
fn a_scale_in_to_two_members_and_to_one_fails_no_write() {
    kvorum_test(4 * LIMIT, async |ctx| {
        let mut local = LocalCluster::start_ready(ctx, &spec(3, 5_000)).await;
        local.move_leader_to(1).await;
        let writers = GoWriters::start(ctx, &local.client(&[0, 1, 2]), 64).await;
        local.apply(&spec(2, 5_000), 2).await;
        local.apply(&spec(1, 5_000), 1).await;
        writers.assert_no_errors(ctx).await;
        let log = local.log_text();
        assert!(!log.contains("drain"), "a drain failed or a removal was postponed: {log}");
        local.stop().await;
    });
}

#[test]
fn removing_a_follower_and_the_leader_with_kvorumctl_fails_no_write() {
    kvorum_test(2 * LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let writers = GoWriters::start(ctx, &cluster.client(), 64).await;
        for offset in [1, 0] {
            let index = (cluster.leadership().await.leader + offset) % cluster.members.len();
            let mut member = cluster.members.remove(index);
            let endpoints = format!("--endpoints={},{}", member.client_url, cluster.members[0].client_url);
            let id = member.id().await.to_string();
            // The strict check refuses the first attempts, and those must fail no write either.
            let output = until("the removal", WAIT_TIMEOUT, async || {
                let mut ctl = tokio::process::Command::new(program("kvorumctl"));
                ctl.args([&endpoints, "--command-timeout=20s", "member", "remove", &id]);
                let output = ctl.output().await.expect("kvorumctl runs");
                let is_refused = String::from_utf8_lossy(&output.stderr).contains("unhealthy cluster");
                holds(!is_refused, &output).map(|()| output)
            })
            .await;
            assert!(output.status.success(), "{output:?}");
            member.wait_for_exit().await;
        }
        writers.assert_no_errors(ctx).await;
    });
}

/// Writers that use etcd's Go client, whose load balancing and retry rules decide which errors a user sees.
struct GoWriters {
    process: Process,
    log: PathBuf,
}

impl GoWriters {
    async fn start(ctx: &TestContext, members: &Client, count: usize) -> GoWriters {
        let mut arguments = vec![format!("-concurrency={count}")];
        arguments.extend(members.endpoints().map(str::to_owned));
        let launch = launch(ctx, tool("clientv3-writer"), arguments);
        let process = Process::start(&launch);
        until("the writers to start", WAIT_TIMEOUT, async || {
            let output = read_log(&launch.log);
            holds(output.starts_with("started"), output)
        })
        .await;
        GoWriters { process, log: launch.log }
    }

    async fn assert_no_errors(mut self, ctx: &TestContext) {
        #[derive(Debug, Deserialize)]
        struct Report {
            succeeded: u64,
            errors: BTreeMap<String, u64>,
        }
        self.process.signal(Signal::TERM);
        assert!(self.process.wait_for_exit(WAIT_TIMEOUT).await.success(), "clientv3-writer failed");
        let output = read_log(&self.log);
        let report: Report =
            serde_json::from_str(output.lines().last().unwrap_or_default()).expect("a JSON report");
        assert!(report.succeeded > 0 && report.errors.is_empty(), "{report:?}");
        ctx.note(&format!("{} writes succeeded", report.succeeded));
    }
}
