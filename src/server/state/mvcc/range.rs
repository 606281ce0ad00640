//! Reads: what a range answers at one revision, seen through a view.
//!
//! Rules of limit, count, filters and sort follow etcd's `etcdserver/txn/range.go`.

use std::ops::ControlFlow;

use kvorum_core::types::Revision;

use super::block::ValueRef;
use super::entry::Entry;
use super::op::{KeyValue, RangeOp, RangeResult, Sort, SortTarget};
use super::record::Fields;
use super::store::Error;
use super::view::View;

/// A plan lives until its response is sent, so it keeps little spare capacity.
const SPARE_ENTRIES_MAX: usize = 1024;

/// How many keys a range says that there are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Count {
    /// All in the range, whatever the limit.
    All,
    /// Those that were met by the time the answer was complete; where only the count is wanted, it is never
    /// complete before the end.
    Met,
}

/// The result of a range before its values are read.
pub struct PlannedRange {
    pub revision: Revision,
    pub entries: Vec<Entry>,
    pub count: i64,
    pub more: bool,
    pub keys_only: bool,
}

impl PlannedRange {
    /// Returns an entry as the response shows it, but without its value.
    pub fn head(&self, entry: &Entry) -> KeyValue {
        entry.head()
    }

    /// Returns the size of an entry as the response's `mvccpb.KeyValue`.
    pub fn encoded_len(&self, entry: &Entry) -> usize {
        let fields = entry.fields();
        let value = ValueRef::parse(fields.value).expect("the head was validated");
        fields.encoded_len(if self.keys_only { 0 } else { value.range().len() })
    }

    /// Reads the values. May wait for the disk.
    pub fn load(&self) -> Result<RangeResult, Error> {
        Ok(self.with(if self.keys_only { self.heads() } else { Entry::load(&self.entries)? }))
    }

    /// Like [`Self::load`], but returns `None` if it would wait for the disk or fail.
    pub fn load_cached(&self) -> Option<RangeResult> {
        Some(self.with(if self.keys_only { self.heads() } else { Entry::load_cached(&self.entries)? }))
    }

    fn heads(&self) -> Vec<KeyValue> {
        self.entries.iter().map(|entry| self.head(entry)).collect()
    }

    fn with(&self, kvs: Vec<KeyValue>) -> RangeResult {
        RangeResult { revision: self.revision, kvs, count: self.count, more: self.more }
    }
}

/// Runs a range.
pub(super) fn range(view: &mut impl View, op: &RangeOp, count: Count) -> Result<RangeResult, Error> {
    let planned = plan(view, op, count)?;
    let kvs = if op.keys_only {
        view.charge(&planned.entries, Entry::head_len)?;
        planned.heads()
    } else {
        view.load(&planned.entries)?
    };
    Ok(planned.with(kvs))
}

/// Finds the entries of a range. Reads the disk only to sort several keys by value.
pub(super) fn plan(view: &mut impl View, op: &RangeOp, count: Count) -> Result<PlannedRange, Error> {
    let (now, at) = (view.revision(), resolve_revision(view, op)?);
    let (mut entries, count) = fetch(view, op, at, count);
    if let Some(sort) = op.sort.filter(|sort| entries.len() > 1 && !is_key_order(*sort)) {
        let loaded = if sort.target == SortTarget::Value { view.load(&entries)? } else { Vec::new() };
        view.unlocked(|| sort_by(&mut entries, sort, loaded));
    }
    let more = op.limit > 0 && entries.len() as u64 > op.limit as u64;
    if more {
        entries.truncate(op.limit as usize);
    }
    if entries.capacity() - entries.len() > SPARE_ENTRIES_MAX {
        entries.shrink_to_fit();
    }
    Ok(PlannedRange { revision: now, entries, count, more, keys_only: op.keys_only })
}

/// Returns the revision that a range reads.
pub(super) fn resolve_revision(view: &impl View, op: &RangeOp) -> Result<Revision, Error> {
    match if op.revision.0 <= 0 { view.revision() } else { op.revision } {
        at if at > view.revision() => Err(Error::FutureRevision),
        at if at < view.compacted() => Err(Error::Compacted),
        at => Ok(at),
    }
}

/// Returns the entries that pass the filters, up to one more than the limit, and the count.
fn fetch(view: &mut impl View, op: &RangeOp, at: Revision, counted: Count) -> (Vec<Entry>, i64) {
    if op.count_only {
        return (Vec::new(), view.count(&op.range, at));
    }
    let (mut entries, mut count) = (Vec::new(), 0);
    let (wanted, has_filter) = (wanted(op), has_filter(op));
    view.scan(&op.range, at, &mut |space, place| {
        count += 1;
        if !has_filter || passes(op, &space.log.fields(place.location())) {
            entries.push(space.log.entry(place.location()));
        }
        if entries.len() == wanted { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    if counted == Count::All && entries.len() == wanted {
        count = view.count(&op.range, at);
    }
    (entries, count)
}

fn has_filter(op: &RangeOp) -> bool {
    [op.min_mod_revision, op.max_mod_revision, op.min_create_revision, op.max_create_revision]
        .iter()
        .any(|revision| revision.0 != 0)
}

/// How many keys must be fetched: all of them when they are to be filtered, or sorted before the limit cuts.
pub(super) fn wanted(op: &RangeOp) -> usize {
    if op.limit <= 0 || has_filter(op) || op.sort.is_some_and(|sort| !sort.after_limit && !is_key_order(sort))
    {
        return usize::MAX;
    }
    usize::try_from(op.limit).map_or(usize::MAX, |limit| limit.saturating_add(1))
}

fn is_key_order(sort: Sort) -> bool {
    sort.target == SortTarget::Key && !sort.descending
}

pub(super) fn passes(op: &RangeOp, fields: &Fields<'_>) -> bool {
    let is_within = |revision: Revision, min: Revision, max: Revision| {
        (min.0 == 0 || revision >= min) && (max.0 == 0 || revision <= max)
    };
    is_within(fields.modified, op.min_mod_revision, op.max_mod_revision)
        && is_within(fields.create, op.min_create_revision, op.max_create_revision)
}

/// Stable, so equals stay in key order also when descending, as short answers of etcd do.
/// `loaded` has the entries' values if they are the sort target.
fn sort_by(entries: &mut Vec<Entry>, sort: Sort, loaded: Vec<KeyValue>) {
    let sign = if sort.descending { -1 } else { 1 };
    match sort.target {
        SortTarget::Key => entries.reverse(),
        SortTarget::Version => entries.sort_by_cached_key(|entry| sign * i128::from(entry.fields().version)),
        SortTarget::Create => entries.sort_by_cached_key(|entry| sign * i128::from(entry.fields().create.0)),
        SortTarget::Mod => entries.sort_by_cached_key(|entry| sign * i128::from(entry.fields().modified.0)),
        SortTarget::Value => {
            let values = loaded.into_iter().map(|kv| kv.value);
            let mut pairs: Vec<_> = values.zip(entries.drain(..)).collect();
            pairs.sort_by(|(a, _), (b, _)| if sort.descending { b.cmp(a) } else { a.cmp(b) });
            entries.extend(pairs.into_iter().map(|(_, entry)| entry));
        }
    }
}
