//! Several clusters in one store: recreated, restored, recovered, upgraded and copied ones.

use jiff::SignedDuration;
use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::tools::{etcd, server, tool};
use serde_json::Value;

use super::LIMIT;
use super::fixture::{Store, compact, execute, keys, prepare, put, recreate, source, standby, start};

/// Saves with the strictest retention, and returns the history and the number of unrelated ones.
async fn save(store: &Store<'_>, name: &str) -> (String, u64) {
    let saved: Value = store.ok(&format!("save --schedule=s --keep-last=1 --name={name}")).await;
    assert_eq!(saved["pruneError"], Value::Null);
    (saved["backup"]["history"].as_str().unwrap().to_owned(), saved["unrelated"]["count"].as_u64().unwrap())
}

#[test]
fn a_recreated_cluster_deletes_nothing_and_is_not_restored_by_default() {
    // Without writes the revision goes back. With them, only a digest tells two etcd clusters apart.
    for (server, writes) in [(server(), 0), (server(), 5), (etcd(), 0), (etcd(), 5)] {
        kvorum_test(LIMIT, async |ctx| {
            let lost = start(prepare(ctx, &server)).await;
            let store = Store::directory(ctx).at(&lost);
            put(&lost, "precious", 8).await;
            store.ok("save --schedule=s --name=lost-1").await;
            let revision = put(&lost, "precious", 8).await;
            let old = store.ok("save --schedule=s --name=lost-2").await["backup"]["history"].take();
            let (old, data) = (old.as_str().unwrap(), keys(&lost, 0).await);

            let empty = recreate(lost).await;
            for _ in 0..writes {
                put(&empty, "other", 8).await;
            }
            let (new, unrelated) = save(&store, "new-1").await;
            assert_eq!((save(&store, "new-2").await, unrelated), ((new.clone(), 1), 1));
            store.ok("prune --schedule=s --keep-last=1").await;
            assert_eq!(store.names().await, ["lost-1", "lost-2", "new-2"]);
            for line in ["verify", "fetch --output=a.db"] {
                if writes == 0 {
                    assert!(store.ok(line).await.to_string().contains("\"lost-2\""));
                    continue;
                }
                let message = store.fails(line, Reason::AmbiguousHistory).await;
                assert!(
                    message.contains(&format!("{old} (revision {revision} at")) && message.contains(&new)
                );
            }
            assert_eq!(keys(&store.restore(&format!("restore --history={old}")).await.0, 0).await, data);

            store.ok(&format!("delete-history {new} --accept=ActiveHistory --dry-run")).await;
            assert_eq!(
                store.ok(&format!("delete-history {new} --accept=ActiveHistory")).await["deletedBackups"],
                1
            );
            store.fails(&format!("delete-history {new}"), Reason::BackupNotFound).await;
            assert_eq!(store.ok("verify").await["revision"], revision);
        });
    }
}

#[test]
fn the_archive_shows_a_recreated_etcd_if_the_only_backup_is_empty() {
    kvorum_test(LIMIT, async |ctx| {
        let lost = start(prepare(ctx, &etcd())).await;
        let store = Store::directory(ctx).at(&lost);
        let archiver = store.archive("100ms");
        archiver.reach(1).await;
        let put_op = |key: &'static str| pb::RequestOp {
            request: Some(pb::request_op::Request::RequestPut(pb::PutRequest {
                key: key.into(),
                ..Default::default()
            })),
        };
        lost.client()
            .txn(&pb::TxnRequest { success: vec![put_op("b"), put_op("a")], ..Default::default() })
            .await
            .unwrap();
        archiver.reach(2).await;
        archiver.stop().await;
        assert_eq!(store.ok("save --name=own").await["unrelated"]["count"], 0);
        std::fs::remove_dir_all(store.path("backups/own")).unwrap();

        let other = recreate(lost).await;
        while put(&other, "other", 8).await < 5 {}
        assert_eq!(save(&store, "other").await.1, 1);
    });
}

