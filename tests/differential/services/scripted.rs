//! Cases that random requests do not reach: unusual JSON and HTTP, calls that wait, and lease expiry.

use futures::StreamExt;
use http::Method;
use kvorum_daemon::rpc::gateway::ROUTES;
use kvorum_testkit::gateway::base64;
use serde_json::{Value, json};

use super::Pair;
use super::transport::{TRANSPORTS, http_messages};

pub(super) async fn run(pair: &mut Pair) {
    expiry(pair).await;
    json_forms(pair).await;
    routing(pair).await;
    for transport in TRANSPORTS {
        pair.transport = transport;
        contended_lock(pair).await;
        contended_election(pair).await;
    }
}

/// Sends a raw HTTP request to both servers, and returns the last message of each response.
async fn send(pair: &Pair, method: Method, path: &str, timeout: &str, body: &str) -> [Value; 2] {
    let [kvorum, etcd] = pair.endpoints.each_ref().map(async |endpoint| {
        let response =
            endpoint.gateway.with_header("grpc-timeout", timeout).send(method.clone(), path, body).await;
        let mut messages: Vec<_> = http_messages(response).collect().await;
        messages.swap_remove(messages.len().saturating_sub(2))
    });
    tokio::join!(kvorum, etcd).into()
}

async fn json_forms(pair: &mut Pair) {
    for key in ["YQ==", "YWJj", "+/8="] {
        pair.call("kv/put", json!({"key": key})).await;
    }
    let bodies = r#"| |null|[]|1|x|{|{]|{"key"}|{"key":"YQ==",}|{"key":"YQ=="} x|{"key":"YQ=="}{"key":1}|{"KEY":"YQ=="}"#;
    let keys = r#""YQ" "YQ=" "YR==" "Y" "+/8=" "-_8" "+_8=" "YWJj\n" "\u0059Q==" "?" "\ud800" null 1 []"#;
    let fields = [
        (
            "limit",
            r#"1 "1" 1.0 "1.0" 1e0 "20e-1" 1.5 -0 "+1" "01" 01 "" "0x1" true null 9223372036854775808"#,
        ),
        ("sortOrder", r#""DESCEND" "descend" 2 "2" 2.0 9 4294967298 true null"#),
        ("count_only", r#"true "true" 1 null"#),
        ("rangeEnd", r#""AA==" null"#),
        ("unknown", r#"1 {"a":[null,"}"]} nul"#),
    ];
    let mut bodies: Vec<_> = bodies.split('|').map(String::from).collect();
    bodies.extend(keys.split(' ').map(|key| format!(r#"{{"key":{key}}}"#)));
    for (name, values) in fields {
        bodies.extend(
            values.split(' ').map(|value| format!(r#"{{"key":"AA==","range_end":"AA==","{name}":{value}}}"#)),
        );
    }
    let transactions = [
        r#"{"success":null}"#,
        r#"{"success":[null]}"#,
        r#"{"success":{}}"#,
        r#"{"compare":[{"key":"YQ==","version":1,"lease":null}]}"#,
        r#"{"compare":[{"key":"YQ==","version":0,"lease":0}]}"#,
    ];
    let ranges = bodies.iter().map(|body| ("/v3/kv/range", body.as_str()));
    for (path, body) in ranges.chain(transactions.map(|body| ("/v3/kv/txn", body))) {
        let mut responses = send(pair, Method::POST, path, "1H", body).await;
        for response in &mut responses {
            // Each JSON parser words its errors differently.
            if response["body"]["message"].as_str().is_some_and(|text| !text.starts_with("etcdserver")) {
                (response["body"]["message"], response["order"]) = (Value::Null, Value::Null);
            }
        }
        pair.compare(path, body, responses);
    }
}

async fn routing(pair: &mut Pair) {
    // These wait, create a lease with a random ID, or return the database file.
    let skipped = [
        "watch",
        "election/observe",
        "election/campaign",
        "lock/lock",
        "lease/grant",
        "maintenance/snapshot",
    ];
    for path in
        ROUTES.iter().filter_map(|(path, _)| path.strip_prefix("/v3/")).filter(|path| !skipped.contains(path))
    {
        let responses = send(pair, Method::POST, &format!("/v3beta/{path}"), "0S", "{}").await;
        pair.compare(path, "{}", responses);
    }
    let posts = [
        "/v3",
        "/v3/",
        "/v3/x",
        "/v3/kv/put/",
        "/v3//kv/put",
        "//v3/kv/put",
        "/v3/kv/put?key=YQ",
        "/v3alpha/kv/put",
    ];
    let others = [Method::GET, Method::PUT, Method::OPTIONS].map(|method| (method, "/v3/watch"));
    for (method, path) in posts.map(|path| (Method::POST, path)).into_iter().chain(others) {
        let responses = send(pair, method.clone(), path, "1H", "").await;
        pair.compare(path, method.as_str(), responses);
    }
    for body in [r#"{"ID":1}{"ID":9007199254740993.0}"#, r#"{"ID":1} x {"ID":2}"#] {
        let responses = send(pair, Method::POST, "/v3/lease/keepalive", "1H", body).await;
        pair.compare("lease/keepalive", body, responses);
    }
}

fn watch_all() -> Value {
    json!({"create_request": {"key": "AA==", "range_end": "AA==", "prev_kv": true}})
}

/// The TTL is raised to the minimum, and one watch response reports all deletions.
async fn expiry(pair: &mut Pair) {
    pair.call("lease/grant", json!({"ID": 1, "TTL": -1})).await;
    for key in ["c", "a", "b"] {
        pair.call("kv/put", json!({"key": base64(key), "lease": 1})).await;
    }
    let mut watch = pair.open("watch", watch_all());
    pair.next(&mut watch).await;
    pair.next(&mut watch).await;
}

/// The lock passes on in order after an unlock or a revocation, and skips a waiter that lost its lease.
async fn contended_lock(pair: &mut Pair) {
    let mut watch = pair.open("watch", watch_all());
    pair.next(&mut watch).await;
    let mut waiters = Vec::new();
    for lease in [14, 13, 12, 11] {
        pair.call("lease/grant", json!({"ID": lease, "TTL": 600})).await;
        waiters.push(pair.open("lock/lock", json!({"name": base64("lock"), "lease": lease})));
        pair.next(&mut watch).await;
    }
    let [_, first] = pair.next(&mut waiters[0]).await;
    pair.call("lock/unlock", json!({"key": first["key"]})).await;
    pair.next(&mut waiters[1]).await;
    revoke(pair, [12, 13]).await;
    pair.next(&mut waiters[2]).await;
    pair.next(&mut waiters[3]).await;
    revoke(pair, [11, 14]).await;
}

async fn contended_election(pair: &mut Pair) {
    let name = base64("election");
    let mut watch = pair.open("watch", watch_all());
    pair.next(&mut watch).await;
    let mut candidates = Vec::new();
    for lease in [22, 21] {
        pair.call("lease/grant", json!({"ID": lease, "TTL": 600})).await;
        candidates.push(
            pair.open("election/campaign", json!({"name": name, "lease": lease, "value": base64([lease])})),
        );
        pair.next(&mut watch).await;
    }
    let mut observer = pair.open("election/observe", json!({"name": name}));
    for candidate in &mut candidates {
        let [_, elected] = pair.next(candidate).await;
        pair.next(&mut observer).await;
        let proclamation = json!({"leader": elected["leader"], "value": base64("new")});
        pair.call("election/proclaim", proclamation.clone()).await;
        pair.next(&mut observer).await;
        pair.call("election/resign", json!({"leader": elected["leader"]})).await;
        pair.call("election/proclaim", proclamation).await;
        pair.call("election/leader", json!({"name": name})).await;
    }
    revoke(pair, [21, 22]).await;
}

async fn revoke(pair: &mut Pair, leases: [i64; 2]) {
    for lease in leases {
        pair.call("lease/revoke", json!({"ID": lease})).await;
    }
}
