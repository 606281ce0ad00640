//! Which stored revisions an undo trusts after the members have restarted.

use kvorum_testkit::address::Address;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::etcd;
use serde_json::json;

use super::super::fixture::{Store, compact, delete, prepare, source, start};
use super::super::lineage::{self, roll_back};
use super::{Ctl, LIMIT, contents, on_both, outlast_start, set};

const UNDO: &str = "undo a/ --to-revision=3";

/// Writes revision 2, and keeps a copy of the data directory.
async fn copy_volume(ctx: &TestContext, member: Member) -> Member {
    set(&member, "old", "1").await;
    lineage::copy_volume(ctx, member).await
}

/// Writes three revisions, after which the keys do not depend on the value. Returns the last.
async fn write_and_delete(member: &Member, value: &str) -> i64 {
    set(member, "a/1", value).await;
    delete(member, "a/1", "").await;
    set(member, "last", "1").await
}

#[test]
fn a_rollback_that_left_no_trace_is_refused_unless_the_history_is_named() {
    kvorum_test(LIMIT, async |ctx| {
        let member = start(prepare(ctx, &etcd())).await;
        let ctl = Ctl(Store::directory(ctx).at(&member));
        let member = copy_volume(ctx, member).await;
        write_and_delete(&member, "discarded").await;
        let saved = ctl.0.ok("save").await;
        let flag = format!("--history={}", saved["backup"]["history"].as_str().unwrap());
        let member = roll_back(ctx, member).await;
        let refused = async || ctl.fails(&format!("{UNDO} --dry-run"), &format!("add {flag}")).await;

        // The cluster repeats the history's last write, and later compacts that too.
        compact(&member, write_and_delete(&member, "own").await).await;
        refused().await;
        assert!(ctl.json("diff a/ --from-revision=3").await["warnings"].to_string().contains("cannot prove"));
        compact(&member, delete(&member, "last", "").await).await;
        refused().await;
        ctl.plan(&format!("{UNDO} {flag} --until-revision=6")).await;

        // A new backup joins the old history, but proves only its own revisions.
        let own = set(&member, "a/2", "own").await;
        outlast_start().await;
        assert_eq!(ctl.0.ok("save").await["backup"]["history"], saved["backup"]["history"]);
        compact(&member, delete(&member, "a/2", "").await).await;
        refused().await;
        ctl.undo(&format!("undo a/ --to-revision={own}")).await;
        assert_eq!(contents(&member).await, "a/2=own old=1");
        ctl.undo(&format!("{UNDO} {flag}")).await;
        assert_eq!(contents(&member).await, "a/1=discarded old=1");
    });
}

#[test]
fn an_archive_that_ended_before_a_rollback_is_refused() {
    on_both(&[], async |ctx, member| {
        let ctl = Ctl(Store::directory(ctx).at(&member));
        let member = copy_volume(ctx, member).await;
        let archiver = ctl.0.archive("100ms");
        archiver.reach(2).await;
        archiver.reach(write_and_delete(&member, "discarded").await).await;
        archiver.stop().await;
        let member = roll_back(ctx, member).await;
        compact(&member, write_and_delete(&member, "own").await).await;
        ctl.fails(&format!("{UNDO} --dry-run"), "--history").await;
    });
}

#[test]
fn a_running_archiver_gives_the_own_value_after_a_rollback_and_a_restart() {
    kvorum_test(LIMIT, async |ctx| {
        let member = source(ctx).await;
        let ctl = Ctl(Store::directory(ctx).at(&member));
        let member = copy_volume(ctx, member).await;
        let archiver = ctl.0.archive("100ms");
        archiver.reach(2).await;
        archiver.reach(write_and_delete(&member, "discarded").await).await;
        let mut member = roll_back(ctx, member).await;
        archiver.reach(2).await;
        let last = write_and_delete(&member, "own").await;
        archiver.reach(last).await;
        member.stop().await;
        let member = start(member).await;
        archiver.reach(last).await;
        compact(&member, last).await;
        let own = archiver.wait("the history", |status| !status.history.is_empty()).await.history;
        assert_eq!(ctl.0.ok("save").await["backup"]["history"], own);
        assert_eq!(ctl.undo(UNDO).await["warnings"], json!([]));
        assert_eq!(contents(&member).await, "a/1=own last=1 old=1");
    });
}

#[test]
fn a_running_archiver_suffices_without_metrics_and_without_any_key() {
    kvorum_test(LIMIT, async |ctx| {
        let (mut member, http) = (prepare(ctx, &etcd()), Address::claim());
        member.flags.push(format!("--listen-client-http-urls={}", http.client_url()));
        member.start();
        let ctl = Ctl(Store::directory(ctx).at(&member));
        let archiver = ctl.0.archive("100ms");
        archiver.reach(1).await;
        set(&member, "a/1", "1").await;
        set(&member, "a/2", "1").await;
        let last = delete(&member, "a/", "a0").await;
        archiver.reach(last).await;
        compact(&member, last).await;
        assert_eq!(ctl.undo(UNDO).await["warnings"], json!([]));
        assert_eq!(contents(&member).await, "a/1=1 a/2=1");
        archiver.stop().await;
        assert!(ctl.json("diff a/ --from-revision=3").await["warnings"].to_string().contains("/metrics"));
    });
}

#[test]
fn leadership_ids_prove_what_came_before_a_restart_a_rollback_or_a_recovery() {
    kvorum_test(LIMIT, async |ctx| {
        let member = source(ctx).await;
        let ctl = Ctl(Store::directory(ctx).at(&member));
        write_and_delete(&member, "shared").await;
        let member = lineage::copy_volume(ctx, member).await;
        write_and_delete(&member, "discarded").await;
        ctl.0.ok("save").await;
        let member = roll_back(ctx, member).await;
        compact(&member, write_and_delete(&member, "own").await).await;
        ctl.fails("undo a/ --to-revision=5 --dry-run", "--history").await;
        ctl.undo("undo a/ --to-revision=2").await;
        assert_eq!(contents(&member).await, "a/1=shared last=1");

        let (saved, mut member) = (set(&member, "a/1", "saved").await, member);
        ctl.0.ok("save").await;
        for flag in [None, Some("--force-new-cluster".to_owned())] {
            member.stop().await;
            member.flags.extend(flag);
            member = start(member).await;
            compact(&member, write_and_delete(&member, "later").await).await;
            ctl.undo(&format!("undo a/ --to-revision={saved}")).await;
            assert_eq!(contents(&member).await, "a/1=saved last=1");
        }
    });
}

#[test]
fn a_time_after_a_restore_is_never_taken_from_the_idle_source() {
    kvorum_test(LIMIT, async |ctx| {
        let old = source(ctx).await;
        let store = Store::directory(ctx).at(&old);
        let archiver = store.archive("100ms");
        archiver.reach(set(&old, "a/1", "old").await).await;
        let before = jiff::Timestamp::now();
        let (new, _) = store.restore("restore").await;
        set(&new, "a/1", "new").await;
        let (ctl, after) = (Ctl(store.at(&new)), jiff::Timestamp::now());
        compact(&new, write_and_delete(&new, "later").await).await;
        archiver.reach(2).await;
        assert!(ctl.try_plan(&format!("undo a/ --to-time={after}")).await.is_err());
        ctl.undo(&format!("undo a/ --to-time={before}")).await;
        assert_eq!(contents(&new).await, "a/1=old last=1");
    });
}
