//! The store: log, index and revisions behind one short lock, and the handle that readers hold.
//!
//! What always holds: there is one writer (`apply::Applier`); a read at a revision between the compacted
//! and the current one sees exactly that revision, however long it takes, because later changes carry
//! later revisions and because a pinned revision keeps compaction from removing what it needs.
//!
//! Lock order: trimming, space, pins.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use kvorum_core::types::{LeaseId, Revision};
use kvorum_storage::compression::Unpacked;
use kvorum_storage::segments::Segments;
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use super::entry::Entry;
use super::op::{Event, KeyRange, KeyValue};
use super::recorder::EventLimit;
use super::space::Space;

/// What an empty store counts as, one page: etcdctl divides by the size, and etcd's is never 0.
const EMPTY_BYTES: u64 = 4096;

/// A handle on the key space: cheap to clone, usable from any thread.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
}

struct Shared {
    space: RwLock<Space>,
    segments: OnceLock<Arc<Segments>>,
    /// Whether the feature level allows values in the segments.
    uses_segments: AtomicBool,
    event_limit: OnceLock<EventLimit>,
    response_bytes_max: AtomicUsize,
    /// Held through one step of trimming. Comes before both other locks.
    trimming: Mutex<()>,
    pins: Mutex<Pins>,
    /// Told when a pin goes, a compaction comes, or the store closes.
    changed: Condvar,
    import_session: AtomicU64,
}

/// Revisions from which on running reads still need, with the number of reads.
#[derive(Default)]
struct Pins {
    reads: BTreeMap<Revision, usize>,
    changes: u64,
    /// Set if a compaction waits for a pin. Otherwise the end of a read wakes no thread.
    is_awaited: bool,
    closed: bool,
}

/// Keeps what a read at a revision needs until it is dropped.
pub(super) struct Pin<'a> {
    store: &'a Store,
    revision: Revision,
}

impl Drop for Pin<'_> {
    fn drop(&mut self) {
        let mut pins = self.store.shared.pins.lock();
        if let Some(reads) = pins.reads.get_mut(&self.revision) {
            *reads -= 1;
            if *reads == 0 {
                pins.reads.remove(&self.revision);
                if std::mem::take(&mut pins.is_awaited) {
                    pins.changes += 1;
                    self.store.shared.changed.notify_all();
                }
            }
        }
    }
}

impl Store {
    /// An empty store at revision 1.
    pub(crate) fn new() -> Self {
        let shared = Shared {
            space: RwLock::new(Space::new()),
            segments: OnceLock::new(),
            uses_segments: AtomicBool::new(false),
            event_limit: OnceLock::new(),
            response_bytes_max: AtomicUsize::new(usize::MAX),
            trimming: Mutex::default(),
            pins: Mutex::default(),
            changed: Condvar::new(),
            import_session: AtomicU64::new(0),
        };
        Store { shared: Arc::new(shared) }
    }

    /// Makes a write report no events if they would take more than `bytes` of memory. They are passed to
    /// `on_omitted` in pieces instead, which must not use the store. Only the first call has an effect.
    pub fn limit_events(&self, bytes: usize, on_omitted: impl Fn(&[Event]) + Send + Sync + 'static) {
        self.shared.event_limit.get_or_init(|| EventLimit { bytes, on_omitted: Box::new(on_omitted) });
    }

