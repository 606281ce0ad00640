//! Counts the records of a new prefix in slices, and reads the totals. `counters` has the rule.

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::cost::RECORDS_PER_SLICE;
use super::counters::{Change, Counter, Counters, Counts, Cursor};
use super::op::KeyRange;
use super::space::Space;
use super::store::Store;

impl Counter {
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
