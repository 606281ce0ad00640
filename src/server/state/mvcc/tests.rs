//! The key space against a model of it, and stories whose numbers were told by a real etcd 3.7.3.

use bytes::Bytes;
use kvorum_core::types::{LeaseId, Revision};
use kvorum_storage::Checkpoints;
use kvorum_storage::fs_forgetful::Forgetful;
use kvorum_storage::segments::Segments;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::VecDeque;

use super::error::{Error, WriteError};
use super::model::Model;
use super::op::*;
use super::range::{self, Count};
use super::view::PinnedView;
use super::{Event, History, Leases, Rebuilt, Store};

struct NoLeases;

impl Leases for NoLeases {
    fn is_known(&self, _: LeaseId) -> bool {
        false
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn one(key: &str) -> KeyRange {
    KeyRange::One(bytes(key))
}

fn everything() -> KeyRange {
    KeyRange::From(bytes("\0"))
}

fn put(key: &str, value: &str) -> Op {
    Op::Put(PutOp {
        key: bytes(key),
        value: bytes(value),
        lease: LeaseId(0),
        prev_kv: false,
        ignore_value: false,
        ignore_lease: false,
    })
}

fn delete(range: KeyRange) -> Op {
    Op::Delete(DeleteOp { range, prev_kv: false })
}

fn read(range: KeyRange) -> RangeOp {
    RangeOp {
        range,
        limit: 0,
        revision: Revision(0),
        sort: None,
        keys_only: false,
        count_only: false,
        min_mod_revision: Revision(0),
        max_mod_revision: Revision(0),
        min_create_revision: Revision(0),
        max_create_revision: Revision(0),
        serializable: false,
    }
}

fn all(ops: Vec<Op>) -> TxnOp {
    TxnOp { success: ops, ..TxnOp::default() }
}

fn write(store: &Store, op: &TxnOp) -> Result<(TxnResult, Revision, Vec<Event>), WriteError> {
    write_for(true, store, op)
}

fn write_for(
    is_awaited: bool,
    store: &Store,
    op: &TxnOp,
) -> Result<(TxnResult, Revision, Vec<Event>), WriteError> {
    let mut txn = store.write();
    let result = txn.txn(op, &NoLeases, &|| is_awaited)?;
    let (revision, events) = txn.commit();
    Ok((result, revision, events))
}

fn compact(store: &Store, revision: i64) -> Result<(), Error> {
    let mut txn = store.write();
    txn.compact(Revision(revision))?;
    txn.commit();
    Ok(())
}

/// The whole history from `from` on, read in pieces of `limit` revisions.
fn history(store: &Store, range: &KeyRange, from: Revision, limit: usize) -> Result<History, Error> {
    let (mut found, mut next) = (Vec::new(), from);
    while next <= store.revision() {
        let (piece, then) = store.events(range, next, limit)?;
        assert!(piece.len() <= limit && (then > next || !piece.is_empty()), "history goes forward");
        assert!(piece.iter().all(|(revision, _)| (next..then).contains(revision)));
        found.extend(piece);
        next = then;
    }
    Ok((found, next))
}

fn records(store: &Store) -> u64 {
    store.freeze().pieces().map(|piece| piece.unwrap().1).sum()
}

fn rebuilt(store: &Store) -> Rebuilt {
    let frozen = store.freeze();
    let mut rebuilt = Rebuilt::new(frozen.revision, frozen.compacted, frozen.hashes.clone()).unwrap();
    for (piece, records) in frozen.pieces().map(Result::unwrap) {
        assert_eq!(rebuilt.add_piece(piece), Ok(records));
    }
    rebuilt
}

#[test]
fn hashes_are_those_of_etcd() {
    let store = Store::new();
    let hash = |revision| {
        let (hash, _) = store.hash_kv(Revision(revision)).unwrap();
        (hash.hash, hash.compact_revision.0, hash.hash_revision.0)
    };
    let write = |ops| write(&store, &all(ops)).unwrap().1;
    write(vec![put("a", "1")]);
    write(vec![put("b", "2")]);
    write(vec![put("a", "3")]);
    write(vec![delete(one("b"))]);
    write(vec![put("c", "5"), put("d", "6"), delete(one("a"))]);
    assert_eq!(hash(0), (1_778_539_342, -1, 6));
    assert_eq!(hash(3), (1_827_592_406, -1, 3));
    assert_eq!(hash(5), (1_125_682_900, -1, 5));
    compact(&store, 3).unwrap();
    assert_eq!(hash(3), (1_827_592_406, -1, 3), "the compaction's own hash");
    assert_eq!(hash(0), (3_557_133_274, 3, 6));
    assert_eq!(hash(4), (1_107_643_163, 3, 4));
    assert_eq!(hash(5), (1_468_967_122, 3, 5));
    compact(&store, 5).unwrap();
    assert_eq!(hash(5), (1_468_967_122, 3, 5));
    assert_eq!(hash(6), (157_146_953, 5, 6));
    write(vec![put("a", "7")]);
    write(vec![put("b", "8")]);
    write(vec![delete(everything())]);
    assert_eq!(hash(0), (2_769_289_090, 5, 9), "nothing lives");
    compact(&store, 9).unwrap();
    assert_eq!(hash(9), (183_332_316, 5, 9));
    assert_eq!(hash(0), (1_084_519_789, 9, 9));
    write(vec![put("z", "")]);
    assert_eq!(hash(0), (425_269_781, 9, 10));
    compact(&store, 10).unwrap();
    assert_eq!(hash(0), (425_269_781, 10, 10));
    assert_eq!(store.hash_kv(Revision(4)), Err(Error::Compacted));
    assert_eq!(store.hash_kv(Revision(11)), Err(Error::FutureRevision));
}

#[test]
fn a_fresh_store_compacts_at_0_and_1_but_not_twice() {
    let store = Store::new();
    let story = [(-1, Err(Error::Compacted)), (0, Ok(())), (0, Err(Error::Compacted)), (1, Ok(()))];
    for (revision, answer) in story {
        assert_eq!(compact(&store, revision), answer, "{revision}");
    }
    assert_eq!(compact(&store, 2), Err(Error::FutureRevision));
}

#[test]
fn compaction_keeps_what_a_read_at_it_sees() {
    // The worked example of `key_index`: put 2, put 4, delete 5, put 7.
    for (compacted, left) in [(3, "2 4 5t 7"), (4, "4 5t 7"), (5, "5t 7"), (6, "7"), (7, "7")] {
        let store = Store::new();
        for op in
            [put("k", "2"), put("x", "3"), put("k", "4"), delete(one("k")), put("x", "6"), put("k", "7")]
        {
            write(&store, &all(vec![op])).unwrap();
        }
        compact(&store, compacted).unwrap();
        store.finish_compaction();
        let space = store.read();
        let mut seen = Vec::new();
        for revision in 1..=7 {
            let slot = space.index.slot(b"k", &space.log).unwrap();
            if let Some(place) = space.index.seen_at(slot, Revision(revision), &space.log) {
                let main = space.log.record(place.location()).stamp.main;
                seen.push(format!("{main}{}", if place.is_tombstone() { "t" } else { "" }));
            }
        }
        drop(space);
        seen.dedup();
        assert_eq!(seen.join(" "), left, "compacted at {compacted}");
        assert!(records(&store) >= left.split(' ').count() as u64);
    }
}

#[test]
fn only_an_update_that_can_never_succeed_is_shrunk() {
    let steps = [put("a", "2"), put("b", "3"), put("a", "4"), delete(one("a")), put("a", "6")];
    let store_at = |revision: usize| {
        let store = Store::new();
        for step in &steps[..revision - 1] {
            write(&store, &all(vec![step.clone()])).unwrap();
        }
        store
    };
    for (seen, expected) in [(2, &[1][..]), (3, &[1, 3]), (4, &[1, 2, 3]), (5, &[1, 2, 3, 4, 5])] {
        for revision in 0..8 {
            let target = CompareTarget::Mod(Revision(revision));
            let whole = TxnOp {
                compares: vec![Compare { range: one("a"), result: CompareResult::Equal, target }],
                success: vec![put("a", &"v".repeat(100))],
                failure: vec![Op::Range(read(one("a"))), put("conflict", "yes")],
            };
            let mut sent = whole.clone();
            store_at(seen).shrink_if_stale(&mut sent);
            let is_shrunk = sent.success == [put("a", "")];
            assert_eq!(is_shrunk, expected.contains(&revision), "{revision} at {seen}");
            for applied in 1..=6 {
                let result = write(&store_at(applied), &sent).unwrap();
                assert!(!(is_shrunk && result.0.succeeded));
                assert!(applied < seen || result == write(&store_at(applied), &whole).unwrap());
            }
        }
    }
}

#[test]
fn a_rejected_transaction_leaves_no_trace() {
    let store = Store::new();
    write(&store, &all(vec![put("a", "1")])).unwrap();
    write(&store, &all(vec![put("a", "2")])).unwrap();
    compact(&store, 3).unwrap();
    let at = |revision| Op::Range(RangeOp { revision: Revision(revision), ..read(one("a")) });
    let keep = |ignore_value, ignore_lease, lease| {
        let Op::Put(op) = put("missing", "") else { unreachable!() };
        Op::Put(PutOp { ignore_value, ignore_lease, lease: LeaseId(lease), ..op })
    };
    let nested = |op| Op::Txn(all(vec![op]));
    for (step, reason) in [
        (at(4), Error::FutureRevision.into()),
        (at(2), Error::Compacted.into()),
        (at(-1), Error::Compacted.into()),
        (nested(at(4)), Error::FutureRevision.into()),
        (keep(true, false, 0), WriteError::KeyNotFound),
        (keep(false, true, 0), WriteError::KeyNotFound),
        (nested(keep(true, false, 7)), WriteError::LeaseNotFound),
    ] {
        let answer = write(&store, &all(vec![put("b", "written first"), step.clone()]));
        assert_eq!(answer, Err(reason), "{step:?}");
        assert_eq!((store.revision(), store.key_count()), (Revision(3), 1));
    }
}

#[test]
fn what_a_write_reads_is_told_only_where_somebody_waits_for_it() {
    let read = || Op::Range(read(everything()));
    let gone = Op::Delete(DeleteOp { range: everything(), prev_kv: true });
    let op = all(vec![read(), Op::Txn(all(vec![read()])), gone]);
    let told = |is_awaited| {
        let store = Store::new();
        write(&store, &all(vec![put("a", "1"), put("b", "2")])).unwrap();
        let (result, ..) = write_for(is_awaited, &store, &op).unwrap();
        let [OpResult::Range(outer), OpResult::Txn(nested), OpResult::Delete(gone)] = &result.results[..]
        else {
            panic!("{result:?}")
        };
        let [OpResult::Range(inner)] = &nested.results[..] else { panic!("{nested:?}") };
        assert_eq!((outer.revision, gone.revision, gone.deleted), (Revision(2), Revision(3), 2));
        (outer.kvs.len(), inner.kvs.len(), gone.prev_kvs.len())
    };
    assert_eq!(told(true), (2, 2, 2));
    assert_eq!(told(false), (0, 0, 0));
}

#[test]
fn a_piece_of_a_range_is_found_without_a_look_at_the_rest() {
    let store = Store::new();
    write(&store, &all((0..20).map(|i| put(&format!("{i:02}"), "")).collect())).unwrap();
    let counted = |limit, count_only| {
        let piece = store
            .plan_range_piece(&RangeOp { limit, count_only, ..read(everything()) })
            .and_then(|range| range.load())
            .unwrap();
        (piece.kvs.len(), piece.more, piece.count)
    };
    assert_eq!(counted(5, false), (5, true, 6), "one more tells that there are more");
    assert_eq!(counted(20, false), (20, false, 20));
    assert_eq!(counted(0, false), (20, false, 20));
    assert_eq!(counted(5, true), (0, false, 20));
}

#[test]
fn a_write_is_long_when_it_looks_at_many_keys() {
    let store = Store::new();
    write(&store, &all((0..600).map(|i| put(&format!("{i:03}"), "")).collect())).unwrap();
    let compare =
        |range| Compare { range, result: CompareResult::Greater, target: CompareTarget::Version(0) };
    let list = || Op::Range(read(everything()));
    let is_long = |compares, success, failure| store.is_long_txn(&TxnOp { compares, success, failure });
    assert!(!is_long(vec![compare(everything())], vec![put("a", "")], vec![put("a", "")]));
    assert!(is_long(vec![compare(everything())], vec![list()], vec![]));
    assert!(is_long(vec![], vec![list()], vec![Op::Txn(all(vec![delete(everything())]))]));
    assert!(!is_long(vec![compare(one("000"))], vec![put("000", "")], vec![Op::Range(read(one("000")))]));
    let delete = DeleteOp { range: everything(), prev_kv: false };
    assert!(!store.is_long_delete(&delete));
    write(&store, &all((0..600).map(|i| put(&format!("a{i:03}"), "")).collect())).unwrap();
    assert!(store.is_long_delete(&delete));
    assert!(
        !store.is_long_delete(&DeleteOp { range: KeyRange::Span(bytes("a"), bytes("b")), prev_kv: false })
    );
}

#[test]
fn cached_counts_follow_writes_and_compactions() {
    let (store, mut counts) = (Store::new(), VecDeque::new());
    for step in 0..400 {
        let key = format!("{:02}", step * 37 % 61);
        write(&store, &all(vec![if step % 3 == 0 { delete(one(&key)) } else { put(&key, "v") }])).unwrap();
        counts.push_front((store.revision(), store.key_count() as i64));
        counts.truncate(10);
        if step % 50 == 49 {
            compact(&store, counts[9].0.0).unwrap();
        }
        for &(revision, count) in &counts {
            assert_eq!(
                store.range(&RangeOp { revision, limit: 1, ..read(everything()) }).unwrap().count,
                count
            );
        }
    }
}

#[test]
fn a_nonblocking_read_declines_long_and_large_work() {
    let store = Store::new();
    write(&store, &all((0..100).map(|i| put(&i.to_string(), "v")).collect())).unwrap();
    write(&store, &all(vec![put("large", &"v".repeat(100_000))])).unwrap();
    let is_served = |range| store.try_read_txn(&all(vec![Op::Range(read(range))])).is_some();
    assert_eq!([one("1"), one("large"), everything()].map(is_served), [true, false, false]);
    assert!(store.try_plan_range(&read(everything()), true).is_none());
}

#[test]
fn a_long_read_is_neither_torn_by_writes_nor_by_compaction() {
    let store = Store::new();
    for i in 0..200 {
        write(&store, &all(vec![put(&format!("{i:03}"), "old")])).unwrap();
    }
    let revision = store.revision();
    let mut view = PinnedView::now(&store);
    let before = range::range(&mut view, &read(everything()), Count::All).unwrap();
    assert_eq!((before.kvs.len(), before.revision), (200, revision));
    // Every key is changed or deleted, others come, and the history that the view shows is given up.
    for i in 0..100 {
        let (old, new, other) = (format!("{i:03}"), format!("{i:03}a"), format!("{:03}", i + 100));
        write(&store, &all(vec![put(&old, "new"), put(&new, "more"), delete(one(&other))])).unwrap();
    }
    compact(&store, store.revision().0).unwrap();
    let live_bytes = || store.read().log.live_bytes();
    let held = live_bytes();
    assert_eq!(range::range(&mut view, &read(everything()), Count::All).unwrap(), before);
    assert!(view.run(|_| ()).is_some());
    store.finish_compaction();
    assert!(live_bytes() < held / 2, "what the view needed went with it");
}

#[test]
fn readers_see_whole_revisions_while_a_writer_writes_and_compacts() {
    const KEYS: usize = 40;
    let store = Store::new();
    let keys = |value: &str| (0..KEYS).map(|i| put(&format!("{i:02}"), value)).collect();
    write(&store, &all(keys("0"))).unwrap();
    std::thread::scope(|scope| {
        let readers: Vec<_> = (0..2)
            .map(|_| {
                scope.spawn(|| {
                    let mut last = 0;
                    while last < 150 {
                        let answer = store.range(&read(everything())).unwrap();
                        let values: Vec<i64> = answer
                            .kvs
                            .iter()
                            .map(|kv| std::str::from_utf8(&kv.value).unwrap().parse().unwrap())
                            .collect();
                        assert_eq!(values, vec![values[0]; KEYS], "at revision {}", answer.revision);
                        assert!(values[0] >= last && answer.kvs[0].mod_revision == answer.revision);
                        assert_eq!(store.key_count(), KEYS as u64);
                        last = values[0];
                    }
                })
            })
            .collect();
        let trimmer = scope.spawn(|| store.trim_until_closed());
        for i in 1..=150 {
            // A delete and a list let readers in where they may be long.
            let mut ops = vec![Op::Range(read(everything())), delete(everything())];
            ops.extend(keys(&i.to_string()));
            write(&store, &all(ops)).unwrap();
            if i % 10 == 0 {
                compact(&store, store.revision().0).unwrap();
                store.compaction_decided();
            }
        }
        readers.into_iter().for_each(|reader| reader.join().unwrap());
        store.finish_compaction();
        store.close();
        trimmer.join().unwrap();
    });
    assert_eq!(records(&store), KEYS as u64);
}

// --- Against the model ---

fn key() -> impl Strategy<Value = Bytes> {
    prop_oneof![Just("a"), Just("ab"), Just("b"), Just("c"), Just("d"), Just("dd"), Just("e")].prop_map(bytes)
}

fn key_range() -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        4 => key().prop_map(KeyRange::One),
        3 => (key(), key()).prop_map(|(start, end)| KeyRange::Span(start, end)),
        1 => key().prop_map(KeyRange::From),
        1 => Just(everything()),
    ]
}

