//! History for watchers that are behind: the changes of a range of keys, revision by revision.
//!
//! A range of few keys is looked up in the key index, so the cost does not depend on what was written to other keys.
//! A wider range scans the log. A sealed block never changes, so the caller may remember where a range's records
//! lie in it, and share that between watchers.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::{Arc, Weak};

use kvorum_core::types::Revision;

use super::block::Block;
use super::cost::SOON_DONE_KEYS;
use super::entry::Entry;
use super::error::Error;
use super::log::{Location, Log, Part};
use super::op::{Event, EventKind, KeyRange, KeyValue};
use super::record::{fields, parse, records};
use super::space::Space;
use super::store::Store;

/// The events of each revision, oldest first, and the revision to go on from.
pub type History = (Vec<(Revision, Vec<Event>)>, Revision);

/// Bounds one call to some milliseconds on the caller's thread, unless a single revision is larger.
/// The lock is held only to take hold of each chunk.
const CHUNKS_PER_CALL: usize = if cfg!(test) { 2 } else { 32 };
/// A range with more keys, deleted ones included, is not looked up in the index.
const INDEXED_KEYS_MAX: usize = if cfg!(test) { 3 } else { 256 };
/// A lookup holds the lock, and ends with the revision that brings it to this many events.
const INDEXED_EVENTS_MAX: usize = if cfg!(test) { 16 } else { 4096 };
/// A short scan reads at most this much of the sealed chunks' heads.
const SHORT_SCAN_BYTES: usize = if cfg!(test) { 300 } else { 32 << 10 };

/// Returns the offsets of a range's records in a sealed block: from an earlier call, or else from the scan.
type Recall<'a> = &'a dyn Fn(Weak<dyn Send + Sync>, &dyn Fn() -> Arc<[u32]>) -> Arc<[u32]>;

impl Store {
    /// The changes of the keys in `range` from revision `from` on, of at most `limit_revisions` (1 or more) revisions
    /// that have any. A revision's events are never parted. Go on from the second of the answer; when that is above
    /// [`Store::revision`], history is exhausted for now.
    ///
    /// # Errors
    /// [`Error::Compacted`] when history begins only after `from`.
    pub fn events(&self, range: &KeyRange, from: Revision, limit_revisions: usize) -> Result<History, Error> {
        let (found, next) = self.find_events(range, from, limit_revisions, usize::MAX, &|_, scan| scan())?;
        let entries: Vec<Entry> = found.iter().flat_map(|(_, entries)| entries).cloned().collect();
        let mut kvs = Entry::load(&entries)?.into_iter();
        let events = |(revision, entries): (Revision, Vec<Entry>)| {
            (revision, kvs.by_ref().take(entries.len()).map(|kv| to_event(revision, kv)).collect())
        };
        Ok((found.into_iter().map(events).collect(), next))
    }

    /// Visits the records of a revision above the compacted one, in pieces.
    pub(crate) fn visit_revision(&self, revision: Revision, mut visit: impl FnMut(Vec<Entry>)) {
        let next_part = |chunk| self.read().log.part(chunk, revision, revision);
        for part in std::iter::successors(next_part(0), |part| next_part(part.chunk + 1)) {
            let written = part.records().filter(|(_, record, _)| record.stamp.main == revision);
            visit(written.map(|(offset, ..)| Entry { block: Arc::clone(&part.block), offset }).collect());
        }
    }

    /// Returns whether [`Store::find_events`] looks at so few records that an API thread may run it.
    pub(crate) fn is_short_history(&self, range: &KeyRange, from: Revision) -> bool {
        let follows_large_writes = from > self.last_large_write();
        let space = self.read();
        if let Some(keys) = space.indexed_changes(range, from) {
            return keys.into_iter().flatten().nth(SOON_DONE_KEYS).is_none();
        }
        let chunks = space.log.sealed_from(first_chunk(&space.log, from));
        follows_large_writes
            && chunks
                .map(|(_, block, _)| block.heads.len())
                .try_fold(SHORT_SCAN_BYTES, usize::checked_sub)
                .is_some()
    }

    /// Like [`Store::events`], but leaves the values unread, and also ends with the revision that brings the events
    /// to `bytes_max`.
    pub(crate) fn find_events(
        &self,
        range: &KeyRange,
        from: Revision,
        limit: usize,
        bytes_max: usize,
        recall: Recall<'_>,
    ) -> Result<(Changes, Revision), Error> {
        let mut walk =
            Walk { range, next: from, limit: limit.max(1), bytes_left: bytes_max, found: Vec::new() };
        let is_indexed = walk.look_up(&self.read());
        if !is_indexed {
            self.scan_log(&mut walk, recall)?;
        }
        Ok((walk.found, walk.next))
    }

