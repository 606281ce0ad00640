//! The log in memory: the newest entries with their payloads, and a sparse index of the older ones.
//!
//! ```text
//! spans                              tail
//! | 0 to 611 | 612 to 1203 | ... |   | 90210 | 90211 | ... | 90874 |
//! ```
//!
//! An entry is appended to the tail. When the tail exceeds its budget, its oldest entries move into a [`Span`], but only
//! once they are written. The entries are contiguous from the first span to the end of the tail.
//!
//! A member that cannot apply purges nothing, so the index must stay small for a log of any length. A log of 1 GiB
//! needs about 0.5 MiB of spans, and one of 100 GiB about 7 MiB.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::files::Watermark;
use super::options::FindValues;
use super::record::{Entry, Record, Recovered};
use super::segment::{Header, Place, stored_bytes};
use super::span::{Extent, Span};
use crate::fs::File;

/// A read fetches whole spans, so they start small. They grow by [`SPAN_BYTES_STEP`] for each span in the index.
pub(super) const SPAN_BYTES_MIN: usize = 64 << 10;
const SPAN_BYTES_MAX: usize = 1 << 20;
const SPAN_BYTES_STEP: usize = 16;

/// An open segment: where its entries are read from.
#[derive(Clone)]
pub(super) struct Segment {
    pub(super) header: Header,
    pub(super) file: Arc<dyn File>,
    /// The greatest index ever appended to it; `None` while it holds no entry.
    pub(super) greatest: Option<u64>,
}

/// An entry of the tail.
struct Slot {
    term: u64,
    payload: Bytes,
    /// `None` until it is written.
    extent: Option<Extent>,
}

impl Slot {
    fn memory_bytes(&self) -> usize {
        size_of::<Slot>() + self.payload.len()
    }
}

#[derive(Default)]
pub(super) struct Index {
    spans: VecDeque<Span>,
    /// The index of the first slot, which follows the last span.
    tail_first: u64,
    tail: VecDeque<Slot>,
    /// The memory of the tail.
    pub(super) cached_bytes: usize,
    /// This is 0 during recovery.
    tail_bytes_max: usize,
    vote: Option<Bytes>,
    committed: Option<Bytes>,
    purged: Option<(u64, Bytes)>,
    /// Oldest first; sequences are contiguous.
    pub(super) segments: VecDeque<Segment>,
    /// `None` while entries must not be compressed.
    pub(super) find_values: Option<FindValues>,
    /// The end of what this process has written to the newest segment.
    pub(super) written: Place,
    /// A segment up to this sequence is damaged, and how.
    pub(super) damage: Option<(u64, String)>,
    /// The files may have the names of feature level 4.
    pub(super) is_upgraded: bool,
    pub(super) watermark: Option<Watermark>,
}

/// Entries that are in memory or at a known position on disk.
pub struct Located {
    spans: Vec<(Span, Segment)>,
    /// These follow the spans.
    cached: Vec<Entry>,
    bytes_max: usize,
}

impl Index {
    pub(super) fn first(&self) -> Option<u64> {
        let first = self.spans.front().map_or(self.tail_first, |span| span.first);
        (first < self.end()).then_some(first)
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.first().map(|_| self.end() - 1)
    }

    fn end(&self) -> u64 {
        self.tail_first + self.tail.len() as u64
    }

    /// Returns the parts of the spans that are in `range`.
    fn spans_in(&self, range: Range<u64>) -> impl DoubleEndedIterator<Item = Span> {
        // Most reads are of the tail, and need no search.
        let positions = if range.start < self.tail_first && !range.is_empty() {
            self.spans.partition_point(|span| span.end() <= range.start)
                ..self.spans.partition_point(|span| span.first < range.end)
        } else {
            0..0
        };
        self.spans.range(positions).filter_map(move |span| span.clip(&range))
    }

    /// Returns the slots that are in `range`, each with its index.
    fn slots_in(&self, range: Range<u64>) -> impl DoubleEndedIterator<Item = (u64, &Slot)> {
        let present = range.start.max(self.tail_first)..range.end.min(self.end());
        present.map(move |index| (index, &self.tail[(index - self.tail_first) as usize]))
    }

