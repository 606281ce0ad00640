//! Running totals of the records under each tenant's prefix.
//!
//! The key index reports every record that it adds or forgets. A new prefix, and each prefix after the key space was
//! replaced, is counted in slices by the thread that trims. Writes and trimming continue meanwhile, so a counter covers
//! exactly the records before its cursor: changes to those are applied at once, and the scan finds the others later.

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::block::ValueRef;
use super::estimate::TOMBSTONE_BYTES;
use super::log::{Location, Log, fields};
use super::op::KeyRange;
use super::prefixes::{Cursor, RECORDS_PER_SLICE};
use super::record::Record;
use super::store::{Space, Store};

/// About what the index takes for a record, beside its head.
const INDEXED_BYTES: usize = 48;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) keys: u64,
    pub(crate) live_bytes: u64,
    /// Live bytes and history.
    pub(crate) bytes: u64,
    pub(crate) memory_bytes: u64,
    /// Estimated as in `Store::history_bytes`.
    pub(crate) history_memory_bytes: u64,
}

#[derive(Clone, Copy)]
pub(super) enum Change {
    /// The record is the newest of its key.
    Added,
    Superseded,
    /// A superseded record or a tombstone has left the index.
    Forgotten,
}

impl Counts {
    fn apply(&mut self, record: &Record<'_>, change: Change) {
        let (stored, live) = match change {
            Change::Added => (1, 1),
            Change::Superseded => (0, -1),
            Change::Forgotten => (-1, 0),
        };
        let (live, fields) = (if record.tombstone { 0 } else { live }, fields(record));
        let bytes = record.len + ValueRef::parse(fields.value).expect("the head was validated").range().len();
        // The lease table has a copy of each attached key.
        let attached = if fields.lease.0 == 0 { 0 } else { TOMBSTONE_BYTES as usize + fields.key.len() };
        let add =
            |sum: &mut u64, sign: i64, size: usize| *sum = sum.saturating_add_signed(sign * size as i64);
        add(&mut self.keys, live, 1);
        add(&mut self.live_bytes, live, bytes);
        add(&mut self.bytes, stored, bytes);
        add(&mut self.memory_bytes, stored, record.len + INDEXED_BYTES);
        add(&mut self.memory_bytes, live, attached);
        add(&mut self.history_memory_bytes, stored - live, TOMBSTONE_BYTES as usize + fields.key.len());
    }
}

#[derive(Clone, Debug)]
struct Counter {
    prefix: Bytes,
    counts: Counts,
    /// The first record that is not counted, until the scan has ended.
    cursor: Option<Cursor>,
}

impl Counter {
    fn new(prefix: &[u8]) -> Self {
        let prefix = Bytes::copy_from_slice(prefix);
        let cursor = Some(Cursor { key: prefix.clone(), revision: Revision(0) });
        Counter { prefix, counts: Counts::default(), cursor }
    }

    fn scan_slice(&mut self, space: &Space) {
        let Some(cursor) = self.cursor.take() else { return };
        let (range, mut steps) = (KeyRange::From(cursor.key.clone()), 0);
        for slot in space.index.range(&range, None, &space.log) {
            let key = space.index.key(slot, &space.log);
            if !key.starts_with(&self.prefix) {
                return;
            }
            let from = if key == &cursor.key[..] { cursor.revision } else { Revision(0) };
            let (mut changes, mut previous) = (space.index.changes_from(slot, from).peekable(), None);
            while let Some(place) = changes.next() {
                let record = space.log.record(place.location());
                let revision = record.stamp.main;
                // A cursor cannot point between two changes of one revision.
                if steps >= RECORDS_PER_SLICE && previous != Some(revision) {
                    self.cursor = Some(Cursor { key: Bytes::copy_from_slice(key), revision });
                    return;
                }
                (steps, previous) = (steps + 1, Some(revision));
                if revision >= from {
                    self.counts.apply(&record, Change::Added);
                    if changes.peek().is_some() {
                        self.counts.apply(&record, Change::Superseded);
                    }
                }
            }
        }
    }
}

/// The counters, in the order of their prefixes, which do not overlap.
#[derive(Debug, Default)]
pub(super) struct Counters(Vec<Counter>);

impl Counters {
    /// Applies changes to the records of one key.
    pub(super) fn record(&mut self, key: &[u8], changes: &[(Location, Change)], log: &Log) {
        let end = self.0.partition_point(|counter| *counter.prefix <= *key);
        let Some(counter) = self.0[..end].last_mut().filter(|counter| key.starts_with(&counter.prefix))
        else {
            return;
        };
        for (location, change) in changes {
            let record = log.record(*location);
            if counter.cursor.as_ref().is_none_or(|at| (key, record.stamp.main) < (&at.key[..], at.revision))
            {
                counter.counts.apply(&record, *change);
            }
        }
    }

    /// Returns counters of the same prefixes for another key space.
    pub(super) fn restarted(&self) -> Self {
        Counters(self.0.iter().map(|counter| Counter::new(&counter.prefix)).collect())
    }

    fn get(&self, prefix: &[u8]) -> Option<&Counter> {
        self.0.get(self.0.binary_search_by(|counter| counter.prefix[..].cmp(prefix)).ok()?)
    }

    fn first_incomplete(&self) -> Option<usize> {
        self.0.iter().position(|counter| counter.cursor.is_some())
    }
}

impl Store {
    /// Counts exactly these prefixes from now on. They must be in order.
    pub(crate) fn count_prefixes<'a>(&self, prefixes: impl Iterator<Item = &'a [u8]>) {
        self.alter(|space| {
            let old = std::mem::take(&mut space.index.counters);
            let counters =
                prefixes.map(|prefix| old.get(prefix).cloned().unwrap_or_else(|| Counter::new(prefix)));
            space.index.counters = Counters(counters.collect());
        });
        // This wakes the thread that trims.
        self.compaction_decided();
    }

    /// Returns the totals of a prefix, and whether they are complete.
    pub(crate) fn counts(&self, prefix: &[u8]) -> (Counts, bool) {
        let space = self.read();
        space
            .index
            .counters
            .get(prefix)
            .map(|counter| (counter.counts, counter.cursor.is_none()))
            .unwrap_or_default()
    }

    /// Counts one slice, and returns whether there was one.
    pub(crate) fn count_once(&self) -> bool {
        if self.read().index.counters.first_incomplete().is_none() {
            return false;
        }
        self.alter(|space| {
            let mut counters = std::mem::take(&mut space.index.counters);
            if let Some(position) = counters.first_incomplete() {
                counters.0[position].scan_slice(space);
            }
            space.index.counters = counters;
        });
        true
    }
}
