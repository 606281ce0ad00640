//! Reads: what a range answers at one revision, seen through a view.
//!
//! A view shows the key space at a revision that stands still, in slices, so that a long read keeps nobody waiting.
//! Rules of limit, count, filters and sort follow etcd's `etcdserver/txn/range.go`.

use std::ops::ControlFlow;

use kvorum_core::types::{LeaseId, Revision};

use super::entry::Entry;
use super::key_index::Place;
use super::op::{KeyRange, KeyValue, RangeOp, RangeResult, Sort, SortTarget};
use super::record::Fields;
use super::store::{Error, Pin, Space, Store};

/// Keys looked at under one hold of the lock: some 100 microseconds.
const KEYS_PER_SLICE: usize = if cfg!(test) { 3 } else { 1000 };

/// The key space as a read sees it.
pub(super) trait View {
    /// The revision that is now to this view.
    fn revision(&self) -> Revision;
    fn compacted(&self) -> Revision;
    /// As [`Space::slice`].
    fn slice(
        &mut self,
        range: &KeyRange,
        after: Option<&[u8]>,
        at: Revision,
        visit: Visit<'_>,
    ) -> Option<Box<[u8]>>;

    /// Runs disk I/O without the store's lock.
    fn unlocked<T>(&mut self, read: impl FnOnce() -> T) -> T {
        read()
    }

    /// Shows every key of `range` that exists at `at`, in order, until `visit` breaks off.
    fn scan(&mut self, range: &KeyRange, at: Revision, visit: Visit<'_>) {
        let mut after = self.slice(range, None, at, visit);
        while let Some(key) = after {
            after = self.slice(range, Some(&key), at, visit);
        }
    }
}

/// Looks at one key.
pub(super) type Visit<'a> = &'a mut dyn FnMut(&Space, Place) -> ControlFlow<()>;

impl Space {
    /// Shows the keys of `range` that exist at `at`, in order, from behind `after` on, until `visit` breaks off or
    /// [`KEYS_PER_SLICE`] were looked at. Answers the last one then, for there may be more.
    pub(super) fn slice(
        &self,
        range: &KeyRange,
        after: Option<&[u8]>,
        at: Revision,
        visit: Visit<'_>,
    ) -> Option<Box<[u8]>> {
        if let KeyRange::One(key) = range {
            let _ = visit(self, self.find(key, at)?);
            return None;
        }
        for (i, slot) in self.index.range(range, after, &self.log).enumerate() {
            let seen = self.index.seen_at(slot, at, &self.log).filter(|place| !place.is_tombstone());
            if seen.is_some_and(|place| visit(self, place).is_break()) {
                return None;
            }
            if i + 1 == KEYS_PER_SLICE {
                return Some(self.index.key(slot, &self.log).into());
            }
        }
        None
    }
}

impl View for &Space {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn compacted(&self) -> Revision {
        self.compacted
    }

    fn slice(
        &mut self,
        range: &KeyRange,
        after: Option<&[u8]>,
        at: Revision,
        visit: Visit<'_>,
    ) -> Option<Box<[u8]>> {
        Space::slice(self, range, after, at, visit)
    }
}

/// The store at the revision it had when the view was made, read in slices.
pub(super) struct PinnedView<'a> {
    store: &'a Store,
    _pin: Pin<'a>,
    revision: Revision,
    compacted: Revision,
    epoch: u64,
    is_lost: bool,
}

impl<'a> PinnedView<'a> {
    pub(super) fn now(store: &'a Store) -> Self {
        let space = store.read();
        PinnedView {
            store,
            _pin: store.pin(&space),
            revision: space.revision,
            compacted: space.compacted,
            epoch: space.epoch,
            is_lost: false,
        }
    }

    /// Whether a restored store took the place of the one that was pinned, without this view's revisions:
    /// then what was read is void.
    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }
}

impl View for PinnedView<'_> {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn compacted(&self) -> Revision {
        self.compacted
    }

    fn slice(
        &mut self,
        range: &KeyRange,
        after: Option<&[u8]>,
        at: Revision,
        visit: Visit<'_>,
    ) -> Option<Box<[u8]>> {
        let space = self.store.read();
        if space.epoch != self.epoch && !(space.compacted..=space.revision).contains(&at) {
            self.is_lost = true;
            return None;
        }
        space.slice(range, after, at, visit)
    }
}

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
    /// etcd serves `keys_only` from its index, which has no leases, unless it sorts by value.
    has_leases: bool,
}

