//! The engine on the fault-injecting file system.
//!
//! Tests that try many fault points take a seeded sample. `KVORUM_CRASH_POINTS=all` selects every point, and a
//! number selects one.

mod compression;
mod corruption;
mod crash;
mod member;
mod packed;
mod repair;
mod tenants;
mod transfer;
mod workload;

use std::panic::{AssertUnwindSafe, catch_unwind};

use kvorum_storage::fs_forgetful::Forgetful;
use rand::SeedableRng;
use rand::rngs::StdRng;

use self::member::{Member, files};
use self::workload::Step::{Defragment, Flush, Install, Reclaim, Save, Trim, Write};
use self::workload::{RAISE_INDEX, apply, put};
use super::is_disk_full;
use crate::apply::Command;
use crate::mvcc::{Op, PutOp, TxnOp};

const SAMPLED_POINTS: usize = 30;

#[expect(clippy::print_stdout, reason = "reports the coverage")]
fn for_each_point(count: usize, test: impl Fn(usize)) {
    let points = match std::env::var("KVORUM_CRASH_POINTS").as_deref() {
        Ok("all") => (0..count).collect(),
        Ok(point) => vec![point.parse().expect("KVORUM_CRASH_POINTS must be a number or `all`")],
        Err(_) => rand::seq::index::sample(&mut StdRng::seed_from_u64(1), count, SAMPLED_POINTS).into_vec(),
    };
    println!("testing {} of {count} points", points.len());
    let fails = |point: &usize| catch_unwind(AssertUnwindSafe(|| test(*point))).is_err();
    let failed: Vec<_> = points.into_iter().filter(fails).take(10).collect();
    assert!(failed.is_empty(), "to repeat a failure, set KVORUM_CRASH_POINTS to one of {failed:?}");
}

/// Returns a new member, the volume of its WAL and the volume of its engine.
fn start() -> (Member, Forgetful, Forgetful) {
    let (wal, fs) = (Forgetful::default(), Forgetful::default());
    (Member::open(&wal, &fs).unwrap(), wal, fs)
}

#[test]
fn level_0_writes_no_segments() {
    let (mut member, _, fs) = start();
    member.run_all(&[Write(35), Flush, Save, Defragment, Install(50), Write(RAISE_INDEX - 1), Reclaim, Save]);
    assert_eq!(files(&fs, ""), files(&fs, ".checkpoint"));
}

#[test]
fn migration_waits_for_free_space() {
    let (mut member, wal, fs) = start();
    member.run_all(&[Write(40), Save, Write(55), Save, Write(80)]);
    let newest = files(&fs, ".checkpoint").split_off(1);
    fs.hold(newest[0].1 + 1000);
    for _ in 0..2 {
        for step in [Flush, Save] {
            let error = member.run(step).unwrap_err();
            assert!(is_disk_full(&error) && error.to_string().contains("expand the volume"), "{error}");
        }
        assert_eq!((files(&fs, ""), member.applied()), (newest.clone(), 80));
        member.assert_matches_reference();
        drop(member);
        member = Member::open(&wal, &fs).unwrap();
    }
    fs.hold(1 << 30);
    member.run_all(&[Flush, Reclaim]);
    assert_eq!(member.applier.state().store().unwritten_bytes(), 0);
    assert!(!files(&fs, "").contains(&newest[0]), "the old checkpoint must be deleted");
    member.assert_matches_reference();
}

#[test]
fn a_member_at_level_0_is_migrated_by_a_snapshot() {
    let (mut member, wal, fs) = start();
    member.run_all(&[Write(40), Save, Install(100)]);
    assert_eq!((member.applier.state().store().unwritten_bytes(), files(&fs, ".checkpoint").len()), (0, 1));
    drop(member);
    let member = Member::open(&wal, &fs).unwrap();
    assert_eq!(member.applied(), 100);
    member.assert_matches_reference();
}

#[test]
fn a_checkpoint_writes_only_the_change_and_the_list_of_segments() {
    let measure = |value_bytes: usize| {
        let (mut member, _, fs) = start();
        member.run_all(&[Write(RAISE_INDEX)]);
        for key in 0..20 {
            apply(&mut member.applier, Command::Put(put(key, vec![1; value_bytes]))).unwrap();
        }
        member.run_all(&[Save]);
        let before = fs.counts().written_bytes;
        apply(&mut member.applier, Command::Put(put(0, vec![2; 1000]))).unwrap();
        member.run_all(&[Save]);
        fs.counts().written_bytes - before
    };
    let written = measure(2000);
    assert!((1000..2000).contains(&written), "{written}");
    assert_eq!(measure(200_000), written);
}

