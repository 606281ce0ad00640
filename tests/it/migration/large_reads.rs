//! Forwarded reads that are large for the member's memory limit.

use bytes::Bytes;
use futures::future::join_all;
use kvorum::client::Client;
use kvorum::proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use kvorum::proto::etcdserverpb::{self as pb, kv_client::KvClient};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::process::status_field;
use kvorum_testkit::wait::WAIT_TIMEOUT;
use prost::Message;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::fixture::*;
use super::switch::{PROMOTE, follow, forwarder, started_etcd, step};
use crate::prefix_request;

const LIMIT_MIB: u64 = 128;
const PODS: &str = "/registry/pods/";

/// Returns a member with the memory limit that forwards to `etcd`. It has no follower, and so no copy of later writes.
async fn start_forwarding(ctx: &TestContext, etcd: &Member) -> Member {
    let target = forwarder(ctx, etcd, &[format!("--kvorum-memory-limit-bytes={}", LIMIT_MIB << 20)]).await;
    let migrate = Migrate::new(ctx, &etcd.client_url, std::slice::from_ref(&target));
    migrate.follow("").wait_for_revision(1).await;
    step(&migrate, "forward").await;
    target
}

/// Puts one key for each size, in key order.
async fn load(etcd: &Member, prefix: &str, sizes: impl IntoIterator<Item = usize>) {
    let client = patient_client(etcd);
    let mut txn = pb::TxnRequest::default();
    for (index, size) in sizes.into_iter().enumerate() {
        if txn.success.len() == 100 || txn.encoded_len() + size > 1 << 20 {
            client.txn(&std::mem::take(&mut txn)).await.unwrap();
        }
        let put = put_request(&format!("{prefix}{index:05}"), vec![index as u8; size]);
        txn.success.push(pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put)) });
    }
    client.txn(&txn).await.unwrap();
}

fn patient_client(member: &Member) -> Client {
    member.client().clone().with_call_timeout(3 * WAIT_TIMEOUT)
}

/// The client has its own connection, and gRPC's default limit of 4 MiB for a message. Its small window makes an unread
/// stream stall at once.
async fn connect(member: &Member) -> KvClient<Channel> {
    let endpoint = Channel::from_shared(member.client_url.clone()).unwrap();
    KvClient::new(endpoint.initial_stream_window_size(128 << 10).connect().await.unwrap())
}

async fn open_stream(member: &Member, request: pb::RangeRequest) -> Streaming<pb::RangeStreamResponse> {
    connect(member).await.range_stream(request).await.unwrap().into_inner()
}

/// Joins the messages of a stream, of which only the last may have the totals.
async fn join(mut stream: Streaming<pb::RangeStreamResponse>) -> Result<pb::RangeResponse, Status> {
    let mut whole = pb::RangeResponse::default();
    while let Some(message) = stream.message().await? {
        assert_eq!((whole.header, whole.count, whole.more), (None, 0, false));
        let chunk = message.range_response.unwrap();
        whole.kvs.extend(chunk.kvs);
        whole = pb::RangeResponse { kvs: whole.kvs, ..chunk };
    }
    Ok(whole)
}

fn assert_same(found: &pb::RangeResponse, expected: &pb::RangeResponse, request: &pb::RangeRequest) {
    let totals = |range: &pb::RangeResponse| {
        (range.header.unwrap().revision, range.count, range.more, range.kvs.len())
    };
    assert_eq!(totals(found), totals(expected), "{request:?}");
    assert!(found.kvs == expected.kvs, "{request:?}");
}

fn memory_mib(member: &Member, field: &str) -> u64 {
    status_field(member.process().pid().into(), field).unwrap() >> 10
}

/// Returns the peak of the member's memory, without the program's own pages.
fn peak_mib(member: &Member) -> u64 {
    memory_mib(member, "VmHWM") - memory_mib(member, "RssFile")
}

