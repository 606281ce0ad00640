//! `kvorumctl top` against real members.

use std::time::{Duration, Instant};

use kvorum::client::{Client, Code, User};
use kvorum::proto::etcdserverpb as pb;
use kvorum_proto::kvorumpb::{ActivityRequest, PrefixesRequest};
use kvorum_testkit::call::retry;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::put_request;
use kvorum_testkit::member::TIMEOUTS;
use kvorum_testkit::programs::program;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::task::JoinSet;

use crate::prefix_request;

const LIMIT: Duration = Duration::from_secs(180);
const PASSWORD: &str = "password";
/// Clears the screen, in the 7-bit and the 8-bit form, and reverses the text.
const HOSTILE: &str = "\x1b[2J\u{9b}2J\u{202e}";
const ESCAPED: &str = r"\x1b[2J\xc2\x9b2J\xe2\x80\xae";

/// Returns the exit code, standard output and standard error.
async fn top(endpoint: &str, flags: &str) -> (Option<i32>, String, String) {
    let mut command = Command::new(program("kvorumctl"));
    command.env_clear().args(["top", "--once", "--endpoints", endpoint]).args(flags.split_whitespace());
    let output = command.kill_on_drop(true).output().await.unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code(), text(output.stdout), text(output.stderr))
}

async fn report(endpoint: &str, flags: &str) -> Value {
    let (code, out, err) = top(endpoint, &format!("-w json {flags}")).await;
    assert_eq!(code, Some(0), "{out}{err}");
    serde_json::from_str(&out).unwrap()
}

async fn add_user(admin: &Client, name: &str, role: &str) {
    let add = pb::AuthUserAddRequest { name: name.into(), password: PASSWORD.into(), ..Default::default() };
    admin.call(&add).await.unwrap();
    admin.call(&pb::AuthUserGrantRoleRequest { user: name.into(), role: role.into() }).await.unwrap();
}

/// Every client sends as often as the others, so neither of the two stands out by its number of requests.
async fn run_client(client: Client, number: usize) {
    for serial in 0_usize.. {
        if number == 0 {
            let key = format!("/registry/pods/default/{:02}", serial % 10).into();
            let page = pb::RangeRequest { key, limit: 40, ..prefix_request("/registry/pods/") };
            client.range(&page).await.unwrap();
        } else {
            let own = format!("/registry/leases/{number}/{serial}");
            let key = if (number + serial).is_multiple_of(10) { format!("/hot/{HOSTILE}") } else { own };
            client.put(&put_request(&key, "renewed")).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(400)).await;
    }
}

#[test]
fn a_hot_key_and_a_heavy_lister_among_100_clients_are_named_within_10_seconds() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--bcrypt-cost=4".to_owned(), "--unsafe-no-fsync".to_owned()];
        let cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::steady() }).await;
        let (admin, endpoint) = (cluster.client(), &cluster.members[0].client_url);
        for pod in 0..50 {
            let key = format!("/registry/pods/default/{pod:02}");
            admin.put(&put_request(&key, &"p".repeat(15_000))).await.unwrap();
        }
        let name = |number| if number == 0 { format!("lister{HOSTILE}") } else { format!("client-{number}") };
        admin.call(&pb::AuthRoleAddRequest { name: "none".into() }).await.unwrap();
        add_user(&admin, "visitor", "none").await;
        for user in (0..100).map(name).chain(["root".to_owned()]) {
            add_user(&admin, &user, "root").await;
        }
        admin.call(&pb::AuthEnableRequest {}).await.unwrap();
        let mut clients = JoinSet::new();
        for number in 0..100 {
            let client = Client::connect([&cluster.members[number % 3].client_url], TIMEOUTS).unwrap();
            let client = client.as_user(User { name: name(number), password: PASSWORD.into() });
            client.authenticate().await.unwrap();
            clients.spawn(run_client(client, number));
        }

        let (root, started) = (format!("--user=root:{PASSWORD}"), Instant::now());
        let found = report(endpoint, &root).await;
        ctx.measure("a report of top", started.elapsed(), Duration::from_secs(10));
        let (keys, lister) = (&found["keys"], &found["clients"][0]);
        assert_eq!(
            (&keys[0]["key"], &keys[0]["rangeEnd"]),
            (&json!("/registry/pods/"), &json!("/registry/pods0"))
        );
        assert_eq!(keys[1]["key"], format!("/hot/{ESCAPED}"));
        assert_eq!(keys[1]["writesPerSecond"], keys[1]["requestsPerSecond"]);
        assert_eq!(lister["user"], format!("lister{ESCAPED}"));
        assert!(lister["address"].as_str().unwrap().starts_with("127."), "{lister}");
        assert_eq!(lister["connections"][0]["share"], 1.0);
        assert_eq!(found["storage"]["prefixes"][0]["prefix"], "/registry/pods/");

        let (_, screen, _) = top(endpoint, &root).await;
        assert!(screen.contains("3 of 3 members") && screen.matches(ESCAPED).count() >= 2, "{screen}");
        assert!(screen.bytes().all(|byte| byte == b'\n' || (b' '..=b'~').contains(&byte)), "{screen:?}");
        for flags in [String::new(), format!("--user=visitor:{PASSWORD}")] {
            let (code, out, err) = top(endpoint, &flags).await;
            assert!(code == Some(1) && out.is_empty() && err.contains("root role"), "{out}{err}");
        }
        assert!(clients.try_join_next().is_none(), "a client has failed");
    });
}

