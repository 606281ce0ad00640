//! The Rust client's error kinds, pages and resuming watch, against both Kvorum and etcd.

use std::time::Duration;

use kvorum::client::{
    Client, ErrorKind, ResumingWatch, ServerKind, Timeouts, User, WatchError, WatchOptions, WatchProgress,
    WatchUpdate,
};
use kvorum::proto::etcdserverpb as pb;
use kvorum::types::LeaseId;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::load::{put, put_request, watch_request};
use kvorum_testkit::tools::{Server, tool};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::client::enable_auth;
use crate::{prefix_request, range_request};

const LIMIT: Duration = Duration::from_secs(300);

async fn start(ctx: &TestContext, name: &str, members: usize) -> Cluster {
    let server =
        if name == "kvorum" { ctx.server.clone() } else { Server { path: tool(name), is_kvorum: false } };
    let flags = vec!["--bcrypt-cost=4".into()];
    Cluster::start_new(ctx, ClusterConfig { server, members, flags, ..ClusterConfig::default() }).await
}

fn on_each_server(test: impl AsyncFn(Cluster)) {
    kvorum_test(LIMIT, async |ctx| {
        for name in ["kvorum", "etcd", "etcd-3.5"] {
            ctx.note(name);
            test(start(ctx, name, 1).await).await;
        }
    });
}

/// Returns the revisions of the events until the watch has reached `last`.
async fn read_until(watch: &mut ResumingWatch, last: i64) -> Result<Vec<i64>, WatchError> {
    let mut revisions = Vec::new();
    while watch.revision() < last {
        if let WatchUpdate::Events { events, .. } = watch.next().await? {
            revisions.extend(events.into_iter().map(|event| event.kv.unwrap().mod_revision));
        }
    }
    Ok(revisions)
}

#[test]
fn errors_have_the_same_kind_on_every_server() {
    on_each_server(async |mut cluster| {
        let client = cluster.client().with_message_limits(usize::MAX, usize::MAX);
        let revision = put(&client, "k", "v").await;
        client.compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
        let read_at =
            async |revision| client.range(&pb::RangeRequest { revision, ..range_request("k") }).await.err();
        let txn = async |count| {
            let request = Some(pb::request_op::Request::RequestPut(put_request("k", "v")));
            client
                .txn(&pb::TxnRequest {
                    success: vec![pb::RequestOp { request }; count],
                    ..Default::default()
                })
                .await
                .err()
        };
        let grant = pb::LeaseGrantRequest { id: 1, ttl: 600 };
        client.call(&grant).await.unwrap();
        for (error, kind) in [
            (read_at(1).await, ErrorKind::Compacted),
            (read_at(99).await, ErrorKind::FutureRevision),
            (txn(2).await, ErrorKind::DuplicateKey),
            (txn(200).await, ErrorKind::TooManyOperations),
            (client.put(&put_request("k", &"v".repeat(1_600_000))).await.err(), ErrorKind::TooLarge),
            (client.call(&grant).await.err(), ErrorKind::LeaseExists),
            (client.call(&pb::LeaseRevokeRequest { id: 2 }).await.err(), ErrorKind::LeaseNotFound),
        ] {
            let error = error.unwrap();
            assert_eq!((error.kind(), error.may_retry_read()), (kind, false), "{error}");
        }

        let server = if cluster.config.server.is_kvorum { ServerKind::Kvorum } else { ServerKind::Etcd };
        assert_eq!(client.server_kind().await, Ok(server));
        let wrong = User { password: "wrong".into(), ..enable_auth(&client).await };
        assert_eq!(client.server_kind().await, Ok(server));
        assert_eq!(read_at(0).await.unwrap().kind(), ErrorKind::NoCredentials);
        assert_eq!(
            client.clone().as_user(wrong).server_kind().await.unwrap_err().kind(),
            ErrorKind::WrongPassword
        );
        let mut watch =
            client.resuming_watch(watch_request("k", 0), WatchOptions::default().retry_refusals());
        assert!(watch.next().await.unwrap_err().is_denied());

        cluster.members[0].kill();
        let client = client.patient(false);
        assert!(client.server_kind().await.unwrap_err().may_retry_read());
        let options = WatchOptions::default().retry_for(Duration::from_millis(300));
        let error =
            read_until(&mut client.resuming_watch(watch_request("k", 0), options), 1).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unreachable);
    });
}

