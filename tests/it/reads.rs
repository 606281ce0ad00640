//! Large responses under a memory limit, and several API threads.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use futures::{SinkExt, StreamExt, stream};
use http::Method;
use http_body_util::BodyExt;
use kvorum::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use kvorum::proto::etcdserverpb::{
    self as pb, kv_client::KvClient, request_op::Request, watch_client::WatchClient,
};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::gateway::{Gateway, WebSocket, base64, lines};
use kvorum_testkit::history;
use kvorum_testkit::load::{Load, PREFIX, events};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::status_field;
use kvorum_testkit::wait::WAIT_TIMEOUT;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use serde_json::json;
use tokio_tungstenite::{MaybeTlsStream, tungstenite};
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use crate::prefix_request;

const LIMIT: Duration = Duration::from_secs(90);
const KEYS: usize = 40;

/// Values are empty, share a frame, or take many frames. Together they have 10 MB.
fn value(index: usize) -> Bytes {
    vec![u8::MAX - index as u8; [1_000_000, 0, 100, 20_000][index % 4]].into()
}

/// The small window makes an unread stream stall at once.
async fn connect(member: &Member) -> Channel {
    let endpoint = Channel::from_shared(member.client_url.clone()).unwrap();
    endpoint.initial_stream_window_size(128 << 10).connect().await.unwrap()
}

async fn kv_client(member: &Member) -> KvClient<Channel> {
    KvClient::new(connect(member).await).max_decoding_message_size(usize::MAX)
}

async fn start_filled(ctx: &TestContext, memory_bytes: i64) -> (Member, KvClient<Channel>) {
    let flags = vec![format!("--kvorum-memory-limit-bytes={memory_bytes}")];
    let member = Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() })
        .await
        .members
        .remove(0);
    let mut kv = kv_client(&member).await;
    for index in 0..KEYS {
        kv.put(pb::PutRequest {
            key: format!("k{index:02}").into(),
            value: value(index),
            ..Default::default()
        })
        .await
        .unwrap();
    }
    (member, kv)
}

async fn watch_with_prev_kv(
    member: &Member,
    start_revision: i64,
    fragment: bool,
) -> Streaming<pb::WatchResponse> {
    let pb::RangeRequest { key, range_end, .. } = prefix_request("k");
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        fragment,
        prev_kv: true,
        ..Default::default()
    };
    let request =
        pb::WatchRequest { request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)) };
    let mut client = WatchClient::new(connect(member).await).max_decoding_message_size(usize::MAX);
    let mut responses = client.watch(stream::iter([request])).await.unwrap().into_inner();
    assert!(responses.message().await.unwrap().unwrap().created);
    responses
}

fn delete_all(prev_kv: bool) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv }
}

fn txn(requests: impl IntoIterator<Item = Request>) -> pb::TxnRequest {
    let success = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
    pb::TxnRequest { success, ..Default::default() }
}

fn sorted(prefix: &str, target: SortTarget, order: SortOrder) -> pb::RangeRequest {
    pb::RangeRequest { sort_target: target.into(), sort_order: order.into(), ..prefix_request(prefix) }
}

fn peak_memory_mib(member: &Member) -> u64 {
    status_field(member.process().pid().into(), "VmHWM").unwrap() >> 10
}

#[test]
fn stalled_readers_take_little_memory_block_nobody_and_lose_nothing() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, mut kv) = start_filled(ctx, 128 << 20).await;
        let before = peak_memory_mib(&member);
        let (mut ranges, mut watches) = (Vec::new(), Vec::new());
        for index in 0..20 {
            let request = sorted("k", SortTarget::Mod, SortOrder::None);
            ranges.push(kv_client(&member).await.range_stream(request).await.unwrap().into_inner());
            watches.push(watch_with_prev_kv(&member, 0, index == 1).await);
        }
        let responses =
            join_all((0..8).map(async |_| kv.clone().range(prefix_request("k")).await.unwrap().into_inner()))
                .await;
        let expected = &responses[0];
        assert!(expected.kvs.iter().map(|kv| kv.value.clone()).eq((0..KEYS).map(value)));
        assert!(responses.iter().all(|response| response == expected));

        let revision =
            kv.delete_range(delete_all(false)).await.unwrap().into_inner().header.unwrap().revision;
        watches.insert(2, watch_with_prev_kv(&member, revision, false).await);
        for (watch, is_fragmented) in watches.iter_mut().zip([false, true, false]) {
            let mut previous = Vec::new();
            while previous.len() < KEYS {
                let response = watch.message().await.unwrap().unwrap();
                assert_eq!(response.encoded_len() < 2 << 20, is_fragmented);
                previous.extend(response.events.into_iter().map(|event| event.prev_kv.unwrap()));
                assert_eq!(response.fragment, previous.len() < KEYS);
            }
            assert!(previous == expected.kvs);
        }

        kv.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
        assert!(ranges[0].message().await.unwrap().unwrap().range_response.as_ref() == Some(expected));
        let growth = peak_memory_mib(&member).saturating_sub(before);
        assert!(growth < 100, "490 MB of responses took {growth} MiB");
    });
}

