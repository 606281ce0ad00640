//! One write to the key space: all of its changes carry one revision, and readers see all of them or none.
//!
//! A long write releases the lock between its slices. Readers see nothing of it, because the store's revision moves
//! only at its end. Compaction may move records meanwhile, so no location is kept from one slice to the next.
//!
//! Apart from the index, a write takes bounded memory however many keys it changes: its events are limited, and lease
//! changes and copied values are passed on between slices.

use std::ops::ControlFlow;

use bytes::Bytes;
use kvorum_core::types::{LeaseId, Revision};
use parking_lot::RwLockWriteGuard;

use super::checked::CheckedValues;
use super::cost::{SOON_DONE_KEYS, of_key_value};
use super::entry::Entry;
use super::error::{Error, WriteError};
use super::key_index::{Place, Version};
use super::op::{DeleteOp, DeleteResult, Event, EventKind, KeyValue, PutOp, PutResult, RangeOp, RangeResult};
use super::ordered::Position;
use super::range::{self, Count};
use super::record::{Draft, DraftPut};
use super::recorder::{EventLimit, Recorder};
use super::revision::Stamp;
use super::space::Space;
use super::store::Store;
use super::view::View;

/// Values that `ignore_value` copies are written to disk in steps of this size.
const COPIED_BYTES_MAX: usize = if cfg!(test) { 100 } else { 1 << 20 };

/// Which leases exist: asked before a put may name one.
pub trait Leases {
    fn is_known(&self, lease: LeaseId) -> bool;
}

/// Tells whether somebody still waits for what a write answers. Once it says no, nobody ever will: so it may differ
/// from member to member, and be asked before each part of the answer that costs time and memory.
pub type IsAwaited<'a> = &'a dyn Fn() -> bool;

/// The result of a delete before its previous values are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedDelete {
    pub revision: Revision,
    pub deleted: i64,
    pub previous: Vec<Entry>,
}

/// A key that moves between leases. ID 0 means no lease.
pub(crate) struct LeaseChange {
    pub(crate) key: Bytes,
    pub(crate) from: LeaseId,
    pub(crate) to: LeaseId,
}

/// A write in progress. Check everything first: what was written is not taken back. After [`Error::Storage`] it must
/// not be committed, and the store must not be written again.
pub(crate) struct WriteTxn<'a> {
    store: &'a Store,
    space: RwLockWriteGuard<'a, Space>,
    begin: Revision,
    /// Keys that exist with what was written so far.
    key_count: u64,
    events: Recorder<'a>,
    lease_changes: Vec<LeaseChange>,
    on_lease_changes: &'a dyn Fn(Vec<LeaseChange>),
    checked: Option<&'a CheckedValues>,
    /// Bytes of copied values since the last write to disk.
    copied_bytes: usize,
    /// The memory that the response may still take. `None` once it has needed more.
    response_bytes_left: Option<usize>,
    is_response_unreadable: bool,
}

impl Store {
    /// The one way to change the store; for the Applier alone.
    pub(crate) fn write(&self) -> WriteTxn<'_> {
        WriteTxn::new(self, self.lock_for_write(), self.event_limit())
    }
}

impl<'a> WriteTxn<'a> {
    fn new(store: &'a Store, space: RwLockWriteGuard<'a, Space>, limit: Option<&'a EventLimit>) -> Self {
        WriteTxn {
            store,
            begin: space.revision,
            key_count: space.key_count,
            space,
            events: Recorder::new(limit),
            lease_changes: Vec::new(),
            on_lease_changes: &drop,
            checked: None,
            copied_bytes: 0,
            is_response_unreadable: false,
            response_bytes_left: Some(store.response_bytes_max()),
        }
    }

    /// Passes the keys that move between leases to `apply`, in order and without the store's lock.
    pub(crate) fn on_lease_changes(self, apply: &'a dyn Fn(Vec<LeaseChange>)) -> Self {
        Self { on_lease_changes: apply, ..self }
    }

    /// Takes values from `checked` instead of reading them again.
    pub(crate) fn with_checked(self, checked: &'a CheckedValues) -> Self {
        Self { checked: Some(checked), ..self }
    }

    /// The revision that a read in this transaction sees: the next one as soon as something was written.
    pub(crate) fn revision(&self) -> Revision {
        if self.events.count() == 0 { self.begin } else { self.next() }
    }

