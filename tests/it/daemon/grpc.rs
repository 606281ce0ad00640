//! gRPC features that few clients use, and clients that cancel many calls.

use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use kvorum::proto::etcdserverpb::{self as pb, kv_client::KvClient, request_op::Request};
use kvorum_proto::health::health_check_response::ServingStatus;
use kvorum_proto::health::health_client::HealthClient;
use kvorum_proto::health::{HealthCheckRequest, HealthListResponse};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{kvorum_test, server_test};
use kvorum_testkit::load::{put, put_request, text, watch_request};
use kvorum_testkit::member::Member;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tonic::Code;

use super::{LIMIT, single};
use crate::discovery::call;
use crate::{prefix_request, range_request};

const PUT: &str = "/etcdserverpb.KV/Put";
const GRPC: &str = "content-type: application/grpc";

async fn pipe(command: &mut Command, input: &[u8]) -> std::process::Output {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().expect("the program is installed");
    child.stdin.take().unwrap().write_all(input).await.unwrap();
    child.wait_with_output().await.unwrap()
}

/// Sends one message over plain HTTP/2. Returns the headers and trailers, and the body.
async fn send(member: &Member, path: &str, headers: &[&str], message: &[u8]) -> (String, Vec<u8>) {
    let is_compressed = headers.iter().any(|header| header.starts_with("grpc-encoding"));
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    let body = Bytes::from([&[u8::from(is_compressed)][..], &length, message].concat());
    let mut request = http::Request::post(format!("{}{path}", member.client_url));
    for (name, value) in headers.iter().map(|header| header.split_once(": ").unwrap()) {
        request = request.header(name, value);
    }
    let client = Client::builder(TokioExecutor::new()).http2_only(true).build_http();
    let (head, body) = client.request(request.body(Full::new(body)).unwrap()).await.unwrap().into_parts();
    let body = body.collect().await.unwrap();
    let fields = head.headers.iter().chain(body.trailers().into_iter().flatten());
    let lines: Vec<_> = fields.map(|(name, value)| format!("{name}: {}", text(value.as_bytes()))).collect();
    (format!("HTTP/2 {}\n{}", head.status, lines.join("\n")), body.to_bytes().to_vec())
}

#[test]
fn gzip_requests_are_served_up_to_the_size_limit() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        member.start();
        member.ready().await;
        let gzip = async |size| {
            pipe(&mut Command::new("gzip"), &put_request("key", &"a".repeat(size)).encode_to_vec())
                .await
                .stdout
        };
        for (encoding, message, expected) in [
            ("gzip", gzip(5000).await, "grpc-status: 0"),
            ("gzip", gzip(3 << 20).await, "grpc-status: 8"),
            ("gzip", b"not gzip".to_vec(), "grpc-status: 13"),
            ("gzip", gzip(3 << 20).await, "after%20decompression%20larger%20than%20max%202097152"),
            ("gzip", b"not gzip".to_vec(), "failed%20to%20decompress"),
            ("zstd", gzip(1).await, "Decompressor%20is%20not%20installed"),
            ("zstd", gzip(1).await, "grpc-accept-encoding: gzip"),
        ] {
            let (headers, _) =
                send(&member, PUT, &[GRPC, &format!("grpc-encoding: {encoding}")], &message).await;
            assert!(headers.contains(expected), "expected {expected}: {headers}");
        }
        let stored = member.client().range(&range_request("key")).await.unwrap();
        assert_eq!(stored.kvs[0].value, "a".repeat(5000));
    });
}

#[test]
fn large_metadata_and_health_list_are_served_with_unlimited_streams() {
    server_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &["--max-concurrent-streams=0"]);
        member.start();
        member.ready().await;
        let mut health = HealthClient::connect(member.client_url.clone()).await.unwrap();
        for size in [20_000, 100_000] {
            let mut request = tonic::Request::new(HealthCheckRequest::default());
            request.metadata_mut().insert("baggage", "x".repeat(size).parse().unwrap());
            assert_eq!(health.check(request).await.unwrap().get_ref().status(), ServingStatus::Serving);
        }
        let (headers, body) = send(&member, "/grpc.health.v1.Health/List", &[GRPC], &[]).await;
        let list = HealthListResponse::decode(body.get(5..).expect(&headers)).unwrap();
        assert_eq!(list.statuses[""].status(), ServingStatus::Serving);
    });
}