impl PlannedRange {
    /// Returns an entry as the response shows it, but without its value.
    pub fn head(&self, entry: &Entry) -> KeyValue {
        let kv = entry.head();
        KeyValue { lease: if self.has_leases { kv.lease } else { LeaseId(0) }, ..kv }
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
    view.unlocked(|| planned.load())
}

/// Finds the entries of a range. Reads the disk only to sort several keys by value.
pub(super) fn plan(view: &mut impl View, op: &RangeOp, count: Count) -> Result<PlannedRange, Error> {
    let now = view.revision();
    let at = if op.revision.0 <= 0 { now } else { op.revision };
    if at > now {
        return Err(Error::FutureRevision);
    }
    if at < view.compacted() {
        return Err(Error::Compacted);
    }
    let (mut entries, count) = fetch(view, op, at, count);
    if let Some(sort) = op.sort.filter(|sort| entries.len() > 1 && !is_key_order(*sort)) {
        view.unlocked(|| sort_by(&mut entries, sort))?;
    }
    let more = op.limit > 0 && entries.len() as u64 > op.limit as u64;
    if more {
        entries.truncate(op.limit as usize);
    }
    let has_leases = !op.keys_only || op.sort.is_some_and(|sort| sort.target == SortTarget::Value);
    Ok(PlannedRange { revision: now, entries, count, more, keys_only: op.keys_only, has_leases })
}

/// Returns the entries that pass the filters, up to one more than the limit, and the count.
fn fetch(view: &mut impl View, op: &RangeOp, at: Revision, counted: Count) -> (Vec<Entry>, i64) {
    let (mut entries, mut count) = (Vec::new(), 0);
    let (wanted, has_filter) = (wanted(op), has_filter(op));
    let ends_early = counted == Count::Met && !op.count_only;
    view.scan(&op.range, at, &mut |space, place| {
        count += 1;
        if entries.len() < wanted && (!has_filter || passes(op, &space.log.fields(place.location()))) {
            entries.push(space.log.entry(place.location()));
        }
        if ends_early && entries.len() == wanted { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    (entries, count)
}

fn has_filter(op: &RangeOp) -> bool {
    [op.min_mod_revision, op.max_mod_revision, op.min_create_revision, op.max_create_revision]
        .iter()
        .any(|revision| revision.0 != 0)
}

/// How many keys must be fetched: all of them when they are to be filtered, or sorted before the limit cuts.
fn wanted(op: &RangeOp) -> usize {
    if op.count_only {
        return 0;
    }
    if op.limit <= 0 || has_filter(op) || op.sort.is_some_and(|sort| !sort.after_limit && !is_key_order(sort))
    {
        return usize::MAX;
    }
    usize::try_from(op.limit).map_or(usize::MAX, |limit| limit.saturating_add(1))
}

fn is_key_order(sort: Sort) -> bool {
    sort.target == SortTarget::Key && !sort.descending
}

fn passes(op: &RangeOp, fields: &Fields<'_>) -> bool {
    let is_within = |revision: Revision, min: Revision, max: Revision| {
        (min.0 == 0 || revision >= min) && (max.0 == 0 || revision <= max)
    };
    is_within(fields.modified, op.min_mod_revision, op.max_mod_revision)
        && is_within(fields.create, op.min_create_revision, op.max_create_revision)
}

/// Stable, so equals stay in key order also when descending, as short answers of etcd do.
fn sort_by(entries: &mut Vec<Entry>, sort: Sort) -> Result<(), Error> {
    let sign = if sort.descending { -1 } else { 1 };
    match sort.target {
        SortTarget::Key => entries.reverse(),
        SortTarget::Version => entries.sort_by_cached_key(|entry| sign * i128::from(entry.fields().version)),
        SortTarget::Create => entries.sort_by_cached_key(|entry| sign * i128::from(entry.fields().create.0)),
        SortTarget::Mod => entries.sort_by_cached_key(|entry| sign * i128::from(entry.fields().modified.0)),
        SortTarget::Value => {
            let values = Entry::load(entries)?.into_iter().map(|kv| kv.value);
            let mut pairs: Vec<_> = values.zip(entries.drain(..)).collect();
            pairs.sort_by(|(a, _), (b, _)| if sort.descending { b.cmp(a) } else { a.cmp(b) });
            entries.extend(pairs.into_iter().map(|(_, entry)| entry));
        }
    }
    Ok(())
}