#[test]
fn copied_values_go_to_disk_while_their_transaction_is_applied() {
    let (mut member, ..) = start();
    member.run_all(&[Write(RAISE_INDEX), Flush]);
    for key in 0..20 {
        apply(&mut member.applier, Command::Put(put(key, vec![1; 1000]))).unwrap();
    }
    member.run_all(&[Save]);
    let success = (0..20).map(|key| Op::Put(PutOp { ignore_value: true, ..put(key, "") })).collect();
    apply(&mut member.applier, Command::Txn(TxnOp { success, ..TxnOp::default() })).unwrap();
    let state = member.applier.state();
    assert_eq!(state.store().unwritten_bytes(), 0);
    let copy = state.store().get_at(b"key/19", state.store().revision()).unwrap();
    assert_eq!((copy.mod_revision, &copy.value[..]), (state.store().revision(), &[1; 1000][..]));
}

/// The values keep the segments from being sparse.
#[test]
fn compacted_heads_leave_memory_without_a_defragmentation() {
    for (value_bytes, scope) in [(200, super::Reclaim::Sparse), (1200, super::Reclaim::Memory)] {
        let (mut member, ..) = start();
        member.run_all(&[Write(RAISE_INDEX), Flush, Defragment]);
        for key in 0..100 {
            let counter = PutOp { key: vec![b'c'; 60].into(), ..put(0, "") };
            for put in [counter, put(1000 + key, vec![1; value_bytes])] {
                apply(&mut member.applier, Command::Put(put)).unwrap();
            }
        }
        let state = member.applier.state();
        let store = state.store();
        member.run_all(&[Save]);
        apply(&mut member.applier, Command::Compact { revision: store.revision(), physical: false }).unwrap();
        member.run_all(&[Trim]);
        let (dead_bytes, digest) = (store.dead_index_bytes(), workload::Digest::of(&state));
        member.reclaim(scope).unwrap();
        assert!(dead_bytes > 6000 && store.dead_index_bytes() <= store.index_bytes() / 16, "{scope:?}");
        let saved = member.engine.latest().unwrap();
        assert!(store.head_bytes_only_in(&saved.state.as_ref().unwrap().space) <= store.index_bytes() / 16);
        assert_eq!(workload::Digest::of(&state), digest);
    }
}

/// The file may already have its final name, so a restart would need its segments.
#[test]
fn no_segment_is_deleted_after_a_failed_checkpoint() {
    for syncs in 0.. {
        let (mut member, wal, fs) = start();
        member.run_all(&[Write(RAISE_INDEX), Save, Write(110), Flush]);
        fs.fail_a_sync_after(syncs);
        if member.run(Save).is_ok() {
            assert!(syncs >= 3, "the segment, the checkpoint and the directory must be synced");
            break;
        }
        let before = files(&fs, ".segment");
        member.run_all(&[Write(200), Trim]);
        member.run(Reclaim).unwrap_err();
        assert_eq!(files(&fs, ".segment"), before);
        drop(member);
        Member::open(&wal, &fs).unwrap().assert_matches_reference();
    }
}

#[test]
fn a_write_whose_response_exceeds_the_limit_is_applied_without_it() {
    use crate::apply::{Applier, Outcome, codec};
    use crate::mvcc::DeleteOp;
    let all = kvorum_proto::etcdserverpb::RangeRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    };
    let all = codec::range_from_proto(all).unwrap();
    let copies = || (0..10).map(|key| Op::Put(PutOp { ignore_value: true, ..put(key, "") }));
    let delete = Op::Delete(DeleteOp { range: all.range.clone(), prev_kv: true });
    for success in [copies().collect(), vec![Op::Put(put(99, "")), Op::Range(all)], vec![delete]] {
        let txn = TxnOp { success, ..TxnOp::default() };
        let [unlimited, limited] = [usize::MAX, 10_000].map(|limit| {
            let mut applier = Applier::new();
            (0..10).for_each(|key| _ = apply(&mut applier, Command::Put(put(key, vec![1; 1000]))));
            applier.state().store().limit_write_responses(limit);
            let outcome = apply(&mut applier, Command::Txn(txn.clone())).unwrap();
            (matches!(outcome, Outcome::ResponseTooLarge { .. }), workload::Digest::of(&applier.state()))
        });
        assert_eq!((unlimited.0, limited.0, unlimited.1), (false, true, limited.1));
    }
}