#[test]
fn pages_keep_their_revision_and_shrink_for_large_values() {
    on_each_server(async |cluster| {
        let client = cluster.client();
        for number in 10..50 {
            put(&client, &format!("k/{number}"), &"v".repeat(if number < 30 { 1 } else { 20_000 })).await;
        }
        let limited = client.clone().with_message_limits(usize::MAX, 100_000);
        for limit in [0, 25] {
            let request = pb::RangeRequest { limit, ..prefix_request("k/") };
            let expected = client.range(&request).await.unwrap().kvs;
            let (mut pages, mut found) = (limited.pages(request), Vec::new());
            while let Some(page) = pages.next().await.unwrap() {
                found.extend(page.kvs);
                put(&client, "k/49", "changed").await;
            }
            assert_eq!(found, expected);
        }
        let descending = pb::RangeRequest { sort_order: 2, ..prefix_request("k/") };
        assert_eq!(client.pages(descending).next().await.unwrap_err().kind(), ErrorKind::InvalidArgument);
    });
}

#[test]
fn a_watch_reports_progress_and_each_break_in_history() {
    on_each_server(async |cluster| {
        let client = cluster.client();
        let revision = put(&client, "k", "v").await;
        let last = put(&client, "other", "v").await;
        let settled = WatchOptions::default().progress(WatchProgress::Settled).auto_fragment();
        let read = async |from, options| {
            read_until(&mut client.resuming_watch(watch_request("k", from), options), last.max(from)).await
        };
        assert_eq!(read(revision, settled).await, Ok(vec![revision]));

        let id = client.status().await.unwrap().header.unwrap().cluster_id;
        assert_eq!(
            read(revision, settled.cluster_id(1)).await,
            Err(WatchError::ClusterChanged { expected: 1, found: id })
        );
        assert_eq!(
            read(99, settled.cluster_id(id)).await,
            Err(WatchError::Rewound { expected: 98, found: last })
        );

        client.compact(&pb::CompactionRequest { revision: last, physical: true }).await.unwrap();
        assert_eq!(read(last, settled).await, Ok(vec![]));
        for error in [read(revision, settled).await, read(last, settled.require_previous_revision()).await] {
            assert!(
                matches!(error, Err(WatchError::Compacted { compacted, .. }) if compacted == last),
                "{error:?}"
            );
        }
    });
}

#[test]
fn a_watch_returns_each_change_once_while_its_members_are_killed() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = start(ctx, "kvorum", 3).await;
        let client = Client::connect(cluster.client().endpoints(), Timeouts::default()).unwrap();
        let mut watch = client.resuming_watch(watch_request("k", 0), WatchOptions::default());
        while !matches!(watch.next().await.unwrap(), WatchUpdate::Connected { .. }) {}
        for victim in 0..3 {
            let first = watch.revision() + 1;
            cluster.members[victim].kill();
            cluster.leadership().await;
            let last = cluster.put("k", "v").await;
            assert_eq!(read_until(&mut watch, last).await, Ok(Vec::from_iter(first..=last)));
            cluster.start().await;
        }
    });
}

#[test]
fn etcd_counts_single_keep_alives_as_successful_calls() {
    kvorum_test(LIMIT, async |ctx| {
        let cluster = start(ctx, "etcd-3.5", 1).await;
        let client = cluster.client();
        let lease = LeaseId(client.call(&pb::LeaseGrantRequest { id: 0, ttl: 600 }).await.unwrap().id);
        for _ in 0..5 {
            client.keep_alive_once(lease).await.unwrap();
            assert_eq!(client.keep_alive_each(&[lease]).await.1, None);
        }
        until("ten successful calls", WAIT_TIMEOUT, async || {
            let metrics = client.http_get("/metrics").await.unwrap().text();
            let line =
                metrics.lines().find(|line| line.contains(r#"grpc_code="OK",grpc_method="LeaseKeepAlive""#));
            holds(line.is_some_and(|line| line.ends_with(" 10")), line)
        })
        .await;
    });
}
