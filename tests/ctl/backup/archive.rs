//! Continuous archiving and point-in-time recovery.

use std::fs;
use std::time::Duration;

use jiff::Timestamp;
use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::{FailureReason as Reason, Gap};
use kvorum_testkit::cluster::{Cluster, ClusterConfig};
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustix::process::Signal;

use super::fixture::{
    Store, all_keys, compact, delete, execute, keys, prepare, put, recreate, source, standby, start,
};
use super::{BUMP, LIMIT};

#[test]
fn two_archivers_give_one_recoverable_history() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let base = put(&source, "base", 10).await;
        let first = store.archive("100ms");
        first.reach(base).await;
        let (chain, _) = first.reach(put(&source, "a", 10).await).await;
        let second = store.archive("330ms");
        assert_eq!(second.reach(base).await.0, chain);

        source.client().call(&pb::LeaseGrantRequest { id: 7, ttl: 900 }).await.unwrap();
        source
            .client()
            .put(&pb::PutRequest { key: "leased".into(), lease: 7, ..Default::default() })
            .await
            .unwrap();
        let mut good = 0;
        for index in 0..8 {
            put(&source, "a", 10).await;
            good = put(&source, &index.to_string(), 10).await;
            first.wait("an upload", |status| status.window.unwrap().end_revision >= good).await;
        }
        second.reach(good).await;
        let before_mistake = jiff::Timestamp::now();
        delete(&source, "\0", "\0").await;
        let last = put(&source, "last", 10).await;
        second.reach(last).await;
        first.stop().await;
        second.stop().await;

        let target = standby(ctx).await;
        let outside = [
            format!("revision={}", base - 1),
            format!("revision={}", last + 1),
            "time=2000-01-01T00:00:00Z".into(),
            format!("time={}", jiff::Timestamp::now()),
        ];
        for flag in outside {
            let message =
                store.at(&target).fails(&format!("restore --to-{flag}"), Reason::TargetOutsideWindow).await;
            assert!(message.contains(&format!("revisions {base} to {last}")), "{message}");
        }
        let result =
            store.at(&target).ok(&format!("restore --to-time={before_mistake} --bump-revision={BUMP}")).await;
        assert_eq!(result["revision"], last + BUMP);
        assert_eq!(keys(&target, 0).await, keys(&source, good).await);
        let lease = target.client().call(&pb::LeaseTimeToLiveRequest { id: 7, keys: true }).await.unwrap();
        assert_eq!((lease.granted_ttl, lease.keys.len()), (900, 1));

        let printed = [store.text("list").await, store.at(&standby(ctx).await).text("restore").await];
        for text in printed {
            let time =
                text.split_whitespace().filter_map(|word| word.parse::<Timestamp>().ok()).max().unwrap();
            let verified = store.ok(&format!("verify --to-time={time}")).await;
            assert_eq!(verified["revision"], last, "{text}");
        }

        let (target, _) = store.restore(&format!("restore --to-revision={}", good - 3)).await;
        assert_eq!(keys(&target, 0).await, keys(&source, good - 3).await);
        let (target, _) = store.restore("restore --bump-revision=0").await;
        for revision in base..=last {
            assert_eq!(keys(&target, revision).await, keys(&source, revision).await);
        }
    });
}

#[test]
fn a_chain_ends_only_if_the_history_breaks() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let archiver = store.archive("100ms");
        archiver.reach(1).await;
        put(&source, "a", 8).await;
        let deleted = delete(&source, "\0", "\0").await;
        let (first, _) = archiver.reach(deleted).await;
        drop(archiver);
        compact(&source, deleted).await;
        let missed = put(&source, "a", 8).await;
        let archiver = store.archive("100ms");
        assert_eq!(archiver.reach(missed).await.0, first, "a killed archiver resumes");
        archiver.stop().await;

        // The recreated cluster has the same ID, epoch and revisions, but other data.
        source = recreate(source).await;
        while put(&source, "b", 8).await <= missed {}
        let archiver = store.archive("100ms");
        assert_eq!(archiver.reach(missed).await.1.start_revision, missed + 1);
        archiver.reach(put(&source, "b", 8).await).await;
        archiver.stop().await;

        let lost = put(&source, "c", 8).await;
        compact(&source, put(&source, "c", 8).await).await;
        let archiver = store.archive("100ms");
        let (third, window) = archiver.reach(lost).await;
        assert_eq!(window.start_revision, lost + 1);
        store.fails(&format!("verify --to-revision={lost}"), Reason::TargetOutsideWindow).await;

        source.stop().await;
        source.flags.push("--force-new-cluster".into());
        source = start(source).await;
        assert_ne!(archiver.reach(put(&source, "d", 8).await).await.0, third, "the epoch changed");
        let listing = store.ok("list").await;
        assert_eq!(listing["windows"].as_array().unwrap().len(), 4, "{listing:#}");
        assert_ne!(listing["backups"][2]["epoch"], listing["backups"][3]["epoch"]);
        store.fails("verify", Reason::AmbiguousHistory).await;
        let line = format!(
            "delete-history {} --accept=OnlyHistory,ActiveHistory",
            listing["backups"][0]["history"].as_str().unwrap()
        );
        store.ok(&line).await;
        assert_eq!(keys(&store.restore("restore").await.0, 0).await, keys(&source, 0).await);
    });
}