    fn scan_log(&self, walk: &mut Walk<'_>, recall: Recall<'_>) -> Result<(), Error> {
        let (from, mut chunk, mut epoch, through) = {
            let space = self.read();
            (walk.next, None, space.epoch, space.revision)
        };
        for chunks_read in 0.. {
            // Stop between two revisions: the last one seen may go on in the next chunk.
            if chunks_read >= CHUNKS_PER_CALL && walk.next > from {
                walk.drop_unfinished();
                return Ok(());
            }
            let space = self.read();
            let compacted = space.compacted;
            if walk.next < compacted {
                // The events found are complete. The next call reports that the rest is gone.
                walk.drop_unfinished();
                return if walk.found.is_empty() { Err(Error::Compacted) } else { Ok(()) };
            }
            if space.epoch != epoch {
                // Restored from a checkpoint: the same history, in chunks of other numbers.
                (chunk, epoch) = (None, space.epoch);
                walk.drop_unfinished();
            }
            let number = chunk.unwrap_or_else(|| first_chunk(&space.log, walk.next));
            // The compacted revision may have dead records, which only a `Part` knows.
            let is_full = match sealed_block(&space.log, number).filter(|_| walk.next > compacted) {
                Some((_, block)) if first_revision(&block) > through => break,
                Some((number, block)) => {
                    drop(space);
                    chunk = Some(number + 1);
                    walk.is_full_after_block(&block, through, recall)
                }
                None => {
                    let Some(part) = space.log.part(number, walk.next, through) else { break };
                    drop(space);
                    chunk = Some(part.chunk + 1);
                    walk.is_full_after(&part, through, compacted)
                }
            };
            if is_full {
                return Ok(());
            }
        }
        walk.next = walk.next.max(Revision(through.0 + 1));
        Ok(())
    }

    /// Like [`Entry::load`], but reads each value from where the store has it now, because a repair may have moved it.
    ///
    /// # Errors
    /// [`Error::Storage`] if a value waits for its repair, and [`Error::Compacted`] if a compaction has removed it, so
    /// that it will not be repaired.
    pub fn reload(&self, entries: &[Entry]) -> Result<Vec<KeyValue>, Error> {
        let mut kvs = Vec::with_capacity(entries.len());
        for entry in entries {
            let current = self.read().relocate(entry);
            kvs.extend(match current {
                Some(current) => Entry::load(&[current])?,
                None => Entry::load(std::slice::from_ref(entry)).map_err(|_| Error::Compacted)?,
            });
        }
        Ok(kvs)
    }
}

impl Space {
    /// Returns the changes of each key of `range` from revision `from` on, or `None` if the log must be scanned.
    fn indexed_changes(
        &self,
        range: &KeyRange,
        from: Revision,
    ) -> Option<Vec<impl Iterator<Item = Location>>> {
        let slots: Vec<_> = self.index.range(range, None, &self.log).take(INDEXED_KEYS_MAX + 1).collect();
        let changes = |slot| {
            let locations = self.index.changes_from(slot, from).map(|place| place.location());
            locations.skip_while(move |at| self.log.is_at_most(*at, Revision(from.0 - 1)))
        };
        (from > self.compacted && slots.len() <= INDEXED_KEYS_MAX)
            .then(|| slots.into_iter().map(changes).collect())
    }

    /// Returns the same record at its current location.
    fn relocate(&self, entry: &Entry) -> Option<Entry> {
        let (head, value_len) = (entry.head(), entry.value_len());
        let slot = self.index.slot(&head.key, &self.log)?;
        let changes = self.index.changes_from(slot, head.mod_revision).map(|place| place.location());
        changes
            .take_while(|at| self.log.is_at_most(*at, head.mod_revision))
            .map(|at| self.log.entry(at))
            .find(|current| current.head() == head && current.value_len() == value_len)
    }
}

fn first_revision(block: &Block) -> Revision {
    parse(&block.heads).stamp.main
}

/// Returns the first sealed chunk from `number` on.
fn sealed_block(log: &Log, number: u64) -> Option<(u64, Arc<Block>)> {
    let (number, ..) = log.sealed_from(number).next()?;
    Some((number, log.share_one(number)?.block))
}

