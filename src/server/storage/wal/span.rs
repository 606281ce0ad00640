//! The sparse part of the index. A *span* locates a run of entries, and a read scans the span for those that it needs.
//!
//! ```text
//! segment   | batch | entry 7 | entry 8 | batch | commit hint | entry 9 | entry 10 |
//!                   '-- span: term 3, entries 7 to 10 -----------------------------'
//! ```
//!
//! A span has one term and one segment, and its entries lie in ascending order. Other records may lie between them,
//! including entries that were purged or truncated. As everywhere in Raft, an index and a term identify an entry.

use std::io;
use std::ops::Range;

use super::record::{Entry, Record};
use super::segment::{Content, Header, stored_bytes};
use crate::fs::File;

/// Where one or more records lie in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) sequence: u64,
    pub(super) start: u64,
    pub(super) end: u64,
}

/// Consecutive entries of one term. It is never empty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) term: u64,
    pub(super) first: u64,
    count: u32,
    /// The sum of [`stored_bytes`] over the entries. After [`Span::clip`], it is an estimate.
    bytes: u32,
    pub(super) extent: Extent,
}

impl Span {
    /// Returns the span of one entry.
    pub(super) fn new(index: u64, term: u64, payload_bytes: usize, extent: Extent) -> Self {
        let bytes = stored_bytes(payload_bytes).try_into().unwrap_or(u32::MAX);
        Self { term, first: index, count: 1, bytes, extent }
    }

    /// Returns the index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.first + u64::from(self.count)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes.into()
    }

    /// Returns this span with the following entries, unless it would exceed `bytes_max` on disk or in memory.
    pub(super) fn join(&self, next: &Span, bytes_max: u32) -> Option<Span> {
        let extent = Extent { end: next.extent.end, ..self.extent };
        let bytes = self.bytes.saturating_add(next.bytes);
        let follows = next.term == self.term
            && next.extent.sequence == self.extent.sequence
            && next.extent.start >= self.extent.end;
        let fits = follows && bytes <= bytes_max && extent.end - extent.start <= u64::from(bytes_max);
        fits.then(|| Span { count: self.count + next.count, bytes, extent, ..*self })
    }

    /// Returns the part of this span that is in `range`. Its size assumes that all entries are equally large.
    pub(super) fn clip(&self, range: &Range<u64>) -> Option<Span> {
        let first = self.first.max(range.start);
        let count = self.end().min(range.end).checked_sub(first).filter(|count| *count > 0)?;
        let bytes = (self.bytes() * count).div_ceil(self.count.into());
        Some(Span { first, count: count as u32, bytes: bytes as u32, ..*self })
    }

    /// Returns the last entry that does not fit if this span may keep only `bytes`, which is less than its size.
    pub(super) fn last_beyond(&self, bytes: u64) -> u64 {
        self.end() - 1 - bytes * u64::from(self.count) / self.bytes()
    }

    /// Appends the entries to `entries` with one read of the file. Each one is verified.
    pub(super) fn read(&self, header: Header, file: &dyn File, entries: &mut Vec<Entry>) -> io::Result<()> {
        let Extent { sequence, start, end } = self.extent;
        let mut bytes = vec![0; (end - start) as usize];
        let count = file.read_at(&mut bytes, start)?;
        let mut rest = &bytes[..count];
        let mut offset = start;
        let mut index = self.first;
        while index < self.end() {
            let unreadable = move || {
                let text =
                    format!("log entry {index} is unreadable in segment {sequence} at offset {offset}");
                io::Error::new(io::ErrorKind::InvalidData, text)
            };
            let record_bytes = Header::record_bytes(rest.first_chunk().ok_or_else(unreadable)?);
            if Header::peek_entry(rest) == Some((self.term, index)) {
                let Some((Content::Record(Record::Entry(entry)), _)) = header.decode_record(rest, offset)
                else {
                    return Err(unreadable());
                };
                entries.push(entry);
                index += 1;
            }
            rest = rest.get(record_bytes as usize..).unwrap_or_default();
            offset += record_bytes;
        }
        Ok(())
    }
}
