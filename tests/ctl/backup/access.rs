//! A restore has the newest access rules, or refuses. It never lets in more clients by itself.

use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::etcd;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use serde_json::Value;

use super::LIMIT;
use super::fixture::{
    AS_ROOT, ENABLE_AUTH, Store, administer, all_keys, keys_as_root, prepare, put, put_with, root, source,
    source_at_level_4, standby, start, warnings,
};

async fn is_closed(member: &Member) -> bool {
    member.client().range(&all_keys(0)).await.is_err()
}

fn note(result: &Value) -> &str {
    result["access"]["message"].as_str().unwrap_or_default()
}

/// Waits until the latest point has another base than `before`, and no question. Returns its verification.
async fn wait_for_new_base(store: &Store<'_>, before: &Value) -> Value {
    until("a new base backup", WAIT_TIMEOUT, async || {
        let now = store.ok("verify").await;
        holds(now["backup"]["name"] != before["backup"]["name"] && now["question"].is_null(), &now)
            .map(|()| now)
    })
    .await
}

#[test]
fn below_level_5_the_archiver_takes_a_base_when_access_rules_change() {
    for is_etcd in [false, true] {
        kvorum_test(LIMIT, async |ctx| {
            let source =
                if is_etcd { start(prepare(ctx, &etcd())).await } else { source_at_level_4(ctx).await };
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
            assert!(warnings(&result).is_empty() && note(&result).is_empty() && is_closed(&target).await);
            let (target, result) = store.restore(&format!("restore --to-revision={public}")).await;
            assert!(
                note(&result).contains("authentication was enabled") && is_closed(&target).await,
                "{result}"
            );

            // The change has no revision, and no archiver sees it happen.
            archiver.stop().await;
            administer(ctx, &source, &["user delete guest"]).await;
            let _archiver = store.archive("100ms");
            wait_for_new_base(&store, &protected).await;
            let (target, _) = store.restore("restore").await;
            assert_eq!(administer(ctx, &target, &["user list"]).await.trim(), "root");
            let name = protected["backup"]["name"].as_str().unwrap();
            assert!(note(&store.ok(&format!("verify {name}")).await).contains("user \"guest\" was deleted"));
        });
    }
}

#[test]
fn an_early_point_gets_the_newest_rules_unless_its_own_are_accepted() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
        put(&source, "secret", 8).await;
        administer(ctx, &source, &["user add leaver:pw"]).await;
        store.ok("save --schedule=s --name=early").await;
        administer(ctx, &source, &["user delete leaver"]).await;
        administer(ctx, &source, &ENABLE_AUTH).await;
        store.ok("save --name=late").await;

        // The second line loads without streaming.
        for line in ["restore early", "restore early --schedule=s --bump-revision=0"] {
            let target = standby(ctx).await;
            let said = store.at(&target).stderr(line).await;
            assert!(is_closed(&target).await && keys_as_root(&target).await.len() == 1, "{said}");
            assert_eq!(administer(ctx, &target, &["user list"]).await.trim(), "root");
            assert!(said.contains("  user \"leaver\" was deleted\n"), "{said}");
            assert!(
                said.ends_with(&format!(" --user=root {line} --accept=OldAccess,OpenAccess\n")),
                "{said}"
            );
            store
                .at(&target)
                .fails(&format!("{line} --accept=OldAccess,OpenAccess"), Reason::ImportRefused)
                .await;
        }
        let target = standby(ctx).await;
        store.at(&target).fails("restore early --accept=OldAccess", Reason::ConfirmationRequired).await;
        store.at(&target).fails("restore early --accept=Old", Reason::InvalidArgument).await;
        store.at(&target).ok("restore early --accept=OldAccess,OpenAccess").await;
        assert!(!is_closed(&target).await);
        assert_eq!(administer(ctx, &target, &["user list"]).await.trim(), "leaver");

        store.fails("fetch early --output=early.db", Reason::ConfirmationRequired).await;
        assert!(!ctx.dir().join("early.db").exists());
        store.ok("fetch early --output=early.db --accept=OldAccess").await;
        store.ok("fetch --output=late.db").await;

        // Without the newest backup and rules, its manifest still shows that the rules have changed.
        fs::remove_dir_all(store.path("rules")).unwrap();
        let snapshots =
            store.files("backups/late").into_iter().filter(|path| !path.ends_with("manifest.json"));
        snapshots.for_each(|path| fs::write(path, "damaged").unwrap());
        let refusal =
            store.at(&standby(ctx).await).fails("restore early", Reason::ConfirmationRequired).await;
        assert!(refusal.contains("backup late cannot be used"), "{refusal}");
    });
}

