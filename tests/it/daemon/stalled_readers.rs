//! A client that stops reading harms only itself, on every protocol. All clients here share one account.

use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt, StreamExt, stream};
use http::Request;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use kvorum::proto::etcdserverpb::{self as pb, kv_client::KvClient, watch_client::WatchClient};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::gateway::{Gateway, WebSocket, base64, lines};
use kvorum_testkit::load::put;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use pb::watch_request::RequestUnion;
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio_tungstenite::MaybeTlsStream;
use tokio_tungstenite::tungstenite::Message;
use tonic::Streaming;
use tonic::transport::Channel;

use super::single;
use crate::prefix_request;

const LIMIT: Duration = Duration::from_secs(150);
const KEYS: usize = 8;
const VALUE_BYTES: usize = 1_000_000;
const RANGE: &str = "/v3/kv/range";
const WATCH: &str = "/v3/watch";

/// A member on which one revision has deleted all keys, so that a range before it and its event are equally large.
struct Deletion {
    member: Member,
    revision: i64,
}

impl Deletion {
    async fn start(ctx: &TestContext, memory_bytes: i64) -> Deletion {
        let mut member = single(ctx, &[&format!("--kvorum-memory-limit-bytes={memory_bytes}")]);
        member.start();
        member.ready().await;
        for index in 0..KEYS {
            put(member.client(), &format!("k{index}"), &"v".repeat(VALUE_BYTES)).await;
        }
        let request = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
        let mut kv = KvClient::new(channel(&member).await);
        let revision = kv.delete_range(request).await.unwrap().into_inner().header.unwrap().revision;
        Deletion { member, revision }
    }

    fn grpc_range(&self) -> pb::RangeRequest {
        pb::RangeRequest { revision: self.revision - 1, ..prefix_request("k") }
    }

    async fn grpc_watch(&self) -> Streaming<pb::WatchResponse> {
        let create = pb::WatchCreateRequest {
            key: "k".into(),
            range_end: "l".into(),
            start_revision: self.revision,
            prev_kv: true,
            ..Default::default()
        };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut client = WatchClient::new(channel(&self.member).await).max_decoding_message_size(usize::MAX);
        client.watch(stream::iter([request])).await.unwrap().into_inner()
    }

    fn json_request(&self, path: &str) -> Value {
        let key = base64("k");
        let end = base64("l");
        if path == RANGE {
            return json!({"key": key, "range_end": end, "revision": self.revision - 1});
        }
        json!({"create_request": {"key": key, "range_end": end, "start_revision": self.revision, "prev_kv": true}})
    }

    /// Sends a request on a connection of its own.
    async fn post(&self, is_http2: bool, path: &str, request: &Value) -> Incoming {
        let client = Client::builder(TokioExecutor::new()).http2_only(is_http2).build_http::<Full<Bytes>>();
        let url = format!("{}{path}", self.member.client_url);
        let request = Request::post(url).body(Full::from(request.to_string())).unwrap();
        client.request(request).await.unwrap().into_body()
    }

    async fn websocket(&self, path: &str, request: &Value) -> WebSocket {
        let mut socket = Gateway::new(&self.member.client_url).websocket(path).await;
        socket.send(Message::text(request.to_string())).await.unwrap();
        socket
    }

    /// Returns the frames in which the large message arrives.
    async fn read_websocket(&self, path: &str) -> Vec<Vec<u8>> {
        let mut socket = self.websocket(path, &self.json_request(path)).await;
        if path == WATCH {
            read_frames(&mut socket).await;
        }
        read_frames(&mut socket).await
    }

    fn assert_has_all_values(&self, message: &[u8]) {
        let text = str::from_utf8(message).unwrap();
        serde_json::from_str::<Value>(text).unwrap();
        let value = base64("v".repeat(VALUE_BYTES));
        assert_eq!(text.split('"').filter(|part| *part == value).count(), KEYS, "{text:.300}");
    }
}

async fn channel(member: &Member) -> Channel {
    let endpoint = Channel::from_shared(member.client_url.clone()).unwrap();
    endpoint.initial_stream_window_size(128 << 10).connect().await.unwrap()
}

/// Returns the frames of the next message, which tungstenite would join.
async fn read_frames(socket: &mut WebSocket) -> Vec<Vec<u8>> {
    let connection = socket.get_mut();
    let mut frames = Vec::new();
    loop {
        let is_final = connection.read_u8().await.unwrap() & 0x80 != 0;
        let length = match connection.read_u8().await.unwrap() {
            126 => usize::from(connection.read_u16().await.unwrap()),
            127 => connection.read_u64().await.unwrap() as usize,
            length => usize::from(length),
        };
        let mut payload = vec![0_u8; length];
        connection.read_exact(&mut payload).await.unwrap();
        frames.push(payload);
        if is_final {
            return frames;
        }
    }
}