    /// Makes a write leave out what it reads once that exceeds `bytes`, as [`Store::estimate_response`] counts it.
    /// The store may have grown between the estimate and the write.
    pub fn limit_write_responses(&self, bytes: usize) {
        self.shared.response_bytes_max.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn event_limit(&self) -> Option<&EventLimit> {
        self.shared.event_limit.get()
    }

    pub(super) fn response_bytes_max(&self) -> usize {
        self.shared.response_bytes_max.load(Ordering::Relaxed)
    }

    /// Returns the import that the history comes from, or 0. It changes before another history replaces this one,
    /// so a read is valid if the session is the same before and after it. Takes no lock.
    pub fn import_session(&self) -> u64 {
        self.shared.import_session.load(Ordering::Acquire)
    }

    pub(crate) fn set_import_session(&self, session: u64) {
        self.shared.import_session.store(session, Ordering::Release);
    }

    /// Returns whether the store has neither keys nor history.
    pub(crate) fn is_empty(&self) -> bool {
        let space = self.read();
        space.key_count == 0 && space.revision == space.compacted.max(Revision(1))
    }

    /// Revision of the last write; 1 in a new store.
    pub fn revision(&self) -> Revision {
        self.read().revision
    }

    /// Reads below this revision are refused; -1 when nothing was ever compacted.
    pub fn compacted_revision(&self) -> Revision {
        self.read().compacted
    }

    /// Keys that exist now.
    pub fn key_count(&self) -> u64 {
        self.read().key_count
    }

    /// Returns the size of the segment files plus the records that are only in memory, dead records included. It
    /// counts values before compression, so that it can be compared with the size in use and the quota.
    pub fn size_in_bytes(&self) -> u64 {
        EMPTY_BYTES
            + self.shared.segments.get().map_or(0, |segments| segments.plain_bytes())
            + self.unwritten_bytes()
    }

    /// Returns the size of the records that are only in memory.
    pub fn unwritten_bytes(&self) -> u64 {
        self.read().log.unwritten_bytes()
    }

    /// Estimates the memory that the store needs even when all values are on disk.
    pub fn index_bytes(&self) -> u64 {
        let offsets_bytes = self.shared.segments.get().map_or(0, |segments| segments.offsets_bytes());
        let space = self.read();
        space.log.index_bytes() + space.index.memory_bytes() + offsets_bytes
    }

    /// Returns the part of [`Store::index_bytes`] that compacted records take until their chunks are rewritten.
    pub fn dead_index_bytes(&self) -> u64 {
        self.read().log.dead_head_bytes()
    }

    /// Estimates the memory that a compaction at the current revision would free.
    pub fn history_bytes(&self) -> u64 {
        self.read().index.history_bytes()
    }

    /// Returns the part of [`Store::size_in_use_in_bytes`] that earlier values and tombstones take.
    pub fn history_size_in_bytes(&self) -> u64 {
        let space = self.read();
        space.log.live_bytes().saturating_sub(space.index.current_bytes)
    }

    pub(crate) fn last_large_write(&self) -> Revision {
        self.read().last_large_write
    }

    pub(crate) fn uses_segments(&self) -> bool {
        self.shared.uses_segments.load(Ordering::Acquire)
    }

    pub(crate) fn start_using_segments(&self) {
        self.shared.uses_segments.store(true, Ordering::Release);
    }

    /// Lets the blocks that are sealed from now on be compressed, until the key space is replaced.
    pub(crate) fn start_compressing(&self) {
        self.alter(|space| space.log.may_compress = true);
    }

    /// Runs `apply`, and stores the values that it takes from `entry` in the frames that they came in.
    pub fn with_frames<T>(&self, entry: Unpacked, apply: impl FnOnce() -> T) -> T {
        if !entry.has_frames() {
            return apply();
        }
        self.alter(|space| space.log.applying = entry);
        let result = apply();
        self.alter(|space| std::mem::take(&mut space.log.applying));
        result
    }

    /// Moves the sealed chunks to disk in the middle of a write. The next flush retries and reports a failure.
    pub(super) fn spill(&self) {
        if let Some(segments) = self.shared.segments.get().filter(|_| self.uses_segments()) {
            let _ = self.write_chunks(segments, u64::MAX);
        }
    }

    /// Counts these segments in the store's size.
    pub(crate) fn attach(&self, segments: &Arc<Segments>) {
        self.shared.segments.get_or_init(|| Arc::clone(segments));
    }

    /// Returns whether a compaction is still being carried out.
    pub fn is_compacting(&self) -> bool {
        !self.read().trims.is_empty()
    }

    /// Bytes of the records that a read or a watcher can still ask for.
    pub fn size_in_use_in_bytes(&self) -> u64 {
        EMPTY_BYTES + self.read().log.live_bytes()
    }

    /// The key as it was at `revision`; None when it did not exist, or when that is not known any more.
    pub fn get_at(&self, key: &[u8], revision: Revision) -> Option<KeyValue> {
        Entry::load(&[self.find_at(key, revision)?]).ok()?.pop()
    }

    /// Like [`Store::get_at`], but leaves the value unread, so that the caller sees a failed read.
    pub fn find_at(&self, key: &[u8], revision: Revision) -> Option<Entry> {
        let space = self.read();
        if revision < space.compacted {
            return None;
        }
        space.find(key, revision).map(|place| space.log.entry(place.location()))
    }

    /// Visits every live key that has a lease.
    pub(crate) fn visit_leased_keys(&self, mut visit: impl FnMut(LeaseId, &[u8])) {
        let (space, all) = (self.read(), KeyRange::From(Default::default()));
        let slots = space.index.range(&all, None, &space.log);
        for place in slots.filter_map(|slot| space.index.seen_at(slot, space.revision, &space.log)) {
            let fields = space.log.fields(place.location());
            if fields.lease != LeaseId(0) {
                visit(fields.lease, fields.key);
            }
        }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, Space> {
        self.shared.space.read()
    }

    pub(super) fn lock_for_write(&self) -> RwLockWriteGuard<'_, Space> {
        self.shared.space.write()
    }

    /// Runs `change` with all readers shut out.
    pub(super) fn alter<T>(&self, change: impl FnOnce(&mut Space) -> T) -> T {
        change(&mut self.shared.space.write())
    }

    /// Keeps every revision that `space` still has from being trimmed.
    pub(super) fn pin(&self, space: &Space) -> Pin<'_> {
        let revision = space.compacted;
        *self.shared.pins.lock().reads.entry(revision).or_insert(0) += 1;
        Pin { store: self, revision }
    }

