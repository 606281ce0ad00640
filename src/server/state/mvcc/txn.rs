//! Transactions: which path the compares choose, whether every step on it may be taken, and taking it.
//!
//! The three stand apart, because etcd evaluates all compares, nested ones included, against the state
//! before the transaction, and rejects the whole of it before anything is written (`etcdserver/txn/txn.go`).

use std::cmp::Ordering;
use std::ops::ControlFlow;

use kvorum_core::types::Revision;

use super::error::{Error, WriteError};
use super::op::{Compare, CompareResult, CompareTarget, KeyValue, Op, OpResult, RangeOp, TxnOp, TxnResult};
use super::range::{self, Count};
use super::record::Fields;
use super::store::Store;
use super::view::{PinnedView, View};
use super::write_txn::{IsAwaited, Leases, WriteTxn};

/// For each transaction on the chosen path, in the order of its steps, whether its compares hold.
type Path = Vec<bool>;

impl Store {
    /// Like [`Store::read_txn`], but returns `None` if the read is long, is large or would wait for the disk.
    pub fn try_read_txn(&self, op: &TxnOp) -> Option<Result<TxnResult, Error>> {
        PinnedView::nonblocking(self).run(|view| read_only(view, op))
    }

    /// Runs a transaction that holds reads only, all of it at one revision.
    ///
    /// # Errors
    /// As [`Store::range`], for any read on the path that the compares choose.
    pub fn read_txn(&self, op: &TxnOp) -> Result<TxnResult, Error> {
        self.at_one_revision(|view| read_only(view, op))
    }
}

impl WriteTxn<'_> {
    /// Runs a transaction. What it reads is left out of the answer unless somebody waits for it; whether it is
    /// refused does not depend on that.
    ///
    /// # Errors
    /// The first reason on the chosen path why a step cannot be taken; then nothing was written.
    pub(crate) fn txn(
        &mut self,
        op: &TxnOp,
        leases: &dyn Leases,
        is_awaited: IsAwaited<'_>,
    ) -> Result<TxnResult, WriteError> {
        let path = choose(self, op)?;
        check(op, &mut path.iter(), &mut |step| match step {
            Op::Range(op) => Ok(check_range(self, op)?),
            Op::Put(op) => self.check_put(op, leases),
            Op::Delete(_) | Op::Txn(_) => Ok(()),
        })?;
        let mut result = self.execute(op, &mut path.iter(), is_awaited)?;
        result.revision = self.revision();
        Ok(result)
    }

    fn execute(
        &mut self,
        op: &TxnOp,
        path: &mut std::slice::Iter<'_, bool>,
        is_awaited: IsAwaited<'_>,
    ) -> Result<TxnResult, Error> {
        let (succeeded, steps) = branch(op, path);
        let take = |step: &Op| match step {
            Op::Range(op) => self.range(op, is_awaited).map(OpResult::Range),
            Op::Put(op) => self.put(op, is_awaited).map(OpResult::Put),
            Op::Delete(op) => self.delete(op, is_awaited).map(OpResult::Delete),
            Op::Txn(op) => self.execute(op, path, is_awaited).map(OpResult::Txn),
        };
        let results = steps.iter().map(take).collect::<Result<_, _>>()?;
        Ok(TxnResult { revision: Revision(0), succeeded, results })
    }
}

/// Runs a transaction of reads; steps that write are no matter of this function and are passed over.
pub(super) fn read_only(view: &mut impl View, op: &TxnOp) -> Result<TxnResult, Error> {
    let path = choose(view, op)?;
    let (succeeded, steps) = branch(op, &mut path.iter());
    let reads = || steps.iter().filter_map(|step| if let Op::Range(op) = step { Some(op) } else { None });
    assert_eq!(reads().count(), steps.len(), "a read-only transaction holds reads only");
    for op in reads() {
        check_range(view, op)?;
    }
    let answer = |op| range::range(view, op, Count::All).map(OpResult::Range);
    let results = reads().map(answer).collect::<Result<_, _>>()?;
    Ok(TxnResult { revision: view.revision(), succeeded, results })
}

/// The next branch on the path.
fn branch<'a>(op: &'a TxnOp, path: &mut std::slice::Iter<'_, bool>) -> (bool, &'a [Op]) {
    let succeeded = *path.next().expect("the path has a choice for each transaction on it");
    (succeeded, if succeeded { &op.success } else { &op.failure })
}

fn choose(view: &mut impl View, op: &TxnOp) -> Result<Path, Error> {
    let succeeded = all_hold(view, &op.compares)?;
    let mut path = vec![succeeded];
    for step in if succeeded { &op.success } else { &op.failure } {
        if let Op::Txn(op) = step {
            path.extend(choose(view, op)?);
        }
    }
    Ok(path)
}

pub(super) fn all_hold(view: &mut impl View, compares: &[Compare]) -> Result<bool, Error> {
    compares.iter().try_fold(true, |all, compare| Ok(all && holds(view, compare)?))
}

fn check(
    op: &TxnOp,
    path: &mut std::slice::Iter<'_, bool>,
    check_step: &mut dyn FnMut(&Op) -> Result<(), WriteError>,
) -> Result<(), WriteError> {
    for step in branch(op, path).1 {
        match step {
            Op::Txn(op) => check(op, path, check_step)?,
            step => check_step(step)?,
        }
    }
    Ok(())
}

/// Unlike in a plain read, a negative revision is not "now" here: it is compacted, or, in a store that was
/// never compacted, -1 passes (`checkRange`).
fn check_range(view: &impl View, op: &RangeOp) -> Result<(), Error> {
    match op.revision {
        Revision(0) => Ok(()),
        revision if revision > view.revision() => Err(Error::FutureRevision),
        revision if revision < view.compacted() => Err(Error::Compacted),
        _ => Ok(()),
    }
}

/// Whether a compare holds: for every key of its range, or, when there is none, for a key of zeros;
/// a value is never equal to that of no key.
fn holds(view: &mut impl View, compare: &Compare) -> Result<bool, Error> {
    if matches!(compare.target, CompareTarget::Value(_)) {
        return values_match(view, compare);
    }
    let mut holds = None;
    view.scan(&compare.range, view.revision(), &mut |space, place| {
        let Fields { create, modified, version, lease, .. } = space.log.fields(place.location());
        let kv = KeyValue {
            create_revision: create,
            mod_revision: modified,
            version,
            lease,
            ..KeyValue::default()
        };
        if *holds.insert(matches(compare, &kv)) { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    });
    Ok(holds.unwrap_or_else(|| matches(compare, &KeyValue::default())))
}

/// Reads one value at a time.
fn values_match(view: &mut impl View, compare: &Compare) -> Result<bool, Error> {
    let mut entries = Vec::new();
    view.scan(&compare.range, view.revision(), &mut |space, place| {
        entries.push(space.log.entry(place.location()));
        ControlFlow::Continue(())
    });
    entries
        .chunks(1)
        .try_fold(!entries.is_empty(), |all, entry| Ok(all && matches(compare, &view.load(entry)?[0])))
}

fn matches(compare: &Compare, kv: &KeyValue) -> bool {
    let order = match &compare.target {
        CompareTarget::Version(version) => kv.version.cmp(version),
        CompareTarget::Create(revision) => kv.create_revision.cmp(revision),
        CompareTarget::Mod(revision) => kv.mod_revision.cmp(revision),
        CompareTarget::Value(value) => kv.value.cmp(value),
        CompareTarget::Lease(lease) => kv.lease.cmp(lease),
    };
    match compare.result {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    }
}
