//! The events of one revision, shared by the streams that queue them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::{Bytes, BytesMut};
use kvorum_core::types::Revision;

use crate::mvcc::{Entry, Event, KeyRange, KeyValue, SOON_DONE_KEYS};

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) revision: Revision,
    pub(super) events: Box<[Event]>,
    /// Takes the place of `events` if the write omitted them. Entries stay readable after a compaction.
    pub(super) entries: Vec<Entry>,
    /// The positions of a large batch's events in key order, once a watcher has needed them.
    by_key: OnceLock<Box<[u32]>>,
    /// The memory that the events take.
    pub(super) bytes: usize,
    /// This batch's part of `total`.
    charged: usize,
    total: Arc<AtomicUsize>,
}

impl Batch {
    pub(super) fn size_of(events: &[Event]) -> usize {
        size_of_val(events)
            + events.iter().map(|event| event.kv.key.len() + event.kv.value.len()).sum::<usize>()
    }

    /// Adds `charged` to `total` until the batch is dropped. Copies the keys and values, because they may be
    /// slices of much larger buffers.
    pub(super) fn new(
        revision: Revision,
        events: &[Event],
        charged: usize,
        total: &Arc<AtomicUsize>,
    ) -> Self {
        let bytes = Self::size_of(events);
        let mut buffer = BytesMut::with_capacity(bytes - size_of_val(events));
        let mut copy = |data: &[u8]| {
            buffer.extend_from_slice(data);
            buffer.split().freeze()
        };
        let events = events.iter().map(|Event { kind, kv }| Event {
            kind: *kind,
            kv: KeyValue { key: copy(&kv.key), value: copy(&kv.value), ..*kv },
        });
        total.fetch_add(charged, Ordering::Relaxed);
        Batch {
            revision,
            events: events.collect(),
            entries: Vec::new(),
            by_key: OnceLock::new(),
            bytes,
            charged,
            total: Arc::clone(total),
        }
    }

    /// Counts the heads too, because a compaction may leave them to this batch alone.
    pub(super) fn size_of_stored(entries: &[Entry]) -> usize {
        size_of_val(entries) + entries.iter().map(Entry::head_len).sum::<usize>()
    }

    pub(super) fn stored(
        revision: Revision,
        entries: Vec<Entry>,
        charged: usize,
        total: &Arc<AtomicUsize>,
    ) -> Self {
        total.fetch_add(charged, Ordering::Relaxed);
        let bytes = Self::size_of_stored(&entries);
        Batch {
            revision,
            events: Box::default(),
            entries,
            by_key: OnceLock::new(),
            bytes,
            charged,
            total: Arc::clone(total),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.events.len() + self.entries.len()
    }

    /// Returns the positions of the events that may be in `range`, in order. The watchers of a large batch share one
    /// sort, so that none visits the events of other keys.
    pub(super) fn candidates(&self, range: &KeyRange) -> Vec<u32> {
        let all = || (0..self.len() as u32).collect::<Vec<_>>();
        if self.len() <= SOON_DONE_KEYS {
            return all();
        }
        let by_key = self.by_key.get_or_init(|| {
            let mut positions = all();
            positions.sort_unstable_by_key(|position| self.key(*position));
            positions.into()
        });
        let (KeyRange::One(start) | KeyRange::Span(start, _) | KeyRange::From(start)) = range;
        let rest = &by_key[by_key.partition_point(|position| self.key(*position) < *start)..];
        let mut positions =
            rest[..rest.partition_point(|position| range.contains(&self.key(*position)))].to_vec();
        positions.sort_unstable();
        positions
    }

    fn key(&self, position: u32) -> Bytes {
        match self.events.get(position as usize) {
            Some(event) => event.kv.key.clone(),
            None => self.entries[position as usize].head().key,
        }
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        self.total.fetch_sub(self.charged, Ordering::Relaxed);
    }
}
