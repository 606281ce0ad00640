//! The Lock and Election services, and the keep-alive stream.

use std::time::Duration;

use futures::{Stream, StreamExt, TryStreamExt, stream};
use kvorum::client::{Client, Error, UnaryRequest, User};
use kvorum::proto::etcdserverpb::lease_client::LeaseClient;
use kvorum::proto::v3electionpb::election_client::ElectionClient;
use kvorum::proto::v3electionpb::{
    CampaignRequest, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest,
};
use kvorum::proto::v3lockpb::lock_client::LockClient;
use kvorum::proto::v3lockpb::{LockRequest, UnlockRequest};
use kvorum::proto::{authpb, etcdserverpb as pb};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test, server_test};
use kvorum_testkit::load::{put, text};
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use tokio::task::JoinHandle;
use tonic::{Code, Status, Streaming};

use crate::prefix_request;

const LIMIT: Duration = Duration::from_secs(120);

/// Starts a cluster that has the leases 1 to 4. Lease N has a TTL of N thousand seconds.
async fn start(ctx: &TestContext, members: usize) -> Cluster {
    let cluster = Cluster::start_new(ctx, ClusterConfig { members, ..ClusterConfig::default() }).await;
    for id in 1..=4 {
        cluster.members[0].client().call(&pb::LeaseGrantRequest { id, ttl: id * 1000 }).await.unwrap();
    }
    cluster
}

fn lock(lease: i64) -> LockRequest {
    LockRequest { name: "job".into(), lease }
}

fn unlock(lease: i64) -> UnlockRequest {
    UnlockRequest { key: format!("job/{lease:x}").into() }
}

fn campaign(lease: i64, value: &'static str) -> CampaignRequest {
    CampaignRequest { name: "job".into(), lease, value: value.into() }
}

fn leader() -> LeaderRequest {
    LeaderRequest { name: "job".into() }
}

/// Starts a call that waits in the queue. Returns when its key has been written.
async fn enqueue<Q>(client: &Client, request: Q) -> JoinHandle<Result<Q::Response, Error>>
where
    Q: UnaryRequest + Send + Sync + 'static,
{
    let keys = async || client.range(&prefix_request("job/")).await.unwrap().kvs;
    let (before, waiter) = (keys().await, client.clone().with_call_timeout(LIMIT));
    let call = tokio::spawn(async move { waiter.call(&request).await });
    until("the waiter's key", WAIT_TIMEOUT, async || holds(keys().await != before, &before)).await;
    call
}

async fn wait_for_contenders(client: &Client, expected: &[i64]) {
    until("the contenders", WAIT_TIMEOUT, async || {
        let range = client.range(&prefix_request("job/")).await.map_err(|error| error.to_string())?;
        let leases: Vec<_> = range.kvs.iter().map(|kv| kv.lease).collect();
        holds(leases == expected, leases)
    })
    .await;
}

#[track_caller]
fn assert_fails<T: std::fmt::Debug>(result: Result<T, impl ToString>, expected: &str) {
    let error = result.map_err(|error| error.to_string()).unwrap_err();
    assert!(error.contains(expected), "{error}");
}

async fn observe(member: &Member) -> Streaming<LeaderResponse> {
    let mut election = ElectionClient::connect(member.client_url.clone()).await.unwrap();
    election.observe(leader()).await.unwrap().into_inner()
}

async fn next_value(observer: &mut Streaming<LeaderResponse>) -> String {
    text(&observer.message().await.unwrap().unwrap().kv.unwrap().value)
}

/// Opens a keep-alive stream that requires a leader.
async fn keep_alive(
    member: &Member,
    ids: impl Stream<Item = i64> + Send + 'static,
) -> Result<Streaming<pb::LeaseKeepAliveResponse>, Status> {
    let mut request = tonic::Request::new(ids.map(|id| pb::LeaseKeepAliveRequest { id }));
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut leases = LeaseClient::connect(member.client_url.clone()).await.unwrap();
    Ok(leases.lease_keep_alive(request).await?.into_inner())
}

