//! `kvorumctl snapshot restore`, and the cluster that restored members form.

use std::fs;

use kvorum::proto::etcdserverpb as pb;
use kvorum::reason::ReasonCode;
use kvorum_client::{MemberState, Role};
use kvorum_core::feature::FeatureLevel;
use kvorum_testkit::call::add_member;
use kvorum_testkit::member::Member;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};

use super::fixture::*;

async fn wait_for_reason(member: &Member, reason: &str) -> MemberState {
    until(reason, WAIT_TIMEOUT, async || {
        let state = member.state().await?;
        holds(state.reason.contains(reason), &state).map(|()| state)
    })
    .await
}

async fn restore_again(member: &mut Member, file: &str, extra: &str) {
    member.kill();
    member.wipe();
    restore("kvorumctl", file, member, extra).await.unwrap();
    member.start();
}

#[test]
fn snapshots_of_etcd_3_5_and_3_7_are_restored() {
    test(async |ctx| {
        for (server, its_tool) in [("etcd", "etcdutl"), ("etcd-3.5", "etcdctl-3.5")] {
            let mut source = single(ctx, server);
            start(&mut source).await;
            populate(&source).await;
            let file = save(&source).await;
            for tool in ["kvorumctl", its_tool] {
                assert_populated(&restored(ctx, tool, "kvorum", &file, "").await, &source).await;
            }
            // `etcdutl hashkv` modifies the file, so it runs last.
            for command in ["snapshot status", "hashkv --rev=8"] {
                let ours = run(&format!("kvorumctl {command} {file} -w json")).await.unwrap();
                assert_eq!(ours, run(&format!("etcdutl {command} {file} -w json")).await.unwrap());
            }
        }
    });
}

#[test]
fn a_database_with_storage_version_3_6_is_restored() {
    test(async |ctx| {
        let etcd = single(ctx, "etcd");
        restore("etcdutl", &small_snapshot(ctx, "v").await, &etcd, "").await.unwrap();
        let data_dir = etcd.data_dir.display();
        run(&format!("etcdutl migrate --data-dir={data_dir} --target-version=3.6")).await.unwrap();
        let file = format!("{data_dir}/member/snap/db");
        assert!(run(&format!("kvorumctl snapshot status {file}")).await.unwrap().contains("3.6.0"));
        let member = restored(ctx, "kvorumctl", "kvorum", &file, "--skip-hash-check").await;
        assert_eq!(etcdctl(&member, "get k").await, "k\nv\n");
    });
}

#[test]
fn a_bump_gives_the_same_ids_and_hashes_as_in_etcd() {
    test(async |ctx| {
        let mut file = small_snapshot(ctx, "v").await;
        let observe = async |member: &Member| {
            let header = member.status().await.unwrap().header.unwrap();
            let bumped = hash(member).await;
            etcdctl(member, "put k w").await;
            let all_keys = pb::WatchCreateRequest {
                range_end: "\0".into(),
                start_revision: header.revision,
                ..Default::default()
            };
            let mut watch = member.client().watch(all_keys).await.unwrap();
            assert!(watch.next().await.unwrap().unwrap().created);
            let events = watch.next().await.unwrap().unwrap().events;
            etcdctl(member, &format!("compact {} --physical", header.revision + 1)).await;
            let keys = etcdctl(member, "get --from-key !").await;
            (header.cluster_id, header.member_id, bumped, hash(member).await, keys, events)
        };
        for revision in [1002, 2003] {
            let mut member = restored(ctx, "etcdutl", "etcd", &file, BUMP).await;
            let expected = observe(&member).await;
            assert_eq!(expected.2[1..], [revision, revision]);
            member.program = ctx.server.path.clone();
            restore_again(&mut member, &file, BUMP).await;
            member.ready().await;
            assert_fails(try_etcdctl(&member, "watch k --rev=3").await, "compacted");
            assert_eq!(observe(&member).await, expected);
            file = save(&member).await;
        }
    });
}

