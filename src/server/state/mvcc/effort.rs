//! Whether a write will take long, told before it begins and at little cost.

use super::op::{CompareTarget, DeleteOp, KeyRange, Op, PutOp, TxnOp};
use super::store::Store;
use super::txn::all_hold;
use super::write_txn::IsAwaited;

/// A write that looks at more keys than these takes longer than a millisecond or so.
pub(crate) const SOON_DONE_KEYS: usize = 1000;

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
