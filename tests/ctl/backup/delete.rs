//! `backup delete` never loses a recoverable point unless it is forced to.

use std::fs;

use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;

use super::LIMIT;
use super::fixture::{Store, keys, put, source};
use crate::tool::assert_contains;

#[test]
fn the_newest_and_the_last_good_backup_need_force() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        // The flag overrides the variable.
        let store = Store::directory(ctx).at(&source).with_variable("ETCDCTL_STORE", "file:///nowhere");
        for name in ["a", "b", "c", "d"] {
            put(&source, name, 10_000).await;
            store.ok(&format!("save --name={name} --schedule=s --keep-within=7d")).await;
        }
        let history = store.ok("list").await["histories"][0]["id"].as_str().unwrap().to_owned();
        store.fails(&format!("delete {history}"), Reason::BackupNotFound).await;
        store.fails("delete", Reason::InvalidArgument).await;
        store.fails("prune --schedule=typo --keep-last=1", Reason::BackupNotFound).await;
        assert_contains(&store.fails("delete d", Reason::InvalidArgument).await, &["revision 5", "--force"]);
        assert_contains(&store.text("delete a --dry-run").await, &["Would delete backup a"]);
        assert_eq!(store.names().await, ["a", "b", "c", "d"]);
        store.ok("delete a").await;

        fs::write(store.path("backups/b/manifest.json"), "{").unwrap();
        store.fails("delete b", Reason::InvalidArgument).await;
        store.ok("delete b --force").await;
        assert_eq!(store.files("backups"), ["backups/c", "backups/d"].map(|path| store.path(path)));

        // The size stays the same, so only a download shows the damage.
        let snapshot =
            store.files("backups/d").into_iter().find(|path| !path.ends_with("manifest.json")).unwrap();
        let mut bytes = fs::read(&snapshot).unwrap();
        bytes[5000] ^= 1;
        fs::write(snapshot, bytes).unwrap();
        assert_contains(&store.fails("delete c", Reason::InvalidArgument).await, &["no other good backup"]);
        assert_contains(&store.text("delete c --force").await, &["Deleted backup c", "Warning: forced"]);
        assert_eq!(store.names().await, ["d"]);
    });
}

#[test]
fn the_base_of_a_recoverable_window_needs_force() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        let archiver = store.archive("100ms");
        archiver.reach(put(&source, "a", 10).await).await;
        let base = store.names().await.remove(0);
        let early = put(&source, "b", 10).await;
        for name in ["middle", "last"] {
            put(&source, name, 10).await;
            store.ok(&format!("save --name={name} --schedule=s")).await;
        }
        archiver.reach(put(&source, "c", 10).await).await;
        archiver.stop().await;

        let refusal = store.fails(&format!("delete {base}"), Reason::InvalidArgument).await;
        assert_contains(&refusal, &["the archive needs it"]);
        store.ok("delete last").await;
        store.ok(&format!("verify --to-revision={early}")).await;
        assert_eq!(store.ok(&format!("delete {base} --force")).await["losses"].as_array().unwrap().len(), 1);
        store.fails(&format!("verify --to-revision={early}"), Reason::TargetOutsideWindow).await;
        let (target, _) = store.restore("restore").await;
        assert_eq!(keys(&target, 0).await, keys(&source, 0).await);
    });
}

#[test]
fn two_deletions_at_once_leave_a_backup() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "key", 500_000).await;
        store.ok("save --name=p").await;
        store.ok("save --name=q").await;
        tokio::join!(store.run("delete p"), store.run("delete q"));
        let names = store.names().await;
        assert!(!names.is_empty());
        for name in names {
            store.ok(&format!("verify {name}")).await;
        }
    });
}
