//! The drain of a member's clients before its removal. `tests/faults/availability.rs` checks it under load.

use std::time::Duration;

use kvorum::client::{Client, Error, Timeouts};
use kvorum_core::reason::ReasonCode;
use kvorum_proto::etcdserverpb::LeaseGrantRequest;
use kvorum_proto::kvorumpb::DrainClientsRequest;
use kvorum_proto::v3lockpb::{LockRequest, UnlockRequest};
use kvorum_testkit::balancer::Balancer;
use kvorum_testkit::call::members;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::go_clients::GoClients;
use kvorum_testkit::load::{put, put_request, watch_request};
use kvorum_testkit::local::{LocalCluster, spec};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::{read_log, signal};
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{HTTP2_PREFACE, LIMIT, authority};

const DRAINING: &str = "draining clients";
const SERVING: &str = "serving clients again";

fn new_client(member: &Member) -> Client {
    member.client().clone().reconnect()
}

/// Returns the number of connections that stayed open. Retries until the connections between the members are stable.
async fn drain(member: &Member, duration_ms: u32) -> Result<u64, Error> {
    let client = new_client(member).as_manager();
    let member_id = client.status().await?.header.unwrap().member_id;
    until("stable connections", WAIT_TIMEOUT, async || {
        match client.call(&DrainClientsRequest { member_id, duration_ms }).await {
            Err(error) if error.reason() == Some(ReasonCode::UnhealthyCluster) => Err(error.to_string()),
            result => Ok(result.map(|response| response.open_connections)),
        }
    })
    .await
}

/// Runs `kvorumctl member remove` with the endpoints of all members.
async fn remove(cluster: &Cluster, member: usize) -> std::process::Output {
    let endpoints = cluster.client().endpoints().collect::<Vec<_>>().join(",");
    let name = &cluster.members[member].name;
    let mut ctl = tokio::process::Command::new(program("kvorumctl"));
    ctl.args(["--endpoints", &endpoints, "--command-timeout=20s", "member", "remove", name]);
    ctl.output().await.unwrap()
}

/// Opens an HTTP/2 connection that sends no request and ignores a GOAWAY.
async fn connect(url: &str) -> TcpStream {
    let mut stream = TcpStream::connect(authority(url)).await.unwrap();
    stream.write_all(HTTP2_PREFACE).await.unwrap();
    stream
}

async fn wait_for_log(message: &str, log: impl Fn() -> String) {
    until(message, WAIT_TIMEOUT, async || holds(log().contains(message), "it is not logged")).await;
}

#[test]
fn a_drained_member_keeps_voting_and_serves_again_if_no_removal_follows() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::steady() }).await;
        let member = &cluster.members[0];
        let mut clients = GoClients::start(ctx, &cluster, member).await;
        drain(member, 60_000).await.unwrap();

        // Each of these writes needs the drained member's vote.
        clients.assert_served(4).await;
        let metrics = member.client().http_get("/metrics").await.unwrap().text();
        assert!(metrics.contains("etcd_debugging_mvcc_watcher_total 0"), "a watcher has stayed");
        assert!(member.client().ready().await.unwrap().healthy);
        assert_eq!(members(&new_client(member)).await.len(), 2);

        let mut held = connect(&member.client_url).await;
        assert!(timeout(Duration::from_millis(300), held.read_u8()).await.is_err());
        drain(member, 0).await.unwrap();
        held.read_u8().await.expect("a cancelled drain releases the connection");

        assert_eq!(drain(member, 6_000).await.unwrap(), 1, "that connection ignores the drain");
        connect(&member.client_url).await.read_u8().await.expect("the drain expires");
        let client = new_client(member);
        let mut watch = client.watch(watch_request("key", 0)).await.unwrap();
        assert!(watch.next().await.unwrap().unwrap().created);
        put(&client, "key", "value").await;
        assert_eq!(watch.next().await.unwrap().unwrap().events.len(), 1);
    });
}

#[test]
fn a_write_avoids_a_drained_member_unless_its_client_has_no_other() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::steady() }).await;
        let [drained, other] = &cluster.members[..] else { unreachable!() };
        let timeouts = Timeouts { dial: WAIT_TIMEOUT, call: WAIT_TIMEOUT };
        let served_by = async |client: &Client| {
            client.put(&put_request("key", "value")).await.unwrap().header.unwrap().member_id
        };
        let drained_id = drained.id().await.0;
        drain(drained, 60_000).await.unwrap();

        let direct = Client::connect([&drained.client_url, &other.client_url], timeouts).unwrap();
        let balancer = Balancer::start([drained]).await;
        let balanced = Client::connect([balancer.url()], timeouts).unwrap().patient(true);
        balanced.status().await.unwrap();
        balancer.set_backends([&drained.client_url, &other.client_url]);
        for client in [&direct, &direct, &balanced] {
            assert_ne!(served_by(client).await, drained_id);
        }
        assert_eq!(served_by(&new_client(drained).patient(false)).await, drained_id);

        drain(drained, 0).await.unwrap();
        assert_eq!(served_by(&new_client(drained).patient(true)).await, drained_id);
    });
}

