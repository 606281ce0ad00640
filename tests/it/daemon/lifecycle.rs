//! What clients see of a member that is stopping or not running.

use std::time::{Duration, Instant};

use kvorum_proto::health::HealthCheckRequest;
use kvorum_proto::health::health_client::HealthClient;
use kvorum_testkit::call::remove_member;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::{put, put_request, watch_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{HTTP2_PREFACE, LIMIT, authority};
use crate::discovery::says;

/// A gRPC client treats a connection as usable once the server responds to the preface.
async fn speaks_http2(member: &Member) -> bool {
    let mut stream = TcpStream::connect(authority(&member.client_url)).await.unwrap();
    stream.write_all(HTTP2_PREFACE).await.unwrap();
    stream.read_u8().await.is_ok()
}

pub(super) async fn assert_no_write_fails(cluster: &Cluster) {
    let client = cluster.client();
    for _ in 0..9 {
        client.put(&put_request("key", "value")).await.expect("a running member takes the write");
    }
}

/// Waits until the member has received its first put.
async fn wait_for_put(member: &Member) {
    until("the put to arrive", WAIT_TIMEOUT, async || {
        let metrics = member.client().http_get("/metrics").await.unwrap().text();
        let line = metrics
            .lines()
            .find(|line| line.starts_with("grpc_server_started_total") && line.contains("\"Put\""));
        holds(line.is_some_and(|line| !line.ends_with(" 0")), line)
    })
    .await;
}

#[test]
fn a_member_that_is_not_running_serves_state_but_no_grpc() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let follower = (cluster.leadership().await.leader + 1) % 3;
        let member = &mut cluster.members[follower];
        assert!(speaks_http2(member).await);
        member.stop().await;
        member.wipe();
        member.start();
        let reason = says(member, "safe", "").await;
        until("the error in the log", WAIT_TIMEOUT, async || {
            holds(member.log_text().contains("its peers reject this data directory"), member.log_text())
        })
        .await;

        assert!(!speaks_http2(member).await);
        assert!(member.client().http_get("/livez").await.unwrap().is_success());
        assert!(!member.client().ready().await.unwrap().healthy);
        for _ in 0..50 {
            let error = member.status().await.unwrap_err();
            assert!(!error.is_unsent() && error.to_string().contains(&reason), "{error:?}");
        }
        for command in [&["put", "key", "value"][..], &["get", "key"], &["endpoint", "status"]] {
            let mut ctl = tokio::process::Command::new(program("kvorumctl"));
            ctl.args(["--endpoints", &member.client_url, "--command-timeout=2s"]);
            let output = ctl.args(command).output().await.unwrap();
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(stderr.contains("Remove this member and add it again"), "{command:?}: {stderr}");
        }
        assert_no_write_fails(&cluster).await;
    });
}

#[test]
fn kvorumctl_waits_for_its_only_endpoint_to_start() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig { members: 2, ..ClusterConfig::default() });
        cluster.members[0].start();
        says(&cluster.members[0], "starting", "").await;
        let endpoint = cluster.members[0].client_url.clone();
        let ctl = |line: &str| {
            let mut ctl = tokio::process::Command::new(program("kvorumctl"));
            ctl.args(["--endpoints", &endpoint]).args(line.split(' ')).kill_on_drop(true).output()
        };
        let (put, get) = (ctl("put key value --command-timeout=30s"), ctl("get other --command-timeout=30s"));

        let started = Instant::now();
        let expired = ctl("put key early --command-timeout=4s").await.unwrap();
        let stderr = String::from_utf8_lossy(&expired.stderr);
        assert!(started.elapsed() >= Duration::from_secs(4), "{stderr}");
        assert!(stderr.contains("member is not running: "), "{stderr}");
        assert!(stderr.contains("Error: context deadline exceeded: "), "{stderr}");

        cluster.members[1].start();
        for (output, expected) in [(put.await.unwrap(), "OK\n"), (get.await.unwrap(), "")] {
            assert!(output.status.success() && output.stdout == expected.as_bytes(), "{output:?}");
        }
        let stored = cluster.members[0].client().range(&crate::range_request("key")).await.unwrap();
        assert_eq!((&stored.kvs[0].value[..], stored.kvs[0].version), (&b"value"[..], 1));
    });
}

#[test]
fn a_removed_member_that_stays_up_serves_no_grpc() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--kvorum-hold-when-removed".into(), "--strict-reconfig-check=false".into()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::steady() }).await;
        let leader = cluster.leadership().await.leader;
        let member = &cluster.members[(leader + 1) % 3];
        remove_member(cluster.members[leader].client(), member.id().await).await;
        until("gRPC to end", WAIT_TIMEOUT, async || holds(!speaks_http2(member).await, "it is served")).await;
        says(member, "removed", "").await;
        assert_no_write_fails(&cluster).await;
    });
}

#[test]
fn a_stopping_leader_or_follower_completes_writes_in_flight() {
    kvorum_test(LIMIT, async |ctx| {
        for offset in [0, 1] {
            let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
            let index = cluster.leadership().await.leader + offset;
            let mut member = cluster.members.remove(index % 3);
            let _watch = member.client().watch(watch_request("key", 0)).await.unwrap();
            let mut health = HealthClient::connect(member.client_url.clone()).await.unwrap();
            let _health_watch = health.watch(HealthCheckRequest::default()).await.unwrap();

            cluster.members.iter().for_each(Member::pause);
            let stop = async {
                wait_for_put(&member).await;
                member.send_sigterm();
                // Longer than three default election timeouts, and well within this cluster's.
                tokio::time::sleep(Duration::from_secs(4)).await;
                assert!(TcpStream::connect(authority(&member.client_url)).await.is_err());
                cluster.members.iter().for_each(Member::resume);
            };
            let request = put_request("key", "value");
            tokio::join!(member.client().put(&request), stop).0.expect("the write completes");
            member.wait_for_exit().await;
            assert!(!member.log_text().contains("did not finish in time"), "a stream delayed the stop");
            put(&cluster.client(), "key", "later").await;
        }
    });
}

#[test]
fn a_member_without_quorum_does_not_wait_for_writes_to_time_out() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::steady() }).await;
        cluster.members[1].kill();
        let client = cluster.members[0].client().clone();
        let write = tokio::spawn(async move { client.put(&put_request("key", "value")).await });
        wait_for_put(&cluster.members[0]).await;
        let start = Instant::now();
        cluster.members[0].stop().await;
        ctx.measure("a stop without a quorum", start.elapsed(), cluster.config.election);
        assert!(write.await.unwrap().is_err());
    });
}