/// Around the revisions that exist; the caller adds the store's current one.
fn offset() -> impl Strategy<Value = i64> {
    prop_oneof![3 => -12..=1i64, 1 => -40..=2i64]
}

prop_compose! {
    fn any_read()(
        range in key_range(),
        limit in prop_oneof![2 => Just(0i64), 2 => 1..5i64, 1 => Just(-1), 1 => Just(i64::MAX)],
        sort in option::of((0..5usize, any::<bool>(), any::<bool>())),
        keys_only in any::<bool>(),
        count_only in prop::bool::weighted(0.2),
        bounds in prop_oneof![3 => Just([0; 4]), 1 => prop::array::uniform4(prop_oneof![Just(0), 1..30i64])],
        revision in prop_oneof![2 => Just(None), 2 => offset().prop_map(Some)],
    ) -> (RangeOp, Option<i64>) {
        const TARGETS: [SortTarget; 5] =
            [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];
        let sort = sort.map(|(target, descending, after_limit)| Sort {
            target: TARGETS[target],
            descending,
            // As etcd's fields can say it: an order of NONE is ascending, and key order needs no sort.
            after_limit: after_limit && !descending && target != 0,
        });
        let [min_mod, max_mod, min_create, max_create] = bounds.map(Revision);
        let op = RangeOp {
            range,
            limit,
            revision: Revision(0),
            sort,
            keys_only,
            count_only,
            min_mod_revision: min_mod,
            max_mod_revision: max_mod,
            min_create_revision: min_create,
            max_create_revision: max_create,
            serializable: false,
        };
        (op, revision)
    }
}

