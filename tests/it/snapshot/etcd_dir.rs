//! Starting the server on a data directory of etcd.

use std::fs;
use std::time::Duration;

use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{holds, until};

use super::fixture::*;

/// Runs Kvorum with the flags of `member`, and expects it to exit with an error.
async fn refusal(member: &Member, extra: &str) -> Result<String, String> {
    run(&format!("kvorum --data-dir={} {} {extra}", member.data_dir.display(), member.flags.join(" "))).await
}

async fn assert_refused_unchanged(member: &Member, extra: &str, expected: &[&str]) {
    let before = checksums(&member.data_dir);
    let result = refusal(member, extra).await;
    expected.iter().for_each(|text| assert_fails(result.clone(), text));
    assert_eq!(checksums(&member.data_dir), before);
}

/// etcd serves clients before it handles SIGTERM. An earlier signal would kill it without a final commit.
pub(super) async fn stop_etcd(member: &mut Member) {
    wait_for_signal_handler(member).await;
    member.stop().await;
}

pub(super) async fn wait_for_signal_handler(member: &Member) {
    until("etcd's signal handler", Duration::from_secs(30), async || {
        let log = member.log_text();
        holds(log.rfind("notifying init daemon") > log.rfind("starting an etcd server"), "not installed")
    })
    .await;
}

async fn start_kvorum(ctx: &TestContext, member: &mut Member) {
    member.program = ctx.server.path.clone();
    start(member).await;
}

#[test]
fn a_directory_from_etcdutl_is_imported_once_and_its_files_are_kept() {
    test(async |ctx| {
        let (mut member, wal) = (single(ctx, "kvorum"), ctx.dir().join("wal"));
        let (root, wal_flag) = (member.data_dir.clone(), format!("--wal-dir={}", wal.display()));
        restore("etcdutl", &small_snapshot(ctx, "v").await, &member, &wal_flag).await.unwrap();
        let originals = [&root, &wal].map(|directory| checksums(directory));
        assert_refused_unchanged(&member, "", &["the WAL is missing"]).await;
        member.flags.push(wal_flag);
        assert_refused_unchanged(&member, "--kvorum-hold", &["forbids changes"]).await;
        assert_refused_unchanged(&member, "--kvorum-max-feature-level=0", &["set it to 1"]).await;

        // Leave a partial attempt behind, and make the next two fail before and after they move etcd's files.
        fs::create_dir_all(root.join("member.restoring/snap")).unwrap();
        fs::write(root.join("member.restoring/identity.json"), "{").unwrap();
        let archives = [&root, &wal].map(|directory| directory.join("etcd-original"));
        for obstacle in &archives {
            fs::write(obstacle, "").unwrap();
            assert_fails(refusal(&member, "").await, "cannot import etcd data");
            fs::remove_file(obstacle).unwrap();
        }
        start(&mut member).await;
        assert_eq!(etcdctl(&member, "put k w --prev-kv").await, "OK\nk\nv\n");
        member.kill();

        let database = root.join("member/snap/db");
        fs::copy(archives[0].join("member/snap/db"), &database).unwrap();
        assert_refused_unchanged(&member, "", &["belongs to a Kvorum member"]).await;
        fs::remove_file(database).unwrap();
        start(&mut member).await;
        assert_eq!(etcdctl(&member, "get k").await, "k\nw\n");
        assert_eq!(archives.map(|archive| checksums(&archive)), originals);
    });
}