    fn next(&self) -> Revision {
        Revision(self.begin.0 + 1)
    }

    /// Leaves out so many revisions and gives up all history before the one behind them, so that whoever saw
    /// a revision that is missing here is told to read anew (etcd: `snapshot restore --bump-revision
    /// --mark-compacted`). For a transaction that writes nothing else.
    ///
    /// # Errors
    /// As [`WriteTxn::compact`], where nothing is left out and the present revision is compacted already.
    pub(crate) fn bump(&mut self, by: u64) -> Result<(), Error> {
        self.begin = Revision(self.begin.0.saturating_add(i64::try_from(by).unwrap_or(i64::MAX)));
        self.space.revision = self.begin;
        self.compact(self.begin)
    }

    pub(super) fn space(&mut self) -> &mut Space {
        &mut self.space
    }

    /// Ends the write. Returns the store's revision, and the events in order unless they exceed their limit.
    pub(crate) fn commit(mut self) -> (Revision, Vec<Event>) {
        let revision = self.revision();
        self.space.revision = revision;
        self.space.key_count = self.key_count;
        if self.events.count() > SOON_DONE_KEYS {
            self.space.last_large_write = revision;
        }
        drop(self.space);
        (self.on_lease_changes)(self.lease_changes);
        (revision, self.events.finish())
    }

    /// Returns whether the response has lost data to its limit or to damage. The write itself is complete.
    pub(crate) fn is_response_truncated(&self) -> bool {
        self.response_bytes_left.is_none()
    }

    pub(crate) fn is_response_unreadable(&self) -> bool {
        self.is_response_unreadable
    }

    /// Gives up the response if a read that only it needs has met damage.
    fn for_response<T: Default>(&mut self, read: Result<T, Error>) -> Result<T, Error> {
        match read {
            Err(Error::Storage) => {
                (self.response_bytes_left, self.is_response_unreadable) = (None, true);
                Ok(T::default())
            }
            read => read,
        }
    }

    /// Counts key-values of these sizes into the response, and returns whether it still fits.
    fn fits_response(&mut self, mut sizes: impl Iterator<Item = usize>) -> bool {
        let subtract = |left| sizes.try_fold(left, |left: usize, size| left.checked_sub(of_key_value(size)));
        self.response_bytes_left = self.response_bytes_left.and_then(subtract);
        self.response_bytes_left.is_some()
    }

    /// Lets readers in, and passes on the lease changes so far.
    fn end_slice(&mut self) {
        let (changes, apply) = (std::mem::take(&mut self.lease_changes), self.on_lease_changes);
        RwLockWriteGuard::unlocked_fair(&mut self.space, || apply(changes));
    }

    /// Whether [`WriteTxn::put`] may be called.
    ///
    /// # Errors
    /// [`WriteError::LeaseNotFound`]; [`WriteError::KeyNotFound`] when value or lease are to be kept of a key that is not there.
    pub(crate) fn check_put(&self, op: &PutOp, leases: &dyn Leases) -> Result<(), WriteError> {
        if op.lease.0 != 0 && !leases.is_known(op.lease) {
            return Err(WriteError::LeaseNotFound);
        }
        let keeps = op.ignore_value || op.ignore_lease;
        if keeps && self.space.index.newest(&op.key, &self.space.log).is_none_or(Place::is_tombstone) {
            return Err(WriteError::KeyNotFound);
        }
        Ok(())
    }

