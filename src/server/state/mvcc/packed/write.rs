//! Packs the records of a frozen store.

use std::collections::HashMap;
use std::io;
use std::ops::ControlFlow;

use bytes::{BufMut, Bytes};
use kvorum_core::types::Revision;
use kvorum_storage::compression::compress;
use kvorum_storage::segments::{StoredValue, VerifiedBases};

use super::entry::{BASE, CURRENT, DELTA, Reference};
use super::key_sum::Current;
use super::window::Window;
use crate::mvcc::block::{ValueRef, Values};
use crate::mvcc::compaction::is_dead_at;
use crate::mvcc::log::{Part, SharedPart};
use crate::mvcc::op::KeyRange;
use crate::mvcc::record::{Record, fields};
use crate::mvcc::store::Store;
use crate::mvcc::view::{PinnedView, View};

/// A part ends with the block that takes it past this size.
const PART_BYTES: usize = if cfg!(test) { 300 } else { 256 << 10 };
/// It also ends after this many blocks, so that the client hears from a member that skips compacted records.
const PART_BLOCKS_MAX: usize = 64;

/// A segment's ID and an offset in it.
type Place = (u64, u64);

/// Reads [`Current`] from the key index, so it does not depend on the marks in the parts. It holds up compactions.
pub struct CurrentCounter<'a>(PinnedView<'a>);

impl CurrentCounter<'_> {
    /// Returns `None` if a snapshot from the leader has replaced the store. It blocks.
    pub fn count(self) -> Option<Current> {
        self.0.run(|view| {
            let (mut current, at) = (Current::default(), view.revision());
            view.scan(&KeyRange::From(Bytes::new()), at, &mut |space, place| {
                let head = space.log.record(place.location());
                let value = ValueRef::of(&head);
                current.keys.add_head(&fields(&head), value.range().len(), value.checksum());
                current.bytes += (head.len + value.range().len()) as u64;
                ControlFlow::Continue(())
            });
            current
        })
    }
}

/// Yields the parts of the store as it was at one moment. It keeps the segments that it has yet to read.
pub struct Packer {
    chunks: std::vec::IntoIter<SharedPart>,
    compacted: Revision,
    remaining_bytes: u64,
    /// The number of each base in the window.
    numbers: HashMap<Place, u64>,
    window: Window<Place>,
    bases: u64,
    verified: VerifiedBases,
    entries: Vec<u8>,
    values: Vec<u8>,
}

impl Store {
    /// The caller keeps entries from being applied meanwhile.
    pub(crate) fn start_packing(&self) -> (CurrentCounter<'_>, Packer) {
        let counter = CurrentCounter(PinnedView::now(self));
        let space = self.read();
        let chunks = space.log.share_parts();
        let packer = Packer {
            remaining_bytes: chunks.iter().map(|part| part.chunk.block.len() as u64).sum(),
            chunks: chunks.into_iter(),
            compacted: space.compacted,
            numbers: HashMap::new(),
            window: Window::default(),
            bases: 0,
            verified: VerifiedBases::default(),
            entries: Vec::new(),
            values: Vec::new(),
        };
        (counter, packer)
    }
}

impl Packer {
    /// Returns the size of the unread blocks before compression.
    pub fn remaining_bytes(&self) -> u64 {
        self.remaining_bytes
    }

    /// Appends the next part to `out`, or returns false at the end. It verifies each value that it reads from the disk.
    pub fn next_part(&mut self, out: &mut Vec<u8>) -> io::Result<bool> {
        if self.chunks.len() == 0 {
            return Ok(false);
        }
        for _ in 0..PART_BLOCKS_MAX {
            let Some(chunk) = self.chunks.next() else { break };
            self.add_chunk(&chunk.into())?;
            if self.entries.len() + self.values.len() >= PART_BYTES {
                break;
            }
        }
        out.reserve(size_of::<[u32; 2]>() + self.entries.len() + self.values.len());
        out.put_u32_le(self.entries.len() as u32);
        out.append(&mut self.entries);
        out.append(&mut self.values);
        Ok(true)
    }

    fn add_chunk(&mut self, chunk: &Part) -> io::Result<()> {
        self.remaining_bytes -= chunk.block.len() as u64;
        let compacted = self.compacted;
        // A compaction may still be marking these as dead.
        let records = chunk
            .records()
            .filter(|(_, head, by)| !is_dead_at(compacted, head.stamp.main, head.tombstone, *by));
        let mut records = records.peekable();
        if records.peek().is_none() {
            return Ok(());
        }
        let values = chunk.block.read_all()?;
        records.try_for_each(|(_, head, by)| self.add_record(&head, by.is_some(), &values))
    }

    fn add_record(&mut self, head: &Record<'_>, is_superseded: bool, values: &Values) -> io::Result<()> {
        let is_current = !is_superseded && !head.tombstone && !head.is_bump_marker(self.compacted);
        let value = ValueRef::of(head);
        let start = self.values.len();
        let mut marks = if is_current { CURRENT } else { 0 };
        let mut distance = None;
        match values.get_stored(value)? {
            StoredValue::Plain(plain) => self.values.extend_from_slice(plain),
            StoredValue::Whole { zstd, place } => {
                self.values.extend_from_slice(zstd);
                // Only a later value of the same key can be its delta.
                if is_superseded && let Some(place) = place {
                    marks |= BASE;
                    self.add_base(place, zstd.len());
                }
            }
            StoredValue::Delta { zstd, base } if self.numbers.contains_key(&base) => {
                self.values.extend_from_slice(zstd);
                marks |= DELTA;
                distance = Some((self.bases - self.numbers[&base]) as u32);
            }
            StoredValue::Delta { .. } => {
                let plain = values.get_for_copy(value, &mut self.verified)?;
                self.values.extend_from_slice(compress(&plain, &[]).as_deref().unwrap_or(&plain));
            }
        }
        let len = value.range().len() as u32;
        let reference =
            Reference { stored_len: (self.values.len() - start) as u32, len, checksum: value.checksum() }
                .encode();
        self.entries.push(marks);
        head.encode_with_value(if len == 0 { &[] } else { reference.as_flattened() }, &mut self.entries);
        self.entries.extend(distance.into_iter().flat_map(u32::to_le_bytes));
        Ok(())
    }

    fn add_base(&mut self, place: Place, frame_bytes: usize) {
        self.bases += 1;
        self.numbers.insert(place, self.bases);
        self.window.push(place, frame_bytes, |evicted| {
            self.numbers.remove(&evicted);
        });
    }
}
