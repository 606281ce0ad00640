//! The Rust client's streams and credentials, against a real cluster.

use std::time::Duration;

use kvorum::client::{Client, Error, Timeouts, User};
use kvorum::proto::{etcdserverpb as pb, v3electionpb, v3lockpb};
use kvorum::types::LeaseId;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;

pub(super) async fn enable_auth(client: &Client) -> User {
    let root = || "root".to_owned();
    client
        .call(&pb::AuthUserAddRequest { name: root(), password: root(), ..Default::default() })
        .await
        .unwrap();
    client.call(&pb::AuthUserGrantRoleRequest { user: root(), role: root() }).await.unwrap();
    client.call(&pb::AuthEnableRequest {}).await.unwrap();
    User { name: root(), password: root() }
}

#[test]
fn a_request_outlasts_user_changes_that_outdate_each_new_token() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let key = ctx.dir().join("hmac");
        std::fs::write(&key, [b'k'; 32]).unwrap();
        let flags = vec![
            format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.display()),
            "--bcrypt-cost=4".to_owned(),
        ];
        let cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let user = enable_auth(&cluster.client()).await;
        let add_roles_and_write = async |name: &str| {
            let client = cluster.client().as_user(user.clone());
            for round in 0..10 {
                client.call(&pb::AuthRoleAddRequest { name: format!("{name}{round}") }).await.unwrap();
                client.put(&pb::PutRequest { key: "key".into(), ..Default::default() }).await.unwrap();
            }
        };
        tokio::join!(add_roles_and_write("a"), add_roles_and_write("b"), add_roles_and_write("c"));
        assert_eq!(cluster.client().as_user(user).status().await.unwrap().header.unwrap().revision, 31);
    });
}

#[test]
fn a_keep_alive_survives_a_frozen_member_and_a_revoked_token() {
    kvorum_test(Duration::from_secs(120), async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::steady()).await;
        let leader = cluster.leadership().await.leader;
        let follower = (leader + 1) % 3;
        let endpoints =
            [follower, leader].map(|at| cluster.members[at].client().endpoints().collect::<String>());
        let admin = cluster.members[leader].client().clone();
        let user = enable_auth(&admin).await;
        let admin = admin.as_user(user.clone());
        let client = Client::connect(&endpoints, Timeouts::default()).unwrap().as_user(user.clone());
        // This leaves the round-robin at the follower.
        client.only(&endpoints[1]).unwrap().authenticate().await.unwrap();

        let lease = admin.call(&pb::LeaseGrantRequest { id: 0, ttl: 9 }).await.unwrap().id;
        let mut keep_alive = client.keep_alive(LeaseId(lease));
        let first = keep_alive.next().await.unwrap().unwrap().header.unwrap().member_id;
        cluster.members[follower].pause();
        while keep_alive.next().await.unwrap().unwrap().header.unwrap().member_id == first {}
        cluster.members[follower].kill();

        let User { name, password } = user;
        admin
            .call(&pb::AuthUserChangePasswordRequest { name, password, ..Default::default() })
            .await
            .unwrap();
        assert!(keep_alive.next().await.unwrap().unwrap().ttl > 0);

        let key = admin.call(&v3lockpb::LockRequest { name: "lock".into(), lease }).await.unwrap().key;
        admin.call(&v3lockpb::UnlockRequest { key }).await.unwrap();
        admin
            .call(&v3electionpb::CampaignRequest { name: "e".into(), lease, value: "a".into() })
            .await
            .unwrap();
        let mut leaders = admin.observe(&v3electionpb::LeaderRequest { name: "e".into() }).await.unwrap();
        assert_eq!(leaders.next().await.unwrap().unwrap().kv.unwrap().value, "a");

        admin.call(&pb::LeaseRevokeRequest { id: lease }).await.unwrap();
        while keep_alive.next().await.transpose().expect("a revoked lease ends the stream").is_some() {}

        cluster.members[leader].kill();
        let mut unreachable = client.with_call_timeout(Duration::from_millis(200)).keep_alive(LeaseId(lease));
        assert!(matches!(unreachable.next().await, Some(Err(Error::Deadline { .. }))));
        assert_eq!(unreachable.next().await, None);
    });
}
