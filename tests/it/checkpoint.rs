//! Checkpoints: when they are made, and what they are good for.

use std::path::Path;
use std::time::Duration;

use kvorum_testkit::call::range;
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::{kvorum_test, server_test};
use kvorum_testkit::edit::snap_files;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

/// Checkpoint files in a member's data folder.
fn checkpoints(data_dir: &Path) -> usize {
    let Ok(entries) = std::fs::read_dir(data_dir.join("member/snap")) else { return 0 };
    let is_checkpoint = |name: &str| name.ends_with(".snap") || name.ends_with(".checkpoint");
    entries.flatten().filter(|entry| is_checkpoint(&entry.file_name().to_string_lossy())).count()
}

async fn put_many(cluster: &Cluster, count: usize) {
    for number in 0..count {
        cluster.put(&format!("many/{}", number % 10), &number.to_string()).await;
    }
}

#[test]
fn a_checkpoint_is_made_after_snapshot_count_entries() {
    server_test(Duration::from_secs(60), async |ctx| {
        let one = || ClusterConfig { members: 1, ..ClusterConfig::default() };
        let mut by_flag =
            Cluster::prepare(ctx, ClusterConfig { flags: vec!["--snapshot-count=100".into()], ..one() });
        by_flag.start().await;
        let mut by_variable = Cluster::prepare(ctx, one());
        let member = &mut by_variable.members[0];
        member.environment = vec![("ETCD_SNAPSHOT_COUNT".to_owned(), "100".to_owned())];
        by_variable.start().await;
        for cluster in [&by_flag, &by_variable] {
            let data_dir = &cluster.members[0].data_dir;
            put_many(cluster, 50).await;
            assert_eq!(checkpoints(data_dir), 0, "too early");
            put_many(cluster, 60).await;
            until("a checkpoint", WAIT_TIMEOUT, async || {
                holds(checkpoints(data_dir) > 0, "there is none in the folder")
            })
            .await;
        }
    });
}

#[test]
fn checkpoints_stay_small_and_follow_snapshot_count_as_the_data_grows() {
    kvorum_test(Duration::from_secs(60), async |ctx| {
        let flags = vec!["--snapshot-count=10".into(), "--max-snapshots=0".into()];
        let cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let data_dir = &cluster.members[0].data_dir;
        for round in 1..=6 {
            for _ in 0..15 {
                cluster.put("key", &"v".repeat(100_000)).await;
            }
            until("a checkpoint", WAIT_TIMEOUT, async || holds(checkpoints(data_dir) >= round, round)).await;
        }
        for file in snap_files(data_dir, "checkpoint") {
            assert!(file.metadata().unwrap().len() < 10_000, "{file:?}");
        }
    });
}

#[test]
fn a_member_that_lags_behind_the_log_catches_up_by_snapshot() {
    server_test(Duration::from_secs(60), async |ctx| {
        let flags = vec!["--snapshot-count=50".to_owned(), catch_up_entries(10)];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        put_many(&cluster, 10).await;
        let away = (cluster.leadership().await.leader + 1) % 3;
        cluster.members[away].kill();
        put_many(&cluster, 400).await;
        cluster.start().await;
        cluster.assert_equal_stores().await;
        if ctx.server.is_kvorum {
            assert!(cluster.members[away].log_text().contains("receiving snapshot"));
        }
        // The installed snapshot must survive a restart.
        cluster.members[away].kill();
        cluster.start().await;
        let request = crate::range_request("many/9");
        let there = range(&cluster.client(), &request).await;
        let here = range(cluster.members[away].client(), &request).await;
        assert_eq!(here.kvs, there.kvs);
    });
}

fn catch_up_entries(count: usize) -> String {
    format!("--snapshot-catchup-entries={count}")
}

#[test]
fn everything_comes_back_from_checkpoint_and_log() {
    server_test(Duration::from_secs(60), async |ctx| {
        let flags = vec!["--snapshot-count=50".to_owned()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        put_many(&cluster, 175).await;
        let everything = crate::prefix_request("many/");
        let before = range(&cluster.client(), &everything).await;
        for _ in 0..2 {
            cluster.members.iter_mut().for_each(|member| member.kill());
            cluster.start().await;
            let after = range(&cluster.client(), &everything).await;
            assert_eq!(after.kvs, before.kvs);
            assert_eq!(after.header.unwrap_or_default().revision, before.header.unwrap_or_default().revision);
        }
        cluster.assert_equal_stores().await;
    });
}