#[test]
fn bad_files_and_flags_leave_nothing_behind() {
    test(async |ctx| {
        let (file, member) = (small_snapshot(ctx, "v").await, single(ctx, "kvorum"));
        let intact = fs::read(&file).unwrap();
        let mut zeroed = intact.clone();
        zeroed[8192..].fill(0);
        let cases: [(&[u8], &str, &str); 10] = [
            (&[], "", "truncated"),
            (&intact[..10_000], "", "truncated"),
            (&intact[..12_288], "--skip-hash-check", "truncated"),
            (&intact[..intact.len() - 32], "", "snapshot missing hash"),
            (&zeroed, "", "expected sha256"),
            (&zeroed, "--skip-hash-check", "integrity check failed"),
            (&[b'x'; 5000], "", "not an etcd snapshot"),
            (&intact, "--bump-revision=5", "--mark-compacted required"),
            (&intact, "--name=other", "couldn't find local name"),
            (&intact, "--initial-advertise-peer-urls=http://127.0.0.1:1", "but missing from"),
        ];
        for (bytes, flags, expected) in cases {
            fs::write(&file, bytes).unwrap();
            assert_fails(restore("kvorumctl", &file, &member, flags).await, expected);
            assert!(!member.data_dir.exists(), "{expected}");
        }
        restore("kvorumctl", &file, &member, "").await.unwrap();
        let before = checksums(&member.data_dir);
        assert_fails(restore("kvorumctl", &file, &member, "").await, "not empty");
        assert_eq!(checksums(&member.data_dir), before);
    });
}

#[test]
fn only_members_restored_from_the_same_snapshot_form_a_cluster() {
    test(async |ctx| {
        let (file, other) = tokio::join!(small_snapshot(ctx, "one"), small_snapshot(ctx, "two"));
        let mut cluster = cluster(ctx, "kvorum", 3);
        let [first, second, third] = &mut cluster.members[..] else { unreachable!() };
        restore("etcdutl", &file, first, BUMP).await.unwrap();
        restore("kvorumctl", &other, second, BUMP).await.unwrap();
        [&mut *first, second, third].into_iter().for_each(Member::start);
        for member in [&*first, second] {
            // The two peers start in any order, and either one alone can cause a report.
            let state = until("a refusal that names the other snapshot", WAIT_TIMEOUT, async || {
                let state = member.state().await?;
                let texts = ["but its peers differ", "restored from a different snapshot"];
                holds(texts.iter().all(|text| state.reason.contains(text)), &state).map(|()| state)
            })
            .await;
            assert_eq!(state.reason_code, Some(ReasonCode::SnapshotMismatch));
            assert_eq!(state.member_levels.stored, FeatureLevel(1));
        }
        wait_for_reason(third, "restore this member from the same file").await;

        restore_again(second, &file, BUMP).await;
        tokio::join!(first.ready(), second.ready());
        etcdctl(first, "put later v").await;
        wait_for_reason(third, "restore this member from the same file").await;
        restore_again(third, &file, "").await;
        wait_for_reason(third, "restored from a different snapshot").await;
        restore_again(third, &file, BUMP).await;
        third.ready().await;
        assert_eq!(etcdctl(third, "get --from-key k").await, "k\none\nlater\nv\n");

        restore_again(third, &file, BUMP).await;
        wait_for_reason(third, "cannot restore one member into an existing cluster").await;
    });
}

#[test]
fn a_member_that_is_left_from_an_earlier_restore_of_the_same_file_is_refused() {
    for tool in ["kvorumctl", "etcdutl"] {
        test(async |ctx| {
            let file = small_snapshot(ctx, "saved").await;
            let mut cluster = cluster(ctx, "kvorum", 3);
            let [shared, new, old] = &mut cluster.members[..] else { unreachable!() };
            for member in [&mut *shared, old] {
                restore(tool, &file, member, "").await.unwrap();
                member.start();
            }
            tokio::join!(shared.ready(), old.ready());
            etcdctl(old, "put k discarded").await;
            old.kill();
            shared.kill();
            shared.wipe();
            for member in [&mut *shared, new] {
                restore(tool, &file, member, "").await.unwrap();
                member.start();
            }
            tokio::join!(shared.ready(), new.ready());
            etcdctl(new, "put k current").await;

            old.start();
            until("a refusal by both peers", WAIT_TIMEOUT, async || {
                let refuses = |member: &Member| member.log_text().contains("different restores");
                holds(refuses(shared) && refuses(new) && refuses(old), ())
            })
            .await;
            assert!(try_etcdctl(old, "--command-timeout=1s get k").await.is_err());
            restore_again(old, &file, "").await;
            old.ready().await;
            assert_eq!(etcdctl(old, "get k").await, "k\ncurrent\n");
        });
    }
}

