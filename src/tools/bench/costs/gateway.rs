//! Rows that call the JSON gateway over HTTP/1.1.

use anyhow::{Context, Result};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use super::keys::{all_keys, check_count};
use super::turn::{Cost, Turn};
use crate::gateway::{Gateway, encode};
use crate::pods::{self, Values};

const CLIENTS: usize = 10;
const KEYS: usize = 100;

pub(super) async fn get(turn: &Turn) -> Result<Cost> {
    turn.fill(KEYS, |key, version| pods::noise(key, version, turn.size), 0).await?;
    let gateway = Gateway::of(turn.member());
    turn.repeat(&[(); CLIENTS], async |(), number: usize| {
        read(&gateway, json!({"key": encode(&pods::key(number % KEYS))}), 1).await
    })
    .await
}

pub(super) async fn put(turn: &Turn) -> Result<Cost> {
    let gateway = Gateway::of(turn.member());
    turn.repeat(&[(); CLIENTS], async |(), number: usize| {
        let value = pods::noise(number, 0, turn.size);
        let request = json!({"key": encode(&pods::key(number % KEYS)), "value": encode(&value)});
        gateway.call("kv/put", request).await.map(drop)
    })
    .await
}

pub(super) async fn range(turn: &Turn, values: Values) -> Result<Cost> {
    turn.fill(turn.size, values, 0).await?;
    let gateway = Gateway::of(turn.member());
    turn.repeat(&[()], async |(), _: usize| read(&gateway, whole_range(), turn.size).await).await
}

/// A request is one gRPC put and its delivery to every watcher, each of which has its own connection.
pub(super) async fn watch(turn: &Turn) -> Result<Cost> {
    let gateway = Gateway::of(turn.member());
    let mut watches = Vec::new();
    for _ in 0..turn.size {
        let mut watch = gateway.send("watch", json!({"create_request": whole_range()})).await?;
        next_result(&mut watch, "created").await?;
        watches.push(watch);
    }
    let watches = Mutex::new(watches);
    turn.repeat(&turn.connect(1).await?, async |client: kvorum_client::Client, number: usize| {
        client.put(&crate::traffic::put(pods::key(0), pods::noise(number, 0, 1000))).await?;
        for watch in &mut *watches.lock().await {
            next_result(watch, "events").await?;
        }
        Ok(())
    })
    .await
}

/// Reads the one line that a watch stream has pending, and fails unless its result has `field`.
async fn next_result(watch: &mut Incoming, field: &str) -> Result<()> {
    let mut line = Vec::new();
    while !line.ends_with(b"\n") {
        let frame = watch.frame().await.context("the watch stream ended")??;
        line.extend_from_slice(&frame.into_data().unwrap_or_default());
    }
    let response: Value = serde_json::from_slice(&line)?;
    response["result"].get(field).map(drop).with_context(|| format!("expected {field:?} in {response}"))
}

fn whole_range() -> Value {
    let range = all_keys();
    json!({"key": encode(&range.key), "range_end": encode(&range.range_end)})
}

async fn read(gateway: &Gateway, request: Value, expected_keys: usize) -> Result<()> {
    let response = gateway.call("kv/range", request).await?;
    check_count(response["kvs"].as_array().map_or(0, Vec::len), expected_keys)
}
