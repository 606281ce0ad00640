//! Flips a bit in each byte of the segments.

use std::io::{self, ErrorKind};

use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::Revision;
use kvorum_storage::fs_forgetful::Forgetful;

use super::for_each_point;
use super::member::{Member, checkpoints, files};
use super::workload::{Step, apply, put, read_all};
use crate::apply::{Command, Rejection};
use crate::engine::newest_intact;
use crate::mvcc::{KeyRange, PutOp};

const KEYS: u64 = 8;

/// Reads every value, and returns what a client or peer would receive, or `None` for an error.
type Reader = fn(&mut Member) -> Option<String>;

fn show<T: std::fmt::Debug, E>(result: Result<T, E>) -> Option<String> {
    result.ok().map(|response| format!("{response:?}"))
}

const READERS: [(&str, Reader); 8] = [
    ("range", |member| show(read_all(&member.applier.state()))),
    ("watch", |member| {
        let (state, all) = (member.applier.state(), KeyRange::From("\0".into()));
        let events = (2..2 + KEYS as i64).map(|from| state.store().events(&all, Revision(from), 1));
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
    let outcomes = (0..KEYS).map(|key| apply(&mut member.applier, Command::Put(op(key))));
    show(outcomes.collect::<Result<Vec<_>, _>>().inspect_err(|error| assert_eq!(*error, Rejection::Storage)))
}

#[test]
fn a_flipped_bit_is_detected_and_never_served() {
    let open = |fs: &Forgetful| Member::open(&Forgetful::default(), fs);
    let original = Forgetful::default();
    let mut member = open(&original).unwrap();
    apply(&mut member.applier, Command::RaiseFeatureLevel(FeatureLevel(1))).unwrap();
    for key in 0..KEYS {
        apply(&mut member.applier, Command::Put(put(key, "~".repeat(30 + key as usize)))).unwrap();
    }
    member.run_all(&[Step::Save]);
    // Everything is synced, so this is an exact copy.
    let copy = || original.crash(&mut rand::rng());
    let intact = READERS.map(|(_, read)| read(&mut open(&copy()).unwrap()).unwrap());
    let [(path, size)] = &files(&original, ".segment")[..] else { panic!("expected one segment") };

    for_each_point(*size as usize, |offset| {
        let fs = copy();
        fs.flip(path, offset);
        assert_eq!(newest_intact(&checkpoints(&fs).unwrap()).unwrap(), None);
        assert_eq!(files(&fs, ""), files(&original, ""), "verification must change nothing");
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