fn any_put() -> impl Strategy<Value = Op> {
    // These are stored as deltas of each other.
    let similar =
        "[a-d]{2}".prop_map(|end| (0..60).map(|n| (n * n * n).to_string()).collect::<String>() + &end);
    let value = prop_oneof![Just("".to_owned()), "[a-d]{1,3}", Just("long ".repeat(50)), similar];
    (
        key(),
        value,
        any::<bool>(),
        prop::bool::weighted(0.1),
        prop::bool::weighted(0.1),
        prop::bool::weighted(0.03),
    )
        .prop_map(|(key, value, prev_kv, ignore_value, ignore_lease, leased)| {
            let lease = LeaseId(i64::from(leased));
            Op::Put(PutOp { key, value: bytes(&value), lease, prev_kv, ignore_value, ignore_lease })
        })
}

fn any_compare() -> impl Strategy<Value = Compare> {
    let target = prop_oneof![
        (0..4i64).prop_map(CompareTarget::Version),
        (0..20i64).prop_map(|n| CompareTarget::Create(Revision(n))),
        (0..20i64).prop_map(|n| CompareTarget::Mod(Revision(n))),
        "[a-d]{0,2}".prop_map(|value| CompareTarget::Value(bytes(&value))),
        (0..2i64).prop_map(|n| CompareTarget::Lease(LeaseId(n))),
    ];
    let result = prop_oneof![
        Just(CompareResult::Equal),
        Just(CompareResult::Greater),
        Just(CompareResult::Less),
        Just(CompareResult::NotEqual),
    ];
    (key_range(), result, target).prop_map(|(range, result, target)| Compare { range, result, target })
}