#[test]
fn a_restore_without_the_member_flags_starts_as_one_of_several_members_only_by_force() {
    test(async |ctx| {
        let file = small_snapshot(ctx, "v").await;
        let restore_with_defaults = async |tool: &str, member: &Member| {
            run(&format!("{tool} snapshot restore {file} --data-dir={}", member.data_dir.display()))
                .await
                .unwrap();
        };
        for tool in ["kvorumctl", "etcdutl"] {
            let mut members = cluster(ctx, "kvorum", 2).members;
            for member in &mut members {
                restore_with_defaults(tool, member).await;
                if tool == "etcdutl" {
                    assert_refused_unchanged(member, "", &["separate cluster"]).await;
                }
                let error = refusal(member, "").await.unwrap_err();
                assert!(
                    error.contains("--initial-cluster has 2 members")
                        && error.contains("--force-new-cluster")
                );
                let command = shlex::split(error.split('`').nth(1).unwrap()).unwrap().join(" ");
                member.wipe();
                run(&command.replace("FILE", &file).replace("DIR", member.data_dir.to_str().unwrap()))
                    .await
                    .unwrap();
                member.start();
            }
            for member in &mut members {
                member.ready().await;
            }
            etcdctl(&members[0], "put k w").await;
            assert_eq!(etcdctl(&members[1], "get k").await, "k\nw\n");

            let mut forced = cluster(ctx, "kvorum", 2).members.remove(0);
            restore_with_defaults(tool, &forced).await;
            forced.flags.push("--force-new-cluster".into());
            start(&mut forced).await;
            forced.kill();
            forced.flags.pop();
            let mut alone = single(ctx, "kvorum");
            restore_with_defaults(tool, &alone).await;
            for member in [&mut forced, &mut alone] {
                start(member).await;
                assert_eq!(etcdctl(member, "get k").await, "k\nv\n");
            }
        }

        // An etcd that has served in this way is converted as it is.
        let mut member = cluster(ctx, "etcd", 2).members.remove(0);
        restore_with_defaults("etcdutl", &member).await;
        start(&mut member).await;
        stop_etcd(&mut member).await;
        start_kvorum(ctx, &mut member).await;
        assert_eq!(etcdctl(&member, "get k").await, "k\nv\n");
    });
}

#[test]
fn a_single_etcd_is_imported_only_if_its_database_has_every_write() {
    test(async |ctx| {
        for server in ["etcd", "etcd-3.5"] {
            let mut member = single(ctx, server);
            member.flags.push("--backend-batch-interval=1h".into());
            start(&mut member).await;
            assert_fails(refusal(&member, "").await, "locked by another process");
            etcdctl(&member, "put k acknowledged").await;
            let (id, etcd) = (member.id().await, member.program.clone());
            member.kill();
            let expected = ["the WAL may hold writes that the database lacks", "etcdctl snapshot save"];
            assert_refused_unchanged(&member, "", &expected).await;

            start(&mut member).await;
            stop_etcd(&mut member).await;
            start_kvorum(ctx, &mut member).await;
            assert_eq!(etcdctl(&member, "get k").await, "k\nacknowledged\n");
            assert_eq!(member.id().await, id);

            member.stop().await;
            run(&format!("kvorumctl convert undo --data-dir={}", member.data_dir.display())).await.unwrap();
            member.program = etcd;
            start(&mut member).await;
            assert_eq!(etcdctl(&member, "get k").await, "k\nacknowledged\n");
        }
    });
}

#[test]
fn a_former_member_is_dropped_and_an_idle_etcd_3_4_is_named() {
    test(async |ctx| {
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/etcd-3.4.tar.gz");
        assert!(
            std::process::Command::new("tar")
                .args(["-xzf", archive, "-C"])
                .arg(ctx.dir())
                .status()
                .unwrap()
                .success()
        );
        let mut member = single(ctx, "kvorum");
        member.data_dir = ctx.dir().join("idle");
        assert_refused_unchanged(&member, "", &["This is etcd 3.4", "Upgrade all members"]).await;

        member.flags.push(format!("--data-dir={}", ctx.dir().join("restored").display()));
        start(&mut member).await;
        assert_eq!(etcdctl(&member, "get k").await, "k\nv\n");
        assert_eq!(etcdctl(&member, "member list").await.lines().count(), 1);
    });
}

#[test]
fn a_login_does_not_prevent_the_return_to_etcd_but_a_new_user_does() {
    test(async |ctx| {
        let mut member = single(ctx, "etcd");
        start(&mut member).await;
        populate(&member).await;
        stop_etcd(&mut member).await;
        let undo = format!("kvorumctl convert undo --dry-run --data-dir={}", member.data_dir.display());
        start_kvorum(ctx, &mut member).await;
        for command in ["endpoint health", "member list", "alarm list", "user list", "auth status"] {
            etcdctl(&member, command).await;
        }
        member.stop().await;
        run(&undo).await.unwrap();

        start(&mut member).await;
        etcdctl(&member, "user add new:words").await;
        member.stop().await;
        assert_fails(run(&undo).await, "has changed since the conversion");
    });
}
