//! What a switch does not copy, and how the other commands treat its fence.

use kvorum::proto::etcdserverpb as pb;
use kvorum_core::transfer::FailureReason::{ClusterAccessDenied, ConfirmationRequired};
use kvorum_core::transfer::check::Hazard::{Compaction, V2Data};
use kvorum_testkit::member::Member;
use kvorum_testkit::programs::program;

use super::check::hazards;
use super::fixture::*;
use super::switch::{MIRROR, PROMOTE, assert_locked, follow, forwarder, started_etcd, step, steps};

async fn compact(member: &Member) {
    let revision = put(member.client(), "key", "").await;
    member.client().compact(&pb::CompactionRequest { revision, physical: false }).await.unwrap();
}

/// Runs kvorumctl, and looks for `expected` in both of its outputs, wherever their lines break.
async fn assert_prints(member: &Member, arguments: &str, succeeds: bool, expected: &str) {
    let line = format!("--endpoints={} --command-timeout=30s {arguments}", member.client_url);
    let mut command = tokio::process::Command::new(program("kvorumctl"));
    let output = command.args(line.split_whitespace()).kill_on_drop(true).output().await.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let is_printed = Vec::from_iter(text.split_whitespace()).join(" ").contains(expected);
    assert!(is_printed && output.status.success() == succeeds, "{arguments}: {text}");
}

#[test]
fn a_compacted_source_needs_a_target_that_is_compacted_too() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        compact(&etcd).await;
        let compacting = [forwarder(ctx, &etcd, &["--auto-compaction-retention=1h".into()]).await];
        assert!(!hazards(&Migrate::new(ctx, &etcd.client_url, &compacting)).await.contains(&Compaction));

        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        migrate.spawn("switch").assert_fails(ConfirmationRequired, "--accept=Compaction").await;
        put(etcd.client(), "compact_rev_key", "").await;
        assert_eq!(hazards(&migrate).await, []);

        etcdctl(&etcd, "del compact_rev_key").await.unwrap();
        step(&migrate, "forward").await;
        compact(&target).await;
        assert_eq!(hazards(&migrate).await, []);
    });
}

#[test]
fn keys_of_the_v2_api_are_a_finding() {
    test(async |ctx| {
        let mut etcd = etcd(ctx, "etcd-3.5");
        etcd.flags.push("--enable-v2".into());
        start(&mut etcd).await;
        let (_target, migrate, _follower) = follow(ctx, &etcd).await;
        assert_eq!(hazards(&migrate).await, []);
        assert!(etcd.client().http_post("/v2/keys/queue?value=a").await.unwrap().is_success());
        assert_eq!(hazards(&migrate).await, [V2Data]);
    });
}

#[test]
fn status_disarm_and_snapshots_know_the_fence() {
    test(async |ctx| {
        let etcd = started_etcd(ctx).await;
        let (target, migrate, _follower) = follow(ctx, &etcd).await;
        steps(&migrate, &["forward", PROMOTE, MIRROR]).await;
        assert_prints(&target, "status", true, "kvorumctl migrate follow").await;
        let force = format!("--force-fence={}", step(&migrate, "finish").await.fence.unwrap());
        assert_prints(&target, "status", true, "No action needed").await;
        assert_prints(&etcd, "status", false, "Do not disarm the fence").await;

        let dir = ctx.dir().display();
        assert_prints(&etcd, &format!("snapshot save {dir}/last.db"), true, "behind the fence").await;
        assert_prints(&etcd, &format!("snapshot restore {dir}/last.db --data-dir={dir}/new"), true, &force)
            .await;
        assert_prints(&etcd, &format!("backup save --store=file://{dir}/store"), false, "behind the fence")
            .await;
        let (empty, restore) = (standby(ctx, 1).await, format!("backup restore --snapshot={dir}/last.db"));
        assert_prints(&empty.members[0], &restore, true, "behind the fence").await;

        for flag in ["", "--force-fence=4b56"] {
            assert_prints(&etcd, &format!("alarm disarm {flag}"), false, &force).await;
        }
        assert_locked(&etcd).await;
        assert_prints(&etcd, &format!("alarm disarm {force}"), true, "CORRUPT").await;
        put(etcd.client(), "key", "").await;
    });
}

#[test]
fn a_standby_takes_a_new_password_only_from_a_follower_with_the_old_one() {
    test(async |ctx| {
        let (etcd, target) = (started_etcd(ctx).await, standby(ctx, 1).await);
        for line in ["user add root:secret1", "role add root", "user grant-role root root", "auth enable"] {
            etcdctl(&etcd, line).await.unwrap();
        }
        let follow = |at_source: &str, at_target: &str| {
            let mut migrate = Migrate::new(ctx, &etcd.client_url, &target.members);
            migrate.environment.push(("KVORUM_SOURCE_PASSWORD".into(), at_source.into()));
            migrate.follow(&format!("--standby --source-user=root --user=root:{at_target}"))
        };
        follow("secret1", "secret1")
            .wait_for(|status| status.switch.as_ref().is_some_and(|switch| switch.auth_imported))
            .await;
        let root = etcd
            .client()
            .clone()
            .as_user(kvorum::client::User { name: "root".into(), password: "secret1".into() });
        let change = pb::AuthUserChangePasswordRequest {
            name: "root".into(),
            password: "secret2".into(),
            ..Default::default()
        };
        root.call(&change).await.unwrap();

        follow("secret2", "secret2").running.assert_fails(ClusterAccessDenied, "old password").await;
        let follower = follow("secret2", "secret1");
        follower.running.wait_for_line("give the new one to --user").await;
        etcdctl(&etcd, "--user=root:secret2 put key value").await.unwrap();
        follower.wait_for_revision(2).await;
    });
}