fn any_op() -> impl Strategy<Value = Op> {
    let leaf = prop_oneof![
        5 => any_put(),
        2 => (key_range(), any::<bool>()).prop_map(|(range, prev_kv)| Op::Delete(DeleteOp { range, prev_kv })),
        2 => any_read().prop_map(|(op, revision)| {
            Op::Range(RangeOp { revision: Revision(revision.map_or(0, |offset| offset + 15)), ..op })
        }),
    ];
    leaf.prop_recursive(2, 8, 3, |inner| {
        (vec(any_compare(), 0..2), vec(inner.clone(), 0..3), vec(inner, 0..3))
            .prop_map(|(compares, success, failure)| Op::Txn(TxnOp { compares, success, failure }))
    })
}

#[derive(Clone, Debug)]
enum Deed {
    Write(TxnOp),
    Compact(i64),
    Trim,
    Read(RangeOp, Option<i64>),
    Hash(Option<i64>),
    /// Goes on from a checkpoint of itself.
    Rebuild,
    Flush,
    Defragment,
    /// Continues from its segments.
    Reopen,
}

fn deed() -> impl Strategy<Value = Deed> {
    let txn = (vec(any_compare(), 0..3), vec(any_op(), 1..4), vec(any_op(), 0..3))
        .prop_map(|(compares, success, failure)| Deed::Write(TxnOp { compares, success, failure }));
    prop_oneof![
        6 => any_op().prop_map(|op| Deed::Write(all(vec![op]))),
        4 => txn,
        1 => offset().prop_map(Deed::Compact),
        1 => Just(Deed::Trim),
        4 => any_read().prop_map(|(op, revision)| Deed::Read(op, revision)),
        1 => option::of(offset()).prop_map(Deed::Hash),
        1 => Just(Deed::Rebuild),
        3 => Just(Deed::Flush),
        1 => Just(Deed::Defragment),
        1 => Just(Deed::Reopen),
    ]
}

