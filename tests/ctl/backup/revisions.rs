//! The revisions that restores give out.

use std::time::Instant;

use jiff::SignedDuration;
use kvorum_testkit::context::kvorum_test;
use serde_json::Value;

use super::fixture::{Store, keys, put, source, standby, warnings};
use super::{BUMP, LIMIT};

fn revision(result: &Value) -> i64 {
    result["revision"].as_i64().unwrap()
}

/// Restores twice, and checks that the first cluster could have written once per microsecond until the second began.
async fn assert_apart(store: &Store<'_>, line: &str) -> i64 {
    let (_first, earlier) = store.restore(line).await;
    let (ended, second) = (Instant::now(), standby(store.ctx).await);
    let micros = ended.elapsed().as_micros() as i64;
    let later = store.at(&second).ok(line).await;
    assert!(revision(&later) > revision(&earlier) + micros, "{earlier} and {later}");
    revision(&earlier)
}

#[test]
fn two_restores_never_give_out_the_same_revisions() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 8).await;
        store.ok("save --schedule=s").await;
        assert!(assert_apart(&store, "restore").await < 1 << 53);

        // The store's revisions now come from the clock, so adding a constant to them would repeat.
        let (restored, _) = store.restore("restore").await;
        let saved = put(&restored, "b", 8).await;
        store.at(&restored).ok("save --schedule=s").await;
        assert!(assert_apart(&store, "restore").await >= saved + BUMP);
        store.ok("fetch --output=plain.db").await;
        let local = Store { flags: Vec::new(), ..store.clone() };
        assert!(assert_apart(&local, "restore --snapshot=plain.db").await >= saved + BUMP);
    });
}

#[test]
fn an_explicit_bump_is_added_to_the_highest_revision_in_the_store() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        store.ok("save --name=old").await;
        let highest = put(&source, "a", 8).await;
        store.ok("save").await;
        let (_, result) = store.restore(&format!("restore --backup=old --bump-revision={BUMP}")).await;
        assert_eq!(revision(&result), highest + BUMP);
        let (_, result) = store.restore("restore --bump-revision=5 --above-revision=100").await;
        assert_eq!(revision(&result), 105);
    });
}

#[test]
fn a_cluster_above_2_to_the_53_is_archived_drilled_and_restored() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        put(&source, "a", 8).await;
        store.ok("save --schedule=s").await;
        let line = format!("restore --above-revision={}", 1_i64 << 53);
        assert!(assert_apart(&store, &line).await >= (1 << 53) + BUMP);
        let (restored, result) = store.restore(&line).await;
        let store = store.at(&restored);
        assert_eq!(revision(&store.ok(&line).await), revision(&result));

        let archiver = store.archive("100ms");
        archiver.reach(revision(&result)).await;
        let (first, last) = (put(&restored, "b", 8).await, put(&restored, "b", 8).await);
        archiver.reach(last).await;
        assert_eq!(revision(&store.ok("drill").await), last);
        assert!(store.text("verify -w json").await.contains(&format!("\"revision\":{last},")));
        let (again, result) = store.restore(&format!("restore --to-revision={first}")).await;
        assert_eq!(keys(&again, 0).await, keys(&restored, first).await);
        assert!(revision(&result) >= last + BUMP);
    });
}

#[test]
fn a_clock_that_is_behind_the_store_is_reported_and_repeats_nothing() {
    kvorum_test(LIMIT, async |ctx| {
        let source = source(ctx).await;
        let store = Store::directory(ctx).at(&source);
        store.ok("save --name=b").await;
        let offset = SignedDuration::from_hours(24);
        store.shift_clock("b", offset);
        let tomorrow = (jiff::Timestamp::now() + offset).as_microsecond();
        assert!(assert_apart(&store, "restore").await > tomorrow + BUMP);
        assert!(warnings(&store.restore("restore").await.1).contains("this machine's clock"));
    });
}