    /// Term and index of the first entry of each term that is present.
    pub(super) fn terms(&self) -> Vec<(u64, u64)> {
        let spans = self.spans.iter().map(|span| (span.term, span.first));
        let slots = self.slots_in(0..u64::MAX).map(|(index, slot)| (slot.term, index));
        let mut terms: Vec<(u64, u64)> = Vec::new();
        for (term, index) in spans.chain(slots) {
            if terms.last().is_none_or(|(last, _)| *last != term) {
                terms.push((term, index));
            }
        }
        terms
    }

    pub(super) fn positions(&self, range: Range<u64>) -> Vec<(u64, u64)> {
        let spans = self.spans_in(range.clone());
        let older = spans.flat_map(|span| (span.first..span.end()).map(move |index| (span.term, index)));
        older.chain(self.slots_in(range).map(|(index, slot)| (slot.term, index))).collect()
    }

    pub(super) fn last_beyond(&self, through: u64, mut bytes: u64) -> Option<u64> {
        let range = 0..through.saturating_add(1);
        for (index, slot) in self.slots_in(range.clone()).rev() {
            let Some(left) = bytes.checked_sub(stored_bytes(slot.payload.len())) else { return Some(index) };
            bytes = left;
        }
        for span in self.spans_in(range).rev() {
            let Some(left) = bytes.checked_sub(span.bytes()) else { return Some(span.last_beyond(bytes)) };
            bytes = left;
        }
        None
    }

    pub(super) fn purged_through(&self) -> Option<u64> {
        self.purged.as_ref().map(|(through, _)| *through)
    }

    pub(super) fn set_tail_bytes_max(&mut self, bytes: usize) {
        self.tail_bytes_max = bytes;
        self.trim_tail();
    }

    /// Takes in a record that was read from a segment, without keeping an entry's payload.
    pub(super) fn note_stored(&mut self, record: &Record, extent: Extent) {
        self.note(record);
        if let Record::Entry(entry) = record {
            self.set_extent(entry.index, entry.term, extent);
            self.trim_tail();
        }
    }

    /// Takes in a record as it is appended.
    pub(super) fn note(&mut self, record: &Record) {
        match record {
            Record::Entry(entry) => self.note_entry(entry),
            Record::Vote(vote) => self.vote = Some(vote.clone()),
            Record::TruncateAfter(last) => self.truncate_after(*last),
            Record::Committed(position) => self.committed = Some(position.clone()),
            Record::Purged { through, position } => self.purge(*through, position),
        }
    }

    fn note_entry(&mut self, entry: &Entry) {
        if self.first().is_none() {
            self.tail_first = entry.index;
        }
        assert_eq!(entry.index, self.end(), "entries are appended without a gap");
        let slot = Slot { term: entry.term, payload: entry.payload.clone(), extent: None };
        self.cached_bytes += slot.memory_bytes();
        self.tail.push_back(slot);
    }

    fn truncate_after(&mut self, last: Option<u64>) {
        let end = last.map_or(0, |last| last + 1);
        while self.end() > end
            && let Some(slot) = self.tail.pop_back()
        {
            self.cached_bytes -= slot.memory_bytes();
        }
        self.tail_first = self.tail_first.min(end);
        while let Some(span) = self.spans.pop_back() {
            if let Some(kept) = span.clip(&(0..end)) {
                self.spans.push_back(kept);
                break;
            }
        }
    }

    fn purge(&mut self, through: u64, position: &Bytes) {
        if self.purged_through().is_some_and(|before| before >= through) {
            return;
        }
        self.purged = Some((through, position.clone()));
        while let Some(span) = self.spans.pop_front() {
            if let Some(kept) = span.clip(&(through + 1..u64::MAX)) {
                self.spans.push_front(kept);
                break;
            }
        }
        while self.tail_first <= through && self.pop_slot().is_some() {}
    }

    fn pop_slot(&mut self) -> Option<Slot> {
        let slot = self.tail.pop_front()?;
        self.tail_first += 1;
        self.cached_bytes -= slot.memory_bytes();
        Some(slot)
    }

    /// Holds no entry yet, and goes on in the same segment with the same vote and commit hint.
    pub(super) fn successor(&self) -> Index {
        let segments = self.segments.back().cloned().into_iter().collect();
        Index { vote: self.vote.clone(), committed: self.committed.clone(), segments, ..Index::default() }
    }

    /// Records where an entry was written. It may not be durable yet. A later truncation may have replaced it with an
    /// entry of another term, which gets its own extent when it is written.
    pub(super) fn set_extent(&mut self, index: u64, term: u64, extent: Extent) {
        if let Some(slot) = index.checked_sub(self.tail_first).and_then(|at| self.tail.get_mut(at as usize))
            && slot.term == term
        {
            slot.extent = Some(extent);
        }
    }

