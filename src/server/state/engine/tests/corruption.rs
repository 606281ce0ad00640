//! Flips a bit in each byte of the segments.

use std::io::{self, ErrorKind};

use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Revision;
use kvorum_storage::fs_forgetful::Forgetful;

use super::compression::count_deltas;
use super::for_each_point;
use super::member::{Member, checkpoints, files};
use super::workload::{Step, apply, put, read_all, version};
use crate::apply::{COMPRESSION_FEATURE_LEVEL, Command, Outcome, Rejection};
use crate::engine::newest_intact;
use crate::mvcc::{KeyRange, PutOp};

const PUTS: u64 = 8;

/// Reads every value, and returns what a client or peer would receive, or `None` for an error.
type Reader = fn(&mut Member) -> Option<String>;

fn show<T: std::fmt::Debug, E>(result: Result<T, E>) -> Option<String> {
    result.ok().map(|response| format!("{response:?}"))
}

const READERS: [(&str, Reader); 8] = [
    ("range", |member| show(read_all(&member.applier.state()))),
    ("watch", |member| {
        let (state, all) = (member.applier.state(), KeyRange::From("\0".into()));
        let events = (2..2 + PUTS as i64).map(|from| state.store().events(&all, Revision(from), 1));
        show(events.collect::<Result<Vec<_>, _>>())
    }),
    ("hash", |member| show(member.applier.state().store().hash_kv(Revision(0)))),
    ("apply with prev_kv", |member| overwrite(member, |key| put(key, "new"))),
    ("apply with ignore_value", |member| {
        overwrite(member, |key| PutOp { ignore_value: true, prev_kv: false, ..put(key, "") })?;
        show(read_all(&member.applier.state()))
    }),
    ("snapshot transfer", |member| {
        let mut sent = Vec::new();
        show(member.engine.send(&member.engine.latest().unwrap(), &mut sent).map(|()| sent))
    }),
    ("snapshot save", |member| {
        let mut saved = Vec::new();
        let result = member
            .applier
            .checkpoint()
            .visit_records(&mut |record| io::Write::write_all(&mut saved, record.body));
        show(result.map(|()| saved))
    }),
    ("reclaim", |member| {
        let state = member.applier.state();
        for usage in state.store().segment_usage().values() {
            state.store().rewrite_chunks(&usage.chunks, Some(member.engine.segments())).ok()?;
        }
        Some(format!("{:?}", read_all(&state).unwrap()))
    }),
];

fn overwrite(member: &mut Member, op: fn(u64) -> PutOp) -> Option<String> {
    let keys = member.applier.state().store().key_count();
    let outcomes = (0..keys).map(|key| match apply(&mut member.applier, Command::Put(op(key))) {
        Ok(Outcome::ResponseUnreadable { .. }) => Err(Rejection::Storage),
        outcome => outcome,
    });
    show(outcomes.collect::<Result<Vec<_>, _>>().inspect_err(|error| assert_eq!(*error, Rejection::Storage)))
}

#[test]
fn a_flipped_bit_is_detected_and_never_served() {
    flip_each_byte(&save(FeatureLevel(1), |key| put(key, "~".repeat(30 + key as usize))));
}

/// Each key has a base and a delta, so a read of the latest values needs every byte.
#[test]
fn a_flipped_bit_in_a_base_or_delta_is_detected_and_never_served() {
    let fs = save(COMPRESSION_FEATURE_LEVEL, |number| put(number % 4, version(number % 4, number, 200)));
    assert_eq!(count_deltas(&fs), 4);
    flip_each_byte(&fs);
}

pub(super) fn open(fs: &Forgetful) -> io::Result<Member> {
    Member::open(&Forgetful::default(), fs)
}

pub(super) fn save(level: FeatureLevel, op: fn(u64) -> PutOp) -> Forgetful {
    let fs = Forgetful::default();
    let mut member = open(&fs).unwrap();
    apply(&mut member.applier, Command::RaiseFeatureLevel(level)).unwrap();
    for number in 0..PUTS {
        apply(&mut member.applier, Command::Put(op(number))).unwrap();
    }
    member.run_all(&[Step::Save]);
    fs
}

fn flip_each_byte(original: &Forgetful) {
    // Everything is synced, so this is an exact copy.
    let copy = || original.crash(&mut rand::rng());
    let intact = READERS.map(|(_, read)| read(&mut open(&copy()).unwrap()).unwrap());
    let [(path, size)] = &files(original, ".segment")[..] else { panic!("expected one segment") };

    for_each_point(*size as usize, |offset| {
        let fs = copy();
        fs.flip(path, offset);
        assert_eq!(newest_intact(&checkpoints(&fs).unwrap()).unwrap(), None);
        assert_eq!(files(&fs, ""), files(original, ""), "verification must change nothing");
        // A start reads everything but the values, and a running member reads only those.
        let is_in_value = open(&fs).is_ok();
        for ((name, read), intact) in READERS.iter().zip(&intact) {
            let fs = copy();
            let mut member = open(&fs).unwrap();
            fs.flip(path, offset);
            assert_eq!(read(&mut member).as_ref(), (!is_in_value).then_some(intact), "{name}");
            if is_in_value {
                assert!(member.engine.segments().fault().unwrap().contains("checksum mismatch"), "{name}");
                member.run(Step::Save).unwrap_err();
            }
            let refusal = open(&fs.crash(&mut rand::rng())).err().expect(name);
            assert_eq!(refusal.kind(), ErrorKind::InvalidData, "{name}");
        }
    });
}

#[test]
fn damage_after_the_newest_checkpoint_is_repaired_from_the_wal() {
    let fs = Forgetful::default();
    let mut member = Member::open(&fs, &fs).unwrap();
    member.run_all(&[Step::Write(70), Step::Save, Step::Write(80), Step::Freeze, Step::Flush]);
    let (path, size) = files(&fs, ".segment").pop().unwrap();
    fs.flip(&path, size as usize - 1);
    read_all(&member.applier.state()).unwrap_err();
    drop(member);
    let member = Member::open(&fs, &fs).unwrap();
    assert_eq!((member.applied(), member.engine.segments().is_suspect().unwrap()), (80, false));
    member.assert_matches_reference();
}
