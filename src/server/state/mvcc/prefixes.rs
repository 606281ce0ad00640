//! Adds up the key index by prefix, like `du`. It reads no value, and takes the lock in slices.
//!
//! A key belongs to its longest prefix that ends in `/` and has at most `depth` segments. At depth 2:
//!
//! ```text
//! /registry/pods/default/web  ->  /registry/pods/
//! /registry/health            ->  /registry/
//! counter                     ->  the empty prefix
//! ```
//! Keys are visited in order, so a group is complete once a key lacks its prefix. Only the open groups and the
//! largest complete ones are kept, which makes the result exact in bounded memory.

use std::cmp::Reverse;

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::cost::RECORDS_PER_SLICE;
use super::counters::Cursor;
use super::op::KeyRange;
use super::space::Space;
use super::store::Store;
use super::view::View;

/// Only this much of a key decides its group.
pub const PREFIX_BYTES_MAX: usize = 512;

/// The records of a group of keys. Bytes are counted as for the space quota.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrefixSize {
    pub prefix: Vec<u8>,
    pub keys: u64,
    pub live_bytes: u64,
    /// Earlier values and tombstones.
    pub history_records: u64,
    pub history_bytes: u64,
}

impl PrefixSize {
    fn empty(prefix: &[u8]) -> Self {
        PrefixSize { prefix: prefix.to_vec(), ..Self::default() }
    }

    fn add(&mut self, bytes: u64, is_live: bool) {
        if is_live {
            self.keys += 1;
            self.live_bytes += bytes;
        } else {
            self.history_records += 1;
            self.history_bytes += bytes;
        }
    }
}

#[derive(Debug)]
pub struct PrefixSizes {
    pub revision: Revision,
    pub total: PrefixSize,
    /// Largest first.
    pub largest: Vec<PrefixSize>,
}

impl Store {
    /// Returns the `limit` largest groups of the keys under `prefix`, at the current revision. `depth` counts the
    /// segments after `prefix`, and 0 makes each key a group. Takes time in proportion to the number of records.
    pub fn prefix_sizes(&self, prefix: &[u8], depth: usize, limit: usize) -> PrefixSizes {
        self.at_one_revision(|view| {
            let at = view.revision();
            let total = PrefixSize::empty(prefix);
            let mut tally = Tally { depth, limit, total, open: Vec::new(), complete: Vec::new() };
            let mut next = Some(Cursor { key: Bytes::copy_from_slice(prefix), revision: Revision(0) });
            while let Some(cursor) = next {
                next = view.locked(at, true, |space| scan_slice(space, &cursor, at, &mut tally)).flatten();
            }
            tally.finish(at)
        })
    }
}

/// Returns the start of the next slice, if there is one.
fn scan_slice(space: &Space, cursor: &Cursor, at: Revision, tally: &mut Tally) -> Option<Cursor> {
    let (range, mut steps) = (KeyRange::From(cursor.key.clone()), 0);
    for slot in space.index.range(&range, None, &space.log) {
        let key = space.index.key(slot, &space.log);
        if !key.starts_with(&tally.total.prefix) {
            break;
        }
        let from = if key == &cursor.key[..] { cursor.revision } else { Revision(0) };
        let live = space.index.seen_at(slot, at, &space.log).filter(|place| !place.is_tombstone());
        let mut previous = None;
        for place in space.index.changes_from(slot, from) {
            let revision = space.log.record(place.location()).stamp.main;
            // A cursor cannot point between two changes of one revision.
            if steps >= RECORDS_PER_SLICE && previous != Some(revision) {
                return Some(Cursor { key: Bytes::copy_from_slice(key), revision });
            }
            (steps, previous) = (steps + 1, Some(revision));
            if revision > at {
                break;
            }
            if revision >= from {
                tally.add(key, space.log.entry(place.location()).stored_len() as u64, live == Some(place));
            }
        }
    }
    None
}

/// Returns the group of a key whose first `skip` bytes are the scanned prefix.
fn group_of(key: &[u8], skip: usize, depth: usize) -> &[u8] {
    let key = &key[..key.len().min(PREFIX_BYTES_MAX.max(skip))];
    if depth == 0 {
        return key;
    }
    // A leading slash ends no segment.
    let slashes = depth + usize::from(key.get(skip) == Some(&b'/'));
    let last = (skip..key.len()).filter(|at| key[*at] == b'/').take(slashes).last();
    &key[..last.map_or(skip, |at| at + 1)]
}

struct Tally {
    depth: usize,
    limit: usize,
    total: PrefixSize,
    /// The groups that may get more keys. Each one's prefix extends the one before.
    open: Vec<PrefixSize>,
    complete: Vec<PrefixSize>,
}

impl Tally {
    /// Keys must come in order.
    fn add(&mut self, key: &[u8], bytes: u64, is_live: bool) {
        while let Some(group) = self.open.pop_if(|group| !key.starts_with(&group.prefix)) {
            self.complete.push(group);
        }
        if self.complete.len() > 2 * self.limit {
            self.keep_largest();
        }
        let prefix = group_of(key, self.total.prefix.len(), self.depth);
        if self.open.last().is_none_or(|group| group.prefix != prefix) {
            self.open.push(PrefixSize::empty(prefix));
        }
        self.open.last_mut().expect("the key's group is open").add(bytes, is_live);
        self.total.add(bytes, is_live);
    }