fn segments() -> Segments {
    let checkpoints = Checkpoints::open_on(std::sync::Arc::new(Forgetful::default()), "snap".as_ref(), 0);
    checkpoints.unwrap().open_segments(Some(500)).unwrap()
}

fn reopened(store: &Store, segments: &Segments) -> Rebuilt {
    let frozen = store.freeze();
    let mut rebuilt = Rebuilt::new(frozen.revision, frozen.compacted, frozen.hashes.clone()).unwrap();
    rebuilt.add_manifest(&frozen.store(segments).unwrap(), segments).unwrap();
    rebuilt
}

fn perform(store: &Store, segments: &Segments, model: &mut Model, deed: Deed) {
    let now = model.revision().0;
    if now > 5 {
        store.start_compressing();
    }
    match deed {
        Deed::Write(op) => {
            // Copying the store seals its open chunk, so only some writes are repeated on a copy.
            let twin = (now % 4 == 0).then(Store::new).inspect(|twin| twin.install(rebuilt(store)));
            let answer = write(store, &op);
            // A member that has no client waiting makes the same change.
            let change = |(_, revision, events)| (revision, events);
            if let Some(twin) = twin {
                assert_eq!(write_for(false, &twin, &op).map(change), answer.clone().map(change));
            }
            assert_eq!(answer, model.txn(&op));
        }
        Deed::Compact(offset) => {
            assert_eq!(compact(store, now + offset), model.compact(Revision(now + offset)));
        }
        Deed::Trim => {
            store.finish_compaction();
            assert_eq!(records(store) as usize, model.bucket_len());
        }
        Deed::Read(op, revision) => {
            let revision = Revision(revision.map_or(0, |offset| now + offset));
            let op = RangeOp { revision, ..op };
            let answer = store.range(&op);
            let piece = store.plan_range_piece(&op).and_then(|range| range.load());
            if let (Ok(answer), Ok(piece)) = (&answer, &piece) {
                assert!(piece.count == answer.count || piece.more && piece.count <= answer.count);
            }
            let without_count = |piece| RangeResult { count: 0, ..piece };
            assert_eq!(piece.map(without_count), answer.clone().map(without_count));
            assert_eq!(answer, model.range(&op));
            if let Some(planned) = store.try_plan_range(&op, true) {
                assert_eq!(planned.and_then(|planned| planned.load()), answer);
            }
            let txn = all(vec![Op::Range(op)]);
            assert!(store.try_read_txn(&txn).is_none_or(|result| result == store.read_txn(&txn)));
            let returned: usize =
                answer.unwrap_or_default().kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
            assert!(store.estimate_response(&txn) >= 2 * returned);
        }
        Deed::Hash(revision) => {
            let revision = Revision(revision.map_or(0, |offset| now + offset));
            assert_eq!(store.hash_kv(revision), model.hash_kv(revision).map(|hash| (hash, model.revision())));
        }
        Deed::Flush => store.write_chunks(segments, u64::MAX).unwrap(),
        Deed::Defragment => {
            store.defragment_memory().unwrap();
            segments.seal().unwrap();
            for usage in store.segment_usage().values() {
                store.rewrite_chunks(&usage.chunks, Some(segments)).unwrap();
            }
            segments.remove_unused().unwrap();
            assert_eq!(
                segments.plain_bytes(),
                store.segment_usage().values().map(|usage| usage.live_bytes).sum::<u64>()
            );
        }
        Deed::Reopen => {
            store.finish_compaction();
            store.install(reopened(store, segments));
        }
        Deed::Rebuild => {
            // A compaction that was not carried out when the checkpoint was taken leaves no hash of its own.
            store.finish_compaction();
            store.install(rebuilt(store));
        }
    }
    assert_eq!(
        (store.revision(), store.compacted_revision(), store.key_count()),
        (model.revision(), model.compacted, model.map().len() as u64)
    );
}