#[test]
fn the_cluster_s_times_fill_an_outage_of_the_archiver_and_a_member() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = Cluster::start_new(ctx, ClusterConfig::default()).await;
        cluster.move_leader_to(0).await;
        let source = cluster.members.remove(0);
        until("the clocks to be measured", WAIT_TIMEOUT, async || {
            let table = source.client().call(&kvorum_proto::kvorumpb::TimelineRequest {}).await;
            holds(table.as_ref().is_ok_and(|table| table.clock_skew_millis >= 0), &table)
        })
        .await;
        cluster.members[0].kill();
        let store = Store::directory(ctx).at(&source);
        let archiver = store.archive("100ms");
        archiver.reach(put(&source, "a", 8).await).await;
        archiver.stop().await;
        let good = put(&source, "a", 8).await;
        tokio::time::sleep(Duration::from_millis(1200)).await;
        let in_outage = Timestamp::now();
        tokio::time::sleep(Duration::from_millis(10)).await;
        let mistake = delete(&source, "a", "").await;

        store.archive("100ms").reach(mistake).await;
        let (restored, _) = store.restore(&format!("restore --to-time={in_outage}")).await;
        assert_eq!(keys(&restored, 0).await, keys(&source, good).await);
        assert!(!store.text("list").await.contains("GAP FROM"));
    });
}

/// etcd records no times, so only an archiver can know them.
#[test]
fn a_time_in_an_outage_is_refused_unless_another_archiver_covered_it() {
    kvorum_test(LIMIT, async |ctx| {
        let source = start(prepare(ctx, &kvorum_testkit::tools::etcd())).await;
        let store = Store::directory(ctx).at(&source);
        let stalled = store.archive("100ms");
        stalled.reach(1).await;
        let before = put(&source, "a", 8).await;
        stalled.reach(before).await;
        stalled.signal(Signal::STOP);
        put(&source, "a", 8).await;
        let in_gap = Timestamp::now();
        tokio::time::sleep(Duration::from_millis(1200)).await;
        let after = put(&source, "a", 8).await;

        let replacement = store.archive("100ms");
        replacement.reach(after).await;
        let covered = put(&source, "a", 8).await;
        replacement.reach(covered).await;
        let in_stall = Timestamp::now();
        replacement.reach(covered).await;
        let last = put(&source, "a", 8).await;
        replacement.reach(last).await;
        stalled.signal(Signal::CONT);
        stalled.reach(last).await;

        assert_eq!(store.ok(&format!("verify --to-time={in_stall}")).await["revision"], covered);
        let message = store.fails(&format!("verify --to-time={in_gap}"), Reason::TargetInGap).await;
        assert!(message.contains(&format!("at revision {before} at")), "{message}");
        let is_shown = |gaps: &[Gap]| {
            let has = |time| gaps.iter().any(|gap| gap.start_time < time && time < gap.end_time);
            has(in_gap) && !has(in_stall)
        };
        stalled.wait("the gap", |status| is_shown(&status.gaps)).await;
        let listed = store.ok("list").await["windows"][0]["gaps"].take();
        assert!(is_shown(&serde_json::from_value::<Vec<Gap>>(listed).unwrap()));

        // The objects that list the gaps are not what protects a restore.
        let chain = store.files("archive").remove(0);
        let markers = store.files(chain.to_str().unwrap()).into_iter();
        markers
            .filter(|file| file.extension().unwrap() == "gap")
            .for_each(|file| fs::remove_file(file).unwrap());
        store.fails(&format!("verify --to-time={in_gap}"), Reason::TargetInGap).await;
    });
}

