//! Reads the stored values that a write will need, before it changes anything.
//!
//! A write cannot be taken back, so one that meets damage halfway stops the member. One that fails this check can wait
//! for the repair instead. The check sees the state before the write. It misses only values that a range with a limit
//! reaches because an earlier step has deleted other keys.

use std::ops::ControlFlow;

use super::entry::Entry;
use super::op::{CompareTarget, KeyRange, Op, RangeOp, SortTarget, TxnOp};
use super::range::{self, Count};
use super::store::{Error, Store};
use super::txn::all_hold;
use super::view::View;
use super::write_txn::IsAwaited;

impl Store {
    /// Returns whether the current values in `range` can be read. May wait for the disk.
    pub(crate) fn can_read_range(&self, range: &KeyRange) -> bool {
        self.at_one_revision(|view| self.check_keys(view, range)).is_ok()
    }

    /// Returns whether the values that a transaction will read can be read. May wait for the disk.
    pub(crate) fn can_read_txn(&self, op: &TxnOp, is_awaited: IsAwaited<'_>) -> bool {
        !may_read(op, is_awaited) || self.at_one_revision(|view| self.check_txn(view, op, is_awaited)).is_ok()
    }

    fn check_txn(&self, view: &mut impl View, op: &TxnOp, is_awaited: IsAwaited<'_>) -> Result<(), Error> {
        let steps = if all_hold(view, &op.compares)? { &op.success } else { &op.failure };
        steps.iter().filter(|step| step_may_read(step, is_awaited)).try_for_each(|step| match step {
            Op::Range(op) if sorts_by_value(op) => {
                self.check_range(view, &RangeOp { sort: None, limit: 0, ..op.clone() })
            }
            Op::Range(op) => self.check_range(view, op),
            Op::Put(op) => self.check_keys(view, &KeyRange::One(op.key.clone())),
            Op::Delete(op) => self.check_keys(view, &op.range),
            Op::Txn(op) => self.check_txn(view, op, is_awaited),
        })
    }

    fn check_keys(&self, view: &mut impl View, range: &KeyRange) -> Result<(), Error> {
        let mut entries = Vec::new();
        view.scan(range, view.revision(), &mut |space, place| {
            entries.push(space.log.entry(place.location()));
            ControlFlow::Continue(())
        });
        self.check_entries(view, &entries)
    }

    fn check_range(&self, view: &mut impl View, op: &RangeOp) -> Result<(), Error> {
        // The write rejects an invalid revision.
        range::plan(view, op, Count::Met).map_or(Ok(()), |planned| self.check_entries(view, &planned.entries))
    }

    fn check_entries(&self, view: &mut impl View, entries: &[Entry]) -> Result<(), Error> {
        // The write reads nothing for a response that is too large.
        if entries.len() > 1
            && entries.iter().map(Entry::value_len).sum::<usize>() > self.response_bytes_max()
        {
            return Ok(());
        }
        entries.chunks(1).try_for_each(|entry| view.load(entry).map(drop))
    }
}

fn sorts_by_value(op: &RangeOp) -> bool {
    op.sort.is_some_and(|sort| sort.target == SortTarget::Value)
}

fn may_read(op: &TxnOp, is_awaited: IsAwaited<'_>) -> bool {
    op.compares.iter().any(|compare| matches!(compare.target, CompareTarget::Value(_)))
        || op.success.iter().chain(&op.failure).any(|step| step_may_read(step, is_awaited))
}

fn step_may_read(step: &Op, is_awaited: IsAwaited<'_>) -> bool {
    match step {
        Op::Range(op) => !op.count_only && (!op.keys_only || sorts_by_value(op)) && is_awaited(),
        Op::Put(op) => op.reads_value(is_awaited),
        Op::Delete(op) => op.prev_kv && is_awaited(),
        Op::Txn(op) => may_read(op, is_awaited),
    }
}