    pub(crate) fn put(&mut self, op: &PutOp, is_awaited: IsAwaited<'_>) -> Result<PutResult, Error> {
        let wants_previous = op.prev_kv && is_awaited() && !self.is_response_truncated();
        let read = if wants_previous || op.ignore_value { self.get(&op.key) } else { Ok(None) };
        let previous_kv = if op.ignore_value { read } else { self.for_response(read) }?;
        let main = self.next();
        let position = self.space.index.find(&op.key, &self.space.log);
        let newest = position.ok().map(|position| self.space.index.newest_at(position));
        let living = newest.filter(|place| !place.is_tombstone());
        let mut kv = KeyValue {
            key: op.key.clone(),
            value: op.value.clone(),
            create_revision: main,
            mod_revision: main,
            version: 1,
            lease: op.lease,
        };
        if let Some(place) = living {
            let previous = self.space.log.fields(place.location());
            kv.create_revision = previous.create;
            kv.version = previous.version + 1;
            if op.ignore_lease {
                kv.lease = previous.lease;
            }
        } else {
            self.key_count += 1;
        }
        let mut copied_bytes = 0;
        if let Some(previous) = previous_kv.as_ref().filter(|_| op.ignore_value) {
            (kv.value, copied_bytes) = (previous.value.clone(), previous.value.len());
        }
        self.write(position, Event { kind: EventKind::Put, kv }, copied_bytes);
        self.copied_bytes += copied_bytes;
        if self.copied_bytes >= COPIED_BYTES_MAX {
            self.copied_bytes = 0;
            let store = self.store;
            self.unlocked(|| store.spill());
        }
        let fits =
            |kv: &KeyValue| wants_previous && self.fits_response([kv.key.len() + kv.value.len()].into_iter());
        Ok(PutResult { revision: main, prev_kv: previous_kv.filter(fits) })
    }

    fn get(&mut self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        let Some(place) = self.space.find(key, self.revision()) else { return Ok(None) };
        let entry = self.space.log.entry(place.location());
        Ok(View::load(self, &[entry])?.pop())
    }

    /// Like [`WriteTxn::plan_delete`], but reads the previous values.
    pub(crate) fn delete(&mut self, op: &DeleteOp, is_awaited: IsAwaited<'_>) -> Result<DeleteResult, Error> {
        let PlannedDelete { revision, deleted, mut previous } = self.plan_delete(op, is_awaited);
        if !self.fits_response(previous.iter().map(data_len)) {
            previous.clear();
        }
        let read = self.unlocked(|| Entry::load(&previous));
        Ok(DeleteResult { revision, deleted, prev_kvs: self.for_response(read)? })
    }

    /// Deletes a range without reading a value. The previous entries are left out unless a client waits for them.
    pub(crate) fn plan_delete(&mut self, op: &DeleteOp, is_awaited: IsAwaited<'_>) -> PlannedDelete {
        let (seen, mut places) = (self.revision(), Vec::new());
        let (mut deleted, mut previous) = (0, Vec::new());
        let mut after: Option<Box<[u8]>> = None;
        loop {
            after = self.slice(&op.range, after.as_deref(), seen, &mut |_, place| {
                places.push(place);
                ControlFlow::Continue(())
            });
            if op.prev_kv && is_awaited() {
                previous.extend(places.iter().map(|place| self.space.log.entry(place.location())));
            }
            deleted += places.len() as i64;
            places.drain(..).for_each(|place| self.delete_at(place));
            if after.is_none() {
                previous.shrink_to_fit();
                return PlannedDelete { revision: self.revision(), deleted, previous };
            }
            self.end_slice();
        }
    }

    /// Deletes the given keys, and lets readers in between batches.
    pub(crate) fn delete_keys(&mut self, keys: impl Iterator<Item = Bytes>) {
        for (count, key) in (1..).zip(keys) {
            if let Some(place) = self.space.find(&key, self.revision()) {
                self.delete_at(place);
            }
            if count % SOON_DONE_KEYS == 0 {
                self.end_slice();
            }
        }
    }

    /// Writes a validated event of another store, and lets readers in between batches.
    pub(super) fn replay(&mut self, event: Event) {
        // One entry replays several revisions, so its caller needs all events. The entry's size bounds them.
        self.events.limit = None;
        match event.kind {
            EventKind::Put => self.key_count += u64::from(event.kv.version == 1),
            EventKind::Delete => self.key_count -= 1,
        }
        let position = self.space.index.find(&event.kv.key, &self.space.log);
        self.write(position, event, 0);
        if self.events.count().is_multiple_of(SOON_DONE_KEYS) {
            self.end_slice();
        }
    }

    /// Deletes the key whose last change lies at `place`.
    fn delete_at(&mut self, place: Place) {
        let key = self.space.log.entry(place.location()).head().key;
        let mod_revision = self.next();
        self.key_count -= 1;
        let position = self.space.index.find(&key, &self.space.log);
        let kv = KeyValue { key, mod_revision, ..KeyValue::default() };
        self.write(position, Event { kind: EventKind::Delete, kv }, 0);
    }

