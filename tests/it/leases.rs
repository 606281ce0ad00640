//! Leases across changes of leader.

use std::time::{Duration, Instant};

use kvorum::client::Client;
use kvorum::proto::etcdserverpb as pb;
use kvorum::types::LeaseId;
use kvorum_testkit::call::{range, retry};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put_request;

const LIMIT: Duration = Duration::from_secs(120);

async fn grant(client: &Client, ttl: Duration) -> i64 {
    let request = pb::LeaseGrantRequest { id: 0, ttl: ttl.as_secs() as i64 };
    retry(async || client.call(&request).await).await.unwrap().id
}

async fn renew(client: &Client, id: i64) -> i64 {
    retry(async || client.keep_alive_once(LeaseId(id)).await).await.unwrap().ttl
}

async fn exists(client: &Client, id: i64) -> bool {
    let request = pb::LeaseTimeToLiveRequest { id, keys: false };
    retry(async || client.call(&request).await).await.unwrap().ttl >= 0
}

#[test]
fn repeated_elections_expire_an_abandoned_lease_and_keep_a_renewed_one() {
    kvorum_test(LIMIT, async |ctx| {
        let ttl = Duration::from_secs(4);
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let client = cluster.members[0].client().clone();
        let (renewed, abandoned) = (grant(&client, ttl).await, grant(&client, ttl).await);
        let last_renewal = Instant::now();
        assert_eq!(renew(&client, abandoned).await, 4);
        // No term lasts as long as the TTL.
        while exists(&client, abandoned).await {
            let next = (cluster.leadership().await.leader + 1) % 3;
            cluster.move_leader_to(next).await;
            assert_eq!(renew(&client, renewed).await, 4);
            tokio::time::sleep(Duration::from_millis(900)).await;
        }
        assert!(last_renewal.elapsed() >= ttl);
        assert!(exists(&client, renewed).await);
    });
}

#[test]
fn a_deposed_leader_does_not_expire_a_lease_that_was_renewed_elsewhere() {
    kvorum_test(LIMIT, async |ctx| {
        let ttl = Duration::from_secs(3);
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let leader = cluster.leadership().await.leader;
        let client = cluster.members[(leader + 1) % 3].client().clone();
        let id = grant(&client, ttl).await;
        let renew_for = async |time| {
            let start = Instant::now();
            while start.elapsed() < time {
                assert_eq!(renew(&client, id).await, 3);
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        };
        cluster.members[leader].pause();
        renew_for(ttl + cluster.config.election).await;
        cluster.members[leader].resume();
        renew_for(cluster.config.election).await;
        assert!(exists(cluster.members[leader].client(), id).await);
    });
}

#[test]
fn a_keys_only_range_returns_the_lease() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let client = cluster.client();
        let lease = grant(&client, LIMIT).await;
        client.put(&pb::PutRequest { lease, ..put_request("lock", "holder") }).await.unwrap();
        let request = pb::RangeRequest { keys_only: true, ..crate::range_request("lock") };
        let found = range(&client, &request).await.kvs.remove(0);
        assert_eq!((found.lease, found.value.len()), (lease, 0));
    });
}

#[test]
fn revoking_100_000_keys_keeps_the_leader() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let client = cluster.client().with_call_timeout(LIMIT);
        let lease = grant(&client, LIMIT).await;
        for batch in 0..800 {
            let put = |key| pb::PutRequest { lease, ..put_request(&format!("k/{batch:03}/{key:03}"), "") };
            let op = |key| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put(key))) };
            let txn = pb::TxnRequest { success: (0..125).map(op).collect(), ..Default::default() };
            retry(async || client.txn(&txn).await).await.unwrap();
        }
        let count = pb::RangeRequest { count_only: true, ..crate::prefix_request("k/") };
        let (before, leadership) = (range(&client, &count).await, cluster.leadership().await);
        // An unoptimized build may need longer than the request timeout, and a retry then finds no lease.
        ctx.note(&format!("{:?}", client.call(&pb::LeaseRevokeRequest { id: lease }).await));
        let after = range(&client, &count).await;
        assert_eq!((before.count, after.count), (100_000, 0));
        assert_eq!(after.header.unwrap().revision, before.header.unwrap().revision + 1);
        assert_eq!(cluster.leadership().await, leadership);
    });
}