fn compare_all_history(store: &Store, model: &Model) {
    for revision in model.compacted.0.max(1)..=model.revision().0 {
        let op = RangeOp { revision: Revision(revision), ..read(everything()) };
        assert_eq!(store.range(&op), model.range(&op));
        for kv in model.map().values() {
            assert_eq!(
                store.get_at(&kv.key, Revision(revision)),
                model.at(Revision(revision)).get(&kv.key).cloned()
            );
        }
    }
    let from = Revision(model.compacted.0.max(0));
    for (range, limit) in [(everything(), 1000), (everything(), 1), (one("a"), 2), (one("dd"), 1000)] {
        let expected: Vec<(Revision, Vec<Event>)> = model
            .history
            .range(Revision(from.0 + 1)..)
            .map(|(revision, events)| {
                (*revision, events.iter().filter(|event| range.contains(&event.kv.key)).cloned().collect())
            })
            .filter(|(_, events): &(Revision, Vec<Event>)| !events.is_empty())
            .collect();
        let (found, next) = history(store, &range, Revision(from.0 + 1), limit).unwrap();
        assert_eq!((found, next), (expected, Revision(model.revision().0 + 1)));
    }
    if model.compacted.0 > 0 {
        let before = Revision(model.compacted.0 - 1);
        assert_eq!(store.events(&everything(), before, 1), Err(Error::Compacted));
        assert!(store.events(&everything(), model.compacted, 1).is_ok());
    }
}

