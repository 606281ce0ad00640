//! Key-values that have been found but not yet read.
//!
//! A read collects entries under the store's lock and loads their values afterwards, so a write never waits for
//! a reader's disk I/O. An entry takes 16 bytes and stays readable after a compaction, which lets a large response
//! be loaded piece by piece.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use kvorum_storage::segments::{RecentBases, VerifiedBases};

use super::block::{Block, ValueRef, hull};
use super::error::Error;
use super::op::{Event, EventKind, KeyValue};
use super::record::{Fields, Record, fields, parse};

/// A read of this many entries may cache the blocks of its scattered values.
const LONG_READ_ENTRIES_MIN: usize = 64;
/// A verification sorts this many entries at a time, which bounds its memory.
const SORTED_ENTRIES_MAX: usize = 32 << 10;

/// One version of one key.
#[derive(Clone)]
pub struct Entry {
    pub(super) block: Arc<Block>,
    pub(super) offset: usize,
}

impl std::fmt::Debug for Entry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.head().fmt(f)
    }
}

/// Compares the values by their checksums.
impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        let identity = |entry: &Self| (entry.head(), ValueRef::of(&entry.record()).checksum());
        identity(self) == identity(other)
    }
}

impl Eq for Entry {}

impl Entry {
    pub(super) fn record(&self) -> Record<'_> {
        parse(&self.block.heads[self.offset..])
    }

    pub(super) fn fields(&self) -> Fields<'_> {
        fields(&self.record())
    }

    /// Returns the key-value without its value.
    pub fn head(&self) -> KeyValue {
        self.fields().cut_head(&self.block.heads)
    }

    pub fn value_len(&self) -> usize {
        ValueRef::of(&self.record()).range().len()
    }

    pub(crate) fn head_len(&self) -> usize {
        self.record().len
    }

    /// Returns the size of the record with its value, which is slightly more than its size in a response.
    pub fn stored_len(&self) -> usize {
        let record = self.record();
        record.len + ValueRef::of(&record).range().len()
    }

    /// Returns the event that wrote this entry, without its value.
    pub(crate) fn event_head(&self) -> Event {
        let record = self.record();
        let kind = if record.tombstone { EventKind::Delete } else { EventKind::Put };
        Event { kind, kv: KeyValue { mod_revision: record.stamp.main, ..self.head() } }
    }

    /// Reads the entries with their values. May wait for the disk.
    pub fn load(entries: &[Entry]) -> Result<Vec<KeyValue>, Error> {
        Ok(read(entries, true)?)
    }

    /// Like [`Entry::load`], but returns `None` if it would wait for the disk or fail.
    pub fn load_cached(entries: &[Entry]) -> Option<Vec<KeyValue>> {
        read(entries, false).ok()
    }

    /// Like [`Entry::load`], but returns `None` if a value would have to be read or decompressed.
    pub fn load_decoded(entries: &[Entry]) -> Option<Vec<KeyValue>> {
        let load = |entry: &Entry| {
            Some(KeyValue { value: entry.block.decoded(ValueRef::of(&entry.record()))?, ..entry.head() })
        };
        entries.iter().map(load).collect()
    }

    /// Checks the stored bytes of the values, without decompressing them. It reads them in the order in which they were
    /// written, so it costs much less than [`Entry::load`]. May wait for the disk.
    pub fn verify(entries: &[Entry]) -> Result<(), Error> {
        let mut bases = VerifiedBases::default();
        for entries in entries.chunks(SORTED_ENTRIES_MAX) {
            let mut sorted: Vec<&Entry> = entries.iter().collect();
            sorted.sort_by_cached_key(|entry| entry.record().stamp);
            for run in sorted.chunk_by(|a, b| Arc::ptr_eq(&a.block, &b.block)) {
                run[0]
                    .block
                    .verify_values(run.iter().map(|entry| ValueRef::of(&entry.record())), &mut bases)?;
            }
        }
        Ok(())
    }

    /// Reads the value without the cache, which may evict it at any time.
    pub(super) fn load_stored(&self, may_block: bool) -> io::Result<KeyValue> {
        let reference = ValueRef::of(&self.record());
        Ok(KeyValue { value: self.block.read(reference.range(), may_block)?.get(reference)?, ..self.head() })
    }
}

/// Reads neighbouring values of a block in one call if at least half of the bytes between them are wanted.
fn read(entries: &[Entry], may_block: bool) -> io::Result<Vec<KeyValue>> {
    let mut kvs = Vec::with_capacity(entries.len());
    let mut recent = RecentBases::default();
    let caches_blocks = may_block && entries.len() >= LONG_READ_ENTRIES_MIN;
    for run in entries.chunk_by(|a, b| Arc::ptr_eq(&a.block, &b.block)) {
        let block = &run[0].block;
        let mut span = dense_span(run);
        let mut shared = None;
        for entry in run {
            let fields = entry.fields();
            let reference = ValueRef::parse(fields.value).expect("the head was validated");
            let mut decoded = block.decoded(reference);
            if let Some(span) = span.take_if(|_| decoded.is_none()) {
                shared = Some(block.read(span, may_block)?);
            }
            if caches_blocks && decoded.is_none() && shared.is_none() {
                decoded = block.read_through_cache(reference);
            }
            let value = match (decoded, &shared) {
                (Some(value), _) => value,
                (None, Some(values)) => values.get_for_client(reference, &mut recent)?,
                (None, None) => {
                    block.read(reference.range(), may_block)?.get_for_client(reference, &mut recent)?
                }
            };
            kvs.push(KeyValue { value, ..fields.cut_head(&block.heads) });
        }
    }
    Ok(kvs)
}

fn dense_span(run: &[Entry]) -> Option<Range<usize>> {
    run.get(1)?;
    let mut wanted = 0;
    let span = run
        .iter()
        .map(|entry| ValueRef::of(&entry.record()).range())
        .filter(|range| !range.is_empty())
        .inspect(|range| wanted += range.len())
        .reduce(hull)?;
    (span.len() <= 2 * wanted).then_some(span)
}