#[test]
fn a_schedule_selects_its_own_cluster() {
    kvorum_test(LIMIT, async |ctx| {
        let (store, production, staging) = (Store::directory(ctx), source(ctx).await, source(ctx).await);
        let revision = put(&production, "a", 8).await;
        put(&staging, "b", 8).await;
        store.at(&production).ok("save --schedule=production").await;
        store.at(&staging).ok("save --schedule=staging").await;
        store.fails("verify", Reason::AmbiguousHistory).await;
        assert_eq!(store.ok("verify --schedule=production").await["revision"], revision);
    });
}

#[test]
fn an_undeclared_restore_deletes_nothing_of_its_source() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 8).await;
        let (parent, _) = save(&store, "parent").await;
        let (restored, result) = store.restore("restore").await;
        assert_eq!(result["history"], parent);
        let revision = put(&restored, "b", 8).await;
        let (child, unrelated) = save(&store.at(&restored), "child").await;
        assert!(child != parent && unrelated == 1);
        assert_eq!(store.names().await, ["parent", "child"]);
        store.fails("verify", Reason::AmbiguousHistory).await;
        assert_eq!(store.ok(&format!("verify --history={child}")).await["revision"], revision);

        put(&source, "c", 8).await;
        assert_eq!(save(&store, "parent-2").await, (parent, 1));
        assert_eq!(save(&store.at(&restored), "child-2").await, (child, 1));
        store.fails("verify", Reason::AmbiguousHistory).await;
    });
}

#[test]
fn a_copy_does_not_win_over_an_idle_original() {
    for has_archive in [false, true] {
        kvorum_test(LIMIT, async |ctx| {
            let production = source(ctx).await;
            let store = Store::directory(ctx).at(&production);
            let revision = put(&production, "a", 8).await;
            let (original, _) = save(&store, "production-1").await;
            let (copy, _) = store.restore("restore").await;
            store.at(&copy).ok("save --name=experiment").await;
            assert!(store.fails("verify", Reason::AmbiguousHistory).await.contains("may be a copy"));
            assert_eq!(store.ok("verify --schedule=s").await["backup"]["history"], original);

            if has_archive {
                store.archive("100ms").reach(revision).await;
            } else {
                save(&store, "production-2").await;
            }
            // The copy has the newest backup again.
            assert_eq!(save(&store.at(&copy), "copy").await.1, 1);
            store.fails("verify", Reason::AmbiguousHistory).await;
            store.fails("verify --schedule=s", Reason::AmbiguousHistory).await;
        });
    }
}

#[test]
fn an_open_role_is_reported_stops_a_restore_and_keeps_the_original() {
    kvorum_test(LIMIT, async |ctx| {
        let production = source(ctx).await;
        let store = Store::directory(ctx).at(&production);
        for name in ["production-1", "production-2"] {
            put(&production, "a", 8).await;
            store.ok(&format!("save --schedule=s --name={name}")).await;
            store.shift_clock(name, SignedDuration::from_hours(-24 * 100));
        }
        let (test, restored) = store.restore("restore").await;
        let original = restored["history"].as_str().unwrap();
        // The copy has been saving for two months, while the original was silent.
        for (name, days) in [("test-1", -60), ("test-2", -30)] {
            put(&test, "b", 8).await;
            store.at(&test).ok(&format!("save --schedule=s --name={name}")).await;
            store.shift_clock(name, SignedDuration::from_hours(24 * days));
        }
        const SAVE: &str = "save --schedule=s --keep-last=1";
        let said = store.at(&test).stderr(&format!("{SAVE} --name=test-3")).await;
        assert_eq!(store.names().await, ["production-1", "production-2", "test-3"]);
        let listed = store.ok("list").await["histories"][1].take();
        let copy = listed["id"].as_str().unwrap();
        assert_eq!(listed["mayBeCopyOf"], original);
        assert!(
            said.contains(&format!("`kvorumctl backup declare {copy} --replace --store=$'file://")),
            "{said}"
        );

        let target = standby(ctx).await;
        let said = store.at(&target).stderr("restore --replace").await;
        for id in [original, copy] {
            assert!(said.contains(&format!(" restore --replace --history={id}\n")), "{said}");
        }
        store.fails("fetch --output=latest.db", Reason::AmbiguousHistory).await;
        assert_eq!(
            store.at(&target).ok(&format!("restore --history={original}")).await["source"],
            "production-2"
        );

        // The original's own saves report it too, and offer neither history for deletion.
        let said = store.stderr("save --name=manual").await;
        assert!(said.contains(&format!("declare {copy} ")), "{said}");
        assert!(!store.text("save").await.contains("delete-history"));
        store.ok(&format!("declare {copy} --copy")).await;
        assert_eq!(store.stderr("save").await, "");
    });
}