    fn keep_largest(&mut self) {
        let size = |group: &PrefixSize| Reverse(group.live_bytes + group.history_bytes);
        self.complete.sort_by(|a, b| (size(a), &a.prefix).cmp(&(size(b), &b.prefix)));
        self.complete.truncate(self.limit);
    }

    fn finish(mut self, revision: Revision) -> PrefixSizes {
        self.complete.append(&mut self.open);
        self.keep_largest();
        PrefixSizes { revision, total: self.total, largest: self.complete }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use kvorum_core::types::LeaseId;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::mvcc::{DeleteOp, Leases, Op, PutOp, TxnOp};

    struct NoLeases;

    impl Leases for NoLeases {
        fn is_known(&self, _: LeaseId) -> bool {
            false
        }
    }

    /// Puts a value of this length, or deletes the key. Returns by how much the store grew.
    fn write(store: &Store, key: &str, length: Option<usize>) -> u64 {
        let (key, before) = (Bytes::from(key.to_owned()), store.size_in_use_in_bytes());
        let op = match length {
            Some(length) => Op::Put(PutOp {
                key,
                value: vec![b'v'; length].into(),
                lease: LeaseId(0),
                prev_kv: false,
                ignore_value: false,
                ignore_lease: false,
            }),
            None => Op::Delete(DeleteOp { range: KeyRange::One(key), prev_kv: false }),
        };
        let mut txn = store.write();
        txn.txn(&TxnOp { success: vec![op], ..TxnOp::default() }, &NoLeases, &|| false).unwrap();
        txn.commit();
        store.size_in_use_in_bytes() - before
    }

    #[test]
    fn the_size_of_the_history_equals_that_of_a_scan() {
        let store = Store::new();
        for step in 0..200 {
            write(&store, &format!("key{}", step % 7), (step % 5 != 0).then_some(step * 13));
            assert_eq!(store.history_size_in_bytes(), store.prefix_sizes(b"", 1, 1).total.history_bytes);
        }
    }

    #[test]
    fn a_key_belongs_to_its_longest_prefix_within_the_depth() {
        for (key, skip, depth, group) in [
            ("/registry/pods/default/web", 0, 2, "/registry/pods/"),
            ("/registry/pods/default/web", 15, 1, "/registry/pods/default/"),
            ("/registry/pods/default/web", 14, 1, "/registry/pods/default/"),
            ("/registry/health", 0, 2, "/registry/"),
            ("/registry/health", 0, 0, "/registry/health"),
            ("a/b/c/d", 0, 2, "a/b/"),
            ("counter", 0, 2, ""),
        ] {
            assert_eq!(group_of(key.as_bytes(), skip, depth), group.as_bytes(), "{key} {skip} {depth}");
        }
        assert_eq!(group_of(&[b'k'; 9000], 0, 0).len(), PREFIX_BYTES_MAX);
    }

    #[test]
    fn a_slice_ends_within_a_long_history_and_ignores_later_writes() {
        let store = Store::new();
        let written: u64 = (0..20).map(|_| write(&store, "hot", Some(10))).sum();
        let (at, total) = (store.revision(), PrefixSize::default());
        let mut tally = Tally { depth: 1, limit: 1, total, open: Vec::new(), complete: Vec::new() };
        let (mut next, mut slices) = (Some(Cursor { key: Bytes::new(), revision: Revision(0) }), 0);
        while let Some(cursor) = next {
            next = scan_slice(&store.read(), &cursor, at, &mut tally);
            write(&store, "hot", Some(99));
            write(&store, &format!("new{slices}"), Some(99));
            slices += 1;
        }
        assert!(slices >= 20 / RECORDS_PER_SLICE, "{slices}");
        let PrefixSize { keys, live_bytes, history_records, history_bytes, .. } = tally.total;
        assert_eq!((keys, history_records, live_bytes + history_bytes), (1, 19, written));
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 200,
            rng_seed: RngSeed::Fixed(43),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_largest_groups_are_exact(
            writes in vec(("[ab/]{1,5}", proptest::option::weighted(0.8, 0..300_usize)), 0..80),
            prefix in "[a/]{0,2}",
            depth in 0..4_usize,
            limit in 1..6_usize,
        ) {
            let store = Store::new();
            let mut records = BTreeMap::<&str, Vec<(u64, bool)>>::new();
            for (key, length) in &writes {
                let bytes = write(&store, key, *length);
                if bytes > 0 && key.starts_with(&prefix) {
                    records.entry(key).or_default().push((bytes, length.is_some()));
                }
            }
            let (mut groups, mut total) = (BTreeMap::new(), PrefixSize::empty(prefix.as_bytes()));
            for (key, history) in records {
                let name = group_of(key.as_bytes(), prefix.len(), depth);
                for (at, (bytes, is_put)) in history.iter().enumerate() {
                    let is_live = *is_put && at + 1 == history.len();
                    groups.entry(name).or_insert_with(|| PrefixSize::empty(name)).add(*bytes, is_live);
                    total.add(*bytes, is_live);
                }
            }
            let mut largest: Vec<PrefixSize> = groups.into_values().collect();
            largest.sort_by_key(|group| Reverse(group.live_bytes + group.history_bytes));
            largest.truncate(limit);
            let sizes = store.prefix_sizes(prefix.as_bytes(), depth, limit);
            prop_assert_eq!((sizes.total, sizes.largest), (total, largest));
        }
    }
}