/// Bisects the log for the last sealed chunk that begins before `revision`. Returns 0 if there is none.
fn first_chunk(log: &Log, revision: Revision) -> u64 {
    let (mut found, mut low, mut high) = (0, 0, u64::MAX);
    while low < high {
        let middle = low.midpoint(high);
        match log.sealed_from(middle).next() {
            Some((number, block, _)) if first_revision(block) < revision => {
                (found, low) = (number, number + 1)
            }
            _ => high = middle,
        }
    }
    found
}

/// A tombstone has only its key.
fn to_event(mod_revision: Revision, kv: KeyValue) -> Event {
    let kind = if kv.mod_revision == Revision(0) { EventKind::Delete } else { EventKind::Put };
    Event { kind, kv: KeyValue { mod_revision, ..kv } }
}

type Changes = Vec<(Revision, Vec<Entry>)>;

struct Walk<'a> {
    range: &'a KeyRange,
    /// Every revision before it is done with.
    next: Revision,
    limit: usize,
    bytes_left: usize,
    found: Changes,
}

impl Walk<'_> {
    /// Merges the histories of the range's keys in the order of the log. Returns false if the log must be scanned.
    fn look_up(&mut self, space: &Space) -> bool {
        let Some(mut keys) = space.indexed_changes(self.range, self.next) else { return false };
        let firsts =
            keys.iter_mut().enumerate().filter_map(|(key, changes)| Some(Reverse((changes.next()?, key))));
        let (mut oldest, mut events): (BinaryHeap<_>, usize) = (firsts.collect(), 0);
        while let Some(Reverse((at, key))) = oldest.pop() {
            let main = space.log.record(at).stamp.main;
            // A long write is in the index before it is committed.
            if main > space.revision {
                break;
            }
            if !self.try_add(main, space.log.entry(at)) {
                return true;
            }
            events += 1;
            if events == INDEXED_EVENTS_MAX {
                self.limit = self.found.len();
            }
            oldest.extend(keys[key].next().map(|at| Reverse((at, key))));
        }
        self.next = self.next.max(Revision(space.revision.0 + 1));
        true
    }

    /// Like [`Walk::is_full_after`], for a sealed block in which no record from `next` on is dead.
    fn is_full_after_block(&mut self, block: &Arc<Block>, through: Revision, recall: Recall<'_>) -> bool {
        let scan = || {
            let found = records(&block.heads)
                .filter(|(_, head)| head.key().is_some_and(|key| self.range.contains(key)));
            found.map(|(offset, _)| offset as u32).collect()
        };
        let offsets = recall(Arc::downgrade(block) as Weak<dyn Send + Sync>, &scan);
        let revision_at = |offset: &u32| parse(&block.heads[*offset as usize..]).stamp.main;
        self.next = self.next.max(first_revision(block));
        let first = offsets.partition_point(|offset| revision_at(offset) < self.next);
        offsets[first..].iter().take_while(|offset| revision_at(offset) <= through).any(|offset| {
            !self.try_add(revision_at(offset), Entry { block: Arc::clone(block), offset: *offset as usize })
        })
    }

    /// Takes a chunk's events up to revision `through`; true when the limit is reached before its end.
    fn is_full_after(&mut self, part: &Part, through: Revision, compacted: Revision) -> bool {
        for (offset, record, superseded) in part.records() {
            let main = record.stamp.main;
            if main > through {
                break;
            }
            let fields = fields(&record);
            let is_dead = superseded.is_some_and(|by| by <= compacted);
            let is_wanted = main >= self.next && !is_dead && self.range.contains(fields.key);
            self.next = self.next.max(main);
            if is_wanted && !self.try_add(main, Entry { block: Arc::clone(&part.block), offset }) {
                return true;
            }
        }
        false
    }

    /// Adds an event, unless it begins a revision beyond the limits.
    fn try_add(&mut self, main: Revision, entry: Entry) -> bool {
        let is_full = self.found.len() == self.limit || (self.bytes_left == 0 && !self.found.is_empty());
        (self.next, self.bytes_left) = (main, self.bytes_left.saturating_sub(entry.stored_len()));
        match self.found.last_mut() {
            Some((revision, entries)) if *revision == main => entries.push(entry),
            _ if is_full => return false,
            _ => self.found.push((main, vec![entry])),
        }
        true
    }

    /// Drops the events of the revision that is to be read again.
    fn drop_unfinished(&mut self) {
        self.found.pop_if(|(revision, _)| *revision == self.next);
    }
}