#[test]
fn a_chain_without_its_header_or_base_is_not_passed_over() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        store.ok("save --name=manual").await;
        let archiver = store.archive("100ms");
        archiver.reach(1).await;
        let (chain, _) = archiver.reach(put(&source, "a", 8).await).await;
        archiver.stop().await;

        let path = store.path(&format!("archive/{chain}/chain.json"));
        let header = fs::read(&path).unwrap();
        fs::remove_file(&path).unwrap();
        assert!(store.fails("verify", Reason::BackupCorrupt).await.contains("chain.json is missing"));
        assert!(store.text("list").await.contains("chain.json is missing"));
        fs::write(path, header).unwrap();
        assert_eq!(store.ok("verify").await["revision"], 2);
        fs::remove_dir_all(store.files("backups").remove(0)).unwrap();
        assert!(store.fails("verify", Reason::BackupCorrupt).await.contains("no base backup"));
    });
}

#[test]
fn a_manual_backup_is_offered_in_place_of_a_lost_base() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 8).await;
        store.ok("save --name=manual").await;
        let archiver = store.archive("100ms");
        archiver.reach(2).await;
        archiver.reach(put(&source, "b", 8).await).await;
        archiver.stop().await;
        let base = store.files("backups").into_iter().find(|path| !path.ends_with("manual")).unwrap();
        fs::remove_dir_all(base).unwrap();

        let message = store.fails("verify", Reason::BackupCorrupt).await;
        assert!(message.contains("restore backup manual to revision 3"), "{message}");
        assert_eq!(
            keys(&store.restore("restore manual --to-revision=3").await.0, 0).await,
            keys(&source, 0).await
        );
    });
}

#[test]
fn an_idle_archiver_does_not_join_two_clusters_with_one_id() {
    for server in [kvorum_testkit::tools::server(), kvorum_testkit::tools::etcd()] {
        kvorum_test(LIMIT, async |ctx| {
            let source = start(prepare(ctx, &server)).await;
            let store = Store::directory(ctx).at(&source);
            put(&source, "old", 8).await;
            let archiver = store.archive("100ms");
            let (first, _) = archiver.reach(2).await;
            archiver.signal(Signal::STOP);
            let source = recreate(source).await;
            while put(&source, "new", 8).await < 5 {}
            archiver.signal(Signal::CONT);
            assert_ne!(archiver.reach(5).await.0, first);
            let status = archiver.wait("the warning", |status| status.unrelated.is_some()).await;
            assert_eq!(status.unrelated.unwrap().listed[0].revision, 2);
            store.fails("verify", Reason::AmbiguousHistory).await;
            let (target, _) = store.restore(&format!("restore --history={}", status.history)).await;
            assert_eq!(keys(&target, 0).await, keys(&source, 0).await);
        });
    }
}

/// The last archived revision is the same after the rollback, and the one that differs is compacted.
#[test]
fn a_rollback_that_repeats_the_last_revision_gets_a_new_base() {
    for server in [kvorum_testkit::tools::server(), kvorum_testkit::tools::etcd()] {
        kvorum_test(LIMIT, async |ctx| {
            let mut source = start(prepare(ctx, &server)).await;
            let store = Store::directory(ctx).at(&source);
            source.stop().await;
            execute(ctx, "cp", &format!("-a {} copy", source.data_dir.display())).await;
            source = start(source).await;
            let archiver = store.archive("100ms");
            archiver.reach(1).await;
            put(&source, "lost", 8).await;
            put(&source, "repeated", 0).await;
            archiver.reach(put(&source, "repeated", 0).await).await;
            archiver.stop().await;

            source.kill();
            fs::remove_dir_all(&source.data_dir).unwrap();
            fs::rename(ctx.dir().join("copy"), &source.data_dir).unwrap();
            // A member's start time can be this much too early.
            tokio::time::sleep(Duration::from_secs(2)).await;
            source = start(source).await;
            put(&source, "other", 8).await;
            compact(&source, put(&source, "repeated", 0).await).await;
            let revision = put(&source, "repeated", 0).await;

            let archiver = store.archive("100ms");
            let base = until("a new base", WAIT_TIMEOUT, async || {
                let listing = store.ok("list").await;
                let base = &listing["backups"][1];
                holds(base["revision"] == revision, &listing).map(|()| base.clone())
            })
            .await;
            archiver.wait("the base's history", |status| base["history"] == status.history).await;
            archiver.reach(put(&source, "later", 8).await).await;
            let line = format!("restore --history={}", base["history"].as_str().unwrap());
            assert_eq!(keys(&store.restore(&line).await.0, 0).await, keys(&source, 0).await);
        });
    }
}

