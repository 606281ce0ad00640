//! A member serves no client between its start and the moment at which it has caught up.

use std::time::Duration;

use http::Method;
use kvorum::client::{Error, Role};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::address::Address;
use kvorum_testkit::call::add_member;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::gateway::Gateway;
use kvorum_testkit::load::{put, put_request, watch_request};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio::time::timeout;

use super::lifecycle::assert_no_write_fails;
use super::{HTTP2_PREFACE, LIMIT, authority};

fn serializable(key: &str) -> pb::RangeRequest {
    pb::RangeRequest { serializable: true, ..crate::range_request(key) }
}

async fn start_and_wait_for_status(member: &mut Member) {
    member.start();
    until("a status", WAIT_TIMEOUT, async || member.status().await.map_err(|error| error.to_string())).await;
}

#[track_caller]
fn assert_catching_up<T>(result: Result<T, Error>) {
    let error = result.err().expect("the request is refused");
    assert!(error.is_unsent() && error.to_string().contains("has not caught up"), "{error:?}");
}

async fn assert_serves_no_client(member: &Member) {
    let client = member.client();
    assert_catching_up(client.range(&serializable("key")).await);
    assert_catching_up(client.put(&put_request("key", "refused")).await);
    assert_catching_up(client.watch(watch_request("key", 0)).await);
    assert_catching_up(client.call(&pb::AlarmRequest::default()).await);
    let range = r#"{"key": "a2V5", "serializable": true}"#;
    assert_eq!(
        Gateway::new(&member.client_url).send(Method::POST, "/v3/kv/range", range).await.status(),
        503
    );
    for (path, code) in [("/livez", 200), ("/metrics", 200), ("/kvorum/state", 200), ("/readyz?wait=1s", 503)]
    {
        assert_eq!(client.http_get(path).await.unwrap().code, code, "{path}");
    }
}

#[test]
fn a_restarted_member_without_quorum_serves_only_its_status_and_a_snapshot() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::default() }).await;
        put(cluster.members[0].client(), "key", "precious").await;
        cluster.members[0].stop().await;
        cluster.members[1].kill();
        let member = &mut cluster.members[0];
        start_and_wait_for_status(member).await;
        assert_serves_no_client(member).await;

        let file = ctx.dir().join("saved.db");
        let mut save = Command::new(program("kvorumctl"));
        save.args(["--endpoints", &member.client_url, "snapshot", "save"]).arg(&file);
        let output = save.output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(std::fs::read(file).unwrap().windows(8).any(|bytes| bytes == b"precious"));

        let mut held = TcpStream::connect(authority(&member.client_url)).await.unwrap();
        held.write_all(HTTP2_PREFACE).await.unwrap();
        assert!(timeout(Duration::from_secs(1), held.read_u8()).await.is_err(), "the handshake is not held");
        cluster.start().await;
        held.read_u8().await.expect("the handshake continues");
    });
}

#[test]
fn clients_avoid_a_joining_member_that_has_no_data() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        cluster.put("key", "value").await;
        let (client, unknown) = (cluster.client(), Address::claim());
        let joiner = cluster.prepare_joining();
        add_member(&client, &joiner.peer_url, Role::Learner).await;
        // The leader cannot reach it there.
        joiner.flags.retain(|flag| !flag.starts_with("--listen-peer-urls="));
        joiner.flags.push(format!("--listen-peer-urls={}", unknown.peer_url()));
        start_and_wait_for_status(joiner).await;
        assert_serves_no_client(joiner).await;
        assert_catching_up(joiner.client().snapshot().await);

        assert_no_write_fails(&cluster).await;
        let endpoints =
            format!("--endpoints={},{}", cluster.members[1].client_url, cluster.members[0].client_url);
        for _ in 0..10 {
            let mut etcdctl = Command::new(tool("etcdctl"));
            let output =
                etcdctl.args([&endpoints, "--command-timeout=30s", "put", "k", "v"]).output().await.unwrap();
            assert!(output.status.success(), "{output:?}");
        }
    });
}

#[test]
fn the_first_read_after_a_restart_is_not_stale() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        put(cluster.members[2].client(), "key", "old").await;
        cluster.members[2].stop().await;
        for _ in 0..10 {
            put(cluster.members[0].client(), "large", &"x".repeat(1 << 20)).await;
        }
        put(cluster.members[0].client(), "key", "new").await;
        cluster.members[2].start();
        let client = cluster.members[2].client();
        let read = async || client.range(&serializable("key")).await.map_err(|error| error.to_string());
        assert_eq!(until("a read", WAIT_TIMEOUT, read).await.kvs[0].value, "new");
    });
}
