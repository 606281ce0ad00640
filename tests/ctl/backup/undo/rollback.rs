//! Which stored revisions an undo trusts after the members have restarted.

use kvorum_testkit::address::Address;
use kvorum_testkit::context::{TestContext, kvorum_test};
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::etcd;
use serde_json::json;

use super::super::fixture::{Store, compact, delete, execute, prepare, start};
use super::{Ctl, LIMIT, contents, on_both, outlast_start, set};

const UNDO: &str = "undo a/ --to-revision=3";

/// Writes revision 2, and keeps a copy of the data directory.
async fn copy_volume(ctx: &TestContext, mut member: Member) -> Member {
    set(&member, "old", "1").await;
    member.stop().await;
    execute(ctx, "cp", &format!("-a {} copy", member.data_dir.display())).await;
    start(member).await
}

async fn roll_back(ctx: &TestContext, mut member: Member) -> Member {
    member.kill();
    std::fs::remove_dir_all(&member.data_dir).unwrap();
    std::fs::rename(ctx.dir().join("copy"), &member.data_dir).unwrap();
    start(member).await
}

/// Writes three revisions, after which the keys do not depend on the value. Returns the last.
async fn write_and_delete(member: &Member, value: &str) -> i64 {
    set(member, "a/1", value).await;
    delete(member, "a/1", "").await;
    set(member, "last", "1").await
}

#[test]
fn a_rollback_that_left_no_trace_is_refused_unless_the_history_is_named() {
    on_both(&[], async |ctx, member| {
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
        ctl.fails(&format!("{UNDO} --dry-run"), "cannot prove").await;
    });
}

#[test]
fn a_running_archiver_gives_the_own_value_after_a_rollback_and_a_restart() {
    on_both(&[], async |ctx, member| {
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
        outlast_start().await;
        archiver.reach(last).await;
        compact(&member, last).await;
        // Both histories now fit the cluster equally well. The archiver may take such a backup too.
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
