//! Fair shares: what one user takes, over any number of connections, leaves room for another.

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use kvorum::client::{Client, WatchStream};
use kvorum::proto::etcdserverpb as pb;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::{put_request, watch_request};
use kvorum_testkit::member::TIMEOUTS;
use kvorum_testkit::wait::{WAIT_TIMEOUT, until};
use serde_json::json;

use super::{Caller, Callers, LIMIT, PASSWORD, base64, enable_auth, plan, start_with_auth};

const SMALL_MEMORY: &str = "--kvorum-memory-limit-bytes=134217728";

fn connect(caller: &Caller) -> Client {
    let client = Client::connect([&caller.url], TIMEOUTS).unwrap().with_call_timeout(WAIT_TIMEOUT);
    client.with_token(caller.token.as_ref().unwrap()).unwrap()
}

async fn watch(client: &Client, request: &pb::WatchCreateRequest) -> Result<WatchStream, String> {
    let mut stream = client.watch(request.clone()).await.map_err(|error| error.to_string())?;
    let response = stream.next().await.unwrap().map_err(|error| error.to_string())?;
    if response.canceled { Err(response.cancel_reason) } else { Ok(stream) }
}

async fn add_user(callers: &Callers, name: &str, role: &str) -> Caller {
    callers.root.call("UserAdd", json!({"name": name, "password": PASSWORD})).await.unwrap();
    callers.root.call("UserGrantRole", json!({"user": name, "role": role})).await.unwrap();
    callers.anonymous.log_in(name).await
}

async fn make_app_a_tenant(callers: &Callers) {
    callers
        .root
        .call("Tenants/Set", json!({"tenant": {"name": "app", "prefix": base64("app/")}}))
        .await
        .unwrap();
}

#[test]
fn a_user_that_holds_all_its_watchers_leaves_some_for_another() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, callers) = start_with_auth(ctx, &[SMALL_MEMORY]).await;
        // With this key, a watcher counts 16 KiB of the budget of 16 MiB.
        let key = format!("app/{}", "k".repeat((15 << 10) - 4));
        let request = pb::WatchCreateRequest { key: key.into(), ..Default::default() };
        let mut stream = watch(&connect(&callers.app), &request).await.unwrap();
        for _ in 1..1024 {
            stream.create(request.clone());
            assert!(!stream.next().await.unwrap().unwrap().canceled);
        }
        let again = connect(&callers.anonymous.log_in("app").await);
        assert!(watch(&again, &request).await.err().unwrap().contains("no more watchers"));
        watch(&connect(&add_user(&callers, "other", "app").await), &request).await.unwrap();
        drop(stream);
        until("the share to be free again", WAIT_TIMEOUT, async || watch(&again, &request).await).await;
    });
}

#[test]
fn the_users_of_a_tenant_have_one_share_of_streams_also_on_the_gateway() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, callers) = start_with_auth(ctx, &[SMALL_MEMORY]).await;
        make_app_a_tenant(&callers).await;
        let colleague = add_user(&callers, "colleague", "app").await;
        let (clients, request) = ([&callers.app, &colleague].map(connect), watch_request("app/", 0));
        let mut streams = Vec::new();
        while let Ok(stream) = watch(&clients[streams.len() % 2], &request).await {
            streams.push(stream);
        }
        assert_eq!(streams.len(), 1536, "one account has the whole documented budget");
        let create = json!({"create_request": {"key": base64("app/key")}}).to_string();
        assert!(colleague.http("POST", "/v3/watch", &create).await.1.contains("no more streams"));
        assert!(callers.root.http("POST", "/v3/watch", &create).await.1.contains("created"));
        watch(&connect(&callers.root), &request).await.unwrap();
    });
}

#[test]
fn another_users_write_overtakes_a_flood_which_is_delayed_but_not_refused() {
    const FLOOD: usize = 500;
    kvorum_test(LIMIT, async |ctx| {
        let config = ClusterConfig { flags: plan(3, &[]).flags, ..ClusterConfig::steady() };
        let mut cluster = Cluster::start_new(ctx, config).await;
        let leader = cluster.leadership().await.leader;
        let [leader, first, second] = [0, 1, 2].map(|offset| &cluster.members[(leader + offset) % 3]);
        let callers = enable_auth(&leader.client_url).await;
        make_app_a_tenant(&callers).await;
        let quiet = add_user(&callers, "quiet", "root").await;
        let clients: Vec<_> = (0..10).map(|_| connect(&callers.app)).collect();
        let metric = async |name: &str| {
            let body = callers.root.send("GET", "/metrics", false, Vec::new()).await.into_body();
            let text = super::text(&http_body_util::BodyExt::collect(body).await.unwrap().to_bytes());
            text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok()).expect(name)
        };
        let wait_for_pending = async |count: usize| {
            until("the writes to arrive", WAIT_TIMEOUT, async || {
                let pending = metric("etcd_server_proposals_pending").await;
                kvorum_testkit::wait::holds(pending == count as f64, pending)
            })
            .await;
        };

        // The leader learns of the quiet user only from the log.
        // A slow write shows it that even rare calls may be those of a waiting user.
        [first, second].iter().for_each(|member| member.pause());
        let resume_later = async {
            tokio::time::sleep(std::time::Duration::from_secs(2)).await;
            [first, second].iter().for_each(|member| member.resume());
        };
        tokio::join!(revision(&clients[0], "app/key"), resume_later);
        let elsewhere = connect(&quiet.at(first));
        revision(&elsewhere, "quiet").await;
        tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
        let before = revision(&elsewhere, "quiet").await;
        // Nothing commits until all writes have arrived, so the order does not depend on speed.
        [first, second].iter().for_each(|member| member.pause());
        let flood = join_all(clients.iter().cycle().take(FLOOD).map(|client| revision(client, "app/key")));
        let overtake = async {
            wait_for_pending(FLOOD).await;
            let resume = async {
                wait_for_pending(FLOOD + 1).await;
                [first, second].iter().for_each(|member| member.resume());
            };
            let client = connect(&quiet);
            tokio::join!(revision(&client, "quiet"), resume).0
        };
        assert_eq!(tokio::join!(flood, overtake).1, before + 17);
        assert_eq!(metric(r#"kvorum_tenant_requests_total{tenant="app"}"#).await, (FLOOD + 1) as f64);
        assert!(metric(r#"kvorum_tenant_wait_seconds_total{tenant="app"}"#).await > 0.0);
    });
}

async fn revision(client: &Client, key: &str) -> i64 {
    client.put(&put_request(key, "")).await.unwrap().header.unwrap().revision
}

#[test]
fn a_login_overtakes_the_logins_of_a_known_and_of_an_unknown_name() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, callers) = start_with_auth(ctx, &["--bcrypt-cost=10"]).await;
        let client = Client::connect([&member.client_url], TIMEOUTS).unwrap().with_call_timeout(LIMIT);
        for name in ["app", "unknown"] {
            let request = pb::AuthenticateRequest { name: name.into(), password: PASSWORD.into() };
            let mut flood = FuturesUnordered::from_iter((0..1000).map(|_| client.call(&request)));
            flood.by_ref().take(3).count().await;
            let earlier = flood.take_until(callers.anonymous.log_in("root")).count().await;
            assert!(earlier < 200, "{earlier} logins of {name} came first");
        }
    });
}
