//! Reads: what a range answers at one revision, seen through a view.
//!
//! Rules of limit, count, filters and sort follow etcd's `etcdserver/txn/range.go`.

use std::ops::ControlFlow;

use kvorum_core::types::Revision;

use super::block::ValueRef;
use super::entry::Entry;
use super::error::Error;
use super::op::{KeyRange, KeyValue, RangeOp, RangeResult, Sort, SortTarget};
use super::record::Fields;
use super::store::Store;
use super::view::{PinnedView, View};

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

impl Store {
    /// Reads a range. Large ranges are read in slices, all at one revision, so that writers never wait long.
    ///
    /// # Errors
    /// [`Error::Compacted`] and [`Error::FutureRevision`] for the revision asked for.
    pub fn range(&self, op: &RangeOp) -> Result<RangeResult, Error> {
        self.plan_range(op)?.load()
    }

    /// Like [`Store::range`], but leaves the values unread.
    pub fn plan_range(&self, op: &RangeOp) -> Result<PlannedRange, Error> {
        self.plan(op, Count::All)
    }

    /// Like [`Store::plan_range`], but neither visits nor counts the keys beyond the limit. Reading a range in pieces
    /// therefore takes linear time.
    pub fn plan_range_piece(&self, op: &RangeOp) -> Result<PlannedRange, Error> {
        self.plan(op, Count::Met)
    }

    /// Like [`Store::plan_range`], or [`Store::plan_range_piece`] unless `counts_all`. Returns `None` if that would
    /// take long or wait for the disk.
    pub fn try_plan_range(&self, op: &RangeOp, counts_all: bool) -> Option<Result<PlannedRange, Error>> {
        let count = if counts_all { Count::All } else { Count::Met };
        match op.range {
            KeyRange::One(_) => Some(self.plan(op, count)),
            _ => PinnedView::nonblocking(self).run(|view| plan(view, op, count)),
        }
    }

    fn plan(&self, op: &RangeOp, count: Count) -> Result<PlannedRange, Error> {
        if let KeyRange::One(_) = op.range {
            return plan(&mut &*self.read(), op, count);
        }
        self.at_one_revision(|view| plan(view, op, count))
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
