//! Whether a write will take long, told before it begins and at little cost.

use std::ops::ControlFlow;

use super::checked::CheckedValues;
use super::cost::SOON_DONE_KEYS;
use super::entry::Entry;
use super::op::{CompareTarget, DeleteOp, KeyRange, Op, PutOp, TxnOp};
use super::store::Store;
use super::txn::all_hold;
use super::view::View;
use super::write_txn::IsAwaited;

/// Reading this many bytes takes about as long as moving to another thread and back.
pub(super) const QUICK_BYTES_MAX: usize = 32 << 10;

impl PutOp {
    pub(crate) fn reads_value(&self, is_awaited: IsAwaited<'_>) -> bool {
        self.ignore_value || (self.prev_kv && is_awaited())
    }
}

impl Store {
    /// Returns whether applying a transaction now may read a stored value. The transaction must not be long.
    pub(crate) fn txn_reads_values(&self, op: &TxnOp, is_awaited: IsAwaited<'_>) -> bool {
        if op.compares.iter().any(|compare| matches!(compare.target, CompareTarget::Value(_))) {
            return true;
        }
        let reads = |steps: &[Op]| {
            steps.iter().any(|step| match step {
                Op::Range(op) => !op.count_only && is_awaited(),
                Op::Put(op) => op.reads_value(is_awaited),
                Op::Delete(op) => op.prev_kv && is_awaited(),
                Op::Txn(op) => self.txn_reads_values(op, is_awaited),
            })
        };
        // kube-apiserver's updates read only if their compare fails.
        match (reads(&op.success), reads(&op.failure)) {
            (success, failure) if success == failure => success,
            (success, _) => all_hold(&mut &*self.read(), &op.compares) != Ok(!success),
        }
    }

    /// Whether a delete looks at so many keys that whoever must not be delayed should not wait for it.
    pub(crate) fn is_long_delete(&self, op: &DeleteOp) -> bool {
        self.left_after_range(&op.range, SOON_DONE_KEYS).is_none()
    }

    /// The same for a transaction, whatever its compares choose.
    pub fn is_long_txn(&self, op: &TxnOp) -> bool {
        self.left_after_txn(op, SOON_DONE_KEYS).is_none()
    }

    /// How many of `keys` are left when these were looked at; None when there are more.
    fn left_after_range(&self, range: &KeyRange, keys: usize) -> Option<usize> {
        if let KeyRange::One(_) = range {
            return keys.checked_sub(1);
        }
        let space = self.read();
        let looked_at = space.index.range(range, None, &space.log).take(keys + 1).count();
        // Finding that a range is empty costs as much as finding a key.
        keys.checked_sub(looked_at.max(1))
    }

    fn left_after_txn(&self, op: &TxnOp, keys: usize) -> Option<usize> {
        let compared = op.compares.iter().map(|compare| &compare.range);
        let keys = { compared }.try_fold(keys, |keys, range| self.left_after_range(range, keys))?;
        op.success.iter().chain(&op.failure).try_fold(keys, |keys, step| match step {
            Op::Range(op) => self.left_after_range(&op.range, keys),
            Op::Delete(op) => self.left_after_range(&op.range, keys),
            Op::Put(_) => keys.checked_sub(1),
            Op::Txn(op) => self.left_after_txn(op, keys.checked_sub(1)?),
        })
    }
}

/// Tries the reads of a write that is not long. Each method returns whether the values are small, intact and in memory or
/// in the page cache.
pub(crate) struct QuickReads<'a> {
    store: &'a Store,
    checked: &'a CheckedValues,
    is_awaited: bool,
    bytes: u64,
}

impl<'a> QuickReads<'a> {
    pub(crate) fn new(store: &'a Store, checked: &'a CheckedValues, is_awaited: bool) -> Self {
        Self { store, checked, is_awaited, bytes: 0 }
    }

    pub(crate) fn put(&mut self, op: &PutOp) -> bool {
        let key = || KeyRange::One(op.key.clone());
        if op.ignore_value { self.can_decide(&key()) } else { !op.prev_kv || self.can_return(&key()) }
    }

    fn delete(&mut self, op: &DeleteOp) -> bool {
        !op.prev_kv || self.can_return(&op.range)
    }

    /// Tries both branches.
    pub(crate) fn txn(&mut self, op: &TxnOp) -> bool {
        let mut compares =
            op.compares.iter().filter(|compare| matches!(compare.target, CompareTarget::Value(_)));
        compares.all(|compare| self.can_decide(&compare.range))
            && op.success.iter().chain(&op.failure).all(|step| match step {
                Op::Range(op) => op.count_only || (op.revision.0 == 0 && self.can_return(&op.range)),
                Op::Put(op) => self.put(op),
                Op::Delete(op) => self.delete(op),
                Op::Txn(op) => self.txn(op),
            })
    }

    fn can_decide(&mut self, range: &KeyRange) -> bool {
        self.find(range)
            .is_some_and(|entries| entries.iter().all(|entry| self.checked.load(entry, false).is_ok()))
    }

    fn can_return(&mut self, range: &KeyRange) -> bool {
        !self.is_awaited || self.find(range).is_some_and(|entries| Entry::load_cached(&entries).is_some())
    }

    /// Returns `None` once the write reads too much.
    fn find(&mut self, range: &KeyRange) -> Option<Vec<Entry>> {
        let space = self.store.read();
        let mut entries = Some(Vec::new());
        (&*space).scan(range, space.revision, &mut |space, place| {
            self.bytes += space.log.put_bytes(place.location());
            entries.take_if(|_| self.bytes > QUICK_BYTES_MAX as u64);
            let Some(entries) = &mut entries else { return ControlFlow::Break(()) };
            entries.push(space.log.entry(place.location()));
            ControlFlow::Continue(())
        });
        entries
    }
}
