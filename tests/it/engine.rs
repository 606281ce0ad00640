//! The storage engine in real processes: corrupt values below feature level 3, and reclaimed space.

use std::fs;
use std::process::{Command, Output};
use std::time::Duration;

use kvorum::proto::etcdserverpb as pb;
use kvorum::reason::ReasonCode;
use kvorum_client::ServerState;
use kvorum_testkit::call::range;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::edit;
use kvorum_testkit::load::{put, put_request, watch_request};
use kvorum_testkit::local::LocalCluster;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::tool;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::corruption::ALL_BY_LOG;
use crate::range_request;

const LIMIT: Duration = Duration::from_secs(180);
const CANARY: &str = "a value that will be damaged";
/// From level 3 on, a member repairs damage instead (`repair.rs`).
const NO_REPAIR: &str = "--kvorum-max-feature-level=2";

fn etcdctl(member: &Member, arguments: &str) -> Output {
    let mut command = Command::new(tool("etcdctl"));
    command.current_dir(&member.data_dir).args(["--endpoints", &member.client_url]);
    command.args(arguments.split(' ')).output().unwrap()
}

async fn compact(member: &Member, revision: i64) {
    member.client().compact(&pb::CompactionRequest { revision, physical: true }).await.unwrap();
}

/// Returns a running member whose canary has a flipped bit, in a segment with garbage, and the canary's revision.
async fn damaged_member(ctx: &TestContext) -> (Cluster, i64) {
    let flags = ["--snapshot-count=1", "--snapshot-catchup-entries=1", NO_REPAIR].map(String::from).into();
    let cluster =
        Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
    let member = &cluster.members[0];
    let write_until_saved = async |value: &str| {
        let revision = cluster.put("canary", value).await;
        let saved = async || {
            cluster.put("filler", "").await;
            edit::segment_with(&member.data_dir, value).ok_or_else(|| "not yet".to_owned())
        };
        (until("a checkpoint", WAIT_TIMEOUT, saved).await, revision)
    };
    write_until_saved("garbage").await;
    let (segment, revision) = write_until_saved(CANARY).await;
    compact(member, revision).await;
    edit::flip(&segment, CANARY);
    (cluster, revision)
}

async fn assert_stops_and_stays_out(member: &mut Member, case: &str) {
    assert!(!member.wait_for_exit().await.success(), "{case}");
    assert!(member.log_text().contains(".segment: checksum mismatch"), "{case}");
    member.start();
    let report = until(case, WAIT_TIMEOUT, async || {
        let report = member.state().await?;
        holds(report.state == ServerState::Safe, &report).map(|()| report)
    })
    .await;
    assert_eq!(report.reason_code, Some(ReasonCode::DataCorrupt), "{case}");
    assert!(report.reason.contains(".segment: checksum mismatch"), "{case}: {report:?}");
}

#[test]
fn every_request_that_reads_a_corrupt_value_stops_the_member() {
    kvorum_test(LIMIT, async |ctx| {
        for case in ["range", "stream", "prev_kv", "ignore_value", "hash", "defragment", "save"] {
            let (mut cluster, _) = damaged_member(ctx).await;
            let member = &mut cluster.members[0];
            let (client, write) = (member.client(), put_request("canary", ""));
            let succeeded = match case {
                "range" => client.range(&range_request("canary")).await.is_ok(),
                "stream" => client.range_stream(&range_request("canary")).await.is_ok(),
                "prev_kv" => client.put(&pb::PutRequest { prev_kv: true, ..write }).await.is_ok(),
                "ignore_value" => client.put(&pb::PutRequest { ignore_value: true, ..write }).await.is_ok(),
                "hash" => client.hash_kv(Default::default()).await.is_ok(),
                "defragment" => client.defragment().await.is_ok(),
                _ => etcdctl(member, "snapshot save backup").status.success(),
            };
            assert!(!succeeded, "{case}");
            // These trigger a checkpoint, whose failure may be what stops the member.
            let filler = put_request("filler", "");
            let _ = tokio::join!(client.put(&filler), client.put(&filler));
            assert_stops_and_stays_out(member, case).await;
        }
    });
}

#[test]
fn a_compaction_reads_no_value_and_hides_no_damage() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut cluster, revision) = damaged_member(ctx).await;
        let member = &mut cluster.members[0];
        assert!(etcdctl(member, &format!("compact --physical {}", revision + 1)).status.success());
        assert!(member.client().hash_kv(Default::default()).await.is_err());
        assert_stops_and_stays_out(member, "hash").await;
    });
}

