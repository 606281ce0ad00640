//! Test data, and the programs that save and restore it.

use std::path::PathBuf;
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs;
use kvorum_testkit::tools::{Server, tool};
use serde_json::Value;
use tokio::process::Command;

pub(super) use kvorum_testkit::edit::checksums;

pub(super) const BUMP: &str = "--bump-revision=1000 --mark-compacted";
/// etcdctl ignores the credentials while authentication is disabled.
const ROOT: &str = "--user=root:secret";

pub(super) fn test(body: impl AsyncFnOnce(&TestContext)) {
    kvorum_test(Duration::from_secs(300), body);
}

fn program(name: &str) -> PathBuf {
    match name {
        "kvorum" | "kvorumctl" => programs::program(name).into(),
        _ => tool(name),
    }
}

/// Returns a cluster that has not been started.
pub(super) fn cluster(ctx: &TestContext, server: &str, members: usize) -> Cluster {
    let server = Server { path: program(server), is_kvorum: server == "kvorum" };
    Cluster::prepare(
        ctx,
        ClusterConfig { server, members, flags: vec!["--bcrypt-cost=4".into()], ..ClusterConfig::default() },
    )
}

pub(super) fn single(ctx: &TestContext, server: &str) -> Member {
    cluster(ctx, server, 1).members.remove(0)
}

pub(super) async fn start(member: &mut Member) {
    member.start();
    member.ready().await;
}

/// Runs a command line without quoting. Returns standard output, or standard error if it fails.
pub(super) async fn run(line: &str) -> Result<String, String> {
    let mut words = line.split_whitespace();
    let output =
        Command::new(program(words.next().unwrap())).args(words).kill_on_drop(true).output().await.unwrap();
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

pub(super) async fn try_etcdctl(member: &Member, arguments: &str) -> Result<String, String> {
    run(&format!(
        "etcdctl --endpoints={} --dial-timeout=30s --command-timeout=30s {arguments}",
        member.client_url
    ))
    .await
}

/// Runs etcdctl as root.
pub(super) async fn etcdctl(member: &Member, arguments: &str) -> String {
    let output = try_etcdctl(member, &format!("{ROOT} {arguments}")).await;
    output.unwrap_or_else(|error| panic!("etcdctl {arguments}: {error}"))
}

/// Saves a snapshot and returns its path.
pub(super) async fn save(member: &Member) -> String {
    let path = format!("{}.{:x}.db", member.data_dir.display(), rand::random::<u64>());
    etcdctl(member, &format!("snapshot save {path}")).await;
    path
}

/// Restores the data directory of `member`, with the matching server flags.
pub(super) async fn restore(tool: &str, file: &str, member: &Member, extra: &str) -> Result<String, String> {
    let shared =
        ["--name", "--wal-dir", "--initial-cluster=", "--initial-cluster-token", "--initial-advertise"];
    let flags = member.flags.iter().filter(|flag| shared.iter().any(|name| flag.starts_with(name)));
    let flags = flags.cloned().collect::<Vec<_>>().join(" ");
    run(&format!("{tool} snapshot restore {file} --data-dir={} {flags} {extra}", member.data_dir.display()))
        .await
}

/// Restores and starts a single member.
pub(super) async fn restored(ctx: &TestContext, tool: &str, server: &str, file: &str, extra: &str) -> Member {
    let mut member = single(ctx, server);
    restore(tool, file, &member, extra).await.unwrap();
    start(&mut member).await;
    member
}

/// Returns a snapshot of real etcd with the key `k`.
pub(super) async fn small_snapshot(ctx: &TestContext, value: &str) -> String {
    let mut etcd = single(ctx, "etcd");
    start(&mut etcd).await;
    etcdctl(&etcd, &format!("put k {value}")).await;
    save(&etcd).await
}

/// Writes a three-level B+tree with overflow pages, history compacted at a tombstone, leases and users.
pub(super) async fn populate(member: &Member) {
    for batch in 0..3 {
        let put = |n: usize| {
            let (key, value) = (format!("bulk/{batch}/{n}").into(), vec![b'v'; n * 160].into());
            let put = pb::PutRequest { key, value, ..Default::default() };
            pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) }
        };
        let request = pb::TxnRequest { success: (0..120).map(put).collect(), ..Default::default() };
        member.client().txn(&request).await.unwrap();
    }
    for id in [0x1234, -5] {
        member.client().call(&pb::LeaseGrantRequest { id, ttl: 3600 }).await.unwrap();
    }
    for command in [
        "put app/a one",
        "put app/a two --lease=1234",
        "del bulk/0/1 --prefix",
        "put app/a three",
        "put app/leased v --lease=1234",
        "del bulk/1/7",
        "compact 7 --physical",
        "user add root:secret",
        "user grant-role root root",
        "user add reader:words",
        "role add apps",
        "role grant-permission apps read app/ --prefix",
        "user grant-role reader apps",
        "auth enable",
    ] {
        try_etcdctl(member, command).await.unwrap();
    }
}

/// Returns the hash, the revision and the compacted revision.
pub(super) async fn hash(member: &Member) -> [i64; 3] {
    let output: Value = serde_json::from_str(&etcdctl(member, "endpoint hashkv -w json").await).unwrap();
    let hash = &output[0]["HashKV"];
    [&hash["hash"], &hash["header"]["revision"], &hash["compact_revision"]]
        .map(|field| field.as_i64().unwrap())
}

/// Checks that `copy` has what [`populate`] wrote to `source`, and then revokes a lease on `copy`.
pub(super) async fn assert_populated(copy: &Member, source: &Member) {
    assert_eq!(hash(copy).await, hash(source).await);
    assert_eq!(etcdctl(copy, "auth status").await, etcdctl(source, "auth status").await);
    assert_eq!(try_etcdctl(copy, "--user=reader:words get app/a --rev=7").await.unwrap(), "app/a\ntwo\n");
    assert_fails(try_etcdctl(copy, "--user=reader:words put app/a v").await, "permission denied");
    assert!(etcdctl(copy, "lease list").await.contains("found 2 leases"));
    assert!(etcdctl(copy, "lease keep-alive --once 1234").await.contains("TTL(3600)"));
    etcdctl(copy, "lease revoke 1234").await;
    assert_eq!(etcdctl(copy, "get app/ --prefix").await, "app/a\nthree\n");
}

#[track_caller]
pub(super) fn assert_fails(result: Result<String, String>, expected: &str) {
    assert!(
        result.as_ref().is_err_and(|error| error.contains(expected)),
        "expected {expected:?}: {result:?}"
    );
}
