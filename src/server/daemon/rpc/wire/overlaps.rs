//! No key may be put twice, or put and deleted, by one transaction: etcd's rule (its `checkIntervals`), with its gaps.
//!
//! A request may hold some hundred thousand operations, nested in one another, and is checked while every other
//! request waits. So of two sets the smaller is always moved into the larger, or looked up in it.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_state::mvcc::{KeyRange, Op};

/// A key is put twice, or put and deleted.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Overlap;

/// Checks one branch and what is nested in it. The two branches of a nested transaction exclude each other and may
/// share keys.
pub(super) fn check(ops: &[Op]) -> Result<(), Overlap> {
    writes::<&[u8]>(ops).map(|_| ())
}

/// What the operations of one branch write, nested transactions included. `K` is a key as it is compared: the tests
/// count how often that is done.
struct Writes<K> {
    puts: BTreeSet<K>,
    deletes: Spans<K>,
}

fn writes<'a, K: From<&'a [u8]> + Ord + Copy>(ops: &'a [Op]) -> Result<Writes<K>, Overlap> {
    let mut writes = Writes { puts: BTreeSet::new(), deletes: Spans(BTreeMap::new()) };
    for op in ops {
        if let Op::Delete(delete) = op {
            writes.deletes.add_range(&delete.range);
        }
    }
    for op in ops {
        let Op::Txn(txn) = op else { continue };
        let (success, failure) = (self::writes::<K>(&txn.success)?, self::writes(&txn.failure)?);
        writes.add_puts(union(success.puts, failure.puts))?;
        // A gap of etcd's: what an earlier transaction beside this one put may be deleted here.
        writes.deletes = Spans::union(writes.deletes, Spans::union(success.deletes, failure.deletes));
    }
    for op in ops {
        if let Op::Put(put) = op {
            writes.add_puts(BTreeSet::from([K::from(&put.key[..])]))?;
        }
    }
    Ok(writes)
}

impl<K: Ord + Copy> Writes<K> {
    fn add_puts(&mut self, puts: BTreeSet<K>) -> Result<(), Overlap> {
        if self.deletes.meet(&puts) {
            return Err(Overlap);
        }
        let all = self.puts.len() + puts.len();
        self.puts = union(std::mem::take(&mut self.puts), puts);
        if self.puts.len() == all { Ok(()) } else { Err(Overlap) }
    }
}

fn union<K: Ord>(one: BTreeSet<K>, other: BTreeSet<K>) -> BTreeSet<K> {
    let (mut large, small) = if one.len() < other.len() { (other, one) } else { (one, other) };
    large.extend(small);
    large
}

/// A place between two keys: before this one, or (true) just behind it.
type Cut<K> = (K, bool);

/// Deleted keys as spans that neither overlap nor touch: where each begins, and where it ends.
struct Spans<K>(BTreeMap<K, Cut<K>>);