    /// Moves the oldest entries of the tail into spans, until the tail fits its budget or they are not written yet.
    pub(super) fn trim_tail(&mut self) {
        self.trim_tail_while(|index| index.cached_bytes > index.tail_bytes_max);
    }

    /// Like [`Self::trim_tail`], for the entries up to `last`, whatever the budget.
    pub(super) fn trim_tail_through(&mut self, last: u64) {
        self.trim_tail_while(|index| index.tail_first <= last);
        self.tail.shrink_to(2 * self.tail.len());
    }

    fn trim_tail_while(&mut self, is_due: impl Fn(&Self) -> bool) {
        while is_due(self)
            && let Some(Slot { term, payload, extent: Some(extent) }) = self.tail.front()
        {
            let span = Span::new(self.tail_first, *term, payload.len(), *extent);
            self.push_span(span);
            self.pop_slot();
        }
    }

    fn push_span(&mut self, span: Span) {
        let bytes_max = (self.spans.len() * SPAN_BYTES_STEP).clamp(SPAN_BYTES_MIN, SPAN_BYTES_MAX);
        if let Some(last) = self.spans.back_mut()
            && let Some(joined) = last.join(&span, bytes_max as u32)
        {
            *last = joined;
        } else {
            self.spans.push_back(span);
        }
    }

    /// Returns the memory that the spans and the tail use.
    #[cfg(test)]
    pub(super) fn memory_bytes(&self) -> usize {
        self.spans.len() * size_of::<Span>() + self.cached_bytes
    }

    pub(super) fn locate(&self, range: Range<u64>, bytes_max: usize) -> Located {
        let mut located = Located { spans: Vec::new(), cached: Vec::new(), bytes_max };
        let mut fits = budget(bytes_max);
        for span in self.spans_in(range.clone()) {
            if !fits(span.bytes() as usize) {
                return located;
            }
            let segment = self.segment(span.extent.sequence).expect("a segment stays while its entries do");
            located.spans.push((span, segment.clone()));
        }
        let slots = self.slots_in(range).take_while(|(_, slot)| fits(slot.payload.len()));
        located.cached = slots
            .map(|(index, slot)| Entry { index, term: slot.term, payload: slot.payload.clone() })
            .collect();
        located
    }

    pub(super) fn segment(&self, sequence: u64) -> Option<&Segment> {
        let oldest = self.segments.front()?.header.sequence;
        self.segments.get(sequence.checked_sub(oldest)? as usize)
    }

    /// The newest of each kind, as every segment begins with them.
    pub(super) fn state(&self) -> Vec<Record> {
        let vote = self.vote.clone().map(Record::Vote);
        let committed = self.committed.clone().map(Record::Committed);
        let purged = self.purged.clone().map(|(through, position)| Record::Purged { through, position });
        [vote, committed, purged].into_iter().flatten().collect()
    }

    pub(super) fn recovered(&self) -> Recovered {
        Recovered {
            vote: self.vote.clone(),
            committed: self.committed.clone(),
            purged: self.purged.clone(),
            first: self.first(),
            last: self.last(),
            last_term: self.tail.back().map(|slot| slot.term).or(self.spans.back().map(|span| span.term)),
        }
    }
}

impl Located {
    /// Returns whether [`Self::load`] needs no disk read.
    pub fn is_cached(&self) -> bool {
        self.spans.is_empty()
    }

    pub fn load(self) -> io::Result<Vec<Entry>> {
        if self.is_cached() {
            return Ok(self.cached);
        }
        let mut entries = Vec::new();
        for (span, segment) in &self.spans {
            span.read(segment.header, &*segment.file, &mut entries)?;
        }
        entries.extend(self.cached);
        // The first span may exceed the limit, and the size of a clipped one is an estimate.
        let mut fits = budget(self.bytes_max);
        entries.retain(|entry| fits(entry.payload.len()));
        Ok(entries)
    }
}

/// Returns a function that adds up sizes, and returns whether the sum is within `bytes_max`. The first size always fits.
fn budget(bytes_max: usize) -> impl FnMut(usize) -> bool {
    let mut total: Option<usize> = None;
    move |bytes| {
        let before = total.replace(total.unwrap_or(0) + bytes);
        before.is_none_or(|before| before + bytes <= bytes_max)
    }
}