#[test]
fn a_watch_gets_no_event_with_a_corrupt_value() {
    kvorum_test(LIMIT, async |ctx| {
        for prev_kv in [false, true] {
            let (mut cluster, mut from) = damaged_member(ctx).await;
            if prev_kv {
                from = cluster.put("canary", "next").await;
            }
            let member = &mut cluster.members[0];
            let request = pb::WatchCreateRequest { prev_kv, ..watch_request("canary", from) };
            if let Ok(mut watch) = member.client().watch(request).await {
                while let Some(Ok(response)) = watch.next().await {
                    assert_eq!(response.events, []);
                }
            }
            assert_stops_and_stays_out(member, "watch").await;
        }
    });
}

#[test]
fn a_leader_sends_no_snapshot_with_a_corrupt_value() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut cluster, _) = damaged_member(ctx).await;
        let client = cluster.client();
        let joiner = cluster.prepare_joining();
        kvorum_testkit::call::add_member(&client, &joiner.peer_url, kvorum::client::Role::Learner).await;
        joiner.start();
        assert_stops_and_stays_out(&mut cluster.members[0], "snapshot transfer").await;
        assert!(edit::snap_files(&cluster.members[1].data_dir, "checkpoint").is_empty());
    });
}

#[test]
fn the_operator_replaces_a_member_with_a_corrupt_value() {
    kvorum_test(LIMIT, async |ctx| {
        let spec =
            format!("{{replicas: 3, snapshotCount: 5, featureLevel: 2, pod: {{extraArgs: [{ALL_BY_LOG}]}}}}");
        let mut local = LocalCluster::start_ready(ctx, &spec).await;
        let client = local.client(&[1]);
        put(&client, "canary", CANARY).await;
        let saved = async || {
            put(&client, "filler", "").await;
            edit::segment_with(&local.member(1).join("data"), CANARY).ok_or_else(|| "not yet".to_owned())
        };
        edit::flip(&until("a checkpoint", WAIT_TIMEOUT, saved).await, CANARY);
        client.range(&pb::RangeRequest { serializable: true, ..range_request("canary") }).await.unwrap_err();
        local.wait_for_voters(&["db-0", "db-2", "db-3"]).await;
        assert_eq!(range(&local.client(&[3]), &range_request("canary")).await.kvs[0].value, CANARY);
        local.stop().await;
    });
}

#[test]
fn defragment_shrinks_the_files_and_db_size_reports_their_plain_size() {
    const VALUE_BYTES: usize = 50_000;
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--snapshot-count=5".to_owned()];
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let mut revision = cluster.put("kept", &"k".repeat(VALUE_BYTES)).await;
        for _ in 0..40 {
            revision = cluster.put("overwritten", &"o".repeat(VALUE_BYTES)).await;
        }
        let member = &mut cluster.members[0];
        assert!(member.status().await.unwrap().db_size as usize > 41 * VALUE_BYTES);
        compact(member, revision).await;
        let hash = member.client().hash_kv(Default::default()).await.unwrap().hash;
        member.client().defragment().await.unwrap();
        let segments = edit::snap_files(&member.data_dir, "segment");
        let on_disk: usize = segments.iter().map(|path| fs::metadata(path).unwrap().len() as usize).sum();
        assert!(on_disk < 400, "the two values are compressed, but take {on_disk} bytes");
        // An empty store counts as one page, and values count before compression.
        let db_size = member.status().await.unwrap().db_size as usize - 4096;
        assert!((2 * VALUE_BYTES..2 * VALUE_BYTES + 200).contains(&db_size), "{db_size}");
        member.kill();
        member.start();
        member.ready().await;
        assert_eq!(member.client().hash_kv(Default::default()).await.unwrap().hash, hash);
    });
}

#[test]
fn a_sole_member_compresses_its_wal_and_replays_it() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, ..ClusterConfig::default() }).await;
        cluster.members[0].wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        let value = r#"{"name":"SETTING","value":"the same in each container"},"#.repeat(250);
        for key in 0..20 {
            cluster.put(&key.to_string(), &value).await;
        }
        let metrics = cluster.members[0].client().http_get("/metrics").await.unwrap().text().to_string();
        let written = metrics.lines().find_map(|line| line.strip_prefix("etcd_disk_wal_write_bytes_total "));
        assert!(written.unwrap().parse::<usize>().unwrap() < 10 * value.len(), "{written:?}");

        cluster.members[0].kill();
        cluster.start().await;
        assert_eq!(range(&cluster.client(), &range_request("19")).await.kvs[0].value, value);
    });
}