impl<K: Ord + Copy> Spans<K> {
    fn add_range<'a>(&mut self, range: &'a KeyRange)
    where
        K: From<&'a [u8]>,
    {
        match range {
            KeyRange::One(key) => self.add(K::from(&key[..]), (K::from(&key[..]), true)),
            KeyRange::Span(start, end) => self.add(K::from(&start[..]), (K::from(&end[..]), false)),
            // etcd leaves "every key from this one on" out of the check, and so do we.
            KeyRange::From(_) => {}
        }
    }

    fn add(&mut self, mut start: K, mut end: Cut<K>) {
        if end <= (start, false) {
            return;
        }
        // What it meets becomes one with it, the last first.
        while let Some((&met, &met_end)) = self.0.range(..=end.0).next_back()
            && met_end >= (start, false)
        {
            self.0.remove(&met);
            (start, end) = (start.min(met), end.max(met_end));
        }
        self.0.insert(start, end);
    }

    fn union(one: Self, other: Self) -> Self {
        let (mut large, small) = if one.0.len() < other.0.len() { (other, one) } else { (one, other) };
        small.0.into_iter().for_each(|(start, end)| large.add(start, end));
        large
    }

    fn covers(&self, key: K) -> bool {
        self.0.range(..=key).next_back().is_some_and(|(_, end)| (key, false) < *end)
    }

    /// Whether one of the keys is deleted.
    fn meet(&self, keys: &BTreeSet<K>) -> bool {
        if keys.len() <= self.0.len() {
            return keys.iter().any(|key| self.covers(*key));
        }
        self.0.iter().any(|(start, end)| keys.range(*start..).next().is_some_and(|key| (*key, false) < *end))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::cmp::Ordering;
    use std::collections::HashSet;

    use bytes::Bytes;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use kvorum_core::types::LeaseId;
    use kvorum_state::mvcc::{DeleteOp, PutOp, TxnOp};

    fn put(key: impl Into<Bytes>) -> Op {
        Op::Put(PutOp {
            key: key.into(),
            value: Bytes::new(),
            lease: LeaseId(0),
            prev_kv: false,
            ignore_value: false,
            ignore_lease: false,
        })
    }

    fn delete(key: impl Into<Bytes>, end: impl Into<Bytes>) -> Op {
        Op::Delete(DeleteOp { range: KeyRange::of(key.into(), end.into()), prev_kv: false })
    }

    fn nested(success: Vec<Op>, failure: Vec<Op>) -> Op {
        Op::Txn(TxnOp { compares: Vec::new(), success, failure })
    }

    /// etcd's function, word by word: each key against all that was met before.
    fn as_etcd(ops: &[Op]) -> Result<(HashSet<&Bytes>, Vec<&KeyRange>), Overlap> {
        let is_deleted = |deletes: &[&KeyRange], key: &Bytes| {
            deletes.iter().any(|range| !matches!(range, KeyRange::From(_)) && range.contains(key))
        };
        let (mut puts, mut deletes) = (HashSet::new(), Vec::new());
        for op in ops {
            if let Op::Delete(delete) = op {
                deletes.push(&delete.range);
            }
        }
        for op in ops {
            let Op::Txn(txn) = op else { continue };
            let (success, failure) = (as_etcd(&txn.success)?, as_etcd(&txn.failure)?);
            for key in &success.0 {
                if is_deleted(&deletes, key) || !puts.insert(*key) {
                    return Err(Overlap);
                }
            }
            for key in &failure.0 {
                let is_new = puts.insert(*key);
                if is_deleted(&deletes, key) || (!is_new && !success.0.contains(key)) {
                    return Err(Overlap);
                }
            }
            deletes.extend(success.1);
            deletes.extend(failure.1);
        }
        for op in ops {
            if let Op::Put(put) = op
                && (is_deleted(&deletes, &put.key) || !puts.insert(&put.key))
            {
                return Err(Overlap);
            }
        }
        Ok((puts, deletes))
    }

    /// Of few letters, so that keys meet; zero bytes are the ends that etcd reads in its own way.
    fn key(least: usize) -> impl Strategy<Value = Vec<u8>> {
        vec(prop_oneof![Just(0), b'a'..=b'd'], least..=2)
    }

    fn ops() -> impl Strategy<Value = Vec<Op>> {
        let leaf =
            prop_oneof![key(1).prop_map(put), (key(1), key(0)).prop_map(|(key, end)| delete(key, end)),];
        let op = leaf.prop_recursive(4, 16, 3, |inner| {
            (vec(inner.clone(), 0..4), vec(inner, 0..4))
                .prop_map(|(success, failure)| nested(success, failure))
        });
        vec(op, 0..6)
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 1024,
            rng_seed: RngSeed::Fixed(5),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn small_transactions_are_judged_as_by_etcd(ops in ops()) {
            prop_assert_eq!(check(&ops), as_etcd(&ops).map(|_| ()));
        }
    }

    thread_local! {
        static COMPARISONS: Cell<usize> = const { Cell::new(0) };
    }

    /// A key that counts how often it is compared.
    #[derive(Clone, Copy)]
    struct Counted<'a>(&'a [u8]);

    impl<'a> From<&'a [u8]> for Counted<'a> {
        fn from(key: &'a [u8]) -> Self {
            Counted(key)
        }
    }

    impl Ord for Counted<'_> {
        fn cmp(&self, other: &Self) -> Ordering {
            COMPARISONS.set(COMPARISONS.get() + 1);
            self.0.cmp(other.0)
        }
    }

    impl PartialOrd for Counted<'_> {
        fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
            Some(self.cmp(other))
        }
    }

    impl PartialEq for Counted<'_> {
        fn eq(&self, other: &Self) -> bool {
            self.cmp(other).is_eq()
        }
    }

    impl Eq for Counted<'_> {}

    fn comparisons(ops: &[Op]) -> usize {
        COMPARISONS.set(0);
        assert!(writes::<Counted<'_>>(ops).is_ok());
        COMPARISONS.get()
    }

    /// A transaction as large as a request may be, and the same below as many others as may lie in one another.
    #[test]
    fn a_key_is_compared_with_few_others_however_many_there_are_and_however_deep_it_lies() {
        let number = |i: u32| i.to_be_bytes()[1..].to_vec();
        let half = 100_000;
        let deletes = (0..half).map(|i| delete(number(2 * i), ""));
        let puts = (0..half).map(|i| put(number(2 * i + 1)));
        let flat: Vec<_> = deletes.chain(puts).collect();
        let (keys, flat_work) = (flat.len(), comparisons(&flat));
        assert!(flat_work < 150 * keys, "{flat_work} comparisons of {keys} keys");
        let deep = (0..45).fold(flat, |inner, i| {
            vec![nested(inner, Vec::new()), delete(format!("x{i}"), ""), put(format!("y{i}"))]
        });
        let deep_work = comparisons(&deep);
        assert!(deep_work < flat_work + keys, "{deep_work} comparisons, {flat_work} where nothing is nested");
    }
}