#[test]
fn a_cluster_continues_its_own_earlier_restores_even_if_they_live_on() {
    kvorum_test(LIMIT, async |ctx| {
        let mut cluster = source(ctx).await;
        let store = Store::directory(ctx);
        for name in ["too-old", "right"] {
            put(&cluster, name, 8).await;
            store.at(&cluster).ok(&format!("save --schedule=s --name={name}")).await;
        }
        let mut replaced = Vec::new();
        for (index, backup) in ["too-old", "right", "after-0", "too-old"].into_iter().enumerate() {
            let (restored, _) = store.restore(&format!("restore --replace --backup={backup}")).await;
            replaced.push(std::mem::replace(&mut cluster, restored));
            let revision = put(&cluster, "new", 8).await;
            assert_eq!(save(&store.at(&cluster), &format!("after-{index}")).await.1, 0, "{backup}");
            assert_eq!(store.ok("verify").await["revision"], revision);
        }
        save(&store.at(&replaced[2]), "still-running").await;
        assert_eq!(store.ok("verify").await["backup"]["name"], "after-3");
    });
}

#[test]
fn a_cluster_from_a_plain_snapshot_continues_the_history_with_the_same_records() {
    kvorum_test(LIMIT, async |ctx| {
        let etcd = start(prepare(ctx, &etcd())).await;
        let store = Store::directory(ctx).at(&etcd);
        put(&etcd, "a", 8).await;
        save(&store, "etcd").await;
        store.ok("fetch --output=plain.db").await;
        let local = Store { flags: Vec::new(), ..store.clone() };
        let (restored, _) = local.restore("restore --replace --snapshot=plain.db").await;
        assert_eq!(save(&store.at(&restored), "restored").await.1, 0);
        assert_eq!(store.ok("verify").await["backup"]["name"], "restored");
    });
}

#[test]
fn an_upgrade_keeps_the_history_and_a_recovery_continues_it() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = prepare(ctx, &ctx.server);
        source.flags.push("--kvorum-max-feature-level=1".into());
        let mut source = start(source).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 8).await;
        let (history, _) = save(&store, "level-1").await;
        // Every sampled record is gone.
        put(&source, "a", 8).await;
        compact(&source, put(&source, "a", 8).await).await;
        source.stop().await;
        source.flags.pop();
        source = start(source).await;
        source.wait_for_level(kvorum_core::feature::FeatureLevel::LATEST).await;
        assert_eq!(save(&store, "level-2").await, (history.clone(), 0));

        source.stop().await;
        source.flags.push("--force-new-cluster".into());
        source = start(source).await;
        put(&source, "b", 8).await;
        let (recovered, unrelated) = save(&store, "recovered").await;
        assert!(recovered != history && unrelated == 0);
        assert_eq!(store.names().await, ["level-2", "recovered"]);
        assert_eq!(store.ok("verify").await["backup"]["name"], "recovered");
    });
}

