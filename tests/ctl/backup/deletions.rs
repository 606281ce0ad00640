//! Nothing deletes backups on an ambiguous word.

use jiff::SignedDuration;
use kvorum_core::transfer::FailureReason as Reason;
use kvorum_testkit::context::kvorum_test;
use serde_json::Value;

use super::LIMIT;
use super::fixture::{Store, put, source};
use crate::tool::assert_contains;

fn delete_line(saved: &Value) -> String {
    format!("delete-history {}", saved["backup"]["history"].as_str().unwrap())
}

#[test]
fn a_retention_that_may_mean_months_deletes_nothing() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        for (name, hours) in [("a", -3), ("b", -2), ("c", -1)] {
            put(&source, name, 8).await;
            store.ok(&format!("save --schedule=s --name={name}")).await;
            store.shift_clock(name, SignedDuration::from_hours(hours));
        }
        let saved = store.ok("save --schedule=s --name=d --keep-last=1 --keep-within=6m").await;
        assert_contains(&saved["pruneError"].to_string(), &["nothing was pruned", "186d"]);
        assert_eq!(store.status("save --schedule=s --name=e --keep-last=1 --keep-within=6m").await, 12);
        let line = "prune --schedule=s --keep-within=24m";
        store.fails(line, Reason::InvalidArgument).await;
        assert_contains(&store.stderr(line).await, &["=s --keep-within=24mo\n", "=s --keep-within=24min\n"]);
        store.ok("prune --schedule=s --keep-within=24mo").await;
        assert_eq!(store.names().await, ["a", "b", "c", "d", "e"]);

        store.ok("prune --schedule=s --keep-within=25m --dry-run").await;
        assert!(store.ok("prune --schedule=s --keep-within=24min").await["deletedBackups"] != 0);
    });
}

#[test]
fn the_only_or_an_active_history_is_deleted_only_on_request() {
    kvorum_test(LIMIT, async |ctx| {
        let (old, new) = (source(ctx).await, source(ctx).await);
        let store = Store::directory(ctx);
        let delete_old = delete_line(&store.at(&old).ok("save --schedule=s --name=old").await);
        let said = store.stderr(&format!("{delete_old} --dry-run")).await;
        assert!(said.ends_with(" --dry-run --accept=OnlyHistory,ActiveHistory\n"), "{said}");

        let delete_new = delete_line(&store.at(&new).ok("save --name=new").await);
        store.shift_clock("old", SignedDuration::from_hours(-47));
        assert!(store.fails(&delete_old, Reason::ConfirmationRequired).await.ends_with("=ActiveHistory"));
        store.shift_clock("old", SignedDuration::from_hours(-2));
        assert!(
            store.fails(&delete_old, Reason::ConfirmationRequired).await.contains("a restore would take")
        );
        store.ok(&format!("{delete_old} --accept=ActiveHistory")).await;

        store.shift_clock("new", SignedDuration::from_hours(-3));
        let delete_new = format!("{delete_new} --accept=ActiveHistory");
        assert!(store.fails(&delete_new, Reason::ConfirmationRequired).await.ends_with("=OnlyHistory"));
        assert_eq!(store.names().await, ["new"]);
        store.ok(&format!("{delete_new} --accept=OnlyHistory")).await;
    });
}

#[test]
fn a_replaced_history_is_deleted_without_a_question() {
    kvorum_test(LIMIT, async |ctx| {
        let old = source(ctx).await;
        let store = Store::directory(ctx).at(&old);
        let delete_old = delete_line(&store.ok("save --schedule=s").await);
        let (new, _) = store.restore("restore --replace").await;
        store.at(&new).ok("save --schedule=s").await;
        store.ok(&delete_old).await;
    });
}

#[test]
fn a_declared_copy_does_not_stand_in_for_its_original() {
    kvorum_test(LIMIT, async |ctx| {
        let production = source(ctx).await;
        let store = Store::directory(ctx).at(&production);
        let delete = delete_line(&store.ok("save").await) + " --accept=ActiveHistory";
        let (copy, _) = store.restore("restore --copy").await;
        store.at(&copy).ok("save").await;
        assert!(store.fails(&delete, Reason::ConfirmationRequired).await.ends_with("=OnlyHistory"));
    });
}