#[test]
fn a_member_that_does_not_respond_is_missing_even_without_a_quorum() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.members[1].pause();
        cluster.members[2].kill();
        let endpoint = &cluster.members[0].client_url;
        let (code, out, _) = top(endpoint, "-w json --interval=100ms").await;
        let found: Value = serde_json::from_str(&out).unwrap();
        assert_eq!((code, &found["complete"]), (Some(1), &json!(false)));
        let members = found["members"].as_array().unwrap().iter();
        let states: Vec<_> =
            members.map(|row| (row["missing"].is_string(), row["requestsPerSecond"].is_number())).collect();
        assert_eq!(states, [(false, true), (true, false), (true, false)], "{found}");
        assert_eq!(found["storage"]["member"], "m0");
        let (_, screen, _) = top(endpoint, "--interval=100ms").await;
        assert!(
            ["1 of 3 members", "MISSING m1", "MISSING m2"].iter().all(|text| screen.contains(text)),
            "{screen}"
        );
    });
}

#[test]
fn a_member_that_has_become_another_cluster_is_missing() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let stranger = &mut cluster.members[2];
        stranger.kill();
        stranger.wipe();
        stranger.flags.push(format!("--initial-cluster={}={}", stranger.name, stranger.peer_url));
        stranger.start();
        retry(async || stranger.client().put(&put_request("/foreign/key", "v")).await).await.unwrap();
        let (code, screen, _) = top(&cluster.members[0].client_url, "--interval=100ms").await;
        assert_eq!(code, Some(1), "{screen}");
        assert!(screen.contains("leads to another cluster") && !screen.contains("/foreign/"), "{screen}");
    });
}

#[test]
fn prefixes_add_up_to_the_size_that_the_quota_counts() {
    kvorum_test(LIMIT, async |ctx| {
        let member = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() })
            .await
            .members
            .remove(0);
        let (client, endpoint) = (member.client(), &member.client_url);
        let empty = member.status().await.unwrap().db_size_in_use;
        for key in ["/a/old/1"; 5].into_iter().chain(["/a/new/1", "/a/new/2", "/b/1"]) {
            client.put(&put_request(key, &"v".repeat(10_000))).await.unwrap();
        }
        let rows = async |flags: &str| {
            let storage = report(endpoint, &format!("--interval=100ms {flags}")).await["storage"].take();
            let row = |row: &Value| json!([row["prefix"], row["keys"], row["historyRecords"]]);
            (
                storage["prefixes"].as_array().unwrap().iter().map(row).collect::<Value>(),
                storage["total"].clone(),
            )
        };
        let (largest, total) = rows("").await;
        assert_eq!(largest, json!([["/a/old/", 1, 4], ["/a/new/", 2, 0], ["/b/", 1, 0]]));
        let size = total["liveBytes"].as_i64().unwrap() + total["historyBytes"].as_i64().unwrap();
        assert_eq!(size, member.status().await.unwrap().db_size_in_use - empty);
        assert_eq!(rows("--prefix=/a/ --depth=0 --limit=1").await.0, json!([["/a/old/1", 1, 4]]));
        client.compact(&pb::CompactionRequest { revision: 9, physical: true }).await.unwrap();
        assert_eq!(rows("").await.1["historyBytes"], 0);

        for (flag, fix) in
            [("--depth=17", "0 to 16"), ("--limit=-1", "0 to 100"), ("--interval=1ms", "100ms to 1h")]
        {
            let (code, _, err) = top(endpoint, flag).await;
            assert!(code != Some(0) && err.contains(flag) && err.contains(fix), "{err}");
        }
        let too_deep = client.call(&PrefixesRequest { depth: 17, ..Default::default() }).await.unwrap_err();
        let too_long = client.call(&ActivityRequest { window_ms: 5001 }).await.unwrap_err();
        assert_eq!([too_deep.code(), too_long.code()], [Some(Code::InvalidArgument); 2]);
    });
}

#[test]
fn watch_events_count_for_their_client_and_viewers_share_a_window() {
    kvorum_test(LIMIT, async |ctx| {
        let member = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() })
            .await
            .members
            .remove(0);
        let (watcher, client) = (Client::connect([&member.client_url], TIMEOUTS).unwrap(), member.client());
        let mut watch =
            watcher.watch(pb::WatchCreateRequest { key: "key".into(), ..Default::default() }).await.unwrap();
        watch.next().await.unwrap().unwrap();
        let request = ActivityRequest { window_ms: 1000 };
        until("a window with the event", WAIT_TIMEOUT, async || {
            let write = async {
                tokio::time::sleep(Duration::from_millis(300)).await;
                client.put(&put_request("key", &"v".repeat(10_000))).await.unwrap();
                watch.next().await.unwrap().unwrap();
            };
            let (first, second, ()) = tokio::join!(client.call(&request), client.call(&request), write);
            let (first, second) = (first.unwrap(), second.unwrap());
            let mut traffic = first.connections.iter().filter_map(|row| row.traffic);
            let has_event = traffic.any(|traffic| traffic.requests == 0 && traffic.sent_bytes > 10_000);
            holds(has_event && first.window_micros == second.window_micros, &first)
        })
        .await;
        assert!(!member.log_text().contains("\"Activity\""), "a window is no slow request");
    });
}

#[test]
fn a_member_is_reached_at_the_given_endpoint_if_its_advertised_url_is_useless() {
    kvorum_test(LIMIT, async |ctx| {
        let [own, unused] = std::array::from_fn(|_| kvorum_testkit::address::Address::claim());
        let (url, own) = (own.client_url(), [own]);
        let mut cluster = Cluster::prepare_at(ctx, ClusterConfig::default(), &own);
        cluster.members[0].flags.push(format!("--advertise-client-urls={}", unused.client_url()));
        cluster.start().await;
        let (code, out, err) = top(&url, "").await;
        assert!(code == Some(0) && !out.contains("MISSING"), "{out}{err}");
    });
}