#[test]
fn a_response_that_cannot_stream_is_refused_only_if_it_cannot_fit() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, mut kv) = start_filled(ctx, 128 << 20).await;
        let read = |prefix| Request::RequestRange(prefix_request(prefix));
        for error in [
            kv.range(sorted("k", SortTarget::Value, SortOrder::Ascend)).await.err(),
            kv.txn(txn([read("k")])).await.err(),
            kv.txn(txn(vec![read("k00"); 20])).await.err(),
            kv.txn(txn([read("k"), Request::RequestDeleteRange(delete_all(false))])).await.err(),
            kv.txn(txn([Request::RequestDeleteRange(delete_all(true))])).await.err(),
        ] {
            let error = error.expect("the request is refused");
            assert_eq!(error.code(), Code::ResourceExhausted);
            assert!(error.message().contains("memory limit allows 12 MiB"), "{error}");
        }
        let page = kv.range(pb::RangeRequest { limit: 2, ..prefix_request("k") }).await.unwrap().into_inner();
        assert_eq!((page.kvs.len(), page.count, page.more), (2, KEYS as i64, true));

        // Each of these fits, but not all at once.
        join_all((0..4).map(async |_| {
            assert!(kv.clone().txn(txn([read("k0")])).await.unwrap().get_ref().encoded_len() > 3_000_000);
            let kvs = kv
                .clone()
                .range(sorted("k0", SortTarget::Value, SortOrder::Ascend))
                .await
                .unwrap()
                .into_inner()
                .kvs;
            assert!(kvs.len() == 10 && kvs.is_sorted_by_key(|kv| kv.value.clone()));
        }))
        .await;
    });
}

/// Returns the JSON of a response, as a converter of whole messages prints it.
fn to_json(name: &str, response: &impl Message) -> String {
    let pool = DescriptorPool::decode(kvorum_proto::DESCRIPTORS).unwrap();
    let mut message = DynamicMessage::new(pool.get_message_by_name(&format!("etcdserverpb.{name}")).unwrap());
    message.transcode_from(response).unwrap();
    let mut printer = serde_json::Serializer::new(Vec::new());
    message
        .serialize_with_options(&mut printer, &SerializeOptions::new().use_proto_field_name(true))
        .unwrap();
    String::from_utf8(printer.into_inner()).unwrap()
}

fn json_prefix(prefix: &str) -> serde_json::Value {
    let request = prefix_request(prefix);
    json!({"key": base64(request.key), "range_end": base64(request.range_end), "prev_kv": true})
}

async fn open_websocket(gateway: &Gateway, path: &str, request: impl ToString) -> WebSocket {
    let mut socket = gateway.websocket(path).await;
    socket.send(tungstenite::Message::text(request.to_string())).await.unwrap();
    socket
}

async fn next_text(socket: &mut WebSocket) -> String {
    socket.next().await.unwrap().unwrap().to_string()
}