    /// For a read that was checked before anything was written; without keys and count unless somebody waits
    /// for them.
    pub(super) fn range(&mut self, op: &RangeOp, is_awaited: IsAwaited<'_>) -> Result<RangeResult, Error> {
        let omitted = RangeResult { revision: self.revision(), ..RangeResult::default() };
        if !is_awaited() || self.is_response_truncated() {
            return Ok(omitted);
        }
        match range::range(&mut ResponseView(self), op, Count::All) {
            Err(_) if self.is_response_truncated() => Ok(omitted),
            result => self.for_response(result),
        }
    }

    /// Appends one change to log and index.
    fn write(
        &mut self,
        position: Result<Position, Position>,
        Event { kind, kv }: Event,
        copied_bytes: usize,
    ) {
        let main = self.next();
        let sub = u32::try_from(self.events.count()).expect("a transaction holds fewer than 2^32 changes");
        let is_tombstone = kind == EventKind::Delete;
        let put = (!is_tombstone).then(|| DraftPut {
            create: kv.create_revision,
            version: kv.version,
            value: &kv.value,
            lease: kv.lease,
        });
        let draft = Draft { stamp: Stamp { main, sub }, key: &kv.key, put };
        let space = &mut *self.space;
        let newest = position.ok().map(|position| space.index.newest_at(position));
        let previous = newest.map(|place| space.log.record(place.location()).stamp.main);
        let from = newest.map_or(LeaseId(0), |place| space.log.fields(place.location()).lease);
        if from != kv.lease {
            self.lease_changes.push(LeaseChange { key: kv.key.clone(), from, to: kv.lease });
        }
        let location = space.log.append(&draft);
        let version = Version { main, place: Place::new(location, is_tombstone) };
        space.index.push(position, &kv.key, version, previous, &space.log);
        if let Some(place) = newest {
            space.log.supersede(place.location(), main);
        }
        self.events.push(Event { kind, kv }, copied_bytes);
    }
}

/// The space as a read within a write sees it, its own changes included.
impl View for WriteTxn<'_> {
    fn revision(&self) -> Revision {
        self.revision()
    }

    fn compacted(&self) -> Revision {
        self.space.compacted
    }

    fn unlocked<T>(&mut self, read: impl FnOnce() -> T) -> T {
        RwLockWriteGuard::unlocked(&mut self.space, read)
    }

    fn locked<T>(&mut self, _at: Revision, is_resumed: bool, read: impl FnOnce(&Space) -> T) -> Option<T> {
        if is_resumed {
            RwLockWriteGuard::bump(&mut self.space);
        }
        Some(read(&self.space))
    }

    fn load(&mut self, entries: &[Entry]) -> Result<Vec<KeyValue>, Error> {
        if let [entry] = entries
            && let Some(kv) = self.checked.and_then(|checked| checked.get(entry))
        {
            return Ok(vec![kv]);
        }
        self.unlocked(|| Entry::load(entries))
    }
}

fn data_len(entry: &Entry) -> usize {
    entry.fields().key.len() + entry.value_len()
}

/// A write as its ranges see it. Unlike its compares, they fail when the response reaches its limit.
struct ResponseView<'a, 'b>(&'a mut WriteTxn<'b>);

impl View for ResponseView<'_, '_> {
    fn revision(&self) -> Revision {
        self.0.revision()
    }

    fn compacted(&self) -> Revision {
        self.0.compacted()
    }

    fn unlocked<T>(&mut self, read: impl FnOnce() -> T) -> T {
        self.0.unlocked(read)
    }

    fn locked<T>(&mut self, at: Revision, is_resumed: bool, read: impl FnOnce(&Space) -> T) -> Option<T> {
        self.0.locked(at, is_resumed, read)
    }

    fn charge(&mut self, entries: &[Entry], size: fn(&Entry) -> usize) -> Result<(), Error> {
        // The error only ends the read. `WriteTxn::range` discards it.
        if self.0.fits_response(entries.iter().map(size)) { Ok(()) } else { Err(Error::Storage) }
    }

    fn load(&mut self, entries: &[Entry]) -> Result<Vec<KeyValue>, Error> {
        self.charge(entries, data_len)?;
        self.0.load(entries)
    }
}