#[test]
fn a_lock_passes_in_order_and_skips_cancelled_waiters() {
    server_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 1).await;
        let client = cluster.members[0].client();
        for _ in 0..2 {
            assert_eq!(client.call(&lock(1)).await.unwrap().key, "job/1");
        }
        let second = enqueue(client, lock(4)).await;
        let cancelled = enqueue(client, lock(3)).await;
        let third = enqueue(client, lock(2)).await;
        cancelled.abort();
        wait_for_contenders(client, &[1, 2, 4]).await;
        assert!(!second.is_finished());

        client.call(&unlock(1)).await.unwrap();
        assert_eq!(second.await.unwrap().unwrap().key, "job/4");
        assert!(!third.is_finished());
        client.call(&pb::LeaseRevokeRequest { id: 4 }).await.unwrap();
        assert_eq!(third.await.unwrap().unwrap().key, "job/2");
        client.call(&unlock(2)).await.unwrap();

        let mut locks = LockClient::connect(cluster.members[0].client_url.clone()).await.unwrap();
        let error = locks.lock(lock(4)).await.unwrap_err();
        assert_eq!((error.code(), error.message()), (Code::Unknown, "etcdserver: requested lease not found"));

        let key = client.call(&lock(0)).await.unwrap().key;
        let id = i64::from_str_radix(&text(&key["job/".len()..]), 16).unwrap();
        let lease = client.call(&pb::LeaseTimeToLiveRequest { id, keys: true }).await.unwrap();
        assert_eq!((lease.granted_ttl, lease.keys), (60, vec![key]));
    });
}

#[test]
fn an_observer_follows_proclamations_and_new_leaders() {
    server_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 1).await;
        let client = cluster.members[0].client();
        assert_fails(client.call(&leader()).await, "election: no leader");
        assert_fails(client.call(&ResignRequest::default()).await, "field must be provided");

        let first = client.call(&campaign(1, "a")).await.unwrap().leader;
        let mut observer = observe(&cluster.members[0]).await;
        assert_eq!(next_value(&mut observer).await, "a");
        let second = enqueue(client, campaign(2, "d")).await;
        let proclaim = ProclaimRequest { leader: first.clone(), value: "b".into() };
        client.call(&proclaim).await.unwrap();
        assert_eq!(client.call(&campaign(1, "c")).await.unwrap().leader, first);
        assert_eq!(client.call(&leader()).await.unwrap().kv.unwrap().value, "c");
        assert!(!second.is_finished());

        for _ in 0..2 {
            client.call(&ResignRequest { leader: first.clone() }).await.unwrap();
        }
        assert_eq!(second.await.unwrap().unwrap().leader.unwrap().key, "job/2");
        assert_fails(client.call(&proclaim).await, "election: not leader");
        for value in ["b", "c", "d"] {
            assert_eq!(next_value(&mut observer).await, value);
        }
        client.call(&pb::LeaseRevokeRequest { id: 2 }).await.unwrap();
        client.call(&campaign(3, "e")).await.unwrap();
        assert_eq!(next_value(&mut observer).await, "e");
    });
}

#[test]
fn a_wait_ends_with_its_lease_but_survives_a_compaction_and_a_retry() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 1).await;
        let client = cluster.members[0].client();
        client.call(&lock(1)).await.unwrap();
        let (locker, candidate) = (enqueue(client, lock(2)).await, enqueue(client, campaign(3, "")).await);
        let (abandoned, retry) = (enqueue(client, lock(4)).await, enqueue(client, lock(4)).await);
        abandoned.abort();
        let revision = put(client, "other", "").await;
        let mut kv = pb::kv_client::KvClient::connect(cluster.members[0].client_url.clone()).await.unwrap();
        kv.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();

        for id in [2, 3] {
            client.call(&pb::LeaseRevokeRequest { id }).await.unwrap();
        }
        assert_fails(locker.await.unwrap(), "mutex: session is expired");
        assert_fails(candidate.await.unwrap(), "election: not leader");
        assert!(!retry.is_finished());
        client.call(&unlock(1)).await.unwrap();
        assert_eq!(retry.await.unwrap().unwrap().key, "job/4");
        wait_for_contenders(client, &[4]).await;
    });
}