#[test]
fn a_drain_waits_for_the_writes_in_flight() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::steady() }).await;
        let member = &cluster.members[0];
        let body = r#"{"key":"a2V5"}"#;
        let address = authority(&member.client_url);
        let head = format!(
            "POST /v3/kv/put HTTP/1.1\r\nHost: {address}\r\nExpect: 100-continue\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        let mut writer = TcpStream::connect(address).await.unwrap();
        writer.write_all(head.as_bytes()).await.unwrap();
        writer.read_u8().await.expect("the member asks for the body");
        assert_eq!(drain(member, 60_000).await.unwrap(), 1, "only the writer's connection stays open");

        writer.write_all(body.as_bytes()).await.unwrap();
        let mut response = String::new();
        writer.read_to_string(&mut response).await.expect("the member closes the connection");
        assert!(response.contains("200 OK") && response.contains(r#""revision":"2""#), "{response}");
    });
}

#[test]
fn a_drain_is_refused_if_the_removal_would_be() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--kvorum-managed-membership".to_owned()];
        let cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..Default::default() }).await;
        let member = &cluster.members[0];
        let other_member = DrainClientsRequest { member_id: 7, duration_ms: 1_000 };
        for (error, expected) in [
            (member.client().drain_member(member.id().await).await.unwrap_err(), "managed by an operator"),
            (new_client(member).as_manager().call(&other_member).await.unwrap_err(), "but this is member"),
            (drain(member, 60_001).await.unwrap_err(), "duration_ms is 60001; use 0 to 60000"),
            (drain(member, 1_000).await.unwrap_err(), "not enough started members"),
        ] {
            assert!(error.to_string().contains(expected), "{error}");
        }
        assert!(!member.log_text().contains(DRAINING));
    });
}

#[test]
fn a_removal_that_would_cost_the_quorum_leaves_the_waiters_for_a_lock_in_place() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        cluster.move_leader_to(0).await;
        // The drain is accepted while all members are up.
        drain(&cluster.members[1], 60_000).await.unwrap();
        drain(&cluster.members[1], 0).await.unwrap();
        cluster.members[2].stop().await;

        let member = &cluster.members[1];
        let client = new_client(member).patient(false).with_call_timeout(LIMIT);
        for id in [1, 2] {
            client.call(&LeaseGrantRequest { id, ttl: 600 }).await.unwrap();
        }
        let lock = async |lease| client.call(&LockRequest { name: "job".into(), lease }).await;
        let held = lock(1).await.unwrap();
        let refuse_and_unlock = async {
            let is_queued = async || holds(client.value("job/2".into()).await.unwrap().is_some(), "no key");
            until("the waiter", WAIT_TIMEOUT, is_queued).await;
            let refused = remove(&cluster, 1).await;
            assert!(String::from_utf8_lossy(&refused.stderr).contains("unhealthy cluster"), "{refused:?}");
            let error = new_client(member).drain_member(member.id().await).await.unwrap_err();
            assert_eq!(error.reason(), Some(ReasonCode::UnhealthyCluster), "{error}");
            client.call(&UnlockRequest { key: held.key }).await.unwrap();
        };
        let (waiter, ()) = tokio::join!(lock(2), refuse_and_unlock);
        assert_eq!(waiter.unwrap().key, "job/2");
        assert_eq!(member.log_text().matches(DRAINING).count(), 1);
    });
}

#[test]
fn kvorumctl_cancels_the_drain_after_a_refusal_and_removes_a_stopped_member() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::prepare(ctx, ClusterConfig::steady());
        // This member accepts the drain, and then the leader refuses the removal.
        cluster.members[1].flags.push("--strict-reconfig-check=false".to_owned());
        cluster.start().await;
        cluster.move_leader_to(0).await;
        cluster.members[2].stop().await;
        let refused = remove(&cluster, 1).await;
        assert!(String::from_utf8_lossy(&refused.stderr).contains("unhealthy cluster"), "{refused:?}");
        // A member that is still drained would end this watch.
        let client = new_client(&cluster.members[1]);
        let mut watch = client.watch(watch_request("key", 0)).await.unwrap();
        assert!(watch.next().await.unwrap().unwrap().created);
        put(&client, "key", "value").await;
        assert_eq!(watch.next().await.unwrap().unwrap().events.len(), 1);
        wait_for_log(SERVING, || cluster.members[1].log_text()).await;

        let removed = remove(&cluster, 2).await;
        assert!(removed.status.success(), "{removed:?}");
    });
}

#[test]
fn the_operator_keeps_a_drained_member_if_another_fails_during_the_drain() {
    kvorum_test(3 * LIMIT, async |ctx| {
        // With this election timeout, the leader still counts the paused member and would accept the removal.
        let mut local = LocalCluster::start_ready(ctx, &spec(3, 10_000)).await;
        local.move_leader_to(0).await;
        let log = || read_log(&local.member(2).join("log"));
        let slow_client = connect(&local.client_url(2)).await;
        local.write(&spec(2, 10_000));
        wait_for_log(DRAINING, log).await;
        let other = local.processes()["db-1"];
        signal(other, Signal::STOP);
        // Otherwise the next reconcile would remove the paused member.
        local.write(&spec(3, 10_000));
        drop(slow_client);

        wait_for_log(SERVING, log).await;
        wait_for_log("has changed since", || local.log_text()).await;
        signal(other, Signal::CONT);
        local.wait_for_voters(&["db-0", "db-1", "db-2"]).await;
        local.stop().await;
    });
}
