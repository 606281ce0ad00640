//! Damages each byte of a segment, and repairs it from a peer.

use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb::RangeRequest;
use kvorum_storage::fs_forgetful::Forgetful;
use kvorum_storage::segments::ScrubCursor;

use super::corruption::{open, save};
use super::for_each_point;
use super::member::{Member, files};
use super::workload::{Step, apply, put, read_all, version};
use crate::apply::{Command, Outcome, codec};
use crate::engine::REPAIR_FEATURE_LEVEL;
use crate::mvcc::{Compare, CompareResult, CompareTarget, Entry, KeyRange, PutOp, Rebuilt, Records, TxnOp};

/// Each of four keys has a base and a delta.
fn disk() -> Forgetful {
    save(REPAIR_FEATURE_LEVEL, |number| put(number % 4, version(number % 4, number, 200)))
}

fn running(fs: &Forgetful) -> Member {
    let member = open(fs).unwrap();
    member.engine.segments().tolerate_damage();
    member
}

fn scrub(member: &Member) {
    let mut cursor = ScrubCursor::default();
    while member.engine.scrub_segments(&mut cursor, 100).is_some() {}
}

/// Returns the number of records that are still missing.
fn repair(member: &Member, peer: &Member) -> usize {
    let chunks = member.engine.damaged_segments().into_iter().flat_map(|segment| segment.steps.concat());
    let repair = |chunk| {
        let missing = member.engine.repair_chunk(chunk, &Records::new()).unwrap();
        let fetched = peer.applier.state().store().read_records(&missing, usize::MAX).records;
        if missing.is_empty() { 0 } else { member.engine.repair_chunk(chunk, &fetched).unwrap().len() }
    };
    chunks.map(repair).sum()
}

#[test]
fn the_scrub_finds_any_damage_and_a_peer_repairs_it() {
    let original = disk();
    let peer = running(&original.copy_all());
    scrub(&peer);
    assert!(peer.engine.damaged_segments().is_empty());
    let [(path, size)] = &files(&original, ".segment")[..] else { panic!("expected one segment") };

    for_each_point(*size as usize, |offset| {
        for truncates in [false, true] {
            let fs = original.copy_all();
            let mut member = running(&fs);
            if truncates {
                fs.truncate(path, offset)
            } else {
                fs.flip(path, offset)
            }
            scrub(&member);
            assert_eq!(member.engine.damaged_segments().len(), 1, "at byte {offset}");
            assert_eq!(repair(&member, &peer), 0);
            member.run_all(&[Step::Save]);
            member.engine.remove_damaged().unwrap();
            assert!(
                member.engine.segments().damaged().is_empty() && member.engine.segments().fault().is_none()
            );

            let restarted = running(&fs.crash(&mut rand::rng()));
            scrub(&restarted);
            assert!(restarted.engine.damaged_segments().is_empty());
            assert_eq!(read_all(&restarted.applier.state()), read_all(&peer.applier.state()));
        }
    });
}

#[test]
fn a_record_of_another_history_is_not_used() {
    let fs = disk();
    let member = running(&fs);
    let stranger =
        running(&save(REPAIR_FEATURE_LEVEL, |number| put(number % 4, version(number % 4, number + 1, 200))));
    fs.truncate(&files(&fs, ".segment")[0].0, 0);
    scrub(&member);
    assert_eq!(repair(&member, &stranger), 8);
    assert!(read_all(&member.applier.state()).is_err());
}

#[test]
fn only_a_write_that_needs_a_damaged_value_must_wait() {
    let fs = disk();
    let member = running(&fs);
    fs.truncate(&files(&fs, ".segment")[0].0, 0);
    let can_apply =
        |op: PutOp, is_awaited: bool| member.applier.can_read_values(&Command::Put(op), &|| is_awaited);
    let with_prev_kv = || PutOp { prev_kv: true, ..put(0, "new") };
    assert!(can_apply(with_prev_kv(), false) && can_apply(PutOp { prev_kv: false, ..put(0, "new") }, true));
    assert!(can_apply(with_prev_kv(), true));
    assert!(!can_apply(PutOp { ignore_value: true, ..put(0, "") }, false));
}