#[test]
fn simultaneous_forwarded_reads_that_exceed_the_memory_limit_complete_within_it() {
    kvorum_test(std::time::Duration::from_secs(240), async |ctx| {
        let etcd = started_etcd(ctx).await;
        let target = start_forwarding(ctx, &etcd).await;
        load(&etcd, PODS, [10_000; 3_500]).await;
        let all = prefix_request(PODS);
        let expected = patient_client(&etcd).range(&all).await.unwrap();

        // kube-apiserver 1.37 fills each watch cache with one stream that has no limit. These have 280 MB together.
        let mut stalled = Vec::new();
        for _ in 0..8 {
            stalled.push(open_stream(&target, all.clone()).await);
        }
        join_all((0..8).map(async |_| {
            assert_same(&join(open_stream(&target, all.clone()).await).await.unwrap(), &expected, &all);
        }))
        .await;
        assert_same(&join(stalled.remove(0)).await.unwrap(), &expected, &all);
        drop(stalled);
        let streams_mib = peak_mib(&target);
        assert!(streams_mib < LIMIT_MIB, "the streams took {streams_mib} MiB");

        // Ranges and transactions cannot be paged, so they take turns. These have 160 MB together.
        let part = &pb::RangeRequest { limit: 2_000, ..all.clone() };
        let expected = patient_client(&etcd).range(part).await.unwrap();
        let read = pb::RequestOp { request: Some(pb::request_op::Request::RequestRange(part.clone())) };
        let txn = pb::TxnRequest { success: vec![read], ..Default::default() };
        let client = patient_client(&target);
        let ranges = (0..4).map(async |_| assert_same(&client.range(part).await.unwrap(), &expected, part));
        let txns = (0..4).map(async |_| assert!(client.txn(&txn).await.unwrap().encoded_len() > 20_000_000));
        tokio::join!(join_all(ranges), join_all(txns));
        let ranges_mib = peak_mib(&target);
        ctx.note(&format!("peak: {streams_mib} MiB after the streams, {ranges_mib} MiB after the ranges"));
        assert!(ranges_mib < LIMIT_MIB, "the ranges took {ranges_mib} MiB");

        let error = client.range(&all).await.unwrap_err();
        assert_eq!(error.code(), Some(Code::ResourceExhausted), "{error}");
    });
}

#[test]
fn a_forwarded_stream_returns_what_a_range_returns_at_etcd() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let target = start_forwarding(ctx, &etcd).await;
        // A page that is sized for the small values is too large for those that follow.
        load(&etcd, PODS, [10; 100].into_iter().chain([1_000_000; 6]).chain([10; 100])).await;
        let revision = put(etcd.client(), &format!("{PODS}00150"), "newer").await;
        let all = || prefix_request(PODS);
        let sorted = |target: SortTarget, order: SortOrder| pb::RangeRequest {
            sort_target: target.into(),
            sort_order: order.into(),
            ..all()
        };
        let limited = [1, 16, 17, 103, 206, 207].map(|limit| pb::RangeRequest { limit, ..all() });
        for request in limited.into_iter().chain([
            all(),
            prefix_request("none/"),
            pb::RangeRequest { key: format!("{PODS}00100").into(), ..Default::default() },
            pb::RangeRequest { range_end: Bytes::from_static(&[0]), ..all() },
            pb::RangeRequest { revision: revision - 1, ..all() },
            pb::RangeRequest { keys_only: true, serializable: true, ..all() },
            pb::RangeRequest { count_only: true, ..all() },
            sorted(SortTarget::Key, SortOrder::Ascend),
            pb::RangeRequest { keys_only: true, ..sorted(SortTarget::Mod, SortOrder::None) },
        ]) {
            let found = join(open_stream(&target, request.clone()).await).await.unwrap();
            assert_same(&found, &patient_client(&etcd).range(&request).await.unwrap(), &request);
            assert_eq!(found.header.unwrap().member_id, target.id().await.0);
        }
        let descending = sorted(SortTarget::Key, SortOrder::Descend);
        let error = connect(&target).await.range_stream(descending).await.unwrap_err();
        assert_eq!(error.code(), Code::Unimplemented);
    });
}

#[test]
fn a_forwarded_stream_keeps_its_revision_through_the_switch_and_fails_if_it_is_compacted() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        load(&etcd, PODS, [50_000; 100]).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        step(&migrate, "forward").await;
        let client = patient_client(&target);
        let all = prefix_request(PODS);
        let last_key = format!("{PODS}00099");

        let compacted = open_stream(&target, all.clone()).await;
        let revision = put(&client, &last_key, "second").await;
        client.compact(&pb::CompactionRequest { revision, physical: false }).await.unwrap();
        let error = join(compacted).await.map(drop).unwrap_err();
        assert_eq!(error.message(), "etcdserver: mvcc: required revision has been compacted");

        let expected = client.range(&all).await.unwrap();
        let stream = open_stream(&target, all.clone()).await;
        put(&client, &last_key, "third").await;
        step(&migrate, PROMOTE).await;
        put(&client, &last_key, "fourth").await;
        assert_same(&join(stream).await.unwrap(), &expected, &all);
        let local = client.range_stream(&all).await.unwrap();
        assert_eq!(local.kvs[99].value, "fourth");
    });
}