    /// Whether a running read needs what a compaction at `revision` removes.
    pub(super) fn is_pinned_below(&self, revision: Revision) -> bool {
        let mut pins = self.shared.pins.lock();
        let is_pinned = pins.reads.first_key_value().is_some_and(|(pinned, _)| *pinned < revision);
        pins.is_awaited |= is_pinned;
        is_pinned
    }

    /// Number of the last change that [`Store::wait_for_change`] waits for.
    pub(super) fn changes(&self) -> u64 {
        self.shared.pins.lock().changes
    }

    /// Waits until something changed since `seen`: a pin went or a compaction was decided.
    /// None: the writer is gone and nothing will change any more.
    pub(super) fn wait_for_change(&self, seen: u64) -> Option<u64> {
        let mut pins = self.shared.pins.lock();
        while pins.changes == seen && !pins.closed {
            self.shared.changed.wait(&mut pins);
        }
        (!pins.closed).then_some(pins.changes)
    }

    /// Tells whoever trims that a compaction was decided.
    pub(crate) fn compaction_decided(&self) {
        self.shared.pins.lock().changes += 1;
        self.shared.changed.notify_all();
    }

    /// Lets one thread at a time trim.
    pub(super) fn trimming(&self) -> MutexGuard<'_, ()> {
        self.shared.trimming.lock()
    }

    /// Puts a restored key space in the place of this one; all handles stay valid.
    pub(super) fn replace(&self, mut restored: Space) {
        let _trimming = self.trimming();
        // The old space is freed outside the lock.
        self.alter(|space| {
            restored.epoch = space.epoch + 1;
            restored.index.counters = space.index.counters.restarted();
            std::mem::swap(space, &mut restored);
        });
        self.shared.segments.get().inspect(|segments| segments.clear_cache());
        self.compaction_decided();
    }

    /// The writer is gone: whoever waits for compactions may leave.
    pub(crate) fn close(&self) {
        self.shared.pins.lock().closed = true;
        self.shared.changed.notify_all();
    }
}