/// What the gateway's budget means for the large message.
#[derive(PartialEq)]
enum Budget {
    Unlimited,
    /// The message fits, but the stalled clients use up the budget.
    Contended,
    TooSmall,
}

async fn check_beside_stalled_clients(ctx: &TestContext, memory_bytes: i64, budget: Budget) {
    let deletion = Deletion::start(ctx, memory_bytes).await;
    let member = &deletion.member;
    let mut stalled_ranges = Vec::new();
    let mut stalled_watches = Vec::new();
    let mut stalled_bodies = Vec::new();
    let mut stalled_sockets = Vec::new();
    for _ in 0..3 {
        let mut kv = KvClient::new(channel(member).await);
        stalled_ranges.push(kv.range_stream(deletion.grpc_range()).await.unwrap());
        stalled_watches.push(deletion.grpc_watch().await);
        for path in [RANGE, WATCH] {
            let request = deletion.json_request(path);
            for is_http2 in [false, true] {
                stalled_bodies.push(deletion.post(is_http2, path, &request).await);
            }
            stalled_sockets.push(deletion.websocket(path, &request).await);
        }
    }

    let mut kv = KvClient::new(channel(member).await).max_decoding_message_size(usize::MAX);
    assert_eq!(kv.range(deletion.grpc_range()).await.unwrap().into_inner().kvs.len(), KEYS);
    let mut watch = deletion.grpc_watch().await;
    assert!(watch.message().await.unwrap().unwrap().created);
    assert_eq!(watch.message().await.unwrap().unwrap().events.len(), KEYS);
    for path in [RANGE, WATCH] {
        for is_http2 in [false, true] {
            let body = deletion.post(is_http2, path, &deletion.json_request(path)).await;
            let message = lines(body).skip(usize::from(path == WATCH)).next().await.unwrap();
            deletion.assert_has_all_values(message.as_bytes());
        }
        deletion.assert_has_all_values(&deletion.read_websocket(path).await.concat());
        // On a slow machine, a message may be split before the stalled clients have been closed.
        until("the expected number of frames", WAIT_TIMEOUT, async || {
            let frames = deletion.read_websocket(path).await.len();
            holds((frames > 1) == (budget == Budget::TooSmall), "another number")
        })
        .await;
    }
    let has_closed = member.log_text().contains("closed a JSON client that has stopped reading");
    assert!(!has_closed || budget == Budget::Contended, "a client was closed although it blocked no other");
}

#[test]
fn stalled_clients_block_no_message_of_8_mb_without_a_memory_limit() {
    kvorum_test(LIMIT, async |ctx| check_beside_stalled_clients(ctx, -1, Budget::Unlimited).await);
}

#[test]
fn stalled_clients_block_no_message_of_8_mb_that_fits_the_budget() {
    kvorum_test(LIMIT, async |ctx| check_beside_stalled_clients(ctx, 1 << 30, Budget::Contended).await);
}

#[test]
fn stalled_clients_block_no_message_of_8_mb_that_exceeds_the_budget() {
    kvorum_test(LIMIT, async |ctx| check_beside_stalled_clients(ctx, 128 << 20, Budget::TooSmall).await);
}

/// A transaction's response is built in memory, so each stalled client holds a part of the budget until it is evicted.
#[test]
fn a_backlog_of_stalled_clients_does_not_go_before_a_later_one() {
    kvorum_test(LIMIT, async |ctx| {
        const STALLED: usize = 100;
        let deletion = Deletion::start(ctx, 256 << 20).await;
        let txn = json!({"success": [{"request_range": deletion.json_request(RANGE)}]});
        let mut stalled = Vec::new();
        for _ in 0..STALLED {
            stalled.push(deletion.websocket("/v3/kv/txn", &txn).await);
        }
        let message = lines(deletion.post(false, "/v3/kv/txn", &txn).await).next().await.unwrap();
        deletion.assert_has_all_values(message.as_bytes());

        let mut served = 0;
        for socket in &stalled {
            let MaybeTlsStream::Plain(connection) = socket.get_ref() else { panic!("the member has no TLS") };
            served += usize::from(connection.try_read(&mut [0]).is_ok());
        }
        assert!(served < STALLED / 2, "{served} stalled clients went first");
    });
}