#[test]
fn a_lost_segment_is_reported_and_gets_a_new_base() {
    kvorum_test(LIMIT, async |ctx| {
        let (source, target) = (source(ctx).await, standby(ctx).await);
        let store = Store::directory(ctx).at(&source);
        let archiver = store.archive("100ms");
        let (chain, _) = archiver.reach(1).await;
        for key in ["a", "b", "c"] {
            archiver.reach(put(&source, key, 8).await).await;
        }
        archiver.stop().await;
        let mut files = store.files(&format!("archive/{chain}")).into_iter();
        let segment = files.find(|file| file.to_str().unwrap().contains(&format!("2-{:019}-", 3))).unwrap();
        fs::write(&segment, &fs::read(&segment).unwrap()[..20]).unwrap();
        assert!(store.at(&target).fails("restore", Reason::BackupCorrupt).await.contains("revision 2"));
        assert!(target.client().range(&all_keys(0)).await.is_err(), "a partial restore must not serve");
        fs::remove_file(segment).unwrap();
        assert!(store.fails("verify", Reason::BackupCorrupt).await.contains("lacks revisions 3 to 3"));
        store.at(&target).ok("restore --to-revision=2").await;
        assert_eq!(keys(&target, 0).await, keys(&source, 2).await);

        // The window must open without waiting for the interval.
        assert_eq!(store.archive("1h").reach(4).await.1.start_revision, 4);
        assert_eq!(store.ok("verify").await["revision"], 4);
    });
}

#[test]
fn archiving_continues_while_each_member_fails() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster =
            Cluster::start_new(ctx, ClusterConfig { members: 3, ..ClusterConfig::default() }).await;
        let urls: Vec<_> = cluster.members.iter().map(|member| member.client_url.as_str()).collect();
        let store = Store::directory(ctx).with_variable("ETCDCTL_ENDPOINTS", &urls.join(","));
        let archiver = store.archive("100ms");
        let (chain, _) = archiver.reach(1).await;
        for index in 0..3 {
            cluster.members[index].kill();
            cluster.leadership().await;
            let revision = put(&cluster.members[(index + 1) % 3], "a", 8).await;
            assert_eq!(archiver.reach(revision).await.0, chain);
            assert_eq!(store.ok("save --schedule=s --keep-last=1").await["backup"]["revision"], revision);
            cluster.start().await;
        }
        archiver
            .wait("retention to move the window", |status| status.window.unwrap().start_revision > 1)
            .await;
        assert_eq!(keys(&store.restore("restore").await.0, 0).await, keys(&cluster.members[0], 0).await);
    });
}

#[test]
fn a_chain_whose_archiver_stopped_before_it_stored_the_history_is_restored_and_resumed() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let archiver = store.archive("100ms");
        archiver.reach(1).await;
        let (chain, _) = archiver.reach(put(&source, "after the base", 10).await).await;
        archiver.stop().await;
        let path = store.path(&format!("archive/{chain}/chain.json"));
        let read_header = || serde_json::from_slice::<serde_json::Value>(&fs::read(&path).unwrap()).unwrap();
        let mut header = read_header();
        let history = header.as_object_mut().unwrap().remove("history").unwrap();
        header["awaitsBase"] = true.into();
        fs::write(&path, header.to_string()).unwrap();

        assert_eq!(keys(&store.restore("restore").await.0, 0).await, keys(&source, 0).await);
        let archiver = store.archive("100ms");
        assert_eq!(archiver.reach(put(&source, "later", 10).await).await.0, chain);
        until("the header's history", WAIT_TIMEOUT, async || {
            holds(read_header()["history"] == history, read_header())
        })
        .await;
    });
}
