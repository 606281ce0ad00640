//! Views of the key space at one revision. A long read takes the lock in slices, so that writes do not wait for it.

use std::ops::ControlFlow;

use kvorum_core::types::Revision;

use super::entry::Entry;
use super::error::Error;
use super::key_index::Place;
use super::op::{KeyRange, KeyValue};
use super::space::Space;
use super::store::{Pin, Store};

/// The keys that a scan visits under one hold of the lock.
const KEYS_PER_SLICE: usize = if cfg!(test) { 3 } else { 1000 };

/// The key space as a read sees it.
pub(super) trait View {
    /// Returns the current revision of this view.
    fn revision(&self) -> Revision;
    fn compacted(&self) -> Revision;
    /// Runs one slice of a read at revision `at`. Returns `None` if the read is abandoned.
    fn locked<T>(&mut self, at: Revision, is_resumed: bool, read: impl FnOnce(&Space) -> T) -> Option<T>;

    /// Runs slow work without the store's lock.
    fn unlocked<T>(&mut self, read: impl FnOnce() -> T) -> T {
        read()
    }

    /// Accounts for data that the read is about to return. Fails if the read is abandoned.
    fn charge(&mut self, _entries: &[Entry], _size: fn(&Entry) -> usize) -> Result<(), Error> {
        Ok(())
    }

    fn load(&mut self, entries: &[Entry]) -> Result<Vec<KeyValue>, Error> {
        self.unlocked(|| Entry::load(entries))
    }

    /// See [`Space::slice`].
    fn slice(
        &mut self,
        range: &KeyRange,
        after: Option<&[u8]>,
        at: Revision,
        visit: Visit<'_>,
    ) -> Option<Box<[u8]>> {
        self.locked(at, after.is_some(), |space| space.slice(range, after, at, visit))?
    }

    /// Visits every key of `range` that exists at `at`, in order, until `visit` breaks.
    fn scan(&mut self, range: &KeyRange, at: Revision, visit: Visit<'_>) {
        let mut after = self.slice(range, None, at, visit);
        while let Some(key) = after {
            after = self.slice(range, Some(&key), at, visit);
        }
    }

    /// Counts the keys of `range` that exist at `at`.
    fn count(&mut self, range: &KeyRange, at: Revision) -> i64 {
        let (mut total, mut after) = (0, None::<Box<[u8]>>);
        loop {
            let slice = |space: &Space| space.index.count(range, after.as_deref(), at, &space.log);
            let (count, last) = self.locked(at, after.is_some(), slice).unwrap_or_default();
            (total, after) = (total + count as i64, last);
            if after.is_none() {
                return total;
            }
        }
    }
}

/// Visits one key.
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

    fn locked<T>(&mut self, _at: Revision, _is_resumed: bool, read: impl FnOnce(&Space) -> T) -> Option<T> {
        Some(read(self))
    }
}

/// The work that a read may still do on a thread that must not block.
struct Allowance {
    slices: usize,
    bytes: usize,
}

/// The store at the revision that it had when the view was created.
pub(super) struct PinnedView<'a> {
    store: &'a Store,
    _pin: Pin<'a>,
    revision: Revision,
    compacted: Revision,
    epoch: u64,
    allowance: Option<Allowance>,
    is_abandoned: bool,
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
            allowance: None,
            is_abandoned: false,
        }
    }

    /// Returns a view that abandons a read that is long, is large or would wait for the disk.
    pub(super) fn nonblocking(store: &'a Store) -> Self {
        PinnedView { allowance: Some(Allowance { slices: 3, bytes: 64 << 10 }), ..Self::now(store) }
    }

    /// Returns `None` if the read exceeded its allowance, or if a snapshot without its revision replaced the store.
    pub(super) fn run<T>(mut self, read: impl FnOnce(&mut Self) -> T) -> Option<T> {
        let result = read(&mut self);
        (!self.is_abandoned).then_some(result)
    }
}

impl View for PinnedView<'_> {
    fn revision(&self) -> Revision {
        self.revision
    }

    fn compacted(&self) -> Revision {
        self.compacted
    }

    fn locked<T>(&mut self, at: Revision, is_resumed: bool, read: impl FnOnce(&Space) -> T) -> Option<T> {
        if is_resumed && let Some(allowance) = &mut self.allowance {
            self.is_abandoned |= allowance.slices == 0;
            allowance.slices = allowance.slices.saturating_sub(1);
        }
        let space = self.store.read();
        self.is_abandoned |= space.epoch != self.epoch && !(space.compacted..=space.revision).contains(&at);
        (!self.is_abandoned).then(|| read(&space))
    }

    fn charge(&mut self, entries: &[Entry], size: fn(&Entry) -> usize) -> Result<(), Error> {
        if let Some(allowance) = &mut self.allowance {
            match entries.iter().map(size).try_fold(allowance.bytes, usize::checked_sub) {
                Some(left) => allowance.bytes = left,
                None => self.is_abandoned = true,
            }
        }
        // The error only ends the read early. `run` discards it.
        if self.is_abandoned { Err(Error::Storage) } else { Ok(()) }
    }

    fn load(&mut self, entries: &[Entry]) -> Result<Vec<KeyValue>, Error> {
        self.charge(entries, Entry::stored_len)?;
        if self.allowance.is_none() {
            return Entry::load(entries);
        }
        let kvs = Entry::load_cached(entries);
        self.is_abandoned |= kvs.is_none();
        kvs.ok_or(Error::Storage)
    }
}

impl Store {
    /// Runs a read, again if a restored store took this one's place and no longer has the revision.
    pub(super) fn at_one_revision<T>(&self, read: impl Fn(&mut PinnedView<'_>) -> T) -> T {
        loop {
            if let Some(result) = PinnedView::now(self).run(&read) {
                return result;
            }
        }
    }
}
