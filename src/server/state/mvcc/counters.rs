//! Running totals of the records under each tenant's prefix.
//!
//! The key index reports every record that it adds or forgets. A new prefix, and each prefix after the key space was
//! replaced, is counted in slices by the thread that trims. Writes and trimming continue meanwhile, so a counter covers
//! exactly the records before its cursor: changes to those are applied at once, and the scan finds the others later.

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::block::ValueRef;
use super::cost::TOMBSTONE_BYTES;
use super::log::{Location, Log};
use super::record::{Record, fields};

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
    pub(super) fn apply(&mut self, record: &Record<'_>, change: Change) {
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

/// The first record of a slice. One key may have millions, so a slice can end within its history.
#[derive(Clone, Debug)]
pub(super) struct Cursor {
    pub(super) key: Bytes,
    pub(super) revision: Revision,
}

#[derive(Clone, Debug)]
pub(super) struct Counter {
    pub(super) prefix: Bytes,
    pub(super) counts: Counts,
    /// The first record that is not counted, until the scan has ended.
    pub(super) cursor: Option<Cursor>,
}

impl Counter {
    pub(super) fn new(prefix: &[u8]) -> Self {
        let prefix = Bytes::copy_from_slice(prefix);
        let cursor = Some(Cursor { key: prefix.clone(), revision: Revision(0) });
        Counter { prefix, counts: Counts::default(), cursor }
    }
}

/// The counters, in the order of their prefixes, which do not overlap.
#[derive(Debug, Default)]
pub(super) struct Counters(pub(super) Vec<Counter>);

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

    pub(super) fn get(&self, prefix: &[u8]) -> Option<&Counter> {
        self.0.get(self.0.binary_search_by(|counter| counter.prefix[..].cmp(prefix)).ok()?)
    }

    pub(super) fn first_incomplete(&self) -> Option<usize> {
        self.0.iter().position(|counter| counter.cursor.is_some())
    }
}
