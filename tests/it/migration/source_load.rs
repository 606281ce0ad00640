//! What following costs the source: no fragments from etcd, and no loop of snapshots.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason::UnsupportedVersion;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use prost::Message;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::fixture::*;

/// Follows one delete of 5 MB of keys, which is more than a fragment and than gRPC's default limit.
async fn follow_large_delete(ctx: &TestContext, source: &Member) {
    for index in 0..10 {
        put(source.client(), &format!("long/{index}/{}", "k".repeat(500_000)), "v").await;
    }
    let target = standby(ctx, 1).await;
    let follower = Migrate::new(ctx, &source.client_url, &target.members).follow("");
    follower.wait_for_revision(11).await;
    etcdctl(source, "del --prefix long/").await.unwrap();
    assert_eq!(follower.wait_for_revision(12).await.snapshots, 1);
    assert_eq!(contents(&target.client()).await, (12, vec![]));
}

#[test]
fn etcd_sends_a_large_revision_without_fragments() {
    test(async |ctx| {
        for program in ["etcd", "etcd-3.5"] {
            let mut etcd = etcd(ctx, program);
            start(&mut etcd).await;
            follow_large_delete(ctx, &etcd).await;
            // Each watch gets a confirmation. The only other message is the revision.
            until("etcd's counters", WAIT_TIMEOUT, async || {
                let metrics = etcd.client().http_get("/metrics").await.unwrap().body;
                let metrics = String::from_utf8_lossy(&metrics);
                let [watches, sent] = ["started", "msg_sent"].map(|name| {
                    let prefix = format!("grpc_server_{name}_total{{grpc_method=\"Watch\"");
                    let line = metrics.lines().find(|line| line.starts_with(&prefix)).unwrap();
                    line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()
                });
                holds(sent == watches + 1, (program, watches, sent))
            })
            .await;
        }
    });
}

#[test]
fn a_large_revision_arrives_from_kvorum() {
    test(async |ctx| {
        let source = Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        source.members[0].wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        follow_large_delete(ctx, &source.members[0]).await;
    });
}

/// A source that reports any version, and whose snapshots are damaged.
struct FakeSource {
    url: String,
    snapshots: Arc<AtomicUsize>,
    _server: JoinSet<()>,
}

impl FakeSource {
    async fn start(version: &'static str) -> FakeSource {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, snapshots) =
            (format!("http://{}", listener.local_addr().unwrap()), Arc::new(AtomicUsize::new(0)));
        let counter = Arc::clone(&snapshots);
        let service = hyper::service::service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let message = Self::respond(request.uri().path(), version, &counter);
            let body = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
            let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
            let body = Full::new(Bytes::from(body)).with_trailers(std::future::ready(Some(Ok(trailers))));
            let response = Response::builder().header("content-type", "application/grpc").body(body);
            async move {
                let _ = request.into_body().collect().await;
                Ok::<_, Infallible>(response.unwrap())
            }
        });
        let mut server = JoinSet::new();
        server.spawn(async move {
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let mut connections = JoinSet::new();
            while let Ok((socket, _)) = listener.accept().await {
                connections.spawn(builder.serve_connection(TokioIo::new(socket), service.clone()));
            }
        });
        FakeSource { url, snapshots, _server: server }
    }

    fn respond(path: &str, version: &str, snapshots: &AtomicUsize) -> Vec<u8> {
        let header = Some(pb::ResponseHeader { cluster_id: 7, revision: 1, ..Default::default() });
        match path {
            "/etcdserverpb.KV/Range" => pb::RangeResponse { header, ..Default::default() }.encode_to_vec(),
            "/etcdserverpb.Maintenance/Status" => {
                pb::StatusResponse { header, version: version.into(), ..Default::default() }.encode_to_vec()
            }
            "/etcdserverpb.Maintenance/Snapshot" => {
                snapshots.fetch_add(1, SeqCst);
                pb::SnapshotResponse { blob: "damaged".into(), ..Default::default() }.encode_to_vec()
            }
            _ => Vec::new(),
        }
    }
}

#[test]
fn etcd_3_4_is_refused_before_any_snapshot() {
    test(async |ctx| {
        let (source, target) = tokio::join!(FakeSource::start("3.4.23"), standby(ctx, 1));
        let migrate = Migrate::new(ctx, &source.url, &target.members);
        migrate.spawn("follow").assert_fails(UnsupportedVersion, "runs etcd 3.4.23").await;
        assert_eq!(source.snapshots.load(SeqCst), 0);
    });
}

#[test]
fn the_follower_pauses_between_failed_snapshots() {
    test(async |ctx| {
        let (source, target) = tokio::join!(FakeSource::start("3.5.0"), standby(ctx, 1));
        let started = std::time::Instant::now();
        let follower = Migrate::new(ctx, &source.url, &target.members).follow("");
        until("a second snapshot", WAIT_TIMEOUT, async || {
            holds(source.snapshots.load(SeqCst) >= 2, &source.snapshots)
        })
        .await;
        assert!(started.elapsed().as_secs() >= 5);
        let status =
            follower.wait_for(|status| status.error.iter().any(|error| error.contains("pausing"))).await;
        assert!(status.error.unwrap().starts_with("cannot read the source"));
    });
}
