//! Compares leases, auth, locks, elections and the JSON gateway.
//!
//! A request is written once as JSON and sent to both servers over gRPC, HTTP or WebSocket.

mod random;
mod scripted;
mod transport;

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::StreamExt;
use serde_json::{Value, json};

use self::transport::{Endpoint, Messages, Transport};
use crate::cluster::Cluster;

/// Later differences are mostly consequences of the first ones.
const DIFFERENCES_MAX: usize = 20;

/// Returns a summary of what was compared.
pub(crate) async fn run(clusters: [Cluster; 2], seed: u64, duration: Duration) -> Result<String> {
    let mut pair = Pair {
        endpoints: clusters.each_ref().map(Endpoint::new),
        transport: Transport::Http,
        user: "",
        compared: 0,
        errors: 0,
        differences: Vec::new(),
    };
    scripted::run(&mut pair).await;
    random::run(&mut pair, seed, duration).await;
    ensure!(pair.differences.is_empty(), "seed {seed}:\n{}", pair.differences.join("\n"));
    Ok(format!("{} equal responses, of which {} are errors", pair.compared, pair.errors))
}

/// Kvorum and etcd, in that order.
struct Pair {
    endpoints: [Endpoint; 2],
    transport: Transport,
    /// Calls carry this user's latest token, if there is one.
    user: &'static str,
    compared: usize,
    errors: usize,
    differences: Vec<String>,
}

/// A call that is in progress on both servers.
struct OpenCall {
    path: String,
    request: Value,
    messages: [Messages; 2],
}

impl Pair {
    /// Starts a call without waiting for a response. `path` is relative to `/v3/`.
    fn open(&self, path: &str, request: Value) -> OpenCall {
        let messages = self
            .endpoints
            .each_ref()
            .map(|endpoint| endpoint.open(self.transport, self.user, path, &request));
        OpenCall { path: path.to_owned(), request, messages }
    }

    /// Compares and returns the next message of a call.
    async fn next(&mut self, call: &mut OpenCall) -> [Value; 2] {
        let messages = [call.messages[0].next().await, call.messages[1].next().await];
        let messages = messages.map(|message| message.unwrap_or(json!({"body": {"ended": true}})));
        self.compare(&call.path, &call.request.to_string(), messages.clone());
        messages.map(|mut message| message["body"].take())
    }

    /// Compares the first response to a request, and returns etcd's.
    async fn call(&mut self, path: &str, request: Value) -> Value {
        let mut call = self.open(path, request);
        let [_, expected] = self.next(&mut call).await;
        expected
    }

    async fn authenticate(&mut self, user: &'static str, password: &str) {
        let mut call = self.open("auth/authenticate", json!({"name": user, "password": password}));
        let responses = self.next(&mut call).await;
        for (endpoint, response) in self.endpoints.iter_mut().zip(responses) {
            endpoint.tokens.extend(response["token"].as_str().map(|token| (user, token.to_owned())));
        }
    }

    fn compare(&mut self, path: &str, request: &str, mut messages: [Value; 2]) {
        if is_denied_before_validation(&messages) {
            return;
        }
        self.compared += 1;
        self.errors += usize::from(messages[1]["body"]["code"].is_number());
        let [actual, expected] = [0, 1].map(|side| {
            mask_unspecified(path, &mut messages[side]["body"]);
            crate::answers::normalised(&messages[side].to_string(), &self.endpoints[side].names)
        });
        if actual != expected {
            let (number, transport, user) = (self.compared, self.transport, self.user);
            self.differences.push(format!(
                "#{number} {transport:?} {path} as {user:?}: {request}\n  kvorum: {actual}\n  etcd:   {expected}"
            ));
        }
    }
}

/// Kvorum authorizes a request before it validates it, and etcd does the reverse. Both reject the request.
fn is_denied_before_validation([kvorum, etcd]: &[Value; 2]) -> bool {
    const DENIED: &[&str] = &["permission denied", "user name is empty", "invalid auth token"];
    const INVALID: &[&str] = &[
        "key is not provided",
        "value is provided",
        "lease is provided",
        "duplicate key given in txn request",
        "field must be provided",
    ];
    let fails_with = |message: &Value, endings: &[&str]| {
        message["body"]["message"]
            .as_str()
            .is_some_and(|text| endings.iter().any(|ending| text.ends_with(ending)))
    };
    fails_with(kvorum, DENIED) && fails_with(etcd, INVALID)
}

/// Removes what depends on chance, the clock or the storage engine.
fn mask_unspecified(path: &str, body: &mut Value) {
    for (name, value) in body.as_object_mut().into_iter().flatten() {
        match (path, name.as_str(), value) {
            (_, "keys" | "leases", Value::Array(items)) => items.sort_by_key(Value::to_string),
            (_, "TTL", value) if path.ends_with("timetolive") && *value != "-1" => *value = json!("any"),
            (_, "token" | "dbSize" | "dbSizeInUse" | "raftIndex" | "raftAppliedIndex", value)
            | ("maintenance/hash", "hash", value) => *value = json!("any"),
            _ => {}
        }
    }
}