#[test]
fn the_gateway_streams_every_response_that_grpc_serves_under_a_memory_limit() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, mut kv) = start_filled(ctx, 128 << 20).await;
        let gateway = Gateway::new(&member.client_url);
        let post = async |path, request| lines(gateway.send(Method::POST, path, request).await.into_body());
        let before = peak_memory_mib(&member);
        let mut stalled = Vec::new();
        for _ in 0..30 {
            stalled.push(gateway.send(Method::POST, "/v3/kv/range", json_prefix("k")).await.into_body());
        }
        let range = kv.range(prefix_request("k")).await.unwrap().into_inner();
        let expected = to_json("RangeResponse", &range);
        let mut socket = open_websocket(&gateway, "/v3/kv/range", json_prefix("k")).await;
        assert!(next_text(&mut socket).await == expected);
        assert!(stalled.remove(0).collect().await.unwrap().to_bytes() == expected);
        let growth = peak_memory_mib(&member).saturating_sub(before);
        assert!(growth < 100, "420 MB of responses took {growth} MiB");
        drop(stalled);

        let nested = txn([Request::RequestTxn(txn([Request::RequestRange(prefix_request("k0"))]))]);
        let expected = to_json("TxnResponse", kv.txn(nested).await.unwrap().get_ref());
        let request =
            json!({"success": [{"request_txn": {"success": [{"request_range": json_prefix("k0")}]}}]});
        assert!(post("/v3/kv/txn", request).await.collect::<String>().await == expected);

        let create = json!({"create_request": json_prefix("k")});
        let mut grpc_watch = watch_with_prev_kv(&member, 0, false).await;
        let mut http_watch = post("/v3/watch", create.clone()).await;
        let mut socket = open_websocket(&gateway, "/v3/watch", create).await;
        assert_eq!(http_watch.next().await.unwrap(), next_text(&mut socket).await + "\n");
        let deleted: String = post("/v3/kv/deleterange", json_prefix("k0")).await.collect().await;
        let header = kv.range(prefix_request("k0")).await.unwrap().into_inner().header;
        let expected = pb::DeleteRangeResponse { header, deleted: 10, prev_kvs: range.kvs[..10].to_vec() };
        assert!(deleted == to_json("DeleteRangeResponse", &expected));
        // The events of the first delete fit the gateway's budget, and those of the second do not.
        kv.delete_range(delete_all(false)).await.unwrap();
        let mut events = Vec::new();
        while events.len() < KEYS {
            let response = grpc_watch.message().await.unwrap().unwrap();
            let message: serde_json::Value =
                serde_json::from_str(&to_json("WatchResponse", &response)).unwrap();
            events.extend(message["events"].as_array().unwrap().clone());
        }
        let socket_watch =
            stream::unfold(socket, async |mut socket| Some((next_text(&mut socket).await, socket)));
        for mut watch in [http_watch, socket_watch.boxed()] {
            let mut received = Vec::new();
            while received.len() < KEYS {
                let message: serde_json::Value = serde_json::from_str(&watch.next().await.unwrap()).unwrap();
                received.extend(message["result"]["events"].as_array().unwrap().clone());
            }
            assert!(received == events);
        }
    });
}

#[test]
fn a_json_response_that_fails_midway_is_aborted() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, _kv) = start_filled(ctx, 128 << 20).await;
        let history =
            json!({"create_request": {"key": base64("k"), "range_end": base64("l"), "start_revision": 1}});
        // The deadline passes while the client does not read. If it passes before the first byte, try a later one.
        for seconds in [1, 4, 16] {
            let gateway =
                Gateway::new(&member.client_url).with_header("grpc-timeout", &format!("{seconds}S"));
            let range = gateway.send(Method::POST, "/v3/kv/range", json_prefix("k")).await;
            let watch = gateway.send(Method::POST, "/v3/watch", &history).await;
            let mut socket = open_websocket(&gateway, "/v3/kv/range", json_prefix("k")).await;
            let MaybeTlsStream::Plain(connection) = socket.get_ref() else { panic!("the member has no TLS") };
            connection.peek(&mut [0]).await.unwrap();
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            let message = socket.next().await.unwrap().unwrap();
            if range.status() == 504 || message.to_string().starts_with(r#"{"code":4,"#) {
                continue;
            }
            assert!(range.into_body().collect().await.is_err(), "a part looks like the whole response");
            let tungstenite::Message::Close(Some(close)) = message else { panic!("{} bytes", message.len()) };
            assert_eq!((u16::from(close.code), &*close.reason), (1011, "the response broke off with code 4"));
            // These messages are whole, so the stream can still report its error.
            let last = lines(watch.into_body()).collect::<Vec<_>>().await.pop().unwrap();
            assert!(last.starts_with(r#"{"error":{"code":4,"#), "{last:.300}");
            return;
        }
        panic!("no response began before its deadline");
    });
}

