//! The metrics that etcd's standard dashboard and alerts read follow what the cluster does.

use std::time::Duration;

use kvorum::client::Client;
use kvorum::proto::etcdserverpb as pb;
use kvorum::types::LeaseId;
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::{put, put_request, watch_request};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

const GROW_WITH_WRITES: &[&str] = &[
    "etcd_disk_backend_commit_duration_seconds_sum",
    "etcd_disk_wal_fsync_duration_seconds_sum",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total From=",
    "etcd_network_peer_round_trip_time_seconds_sum To=",
    "etcd_network_peer_sent_bytes_total To=",
    "etcd_server_proposals_applied_total",
    "etcd_server_proposals_committed_total",
    "grpc_server_handled_total unary Put OK",
    "grpc_server_handling_seconds_sum unary Put",
    "grpc_server_started_total unary Put",
];

/// Sums the series that match a pattern: a metric name, followed by words that the labels must contain.
async fn sum(client: &Client, pattern: &str) -> f64 {
    let text = retry(async || client.http_get("/metrics").await).await.unwrap().text();
    let series = text.lines().filter(|line| line.split(['{', ' ']).next() == pattern.split(' ').next());
    let series = series.filter(|line| pattern.split(' ').all(|word| line.contains(word)));
    series.map(|line| line.rsplit_once(' ').unwrap().1.parse::<f64>().unwrap()).sum()
}

async fn wait_for(client: &Client, pattern: &str, check: impl Fn(f64) -> bool) {
    until(pattern, WAIT_TIMEOUT, async || {
        let value = sum(client, pattern).await;
        holds(check(value), value)
    })
    .await;
}

async fn check_streams(client: &Client) {
    let watch = client.watch(watch_request("key", 0)).await.unwrap();
    wait_for(client, "grpc_server_started_total bidi_stream etcdserverpb.Watch", |n| n == 1.0).await;
    let closed = "grpc_server_handled_total bidi_stream etcdserverpb.Watch";
    assert_eq!(sum(client, closed).await, 0.0);
    drop(watch);
    wait_for(client, closed, |n| n == 1.0).await;

    let lease = retry(async || client.call(&pb::LeaseGrantRequest { id: 0, ttl: 600 }).await).await.unwrap();
    retry(async || client.keep_alive_once(LeaseId(lease.id)).await).await.unwrap();
    wait_for(client, "grpc_server_started_total bidi_stream etcdserverpb.Lease", |n| n > 0.0).await;
    wait_for(client, "grpc_server_handled_total bidi_stream etcdserverpb.Lease", |n| n > 0.0).await;
}

#[test]
fn standard_metrics_follow_writes_streams_elections_and_quorum_loss() {
    kvorum_test(Duration::from_secs(180), async |ctx| {
        let flags = ["--metrics=extensive", "--snapshot-count=5", "--quota-backend-bytes=500000000"];
        let plan = ClusterConfig { flags: flags.map(str::to_owned).into(), ..ClusterConfig::default() };
        let mut cluster = Cluster::start_new(ctx, plan).await;
        let client = &cluster.members[0].client().clone();
        assert_eq!(sum(client, "etcd_server_quota_backend_bytes").await, 5e8);
        for pattern in GROW_WITH_WRITES {
            let before = sum(client, pattern).await;
            until(pattern, WAIT_TIMEOUT, async || {
                put(client, "key", &"x".repeat(20_000)).await;
                holds(sum(client, pattern).await > before, before)
            })
            .await;
        }
        // It need not grow, because a quiet member returns freed memory.
        assert!(sum(client, "process_resident_memory_bytes").await > 1e6);
        check_streams(client).await;

        cluster.move_leader_to(1).await;
        let changes = sum(client, "etcd_server_leader_changes_seen_total").await;
        cluster.move_leader_to(0).await;
        wait_for(client, "etcd_server_leader_changes_seen_total", |n| n > changes).await;
        wait_for(client, "etcd_server_has_leader", |n| n == 1.0).await;

        let mut failures = Vec::new();
        for pattern in [
            "etcd_network_peer_sent_failures_total To=",
            "etcd_server_proposals_failed_total",
            "grpc_server_handled_total Put Unavailable",
        ] {
            failures.push((pattern, sum(client, pattern).await));
        }
        cluster.members[1].kill();
        cluster.members[2].kill();
        let request = put_request("key", "lost");
        let pending = wait_for(client, "etcd_server_proposals_pending", |n| n > 0.0);
        tokio::join!(client.put(&request), pending).0.unwrap_err();
        for (pattern, before) in failures {
            wait_for(client, pattern, |n| n > before).await;
        }
        wait_for(client, "etcd_server_has_leader", |n| n == 0.0).await;
    });
}

#[test]
fn requests_that_reach_the_clients_deadline_count_as_failed() {
    kvorum_test(WAIT_TIMEOUT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::steady() }).await;
        let leader = cluster.leadership().await.leader;
        let (client, write, read) =
            (cluster.members[leader].client(), put_request("key", "value"), crate::range_request("key"));
        let counters = ["proposals_failed", "read_indexes_failed", "slow_read_indexes"]
            .map(|name| format!("etcd_server_{name}_total"));
        client.put(&write).await.unwrap();
        client.put(&pb::PutRequest { lease: 7, ..write.clone() }).await.unwrap_err();
        client.range(&read).await.unwrap();
        for counter in &counters {
            assert_eq!(sum(client, counter).await, 0.0, "{counter}");
        }

        cluster.members[1 - leader].pause();
        let impatient = client.clone().with_call_timeout(Duration::from_secs(4));
        let results = tokio::join!(impatient.put(&write), impatient.range(&read));
        assert!(results.0.is_err() && results.1.is_err(), "{results:?}");
        for counter in &counters {
            wait_for(client, counter, |count| count == 1.0).await;
        }
    });
}
