//! A restore has the newest access rules, or warns that it does not.

use std::fs;

use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::tools::{etcd, server};
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::Value;

use super::LIMIT;
use super::fixture::{
    AS_ROOT, ENABLE_AUTH, Store, administer, all_keys, prepare, put, put_with, root, source, start, warnings,
};

const OPEN: &str = "every client can read and write";
const OLD_RULES: &str = "has the old ones";

/// Waits until the latest point has another base than `before`, and no warning. Returns its verification.
async fn wait_for_new_base(store: &Store<'_>, before: &Value) -> Value {
    until("a new base backup", WAIT_TIMEOUT, async || {
        let now = store.ok("verify").await;
        holds(now["backup"]["name"] != before["backup"]["name"] && warnings(&now).is_empty(), &now)
            .map(|()| now)
    })
    .await
}

#[test]
fn the_archiver_takes_a_base_when_access_rules_change() {
    for server in [server(), etcd()] {
        kvorum_test(LIMIT, async |ctx| {
            let source = start(prepare(ctx, &server)).await;
            let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
            let archiver = store.archive("100ms");
            let public = put(&source, "public", 8).await;
            archiver.reach(public).await;
            let open = store.ok("verify").await;
            assert_eq!(warnings(&open), "");

            administer(ctx, &source, &ENABLE_AUTH).await;
            administer(ctx, &source, &["user add guest:pw"]).await;
            archiver.reach(put_with(&root(&source), "secret", 8).await).await;
            let protected = wait_for_new_base(&store, &open).await;
            let (target, result) = store.restore("restore").await;
            assert!(warnings(&result).is_empty() && target.client().range(&all_keys(0)).await.is_err());
            assert!(warnings(&store.ok(&format!("verify --to-revision={public}")).await).contains(OPEN));

            // The change has no revision, and no archiver sees it happen.
            archiver.stop().await;
            administer(ctx, &source, &["user delete guest"]).await;
            let _archiver = store.archive("100ms");
            wait_for_new_base(&store, &protected).await;
            let (target, _) = store.restore("restore").await;
            assert_eq!(administer(ctx, &target, &["user list"]).await.trim(), "root");
            let name = protected["backup"]["name"].as_str().unwrap();
            assert!(warnings(&store.ok(&format!("verify {name}")).await).contains(OLD_RULES));
        });
    }
}

#[test]
fn a_restore_before_the_new_base_exists_warns_and_so_does_its_rerun() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
        let archiver = store.archive("100ms");
        let (chain, _) = archiver.reach(1).await;
        let base = store.files("backups");
        administer(ctx, &source, &ENABLE_AUTH).await;
        archiver.reach(put_with(&root(&source), "secret", 8).await).await;
        archiver.stop().await;
        let later = store.files("backups").into_iter().filter(|path| !base.contains(path));
        later.for_each(|path| fs::remove_dir_all(path).unwrap());

        let (target, result) = store.restore("restore").await;
        assert!(warnings(&result).contains(OPEN), "{result}");
        let rerun = store.at(&target).ok("restore").await;
        assert_eq!((&rerun["alreadyRestored"], &rerun["warnings"]), (&true.into(), &result["warnings"]));
        assert!(store.at(&target).stderr("restore -w json").await.contains(OPEN));

        // This leaves the archive as Kvorum 0.3 writes it.
        let files = store.files(&format!("archive/{chain}")).into_iter();
        files
            .filter(|path| path.extension().unwrap() == "auth")
            .for_each(|path| fs::remove_file(path).unwrap());
        assert!(store.stderr("verify").await.contains("does not record whether authentication"));
    });
}

#[test]
fn a_backup_warns_about_the_rules_of_later_backups_and_of_the_cluster_that_replaced_its_own() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
        store.ok("save --schedule=s --name=first").await;
        administer(ctx, &source, &["role add reader"]).await;
        store.ok("save --schedule=s --name=second").await;
        assert!(warnings(&store.ok("verify first").await).contains(OLD_RULES));

        let (restored, _) = store.restore("restore").await;
        store.at(&restored).ok("save --schedule=s").await;
        assert_eq!(warnings(&store.ok("verify second").await), "");
        administer(ctx, &restored, &ENABLE_AUTH).await;
        store.at(&restored).ok("save --schedule=s").await;
        assert!(warnings(&store.ok("verify second").await).contains(OPEN));
    });
}

#[test]
fn a_restore_from_a_schedule_warns_about_a_newer_manual_backup() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let scheduled = put(&source, "old", 8).await;
        store.ok("save --schedule=s").await;
        store.ok("save").await;
        assert_eq!(warnings(&store.ok("verify --schedule=s").await), "");
        put(&source, "new", 8).await;
        store.ok("save").await;
        let (_, result) = store.restore("restore --schedule=s").await;
        assert!(
            result["restoredRevision"] == scheduled && warnings(&result).contains("newer data"),
            "{result}"
        );
    });
}