#[test]
fn a_member_of_the_old_cluster_cannot_join_the_restored_one() {
    test(async |ctx| {
        let mut cluster = cluster(ctx, "kvorum", 3);
        cluster.start().await;
        let [first, second, old] = &mut cluster.members[..] else { unreachable!() };
        etcdctl(first, "put k saved").await;
        let file = save(first).await;
        etcdctl(old, "put k discarded").await;
        restore_again(first, &file, "").await;
        wait_for_reason(first, "not restored from this snapshot").await;
        restore_again(second, &file, "").await;
        tokio::join!(first.ready(), second.ready());
        until("a refused connection", WAIT_TIMEOUT, async || {
            holds(first.log_text().contains("another epoch"), ())
        })
        .await;
        assert_eq!(etcdctl(first, "get k").await, "k\nsaved\n");

        // A member without quorum can still be backed up.
        try_etcdctl(old, &format!("snapshot save {file}")).await.unwrap();
        assert!(run(&format!("etcdutl snapshot status {file}")).await.unwrap().contains(", 3, 1, "));
    });
}

#[test]
fn a_member_that_joins_later_receives_the_restored_data() {
    test(async |ctx| {
        let mut cluster = cluster(ctx, "kvorum", 1);
        restore("kvorumctl", &small_snapshot(ctx, "v").await, &cluster.members[0], BUMP).await.unwrap();
        cluster.start().await;
        let client = cluster.client();
        add_member(&client, &cluster.prepare_joining().peer_url, Role::Voter).await;
        cluster.start().await;
        assert_eq!(etcdctl(&cluster.members[1], "get k").await, "k\nv\n");
        cluster.assert_equal_stores().await;
    });
}

#[test]
fn force_new_cluster_starts_a_restored_member_without_its_peers() {
    test(async |ctx| {
        let mut cluster = cluster(ctx, "kvorum", 3);
        let member = &mut cluster.members[0];
        restore("kvorumctl", &small_snapshot(ctx, "v").await, member, "").await.unwrap();
        member.start();
        wait_for_reason(member, "waiting for a majority").await;
        member.kill();
        member.flags.push("--force-new-cluster".into());
        start(member).await;
        assert_eq!(etcdctl(member, "get k").await, "k\nv\n");
    });
}

#[test]
fn a_restored_cluster_has_a_new_history_id() {
    test(async |ctx| {
        let mut member = single(ctx, "kvorum");
        start(&mut member).await;
        etcdctl(&member, "put k v").await;
        let (before, file) = (member.history().await, save(&member).await);
        restore_again(&mut member, &file, "").await;
        member.ready().await;
        let after = member.state().await.unwrap().history.unwrap();
        assert_ne!(after.id, before.id);
        assert_eq!((before.since_revision, after.since_revision), (1, 2));
    });
}

#[test]
fn a_restore_replaces_a_removed_member_directory_and_an_empty_start_warns() {
    const WARNING: &str = "the member directory was removed";
    test(async |ctx| {
        let (file, mut member) = (small_snapshot(ctx, "v").await, single(ctx, "kvorum"));
        start(&mut member).await;
        member.stop().await;
        fs::remove_dir_all(member.data_dir.join("member")).unwrap();
        restore("kvorumctl", &file, &member, "").await.unwrap();
        start(&mut member).await;
        assert_eq!(etcdctl(&member, "get k").await, "k\nv\n");
        assert!(!member.log_text().contains(WARNING));

        member.stop().await;
        fs::remove_dir_all(member.data_dir.join("member")).unwrap();
        fs::create_dir(member.data_dir.join("member")).unwrap();
        start(&mut member).await;
        assert!(member.log_text().contains(WARNING));
    });
}