#[test]
fn a_cluster_on_older_volumes_starts_another_history() {
    kvorum_test(LIMIT, async |ctx| {
        let mut source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 8).await;
        source.stop().await;
        execute(ctx, "cp", &format!("-a {} copy", source.data_dir.display())).await;
        source = start(source).await;
        put(&source, "lost", 8).await;
        let (history, _) = save(&store, "before").await;

        source.kill();
        std::fs::remove_dir_all(&source.data_dir).unwrap();
        std::fs::rename(ctx.dir().join("copy"), &source.data_dir).unwrap();
        source = start(source).await;
        while put(&source, "other", 8).await < 5 {}
        assert_ne!(save(&store, "after").await.0, history);
        assert_eq!(store.names().await, ["before", "after"]);
        store.fails("verify", Reason::AmbiguousHistory).await;
    });
}

#[test]
fn a_cluster_that_was_told_apart_does_not_rejoin_after_a_compaction() {
    kvorum_test(LIMIT, async |ctx| {
        let lost = start(prepare(ctx, &etcd())).await;
        let store = Store::directory(ctx).at(&lost);
        while put(&lost, "hot", 8).await < 8 {}
        save(&store, "lost").await;
        let other = recreate(lost).await;
        put(&other, "hot", 8).await;
        let first = save(&store, "first").await;
        while put(&other, "hot", 8).await < 12 {}
        compact(&other, 12).await;
        assert_eq!(save(&store, "second").await, first);
        assert_eq!(store.names().await, ["lost", "second"]);
    });
}

#[test]
fn etcd_that_was_restored_with_a_bump_starts_another_history() {
    kvorum_test(LIMIT, async |ctx| {
        let mut etcd = start(prepare(ctx, &etcd())).await;
        let store = Store::directory(ctx).at(&etcd);
        put(&etcd, "a", 8).await;
        save(&store, "old").await;
        store.ok("fetch --output=old.db").await;
        put(&etcd, "precious", 8).await;
        save(&store, "newer").await;
        etcd.kill();
        std::fs::remove_dir_all(&etcd.data_dir).unwrap();
        let (peer, name, directory) = (&etcd.peer_url, &etcd.name, etcd.data_dir.display());
        let line = format!(
            "snapshot restore old.db --data-dir={directory} --name={name} --initial-cluster={name}={peer} \
             --initial-advertise-peer-urls={peer} --bump-revision=1000 --mark-compacted"
        );
        let token = etcd.flags.iter().filter(|flag| flag.starts_with("--initial-cluster-token="));
        execute(ctx, tool("etcdutl"), &token.fold(line, |line, flag| format!("{line} {flag}"))).await;
        let _running = start(etcd).await;
        save(&store, "restored").await;
        let listing = store.ok("list").await;
        assert_eq!(listing["backups"][0]["clusterId"], listing["backups"][1]["clusterId"]);
        assert_eq!(store.names().await, ["newer", "restored"]);
    });
}

#[test]
fn a_forced_copy_does_not_replace_a_cluster_that_lives_on() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut production, mut copy) = (source(ctx).await, prepare(ctx, &ctx.server));
        let store = Store::directory(ctx).at(&production);
        put(&production, "a", 8).await;
        save(&store, "production-1").await;
        production.stop().await;
        let _ = std::fs::remove_dir_all(&copy.data_dir);
        execute(ctx, "cp", &format!("-a {} {}", production.data_dir.display(), copy.data_dir.display()))
            .await;
        copy.flags.push("--force-new-cluster".into());
        let (production, copy) = (start(production).await, start(copy).await);
        super::lineage::register(ctx, &copy).await;
        assert_eq!(save(&store.at(&copy), "copy-1").await.1, 0);
        put(&production, "b", 8).await;
        save(&store, "production-2").await;
        for name in ["copy-2", "copy-3"] {
            put(&copy, "c", 8).await;
            assert_eq!(save(&store.at(&copy), name).await.1, 1);
        }
        store.fails("verify", Reason::AmbiguousHistory).await;
    });
}

#[test]
fn a_backup_from_the_future_displaces_nothing() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        save(&store, "future").await;
        store.shift_clock("future", SignedDuration::from_hours(720));
        save(&store, "same-revision").await;
        store.ok("verify same-revision").await;
        put(&source, "a", 8).await;
        save(&store, "newer").await;
        assert_eq!(store.names().await, ["newer"]);
    });
}
