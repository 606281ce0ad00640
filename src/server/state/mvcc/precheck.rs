//! Reads the stored values that decide a write, before it changes anything.
//!
//! A write cannot be taken back, so one that meets such damage halfway stops the member. One that fails a check here
//! can be refused, or wait for the repair.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::entry::Entry;
use super::op::{KeyRange, Op, PutOp, TxnOp};
use super::store::Store;
use super::txn::all_hold;
use super::view::View;

impl Store {
    /// Returns a key in `range` whose current value cannot be read. May wait for the disk.
    pub fn find_unreadable(&self, range: &KeyRange) -> Option<Bytes> {
        self.current_entries(range)
            .chunks(1)
            .find(|entry| Entry::load(entry).is_err())
            .map(|entry| entry[0].head().key)
    }

    /// Returns true if `range` is one key, and its value can be verified at once and is intact.
    pub fn is_readable_now(&self, range: &KeyRange) -> bool {
        const QUICK_BYTES_MAX: usize = 16 << 10;
        matches!(range, KeyRange::One(_))
            && self
                .current_entries(range)
                .chunks(1)
                .all(|entry| entry[0].value_len() <= QUICK_BYTES_MAX && Entry::load_cached(entry).is_some())
    }

    fn current_entries(&self, range: &KeyRange) -> Vec<Entry> {
        self.at_one_revision(|view| {
            let mut entries = Vec::new();
            view.scan(range, view.revision(), &mut |space, place| {
                entries.push(space.log.entry(place.location()));
                ControlFlow::Continue(())
            });
            entries
        })
    }

    pub(crate) fn can_decide_put(&self, op: &PutOp) -> bool {
        !op.ignore_value || self.find_unreadable(&KeyRange::One(op.key.clone())).is_none()
    }

    /// Checks only the branches that the transaction takes. The caller must be the store's writer.
    pub(crate) fn can_decide_txn(&self, op: &TxnOp) -> bool {
        let Ok(holds) = self.at_one_revision(|view| all_hold(view, &op.compares)) else { return false };
        (if holds { &op.success } else { &op.failure }).iter().all(|step| match step {
            Op::Put(op) => self.can_decide_put(op),
            Op::Txn(op) => self.can_decide_txn(op),
            Op::Range(_) | Op::Delete(_) => true,
        })
    }
}