#[test]
fn requests_that_are_not_valid_grpc_write_nothing() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        member.start();
        member.ready().await;
        let message = put_request("key", "value").encode_to_vec();
        for (headers, expected) in [
            (&["content-type: text/plain"][..], "HTTP/2 415"),
            (&[GRPC, "grpc-timeout: soon"], "grpc-status: 13"),
        ] {
            let (headers, _) = send(&member, PUT, headers, &message).await;
            assert!(headers.contains(expected), "expected {expected}: {headers}");
        }
        let form = format!("\0\0\0\0\x0c{}", text(&message));
        assert_eq!(call(super::authority(&member.client_url), "POST", PUT, &form).await.unwrap().0, 404);
        assert_eq!(member.client().range(&range_request("key")).await.unwrap().count, 0);
    });
}

#[test]
fn grpc_timeout_ends_calls_and_streams() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 2, ..ClusterConfig::steady() }).await;
        cluster.members[1].pause();
        let write = put_request("key", "value").encode_to_vec();
        for (path, message) in
            [(PUT, &write[..]), ("/etcdserverpb.Watch/Watch", &[]), ("/grpc.health.v1.Health/Watch", &[])]
        {
            let (headers, _) = send(&cluster.members[0], path, &[GRPC, "grpc-timeout: 200m"], message).await;
            assert!(headers.contains("grpc-status: 4"), "{path}: {headers}");
        }
    });
}

#[test]
fn cancelled_calls_do_not_break_their_connection() {
    server_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        member.start();
        member.ready().await;
        let mut watch = member.client().watch(watch_request("key", 0)).await.unwrap();
        assert!(watch.next().await.unwrap().unwrap().created);

        member.pause();
        let (hasty, get) =
            (member.client().clone().with_call_timeout(Duration::from_secs(1)), range_request("key"));
        let gets = join_all((0..200).map(|_| hasty.range(&get))).await;
        assert!(gets.iter().filter(|get| get.is_err()).count() > 100);
        // The resets must reach the server's socket before it resumes.
        tokio::time::sleep(Duration::from_millis(300)).await;
        member.resume();

        put(member.client(), "key", "value").await;
        assert_eq!(watch.next().await.unwrap().expect("the watch survives").events.len(), 1);
    });
}

#[test]
fn large_and_malformed_messages_get_etcds_responses_and_are_counted() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        member.start();
        member.ready().await;
        let kv = KvClient::connect(member.client_url.clone()).await.unwrap();
        let (mut kv, value) = (kv.max_decoding_message_size(usize::MAX), "v".repeat(1 << 20));
        for key in ["k1", "k2", "k3", "k4", "k5"] {
            kv.put(put_request(key, &value)).await.unwrap();
        }
        let range = kv.range(prefix_request("k")).await.unwrap().into_inner();
        assert_eq!(range.kvs.iter().filter(|kv| kv.value == value).count(), 5);

        let error = kv.put(put_request("k", &value.repeat(2))).await.unwrap_err();
        assert_eq!(error.code(), Code::ResourceExhausted);
        assert_eq!(error.message(), "grpc: received message larger than max (2097160 vs. 2097152)");
        let (headers, _) = send(&member, PUT, &[GRPC], b"\xff\xff").await;
        assert!(headers.contains("error%20unmarshalling%20request"), "{headers}");
        let nested = (0..51).fold(pb::TxnRequest::default(), |inner, _| {
            let op = pb::RequestOp { request: Some(Request::RequestTxn(inner)) };
            pb::TxnRequest { success: vec![op], ..Default::default() }
        });
        let error = kv.txn(nested).await.unwrap_err();
        assert_eq!(error.code(), Code::InvalidArgument);
        assert!(error.message().ends_with("the limit is 49 levels below the first"), "{error}");

        let (_, metrics) = call(super::authority(&member.client_url), "GET", "/metrics", "").await.unwrap();
        let labels = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}"#;
        for (series, count) in [
            ("started_total{", 7),
            ("msg_received_total{", 7),
            ("msg_sent_total{", 5),
            (r#"handled_total{grpc_code="OK","#, 5),
            (r#"handled_total{grpc_code="ResourceExhausted","#, 1),
            (r#"handled_total{grpc_code="Canceled","#, 0),
        ] {
            assert!(metrics.contains(&format!("grpc_server_{series}{labels} {count}\n")), "{series}");
        }
    });
}

#[test]
fn a_preface_in_two_pieces_is_served_wherever_it_is_cut() {
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    server_test(LIMIT, async |ctx| {
        let cluster = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        let address = super::authority(&cluster.members[0].client_url);
        join_all((1..PREFACE_AND_SETTINGS.len()).map(async |cut| {
            let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
            stream.write_all(&PREFACE_AND_SETTINGS[..cut]).await.unwrap();
            tokio::time::sleep(Duration::from_millis(300)).await;
            stream.write_all(&PREFACE_AND_SETTINGS[cut..]).await.unwrap();
            let frame_type = stream.read_u32().await.unwrap() & 0xff;
            assert_eq!(frame_type, 4, "no SETTINGS frame after a cut at byte {cut}");
        }))
        .await;
    });
}
