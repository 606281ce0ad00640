//! Simple tokens, JWTs and password hashing.

use std::time::Duration;

use futures::channel::mpsc;
use kvorum::proto::etcdserverpb::{self as pb, lease_client::LeaseClient, watch_client::WatchClient};
use kvorum_daemon::rpc::AuthOptions;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::watch_request;
use kvorum_testkit::tools::etcd;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::json;

use super::{
    Caller, Callers, DENIED, INVALID_TOKEN, LIMIT, PASSWORD, base64, enable_auth, plan, restart, shell,
    start_with_auth,
};

pub(super) fn open_stream<Q>(
    caller: &Caller,
    first: Q,
) -> (mpsc::UnboundedSender<Q>, tonic::Request<mpsc::UnboundedReceiver<Q>>) {
    let (sender, receiver) = mpsc::unbounded();
    sender.unbounded_send(first).unwrap();
    let mut request = tonic::Request::new(receiver);
    request.metadata_mut().insert("token", caller.token.as_ref().unwrap().parse().unwrap());
    (sender, request)
}

#[test]
fn open_streams_authorize_each_message() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, Callers { app, root, .. }) = start_with_auth(ctx, &[]).await;
        app.call("LeaseGrant", json!({"ID": 2, "TTL": 3600})).await.unwrap();
        let renew = pb::LeaseKeepAliveRequest { id: 2 };
        let (sender, request) = open_stream(&app, renew);
        let mut client = LeaseClient::connect(app.url.clone()).await.unwrap();
        let mut responses = client.lease_keep_alive(request).await.unwrap().into_inner();
        assert_eq!(responses.message().await.unwrap().unwrap().ttl, 3600);
        root.call("Put", json!({"key": base64("read"), "lease": 2})).await.unwrap();
        sender.unbounded_send(renew).unwrap();
        assert_eq!(responses.message().await.unwrap_err().message(), DENIED);

        let create = pb::watch_request::RequestUnion::CreateRequest(watch_request("app/", 0));
        let create = pb::WatchRequest { request_union: Some(create) };
        let (sender, request) = open_stream(&app, create.clone());
        let mut client = WatchClient::connect(app.url.clone()).await.unwrap();
        let mut responses = client.watch(request).await.unwrap().into_inner();
        assert!(!responses.message().await.unwrap().unwrap().canceled);
        root.call("UserChangePassword", json!({"name": "app", "password": PASSWORD})).await.unwrap();
        sender.unbounded_send(create).unwrap();
        let reason = responses.message().await.unwrap().unwrap().cancel_reason;
        assert_eq!(reason, format!("rpc error: code = Unauthenticated desc = {INVALID_TOKEN}"));
    });
}

#[test]
fn an_expired_token_stays_invalid_after_log_replay() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, Callers { app, .. }) = start_with_auth(ctx, &["--auth-token-ttl=1"]).await;
        until("the token to expire", WAIT_TIMEOUT, async || {
            // Each use resets the idle time.
            tokio::time::sleep(Duration::from_secs(4)).await;
            let result = app.put("app/key").await;
            holds(result == Err(INVALID_TOKEN.to_owned()), result)
        })
        .await;
        restart(&mut member, &[]).await;
        assert_eq!(app.put("app/key").await.unwrap_err(), INVALID_TOKEN);
    });
}

#[test]
fn password_hashing_does_not_block_other_requests() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, Callers { anonymous, root, .. }) = start_with_auth(ctx, &[]).await;
        // A hash of cost 31 takes longer to verify than any test runs.
        let hash = base64(&format!("$2a$31${}", ".".repeat(53)));
        root.call("UserChangePassword", json!({"name": "app", "hashedPassword": hash})).await.unwrap();
        let other_requests = async {
            for number in 0..10 {
                root.put("key").await.unwrap();
                root.call("UserAdd", json!({"name": number.to_string(), "password": PASSWORD}))
                    .await
                    .unwrap();
            }
        };
        tokio::select! {
            _ = futures::future::join_all((0..16).map(|_| anonymous.log_in("app"))) => panic!("the logins ended"),
            () = other_requests => {}
        }
    });
}

const GENERATE_KEYS: &str = "
    openssl genrsa -traditional -out rsa.pkcs1 2048
    openssl pkey -in rsa.pkcs1 -out rsa.key
    openssl req -x509 -key rsa.key -subj /CN=jwt -out rsa.crt
    openssl rsa -in rsa.key -RSAPublicKey_out -out rsa.pkcs1.pub
    openssl ecparam -genkey -noout -name prime256v1 -out p256.key
    openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-384 -out p384.key
    openssl genpkey -algorithm ed25519 -out ed.key
    openssl genpkey -algorithm ed25519 -out other.key
    openssl genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-521 -out p521.key
    openssl ec -in p256.key -no_public | sed 's/EC PRIVATE/ECDSA PRIVATE/' > p256.bare
    sed 's/PRIVATE/ED25519 PRIVATE/' ed.key > ed.labeled
    openssl genrsa -3 -out rsa3.pkcs8 2048
    sed 's/PRIVATE/RSA PRIVATE/' rsa3.pkcs8 > rsa3.key
    openssl genrsa -out rsa1024.key 1024
    for name in rsa rsa1024 rsa8192 p256 p384 p521 ed; do openssl pkey -in $name.key -pubout -out $name.pub; done
    echo shared-secret > hmac";