#[test]
fn a_restore_stays_closed_if_the_point_or_the_target_was() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
        put(&source, "secret", 8).await;
        store.ok("save").await;
        store.ok("fetch --output=open.db").await;
        let local = Store { flags: vec![AS_ROOT.to_owned()], ..store.clone() };
        for (store, line) in [(&store, "restore"), (&local, "restore --snapshot=open.db")] {
            let target = standby(ctx).await;
            administer(ctx, &target, &ENABLE_AUTH).await;
            assert!(note(&store.at(&target).ok(line).await).contains("keeps its own users"));
            assert!(is_closed(&target).await && keys_as_root(&target).await.len() == 1);
        }

        administer(ctx, &source, &ENABLE_AUTH).await;
        store.ok("save --name=closed").await;
        administer(ctx, &source, &["auth disable", "user delete root"]).await;
        store.ok("save --name=reopened").await;
        let (target, _) = store.restore("restore closed").await;
        assert!(is_closed(&target).await && keys_as_root(&target).await.len() == 1);
        assert!(!is_closed(&store.restore("restore").await.0).await);
    });
}

#[test]
fn a_restore_before_the_new_base_exists_refuses_and_a_drill_reports_that() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source_at_level_4(ctx).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
        let archiver = store.archive("100ms");
        let (chain, _) = archiver.reach(1).await;
        let base = store.files("backups");
        administer(ctx, &source, &ENABLE_AUTH).await;
        archiver.reach(put_with(&root(&source), "secret", 8).await).await;
        archiver.stop().await;
        let later = store.files("backups").into_iter().filter(|path| !base.contains(path));
        later.for_each(|path| fs::remove_dir_all(path).unwrap());

        const ANSWER: &str = "--accept=LostAccessChanges,OpenAccess";
        let target = standby(ctx).await;
        let said = store.at(&target).stderr("restore --replace").await;
        assert!(
            said.contains("To go on, run:\n") && said.ends_with(&format!("--replace {ANSWER}\n")),
            "{said}"
        );
        assert!(said.contains("my store/db' --user=root restore") && !said.contains(":pw"), "{said}");
        for line in ["verify", "drill"] {
            assert!(store.ok(line).await["question"].as_str().unwrap().ends_with(ANSWER));
        }
        // The operator accepts through the variable.
        let store_of_pod = store.with_variable("KVORUM_ACCEPT", "LostAccessChanges,OpenAccess,Newer");
        assert!(store_of_pod.ok("verify").await["question"].is_null());
        assert!(
            note(&store.at(&target).ok(&format!("restore {ANSWER}")).await).contains("without the changes")
        );
        assert!(!is_closed(&target).await);

        // This leaves the archive as Kvorum 0.3 writes it.
        let files = store.files(&format!("archive/{chain}")).into_iter();
        files
            .filter(|path| path.extension().unwrap() == "auth")
            .for_each(|path| fs::remove_file(path).unwrap());
        assert!(store.stderr("verify").await.contains("does not record whether authentication"));
    });
}

#[test]
fn without_stored_rules_a_replacement_s_stop_a_restore_and_a_copy_s_never_count() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source).with_flag(AS_ROOT);
        administer(ctx, &source, &ENABLE_AUTH).await;
        store.ok("save --schedule=s --name=first").await;
        let (restored, _) = store.restore("restore --replace").await;
        store.at(&restored).ok("save --schedule=s").await;
        assert!(store.ok("verify first").await["question"].is_null());

        administer(ctx, &restored, &["user add tester:pw"]).await;
        let saved = store.at(&restored).ok("save --schedule=s").await;
        fs::remove_dir_all(store.path("rules")).unwrap();
        let (target, history) = (standby(ctx).await, saved["backup"]["history"].as_str().unwrap());
        assert!(
            store.at(&target).fails("restore first", Reason::ConfirmationRequired).await.contains(history)
        );
        store.ok(&format!("declare {history} --copy")).await;
        assert_eq!(note(&store.at(&target).ok("restore first").await), "");
        assert_eq!(administer(ctx, &target, &["user list"]).await.trim(), "root");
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
