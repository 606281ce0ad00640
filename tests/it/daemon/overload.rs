//! Clients that stall, flood or resume all at once, and the bystanders that must not notice.

use futures::future::join_all;
use kvorum::proto::etcdserverpb::{self as pb, kv_client::KvClient, request_op::Request};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::load::{put, put_request, watch_request};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{HTTP2_PREFACE, LIMIT, authority, http2_frame, http2_headers, single};
use crate::{prefix_request, range_request};

/// Returns the bytes of a connection that requests a range, with the largest flow control windows.
fn raw_range(request: &pb::RangeRequest) -> Vec<u8> {
    let message = [&[0, 0, 0, 0, request.encoded_len() as u8][..], &request.encode_to_vec()].concat();
    [
        HTTP2_PREFACE.to_vec(),
        http2_frame(4, 0, 0, &[0, 4, 0x40, 0, 0, 0]),
        http2_frame(8, 0, 0, &[0x40, 0, 0, 0]),
        http2_frame(1, 4, 1, &http2_headers("POST", "/etcdserverpb.KV/Range")),
        http2_frame(0, 1, 1, &message),
    ]
    .concat()
}

#[test]
fn stalled_readers_are_closed_and_a_client_with_more_calls_is_not() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &["--kvorum-memory-limit-bytes=67108864", "--unsafe-no-fsync"]);
        member.start();
        member.ready().await;
        let client = member.client();
        for number in 0..64 {
            put(client, &format!("large/{number}"), &"v".repeat(16 << 10)).await;
        }
        let mut watches = Vec::new();
        for _ in 0..20 {
            let mut watch = client.watch(watch_request("quiet", 0)).await.unwrap();
            assert!(watch.next().await.unwrap().unwrap().created);
            watches.push(watch);
        }

        // Without the kernel's buffers, these would stay below the threshold.
        let (request, mut stalled) = (raw_range(&prefix_request("large/")), Vec::new());
        for _ in 0..350 {
            let mut stream = TcpStream::connect(authority(&member.client_url)).await.unwrap();
            stream.write_all(&request).await.unwrap();
            stalled.push(stream);
        }
        until("a stalled reader to be reset", WAIT_TIMEOUT, async || {
            holds(stalled.iter().any(|stream| stream.take_error().unwrap().is_some()), "none")
        })
        .await;

        put(client, "quiet", "event").await;
        for watch in &mut watches {
            assert_eq!(watch.next().await.unwrap().expect("the watch survives").events.len(), 1);
        }
    });
}

/// The unit tests of the watch hub count the scans, and those of the scheduler the calls that a probe waits for.
#[test]
fn watchers_that_resume_together_each_get_their_event() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &["--unsafe-no-fsync"]);
        member.start();
        member.ready().await;
        let mut kv = KvClient::connect(member.client_url.clone()).await.unwrap();
        // Three revisions make the prefix too wide for the index.
        for (batch, prefix) in ["quiet"; 3].into_iter().chain(["nodes"; 100]).enumerate() {
            let op = |number| Request::RequestPut(put_request(&format!("{prefix}/{batch}/{number}"), "v"));
            let success = (0..128).map(|number| pb::RequestOp { request: Some(op(number)) }).collect();
            kv.txn(pb::TxnRequest { success, ..Default::default() }).await.unwrap();
        }
        let revision = put(member.client(), "quiet/key", "event").await;
        let resume = async |prefix| {
            let mut watch = member.client().watch(watch_request(prefix, 5)).await.unwrap();
            assert!(watch.next().await.unwrap().unwrap().created);
            let events = watch.next().await.unwrap().unwrap().events;
            events.into_iter().map(|event| event.kv.unwrap().mod_revision).collect::<Vec<_>>()
        };
        let seen = join_all(["quiet/", "quiet/key"].repeat(100).into_iter().map(resume)).await;
        assert_eq!(seen, vec![[revision]; 200]);
    });
}

#[test]
fn clients_cannot_add_time_series_without_limit() {
    kvorum_test(LIMIT, async |ctx| {
        let mut member = single(ctx, &[]);
        member.start();
        member.ready().await;
        let mut kv = KvClient::connect(member.client_url.clone()).await.unwrap();
        let versions =
            ["3.7".to_owned(), "9".repeat(1000)].into_iter().chain((0..100).map(|n| format!("4.{n}")));
        for version in versions.chain(["3.7".to_owned()]) {
            let mut request = tonic::Request::new(range_request("key"));
            request.metadata_mut().insert("client-api-version", version.parse().unwrap());
            kv.range(request).await.unwrap();
        }
        let metrics = member.client().http_get("/metrics").await.unwrap().text();
        let series: Vec<_> = metrics
            .lines()
            .filter_map(|line| line.strip_prefix("etcd_server_client_requests_total"))
            .collect();
        assert!(series.len() == 33 && series.iter().all(|line| line.len() < 100), "{series:?}");
        assert!(series.contains(&r#"{client_api_version="3.7",type="unary"} 2"#), "{series:?}");
    });
}