#[test]
fn locks_and_elections_use_the_callers_permissions() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, 1).await;
        let client = cluster.members[0].client();
        for name in ["root", "worker", "guest"] {
            let user =
                pb::AuthUserAddRequest { name: name.into(), password: "pw".into(), ..Default::default() };
            client.call(&user).await.unwrap();
            client.call(&pb::AuthRoleAddRequest { name: name.into() }).await.unwrap();
            client
                .call(&pb::AuthUserGrantRoleRequest { user: name.into(), role: name.into() })
                .await
                .unwrap();
        }
        let perm_type = authpb::permission::Type::Readwrite as i32;
        let perm = Some(authpb::Permission { perm_type, key: "job/".into(), range_end: "job0".into() });
        client.call(&pb::AuthRoleGrantPermissionRequest { name: "worker".into(), perm }).await.unwrap();
        client.call(&pb::AuthEnableRequest {}).await.unwrap();
        let [root, worker, guest] = ["root", "worker", "guest"]
            .map(|name| client.clone().as_user(User { name: name.into(), password: "pw".into() }));

        let elected = worker.call(&campaign(1, "a")).await.unwrap().leader;
        for result in [
            guest.call(&lock(2)).await.map(drop),
            guest.call(&unlock(1)).await.map(drop),
            guest.call(&campaign(2, "b")).await.map(drop),
            guest.call(&leader()).await.map(drop),
            guest.observe(&leader()).await.map(drop),
            guest.call(&ProclaimRequest { leader: elected.clone(), value: "b".into() }).await.map(drop),
            guest.call(&ResignRequest { leader: elected }).await.map(drop),
        ] {
            assert_fails(result, "permission denied");
        }

        let waiter = enqueue(&worker, lock(2)).await;
        let (name, password) = ("worker".into(), "changed".into());
        root.call(&pb::AuthUserChangePasswordRequest { name, password, ..Default::default() }).await.unwrap();
        root.call(&unlock(1)).await.unwrap();
        assert_fails(waiter.await.unwrap(), "authentication failed");
        wait_for_contenders(&root, &[]).await;
    });
}

#[test]
fn keep_alives_stay_in_order_and_streams_end_on_shutdown_or_leader_loss() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = start(ctx, 2).await;
        let ids = || (1..=5).cycle().take(5000);
        let mut idle = Vec::new();
        for member in &cluster.members {
            let responses = keep_alive(member, stream::iter(ids())).await.unwrap();
            let renewed: Vec<_> =
                responses.map_ok(|lease| (lease.id, lease.ttl)).try_collect().await.unwrap();
            assert_eq!(renewed, ids().map(|id| (id, id % 5 * 1000)).collect::<Vec<_>>());
            idle.push(keep_alive(member, stream::pending()).await.unwrap());
        }
        let mut observer = observe(&cluster.members[0]).await;
        cluster.members[1].client().call(&campaign(1, "a")).await.unwrap();
        assert_eq!(next_value(&mut observer).await, "a");
        let mut locks = LockClient::connect(cluster.members[0].client_url.clone()).await.unwrap();
        let waiter = tokio::spawn(async move { locks.lock(lock(2)).await });
        wait_for_contenders(cluster.members[1].client(), &[1, 2]).await;

        cluster.members[0].stop().await;
        assert_fails(idle[0].message().await, "server stopped");
        assert_fails(observer.message().await, "server stopped");
        assert_fails(waiter.await.unwrap(), "server stopped");
        assert_fails(idle[1].message().await, "no leader");
        assert_fails(keep_alive(&cluster.members[1], stream::pending()).await, "no leader");
        cluster.members[0].start();
        wait_for_contenders(cluster.members[1].client(), &[1]).await;
    });
}