#[test]
fn jwts_are_interchangeable_with_etcds() {
    kvorum_test(LIMIT, async |ctx| {
        std::fs::write(ctx.dir().join("rsa8192.key"), include_str!("../tls/rsa8192.key")).unwrap();
        shell(ctx, GENERATE_KEYS).await;
        let path = |file: &str| {
            if file.is_empty() { String::new() } else { ctx.dir().join(file).display().to_string() }
        };
        let options = |method, private, public| {
            format!("jwt,sign-method={method},priv-key={},pub-key={}", path(private), path(public))
        };
        let (mut ours, Callers { mut app, .. }) = start_with_auth(ctx, &[]).await;
        let fast = ClusterConfig {
            server: etcd(),
            heartbeat: Duration::from_millis(10),
            election: Duration::from_millis(100),
            ..plan(1, &[])
        };
        let mut theirs = Cluster::start_new(ctx, fast).await.members.remove(0);
        enable_auth(&theirs.client_url).await;
        for (method, private, public) in [
            ("HS256", "hmac", ""),
            ("HS384", "hmac", ""),
            ("HS512", "hmac", ""),
            ("ES256", "p256.key", "p256.pub"),
            ("ES384", "p384.key", "p384.pub"),
            ("ES256", "p256.bare", "p256.pub"),
            ("ES512", "p521.key", "p521.pub"),
            ("EdDSA", "ed.key", "ed.pub"),
            ("RS256", "rsa3.key", ""),
            ("EdDSA", "ed.labeled", ""),
            ("RS256", "rsa8192.key", "rsa8192.pub"),
            ("PS256", "rsa.key", ""),
            ("PS384", "rsa.key", ""),
            ("PS512", "rsa.key", ""),
            ("RS512", "rsa.key", "rsa.pub"),
            ("RS384", "rsa.key", "rsa.pkcs1.pub"),
            ("RS256", "rsa.pkcs1", "rsa.crt"),
        ] {
            let flag = format!("--auth-token={}", options(method, private, public));
            futures::future::join(restart(&mut ours, &[&flag]), restart(&mut theirs, &[&flag])).await;
            assert_eq!(app.put("app/key").await.expect_err(method), INVALID_TOKEN);
            app.log_in("app").await.at(&theirs).put("app/key").await.expect(method);
            app = app.at(&theirs).log_in("app").await.at(&ours);
            app.put("app/key").await.expect(method);
        }

        let root = app.log_in("root").await;
        restart(&mut ours, &[&format!("--auth-token={}", options("RS256", "", "rsa.crt"))]).await;
        app.put("app/key").await.unwrap();
        let login = app.call("Authenticate", json!({"name": "app", "password": PASSWORD})).await;
        assert_eq!(login.unwrap_err(), "auth: token signing attempted with verify-only key");
        root.call("RoleAdd", json!({"name": "new"})).await.unwrap();
        assert_eq!(app.put("app/key").await.unwrap_err(), "etcdserver: revision of auth store is old");

        for (flag, expected) in [
            (options("EdDSA", "other.key", "ed.pub"), "not from the same key pair"),
            (options("ES384", "p256.key", ""), "P-384 key in the priv-key file"),
            (options("RS256", "rsa1024.key", ""), "RSA key of 2048 to 8192 bits in the priv-key file"),
            (options("RS256", "", "rsa1024.pub"), "RSA key of 2048 to 8192 bits in the pub-key file"),
            (options("RS256", "", "p256.pub"), "in the pub-key file"),
        ] {
            let error = AuthOptions::parse(&flag, Duration::ZERO, 10, false).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    });
}

#[cfg(target_arch = "x86_64")]
#[test]
fn a_fresh_token_works_on_a_member_whose_clock_is_ahead() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, plan(3, &[])).await;
        let Callers { anonymous, .. } = enable_auth(&cluster.members[0].client_url).await;
        let fast = &cluster.members[1];
        // The member serves this call only once it has caught up.
        anonymous.at(fast).log_in("app").await;
        let _shifted = fast.shift_clock(Duration::from_hours(24));
        anonymous.log_in("app").await.at(fast).put("app/key").await.unwrap();
    });
}
