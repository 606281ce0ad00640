//! What a switch does to three members of etcd 3.5, which differs most from Kvorum.

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason::SwitchRefused;
use kvorum_core::types::LeaseId;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::Member;
use kvorum_testkit::proxy::{Direction, Filter, Proxy};
use kvorum_testkit::tools::{Server, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use pb::request_op::Request;
use rustix::process::Signal;
use tokio_util::sync::CancellationToken;

use super::fixture::*;
use super::switch::{MIRROR, PROMOTE, forwarder, step, steps};

async fn start_etcd(ctx: &TestContext) -> Cluster {
    let server = Server { path: tool("etcd-3.5"), is_kvorum: false };
    Cluster::start_new(ctx, ClusterConfig { server, ..ClusterConfig::steady() }).await
}

fn urls(cluster: &Cluster) -> String {
    cluster.client().endpoints().collect::<Vec<_>>().join(",")
}

async fn start_both(ctx: &TestContext) -> (Cluster, Member, Migrate<'_>) {
    let etcd = start_etcd(ctx).await;
    let urls = urls(&etcd);
    let flags = vec!["--kvorum-standby".to_owned(), format!("--kvorum-source-endpoints={urls}")];
    let mut target =
        Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
    let migrate = Migrate::new(ctx, &urls, &target.members);
    (etcd, target.members.remove(0), migrate)
}

/// Returns how many calls of a method have ended with one of the codes.
async fn count_calls(etcd: &Cluster, method: &str, codes: &[&str]) -> u64 {
    let mut count = 0;
    for member in &etcd.members {
        let metrics = member.client().http_get("/metrics").await.unwrap().body;
        for code in codes {
            let series = format!("grpc_server_handled_total{{grpc_code=\"{code}\",grpc_method=\"{method}\"");
            let line = str::from_utf8(&metrics).unwrap().lines().find(|line| line.starts_with(&series));
            count += line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse().unwrap());
        }
    }
    count
}

/// Holds a connection from the request that names the key "ghost".
#[derive(Clone, Default)]
struct Stall {
    began: CancellationToken,
    healed: CancellationToken,
}

impl Filter for Stall {
    async fn pass(&self, direction: Direction, chunk: &mut [u8]) -> std::io::Result<()> {
        if direction == Direction::ToServer && chunk.windows(5).any(|bytes| bytes == b"ghost") {
            self.began.cancel();
            self.healed.cancelled().await;
        }
        Ok(())
    }
}

#[test]
fn every_member_refuses_a_late_write_of_an_earlier_follower() {
    test(async |ctx| {
        let (etcd, target, migrate) = start_both(ctx).await;
        let stall = Stall::default();
        let proxy = Proxy::start(&etcd.members[0].client_url, stall.clone()).await;
        let first =
            Migrate::new(ctx, &proxy.url(), std::slice::from_ref(&target)).follow("--command-timeout=2m");
        first.wait_for_revision(put(&etcd.client(), "first", "").await).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        put(target.client(), "ghost", "").await;
        stall.began.cancelled().await;
        first.running.process.signal(Signal::STOP);
        etcdctl(&target, "del ghost").await.unwrap();
        let expected = contents(target.client()).await;
        let _second = migrate.follow("");
        assert_eq!(step(&migrate, "return --timeout=30s").await.message, None);

        stall.healed.cancel();
        until("the late write", WAIT_TIMEOUT, async || {
            holds(count_calls(&etcd, "Txn", &["OutOfRange"]).await == 1, "no refusal")
        })
        .await;
        for member in &etcd.members {
            assert_eq!(contents(member.client()).await, expected);
        }
    });
}

#[test]
fn a_return_refuses_a_member_that_differs_and_names_one_that_is_down() {
    test(async |ctx| {
        let mut etcd = start_etcd(ctx).await;
        put(&etcd.client(), "key", "").await;
        let revision = put(&etcd.client(), "key", "").await;
        etcd.client().compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
        // Only the member that receives this runs the read, so it alone lacks the put.
        let read = pb::RangeRequest { key: "key".into(), revision: 1, ..Default::default() };
        let success = [Request::RequestRange(read), Request::RequestPut(put_request("split", ""))];
        let success = success.map(|request| pb::RequestOp { request: Some(request) }).into();
        let leader = etcd.leadership().await.leader;
        let odd = (leader + 1) % 3;
        etcd.members[odd].client().txn(&pb::TxnRequest { success, ..Default::default() }).await.unwrap_err();

        let target = forwarder(ctx, &etcd.members[leader], &[]).await;
        let through = |urls: &str| Migrate::new(ctx, urls, std::slice::from_ref(&target));
        let one = through(&etcd.members[leader].client_url);
        let follower = one.follow("");
        follower.wait_for_revision(revision + 1).await;
        steps(&one, &["forward", &format!("{PROMOTE} --accept=DirectWrites,DirectLeases"), MIRROR]).await;

        let all = through(&urls(&etcd));
        let text = format!("at {} differs", etcd.members[odd].client_url);
        all.spawn("return").assert_fails(SwitchRefused, &text).await;
        etcd.members[odd].kill();
        let message = step(&all, "return --timeout=30s").await.message.unwrap();
        let is_named = |member: usize| message.contains(&format!("{:?}", etcd.members[member].name));
        assert!(is_named(odd) && !is_named(leader), "{message}");
    });
}

#[test]
fn forwarding_stays_below_the_alert_on_failed_calls() {
    test(async |ctx| {
        let (etcd, target, migrate) = start_both(ctx).await;
        let follower = migrate.follow("");
        follower.wait_for_revision(put(&etcd.client(), "first", "").await).await;
        step(&migrate, "forward").await;
        target.client().call(&pb::LeaseGrantRequest { id: 1, ttl: 600 }).await.unwrap();
        until("enough calls", WAIT_TIMEOUT, async || {
            target.client().keep_alive_once(LeaseId(1)).await.unwrap();
            holds(count_calls(&etcd, "Range", &["OK"]).await >= 120, "too few")
        })
        .await;
        // etcd's critical alert fires at 5% of a method's calls.
        for method in ["Range", "Status", "LeaseKeepAlive"] {
            let failed = count_calls(&etcd, method, &["Unknown", "Unavailable", "Internal"]).await;
            assert!(
                failed * 20 <= count_calls(&etcd, method, &["OK"]).await,
                "{failed} calls of {method} failed"
            );
        }
    });
}
