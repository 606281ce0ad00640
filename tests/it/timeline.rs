//! Leadership IDs, the times of revisions, and the periodic compaction that uses them.

use std::process::Command;
use std::time::Duration;

use jiff::Timestamp;
use kvorum::proto::etcdserverpb::RangeRequest;
use kvorum::reason::ReasonCode;
use kvorum_proto::kvorumpb::{HoldRequest, RevisionRange, TimelineRequest};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use crate::range_request;

const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn each_revision_keeps_its_leadership_and_time_through_a_restart() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--snapshot-count=4".to_owned()];
        let mut cluster = Cluster::start_new(ctx, ClusterConfig { flags, ..ClusterConfig::default() }).await;
        let (now, mut writes) = (|| Timestamp::now().as_millisecond(), Vec::new());
        for leader in [0, 1, 0] {
            cluster.move_leader_to(leader).await;
            writes.push((now(), cluster.put("key", "value").await, now()));
        }
        cluster.members.iter_mut().for_each(Member::kill);
        cluster.start().await;
        let mut ids = std::collections::BTreeSet::new();
        for member in &cluster.members {
            let timeline = member.client().call(&TimelineRequest {}).await.unwrap();
            for &(sent, revision, done) in &writes {
                let has = |range: Option<RevisionRange>| {
                    range.is_some_and(|range| (range.first..=range.last).contains(&revision))
                };
                ids.insert(timeline.leaderships.iter().find(|row| has(row.revisions)).unwrap().id);
                let times = timeline.times.iter().find(|row| has(row.revisions)).unwrap();
                assert!(
                    times.earliest_unix_millis <= done && sent <= times.latest_unix_millis + 1,
                    "{times:?}"
                );
                assert_eq!(times.latest_unix_millis - times.earliest_unix_millis, 1000);
            }
        }
        assert_eq!(ids.len(), 3);
    });
}

#[test]
fn periodic_compaction_adds_up_runs_that_are_each_shorter_than_the_retention() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = vec!["--auto-compaction-retention=5s".to_owned()];
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 1, flags, ..ClusterConfig::default() }).await;
        let begun = std::time::Instant::now();
        let first = RangeRequest { revision: cluster.put("key", "old").await, ..range_request("key") };
        let mut started = std::time::Instant::now();
        until("the compaction", WAIT_TIMEOUT, async || {
            if started.elapsed() > Duration::from_millis(2500) {
                cluster.members[0].kill();
                cluster.start().await;
                started = std::time::Instant::now();
            }
            cluster.put("key", "new").await;
            let read = cluster.client().range(&first).await;
            holds(read.as_ref().is_err_and(|error| error.to_string().contains("compacted")), read)
        })
        .await;
        assert!(begun.elapsed() >= Duration::from_secs(5));
    });
}

#[test]
fn the_only_copy_of_writes_that_a_majority_has_lost_stays_out_through_restarts() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        let old = |member: &Member| member.data_dir.with_extension("old");
        cluster.members.iter_mut().for_each(Member::kill);
        for member in &cluster.members {
            assert!(
                Command::new("cp")
                    .arg("-a")
                    .arg(&member.data_dir)
                    .arg(old(member))
                    .status()
                    .unwrap()
                    .success()
            );
        }
        cluster.start().await;
        cluster.put("key", "only here").await;
        cluster.assert_equal_stores().await;
        let mut intact = cluster.members.remove(2);
        intact.stop().await;
        for member in &mut cluster.members {
            member.kill();
            std::fs::remove_dir_all(&member.data_dir)
                .and_then(|()| std::fs::rename(old(member), &member.data_dir))
                .unwrap();
        }
        cluster.start().await;
        cluster.put("key", "other").await;
        for peer in &mut cluster.members {
            intact.start();
            until("the verdict", WAIT_TIMEOUT, async || {
                let state = intact.state().await?;
                holds(
                    state.reason_code == Some(ReasonCode::DataDiverged) && state.position.is_intact(),
                    state,
                )
            })
            .await;
            intact.kill();
            // The second start has no leader to compare with.
            peer.kill();
        }
        crate::recovery::by_hand(&intact);
        intact.start();
        intact.ready().await;
        assert_eq!(intact.client().range(&range_request("key")).await.unwrap().kvs[0].value, "only here");
    });
}

#[test]
fn early_compaction_spares_a_reader_of_any_member_until_the_quota_is_nearly_full() {
    kvorum_test(LIMIT, async |ctx| {
        let flags = [
            "--quota-backend-bytes=10000000",
            "--auto-compaction-mode=revision",
            "--auto-compaction-retention=1000",
            "--kvorum-auto-compaction-min-retention=5",
        ];
        let cluster = Cluster::start_new(
            ctx,
            ClusterConfig { flags: flags.map(String::from).into(), ..ClusterConfig::default() },
        )
        .await;
        // Each put takes 1% of the quota.
        let value = "x".repeat(100_000);
        let is_readable = async |revision| {
            cluster.client().range(&RangeRequest { revision, ..range_request("key") }).await.is_ok()
        };
        let fill_and_wait = async |puts, revision| {
            let hold = async || {
                cluster.members[2].client().call(&HoldRequest { reader: 7, revision: 10 }).await.unwrap()
            };
            for _ in 0..puts {
                hold().await;
                cluster.put("key", &value).await;
            }
            until("the compaction", WAIT_TIMEOUT, async || {
                hold().await;
                holds(!is_readable(revision).await, revision)
            })
            .await;
        };
        fill_and_wait(87, 9).await;
        assert!(is_readable(10).await, "the reader was passed although there is room");
        fill_and_wait(15, 10).await;
        assert!(is_readable(70).await, "more history was dropped than the quota requires");
        assert_eq!(cluster.client().alarms().await.unwrap().alarms, []);
    });
}