#[test]
fn the_scrub_finds_a_damaged_or_missing_checkpoint() {
    let fs = disk();
    let member = running(&fs);
    let [(path, size)] = &files(&fs, ".checkpoint")[..] else { panic!("expected one checkpoint") };
    assert_eq!(member.engine.scrub_checkpoint(), Ok(*size));
    fs.flip(path, *size as usize / 2);
    assert!(member.engine.scrub_checkpoint().unwrap_err().ends_with("checksum mismatch"));
    fs.unlink(path);
    assert!(member.engine.scrub_checkpoint().unwrap_err().ends_with("the file is missing"));
}

#[test]
fn cached_values_serve_clients_but_hide_no_damage() {
    let fs = disk();
    let member = running(&fs);
    let state = member.applier.state();
    member.engine.segments().enable_cache(8 << 20);
    let intact = [(); 2].map(|()| read_all(&state).unwrap());
    fs.truncate(&files(&fs, ".segment")[0].0, 0);
    assert_eq!(read_all(&state).unwrap(), intact[0]);
    assert!(member.applier.reads_quickly(&Command::Put(put(0, "new")), true));

    scrub(&member);
    assert_eq!(repair(&member, &member), 8);
    assert!(state.store().hash_kv(Revision(0)).is_err());
    let compare = Compare {
        range: KeyRange::One(put(0, "").key),
        target: CompareTarget::Value("old".into()),
        result: CompareResult::Equal,
    };
    for command in [
        Command::Put(PutOp { ignore_value: true, ..put(0, "") }),
        Command::Txn(TxnOp { compares: vec![compare], ..TxnOp::default() }),
    ] {
        assert!(!member.applier.reads_quickly(&command, false));
        assert!(!member.applier.can_read_values(&command, &|| false));
    }
}

#[test]
fn a_compared_value_is_read_once_and_serves_one_entry() {
    let fs = disk();
    let mut member = running(&fs);
    let stored = read_all(&member.applier.state()).unwrap();
    let compare = |key: usize, value: usize| Compare {
        range: KeyRange::One(stored[key].key.clone()),
        target: CompareTarget::Value(stored[value].value.clone()),
        result: CompareResult::Equal,
    };
    let txn = |compares| Command::Txn(TxnOp { compares, ..TxnOp::default() });
    let command = txn(vec![compare(0, 0), compare(1, 1), compare(0, 0)]);
    assert!(member.applier.can_read_values(&command, &|| false));

    fs.truncate(&files(&fs, ".segment")[0].0, 0);
    assert!(member.applier.reads_quickly(&txn(vec![compare(0, 1)]), false));
    assert!(!member.applier.can_read_values(&txn(vec![compare(2, 2)]), &|| false));
    let outcome = apply(&mut member.applier, command.clone());
    assert!(matches!(outcome, Ok(Outcome::Txn(result)) if result.succeeded));
    assert!(!member.applier.can_read_values(&command, &|| false));
}

#[test]
fn replacing_the_key_space_empties_the_cache() {
    let member = running(&disk());
    let state = member.applier.state();
    member.engine.segments().enable_cache(8 << 20);
    let range =
        codec::range_from_proto(RangeRequest { key: put(0, "").key, ..RangeRequest::default() }).unwrap();
    let entries = state.store().plan_range(&range).unwrap().entries;
    let [value, _] = [(); 2].map(|()| Entry::load(&entries).unwrap());
    assert_eq!(Entry::load_decoded(&entries), Some(value));

    state.store().install(Rebuilt::new(Revision(1), Revision(-1), Vec::new()).unwrap());
    assert_eq!(Entry::load_decoded(&entries), None);
}

#[test]
fn only_a_small_value_is_read_quickly() {
    let mut member = running(&disk());
    for (bytes, is_awaited, expected) in [(100, true, true), (40_000, true, false), (40_000, false, true)] {
        apply(&mut member.applier, Command::Put(put(0, "v".repeat(bytes)))).unwrap();
        assert_eq!(member.applier.reads_quickly(&Command::Put(put(0, "new")), is_awaited), expected);
    }
}
