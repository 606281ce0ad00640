//! Estimates the memory that a write or a transaction's response needs, without reading a value.

use std::ops::ControlFlow;

use kvorum_core::types::Revision;

use super::block::ValueRef;
use super::cost::{TOMBSTONE_BYTES, of_key_value};
use super::op::{KeyRange, Op, PutOp, RangeOp, SortTarget, TxnOp};
use super::range::{passes, resolve_revision, wanted};
use super::record::Fields;
use super::space::Space;
use super::store::Store;
use super::view::{PinnedView, View};

/// The memory for an entry and its sort key.
const PLANNED_KEY_BYTES: usize = 48;

/// The keys that a write deletes, and the memory of their tombstones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deletes {
    pub keys: u64,
    pub bytes: u64,
}

impl Deletes {
    pub fn add(&mut self, key: &[u8]) {
        self.keys += 1;
        self.bytes += TOMBSTONE_BYTES + key.len() as u64;
    }
}

impl Store {
    /// Adds the keys that are in `ranges` now to `deletes`. Ranges that overlap count twice.
    pub fn estimate_deletes(&self, ranges: &[KeyRange], deletes: Deletes) -> Deletes {
        self.at_one_revision(|view| of_deletes(view, ranges, deletes))
    }

    /// Like [`Store::estimate_deletes`], but returns `None` if that would take long.
    pub fn try_estimate_deletes(&self, ranges: &[KeyRange], deletes: Deletes) -> Option<Deletes> {
        (ranges.len() <= 1)
            .then(|| PinnedView::nonblocking(self).run(|view| of_deletes(view, ranges, deletes)))?
    }

    /// Returns the length of a key's current value, or 0 if it does not exist.
    pub fn value_len(&self, key: &[u8]) -> usize {
        self.current_value_len(key).unwrap_or(0)
    }

    pub(crate) fn current_value_len(&self, key: &[u8]) -> Option<usize> {
        let space = self.read();
        let head = space.find(key, space.revision).map(|place| space.log.record(place.location()));
        head.map(|head| ValueRef::of(&head).range().len())
    }

    /// Estimates the peak memory for building and encoding the response, if the transaction ran now and took its
    /// larger branch.
    pub fn estimate_response(&self, op: &TxnOp) -> usize {
        self.at_one_revision(|view| of_txn(view, op, &mut Vec::new()))
    }

    /// Like [`Store::estimate_response`], but returns `None` if that would take long.
    pub fn try_estimate_response(&self, op: &TxnOp) -> Option<usize> {
        PinnedView::nonblocking(self).run(|view| of_txn(view, op, &mut Vec::new()))
    }
}

fn of_deletes(view: &mut impl View, ranges: &[KeyRange], mut deletes: Deletes) -> Deletes {
    for range in ranges {
        scan_sizes(view, range, view.revision(), |fields, _| {
            deletes.add(fields.key);
            ControlFlow::Continue(())
        });
    }
    deletes
}

/// `puts` collects the earlier puts, because a range returns them too.
fn of_txn<'a>(view: &mut impl View, op: &'a TxnOp, puts: &mut Vec<&'a PutOp>) -> usize {
    let mut of_branch = |steps: &'a [Op]| steps.iter().map(|step| of_step(view, step, puts)).sum::<usize>();
    of_branch(&op.failure).max(of_branch(&op.success))
}

fn of_step<'a>(view: &mut impl View, step: &'a Op, puts: &mut Vec<&'a PutOp>) -> usize {
    match step {
        Op::Range(op) if !op.count_only => {
            let visible = puts.iter().filter(|put| op.range.contains(&put.key));
            of_range(view, op) + visible.map(|put| of_put(view, put)).sum::<usize>()
        }
        Op::Put(op) => {
            puts.push(op);
            if op.prev_kv { of_previous(view, &KeyRange::One(op.key.clone())) } else { 0 }
        }
        Op::Delete(op) if op.prev_kv => of_previous(view, &op.range),
        Op::Txn(op) => of_txn(view, op, puts),
        Op::Range(_) | Op::Delete(_) => 0,
    }
}

fn of_put(view: &mut impl View, put: &PutOp) -> usize {
    match put.ignore_value {
        true => of_previous(view, &KeyRange::One(put.key.clone())),
        false => of_key_value(put.key.len() + put.value.len()),
    }
}

fn of_previous(view: &mut impl View, range: &KeyRange) -> usize {
    let mut total = 0;
    scan_sizes(view, range, view.revision(), |fields, value_len| {
        total += PLANNED_KEY_BYTES + of_key_value(fields.key.len() + value_len);
        ControlFlow::Continue(())
    });
    total
}

fn of_range(view: &mut impl View, op: &RangeOp) -> usize {
    let Ok(at) = resolve_revision(view, op) else { return 0 };
    let sorts_values = op.sort.is_some_and(|sort| sort.target == SortTarget::Value);
    let (wanted, loads_values) = (wanted(op), sorts_values || !op.keys_only);
    let (mut keys, mut total, mut largest) = (0, 0, 0);
    scan_sizes(view, &op.range, at, |fields, value_len| {
        if passes(op, fields) {
            let bytes = of_key_value(fields.key.len() + if loads_values { value_len } else { 0 });
            (keys, total, largest) = (keys + 1, total + bytes, bytes.max(largest));
        }
        if keys == wanted { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    let loaded = usize::try_from(op.limit).ok().filter(|limit| *limit > 0 && !sorts_values).unwrap_or(keys);
    keys * PLANNED_KEY_BYTES + total.min(largest.saturating_mul(loaded))
}

fn scan_sizes(
    view: &mut impl View,
    range: &KeyRange,
    at: Revision,
    mut visit: impl FnMut(&Fields<'_>, usize) -> ControlFlow<()>,
) {
    view.scan(range, at, &mut |space: &Space, place| {
        let fields = space.log.fields(place.location());
        visit(&fields, ValueRef::parse(fields.value).expect("the head was validated").range().len())
    });
}
