//! Reads the stored values that decide a write, before it changes anything.
//!
//! A write cannot be taken back, so one that meets such damage halfway stops the member. One that fails a check here
//! can be refused, or wait for the repair.

use std::ops::ControlFlow;

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::checked::CheckedValues;
use super::effort::QUICK_BYTES_MAX;
use super::entry::Entry;
use super::error::Error;
use super::op::{KeyRange, KeyValue, Op, PutOp, TxnOp};
use super::space::Space;
use super::store::Store;
use super::txn::all_hold;
use super::view::View;

impl Store {
    /// Returns a key in `range` whose current value cannot be read. May wait for the disk.
    pub fn find_unreadable(&self, range: &KeyRange) -> Option<Bytes> {
        self.current_entries(range)
            .iter()
            .find(|entry| entry.load_stored(true).is_err())
            .map(|entry| entry.head().key)
    }

    /// Returns true if `range` is one key, and its value can be verified at once and is intact.
    pub fn is_readable_now(&self, range: &KeyRange) -> bool {
        matches!(range, KeyRange::One(_))
            && self
                .current_entries(range)
                .iter()
                .all(|entry| entry.value_len() <= QUICK_BYTES_MAX && entry.load_stored(false).is_ok())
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

    pub(crate) fn can_decide_put(&self, op: &PutOp, checked: &CheckedValues) -> bool {
        !op.ignore_value
            || self
                .current_entries(&KeyRange::One(op.key.clone()))
                .iter()
                .all(|entry| checked.load(entry, true).is_ok())
    }

    /// Checks only the branches that the transaction takes. The caller must be the store's writer.
    pub(crate) fn can_decide_txn(&self, op: &TxnOp, checked: &CheckedValues) -> bool {
        let Ok(holds) = self.at_one_revision(|view| all_hold(&mut Verifying(view, checked), &op.compares))
        else {
            return false;
        };
        (if holds { &op.success } else { &op.failure }).iter().all(|step| match step {
            Op::Put(op) => self.can_decide_put(op, checked),
            Op::Txn(op) => self.can_decide_txn(op, checked),
            Op::Range(_) | Op::Delete(_) => true,
        })
    }
}

/// A view in which a cached value does not hide its damage on the disk.
struct Verifying<'a, V>(&'a mut V, &'a CheckedValues);

impl<V: View> View for Verifying<'_, V> {
    fn revision(&self) -> Revision {
        self.0.revision()
    }

    fn compacted(&self) -> Revision {
        self.0.compacted()
    }

    fn locked<T>(&mut self, at: Revision, is_resumed: bool, read: impl FnOnce(&Space) -> T) -> Option<T> {
        self.0.locked(at, is_resumed, read)
    }

    fn load(&mut self, entries: &[Entry]) -> Result<Vec<KeyValue>, Error> {
        Ok(entries.iter().map(|entry| self.1.load(entry, true)).collect::<Result<_, _>>()?)
    }
}