proptest! {
    // One fixed seed, so that every run is the same; PROPTEST_CASES and PROPTEST_RNG_SEED search further.
    #![proptest_config(ProptestConfig {
        cases: 128,
        rng_seed: RngSeed::Fixed(3),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_store_answers_as_its_model(deeds in vec(deed(), 1..60)) {
        let (store, segments, mut model) = (Store::new(), segments(), Model::new());
        for deed in deeds {
            perform(&store, &segments, &mut model, deed);
        }
        compare_all_history(&store, &model);
        store.finish_compaction();
        compare_all_history(&store, &model);
    }

    #[test]
    fn a_rebuilt_store_is_the_store(deeds in vec(deed(), 1..60), from_segments: bool) {
        let (store, segments, mut model) = (Store::new(), segments(), Model::new());
        for deed in deeds {
            perform(&store, &segments, &mut model, deed);
        }
        // Not trimmed: the checkpoint may hold dead records.
        let other = Store::new();
        other.install(if from_segments { reopened(&store, &segments) } else { rebuilt(&store) });
        compare_all_history(&other, &model);
        prop_assert_eq!(other.key_count(), store.key_count());
        store.finish_compaction();
        other.finish_compaction();
        compare_all_history(&other, &model);
        prop_assert_eq!(other.size_in_use_in_bytes(), store.size_in_use_in_bytes());
        model.forget_hashes();
        let (hash, _) = other.hash_kv(Revision(0)).unwrap();
        if hash.hash_revision > model.compacted {
            prop_assert_eq!(hash, model.hash_kv(Revision(0)).unwrap());
        }
    }
}