#[test]
fn nothing_is_refused_without_a_memory_limit() {
    kvorum_test(LIMIT, async |ctx| {
        let (_member, mut kv) = start_filled(ctx, -1).await;
        let deleted = kv.txn(txn([Request::RequestDeleteRange(delete_all(true))])).await.unwrap();
        assert!(deleted.get_ref().encoded_len() > 10_000_000);
    });
}

#[test]
fn a_delete_streams_its_previous_values_across_a_compaction() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, mut kv) = start_filled(ctx, 128 << 20).await;
        let before = kv.range(prefix_request("k")).await.unwrap().into_inner();
        let gateway = Gateway::new(&member.client_url);
        let stalled = gateway.send(Method::POST, "/v3/kv/deleterange", json_prefix("k")).await.into_body();

        let header = kv.range(prefix_request("k")).await.unwrap().into_inner().header;
        let revision = header.unwrap().revision;
        kv.compact(pb::CompactionRequest { revision, physical: true }).await.unwrap();
        member.client().defragment().await.unwrap();

        let expected = pb::DeleteRangeResponse { header, deleted: KEYS as i64, prev_kvs: before.kvs };
        assert!(stalled.collect().await.unwrap().to_bytes() == to_json("DeleteRangeResponse", &expected));
    });
}

#[test]
fn a_stalled_delete_keeps_its_response_while_others_wait_for_memory() {
    kvorum_test(LIMIT, async |ctx| {
        let (member, kv) = start_filled(ctx, 128 << 20).await;
        // Their plan is too large to go uncounted.
        for batch in 0..50 {
            let put = |index| {
                let key = format!("m{batch}/{index}").into();
                Request::RequestPut(pb::PutRequest { key, value: vec![7; 2000].into(), ..Default::default() })
            };
            kv.clone().txn(txn((0..100).map(put))).await.unwrap();
        }
        let gateway = Gateway::new(&member.client_url);
        let stalled = gateway.send(Method::POST, "/v3/kv/deleterange", json_prefix("m")).await.into_body();

        // Two reads fit the budget, and the third waits until the first is evicted. The delete has stalled for longer.
        let read = json!({"success": [{"request_range": {"key": base64("k0"), "range_end": base64("k2")}}]});
        let evicted = gateway.send(Method::POST, "/v3/kv/txn", &read).await.into_body();
        let _second = gateway.send(Method::POST, "/v3/kv/txn", &read).await;
        assert_eq!(gateway.send(Method::POST, "/v3/kv/txn", &read).await.status(), 200);
        assert!(evicted.collect().await.is_err());

        let response: serde_json::Value =
            serde_json::from_slice(&stalled.collect().await.unwrap().to_bytes()).unwrap();
        assert_eq!(response["prev_kvs"].as_array().unwrap().len(), 5000);
    });
}

#[test]
fn several_api_threads_keep_the_history_consistent_across_a_graceful_restart() {
    kvorum_test(LIMIT, async |ctx| {
        const END: &str = "load/~end";
        let flags = vec!["--kvorum-api-threads=4".to_owned()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::steady() }).await;
        let tasks = std::fs::read_dir(format!("/proc/{}/task", cluster.members[0].process().pid())).unwrap();
        let names = tasks.filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok());
        assert!(names.filter(|name| name.trim() == "api").count() >= 4);

        let client = cluster.client();
        let watcher = tokio::spawn(async move { events(&client, PREFIX, 1, |event| event.key == END).await });
        let load = Load::start(&cluster, 8);
        load.wait_for_writes(100, WAIT_TIMEOUT).await;
        let leader = cluster.leadership().await.leader;
        cluster.members[leader].stop().await;
        assert!(!cluster.members[leader].log_text().contains("did not finish in time"));
        cluster.start().await;
        load.wait_for_writes(100, WAIT_TIMEOUT).await;

        let calls = load.stop().await;
        cluster.put(END, "end").await;
        let seen = watcher.await.unwrap();
        history::check_order(&seen).unwrap_or_else(|error| panic!("{error}"));
        history::check(&calls, &seen[..seen.len() - 1]).unwrap_or_else(|error| panic!("{error}"));
    });
}
