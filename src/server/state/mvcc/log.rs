//! The revision log: every change of every key in the order of revisions, as encoded records in chunks.
//!
//! Records are appended to one open chunk; a full chunk is sealed into a [`Block`], which is later written
//! to a segment. A record is found by its [`Location`], and locations are ordered as history is:
//! compaction rewrites a chunk under its own number and never moves a record past another.
//!
//! A record is *superseded* when a later change of the same key exists, and *dead* when in addition
//! no permitted read can see it any more (`compaction` decides that). Dead records stay in place
//! until their chunk is rewritten.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_core::types::Revision;
use kvorum_storage::compression::Unpacked;

use super::block::{Block, BlockBuilder, ValueRef};
use super::entry::Entry;
use super::record::{Draft, DraftPut, Fields, Record, fields, parse};

/// A chunk is sealed once its heads and values reach this size.
/// Bounds what one slow reader of one value can pin, and what a rewrite does under the lock.
/// Tests use small ones, so that short histories cross many.
pub(super) const CHUNK_BYTES: usize = if cfg!(test) { 200 } else { 128 * 1024 };

/// Where a record lies: the number of its chunk (41 bits) and the byte offset in it (22 bits;
/// offsets stay below [`CHUNK_BYTES`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Location(u64);

impl Location {
    const OFFSET_BITS: u32 = 22;
    /// Bits of the packed form that are in use; the rest is free for whoever stores it.
    pub(super) const BITS: u32 = 62;

    pub(super) fn new(chunk: u64, offset: usize) -> Self {
        assert!(offset < 1 << Self::OFFSET_BITS && chunk < 1 << (Self::BITS - Self::OFFSET_BITS));
        Location(chunk << Self::OFFSET_BITS | offset as u64)
    }

    pub(super) fn chunk(self) -> u64 {
        self.0 >> Self::OFFSET_BITS
    }

    pub(super) fn offset(self) -> usize {
        (self.0 & ((1 << Self::OFFSET_BITS) - 1)) as usize
    }

    pub(super) fn pack(self) -> u64 {
        self.0
    }

    pub(super) fn unpack(packed: u64) -> Self {
        Location(packed & ((1 << Self::BITS) - 1))
    }
}

/// A record of this chunk has a later sibling of the same key, written at revision `by`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Superseded {
    pub(super) offset: u32,
    pub(super) by: Revision,
}

struct Chunk {
    /// `None` for the open chunk.
    block: Option<Arc<Block>>,
    /// Revisions of the first and last record.
    first: Revision,
    last: Revision,
    /// Shared with backups.
    superseded: Arc<Vec<Superseded>>,
    /// Sorted offsets of the dead records, shared with checkpoints.
    dead: Arc<Vec<u32>>,
    garbage: Garbage,
}

/// The size of a chunk's dead records.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Garbage {
    /// Heads and values.
    pub(super) bytes: usize,
    /// The heads alone, which are in memory.
    pub(super) head_bytes: usize,
}

/// A chunk at one moment.
#[derive(Clone)]
pub(super) struct SharedChunk {
    pub(super) block: Arc<Block>,
    /// These records must never come back, because the change that ended one may already have left the log.
    pub(super) dead: Arc<Vec<u32>>,
}

/// A chunk with its superseded records, to be read without the lock.
pub(super) struct Part {
    pub(super) chunk: u64,
    pub(super) block: Arc<Block>,
    pub(super) dead: Arc<Vec<u32>>,
    /// Sorted by offset.
    superseded: Vec<Superseded>,
}

/// A chunk with its superseded records at one moment. It copies nothing until it becomes a [`Part`].
pub(super) struct SharedPart {
    number: u64,
    pub(super) chunk: SharedChunk,
    superseded: Arc<Vec<Superseded>>,
}

impl From<SharedPart> for Part {
    fn from(SharedPart { number, chunk, superseded }: SharedPart) -> Self {
        let mut superseded = Arc::unwrap_or_clone(superseded);
        superseded.sort_unstable();
        // A record is superseded once; a second entry could only come from a broken log.
        assert!(superseded.windows(2).all(|pair| pair[0].offset != pair[1].offset));
        Part { chunk: number, block: chunk.block, dead: chunk.dead, superseded }
    }
}

impl Part {
    /// Returns each head that is not marked dead, with its offset and the revision that superseded it.
    pub(super) fn records(&self) -> impl Iterator<Item = (usize, Record<'_>, Option<Revision>)> {
        let mut superseded = self.superseded.iter().peekable();
        self.block.live_heads(&self.dead).map(move |(offset, record)| {
            while superseded.next_if(|entry| (entry.offset as usize) < offset).is_some() {}
            let by = superseded.next_if(|entry| entry.offset as usize == offset).map(|entry| entry.by);
            (offset, record, by)
        })
    }
}

#[derive(Default)]
pub(super) struct Log {
    /// Every chunk that holds a record, the open one last.
    chunks: BTreeMap<u64, Chunk>,
    open: BlockBuilder,
    next_chunk: u64,
    /// Bytes of all records, and of the dead ones among them.
    bytes: u64,
    dead_bytes: u64,
    /// Of the sealed chunks.
    head_bytes: u64,
    dead_head_bytes: u64,
    /// The heads of all replaced blocks. An earlier checkpoint may still hold them in memory.
    replaced_head_bytes: u64,
    /// The sealed chunks that are not on disk.
    unwritten: BTreeSet<u64>,
    unwritten_bytes: u64,
    /// Whether the feature level allows new blocks to be compressed.
    pub(super) may_compress: bool,
    /// The log entry that is being applied, if its proposer has compressed values.
    pub(super) applying: Unpacked,
}

impl Log {
    pub(super) fn live_bytes(&self) -> u64 {
        self.bytes - self.dead_bytes
    }

    /// Returns the bytes that are only in memory.
    pub(super) fn unwritten_bytes(&self) -> u64 {
        self.unwritten_bytes + self.open.len() as u64
    }

    /// Returns the memory that the heads and the chunk table take.
    pub(super) fn index_bytes(&self) -> u64 {
        self.head_bytes + (self.chunks.len() * (2 * size_of::<Chunk>() + size_of::<Block>())) as u64
    }

    pub(super) fn dead_head_bytes(&self) -> u64 {
        self.dead_head_bytes
    }

    pub(super) fn replaced_head_bytes(&self) -> u64 {
        self.replaced_head_bytes
    }

    pub(super) fn append(&mut self, draft: &Draft<'_>) -> Location {
        let value = draft.put.map_or(&[][..], |put| put.value);
        self.push(draft.stamp.main, value, |value, out| {
            Draft { put: draft.put.map(|put| DraftPut { value, ..put }), ..*draft }.encode(out);
        })
    }

    /// Appends a full record whose fields have been validated.
    pub(super) fn append_record(&mut self, record: &Record<'_>) -> Location {
        self.push(record.stamp.main, fields(record).value, |value, out| record.encode_with_value(value, out))
    }

    fn push(
        &mut self,
        revision: Revision,
        value: &[u8],
        encode: impl FnOnce(&[u8], &mut Vec<u8>),
    ) -> Location {
        let before = self.open.len();
        if before == 0 {
            self.add_chunk(None, revision, revision);
        }
        let mut chunk = self.chunks.last_entry().expect("the open chunk exists");
        chunk.get_mut().last = revision;
        let location =
            Location::new(*chunk.key(), self.open.push(value, self.applying.frame_of(value), encode));
        self.bytes += (self.open.len() - before) as u64;
        if self.open.len() >= CHUNK_BYTES {
            self.seal();
        }
        location
    }

    /// Appends a stored block and returns the number of its chunk.
    pub(super) fn append_block(&mut self, block: Arc<Block>, first: Revision, last: Revision) -> u64 {
        self.seal();
        self.bytes += block.len() as u64;
        self.head_bytes += block.heads.len() as u64;
        self.add_chunk(Some(block), first, last)
    }

    fn add_chunk(&mut self, block: Option<Arc<Block>>, first: Revision, last: Revision) -> u64 {
        let (superseded, dead, garbage) = Default::default();
        let chunk = Chunk { block, first, last, superseded, dead, garbage };
        self.chunks.insert(self.next_chunk, chunk);
        self.next_chunk += 1;
        self.next_chunk - 1
    }

    /// Seals the open chunk, so that every record can be shared, written and rewritten.
    pub(super) fn seal(&mut self) {
        let Some(mut chunk) = self.chunks.last_entry().filter(|_| self.open.len() > 0) else { return };
        self.unwritten.insert(*chunk.key());
        self.unwritten_bytes += self.open.len() as u64;
        self.head_bytes += self.open.heads.len() as u64;
        chunk.get_mut().block = Some(Arc::new(self.open.build(self.may_compress)));
    }

    /// Returns the oldest sealed block that is not on disk, after it has accounted for those that now are.
    pub(super) fn next_unwritten(&mut self) -> Option<Arc<Block>> {
        loop {
            let block = self.block(self.chunk(*self.unwritten.first()?));
            if block.extent().is_none() {
                return Some(block);
            }
            self.unwritten.pop_first();
            self.unwritten_bytes -= block.len() as u64;
        }
    }

    /// Shares a sealed chunk, or copies the open one.
    fn block(&self, chunk: &Chunk) -> Arc<Block> {
        chunk
            .block
            .clone()
            .unwrap_or_else(|| Arc::new(Block::in_memory(&self.open.heads, &self.open.values, 0)))
    }

    fn chunk(&self, number: u64) -> &Chunk {
        self.chunks.get(&number).expect("a location in the index leads to a chunk")
    }

    /// Returns the head at a location.
    pub(super) fn record(&self, at: Location) -> Record<'_> {
        let block = self.chunk(at.chunk()).block.as_ref();
        parse(&block.map_or(&self.open.heads[..], |block| &block.heads)[at.offset()..])
    }

    /// Returns the size of a record with its value, or 0 for a tombstone.
    pub(super) fn put_bytes(&self, at: Location) -> u64 {
        let head = self.record(at);
        if head.tombstone { 0 } else { (head.len + ValueRef::of(&head).range().len()) as u64 }
    }

    pub(super) fn key(&self, at: Location) -> &[u8] {
        self.record(at).key().expect("a record of the revision log has a key")
    }

    pub(super) fn fields(&self, at: Location) -> Fields<'_> {
        fields(&self.record(at))
    }

    /// Returns a reference to a record that outlives the lock.
    pub(super) fn entry(&self, at: Location) -> Entry {
        if let Some(block) = &self.chunk(at.chunk()).block {
            return Entry { block: Arc::clone(block), offset: at.offset() };
        }
        let heads = &self.open.heads[at.offset()..];
        let head = parse(heads);
        let value = ValueRef::of(&head).range();
        let block = Block::in_memory(&heads[..head.len], &self.open.values[value.clone()], value.start);
        Entry { block: Arc::new(block), offset: 0 }
    }

    /// Whether the record was written at `revision` or before.
    /// Most answers come from the chunk's bounds, without touching the record.
    pub(super) fn is_at_most(&self, at: Location, revision: Revision) -> bool {
        let chunk = self.chunk(at.chunk());
        chunk.last <= revision || (chunk.first <= revision && self.record(at).stamp.main <= revision)
    }

    pub(super) fn supersede(&mut self, at: Location, by: Revision) {
        let chunk = self.chunks.get_mut(&at.chunk()).expect("a location in the index leads to a chunk");
        Arc::make_mut(&mut chunk.superseded).push(Superseded { offset: at.offset() as u32, by });
    }

    /// The first chunk that is numbered `number` or higher, begins at or before `through`,
    /// and ends at or after `from`.
    pub(super) fn part(&self, number: u64, from: Revision, through: Revision) -> Option<Part> {
        let mut chunks = self.chunks.range(number..);
        let found = if number == 0 && from > Revision(0) {
            // Revisions rise with numbers: walking down from the newest finds recent history soon.
            chunks.rev().take_while(|(_, chunk)| chunk.last >= from).last()
        } else {
            chunks.find(|(_, chunk)| chunk.last >= from)
        };
        let (&number, chunk) = found?;
        if chunk.first > through {
            return None;
        }
        Some(self.share_part(number, chunk).into())
    }

    fn share_part(&self, number: u64, chunk: &Chunk) -> SharedPart {
        let shared = SharedChunk { block: self.block(chunk), dead: Arc::clone(&chunk.dead) };
        SharedPart { number, chunk: shared, superseded: Arc::clone(&chunk.superseded) }
    }

    pub(super) fn share_parts(&self) -> Vec<SharedPart> {
        self.chunks.iter().map(|(number, chunk)| self.share_part(*number, chunk)).collect()
    }

    /// Marks a record as dead.
    pub(super) fn bury(&mut self, at: Location) {
        let head = self.record(at);
        let (head_len, len) = (head.len, head.len + ValueRef::of(&head).range().len());
        let chunk = self.chunks.get_mut(&at.chunk()).expect("the record's chunk exists");
        let (dead, offset) = (Arc::make_mut(&mut chunk.dead), at.offset() as u32);
        dead.insert(dead.partition_point(|other| *other < offset), offset);
        chunk.garbage.bytes += len;
        chunk.garbage.head_bytes += head_len;
        self.dead_head_bytes += head_len as u64;
        self.dead_bytes += len as u64;
    }

    /// Returns the sealed chunks from `number` on, each with its garbage.
    pub(super) fn sealed_from(&self, number: u64) -> impl Iterator<Item = (u64, &Block, Garbage)> {
        self.chunks
            .range(number..)
            .filter_map(|(number, chunk)| Some((*number, chunk.block.as_deref()?, chunk.garbage)))
    }

    /// Returns a sealed chunk, if it still exists.
    pub(super) fn share_one(&self, number: u64) -> Option<SharedChunk> {
        let chunk = self.chunks.get(&number)?;
        Some(SharedChunk { block: chunk.block.clone()?, dead: Arc::clone(&chunk.dead) })
    }

    /// Replaces a sealed chunk by its live records. `moved` has the old and new offset of each, in order.
    pub(super) fn replace(&mut self, number: u64, block: Block, moved: &[(usize, usize)]) {
        let mut chunk = self.chunks.remove(&number).expect("the rewritten chunk exists");
        let old = chunk.block.take().expect("the rewritten chunk is sealed");
        self.bytes = self.bytes - old.len() as u64 + block.len() as u64;
        self.head_bytes = self.head_bytes - old.heads.len() as u64 + block.heads.len() as u64;
        self.dead_bytes -= chunk.garbage.bytes as u64;
        self.dead_head_bytes -= chunk.garbage.head_bytes as u64;
        self.replaced_head_bytes += old.heads.len() as u64;
        if self.unwritten.remove(&number) {
            self.unwritten_bytes -= old.len() as u64;
        }
        if moved.is_empty() {
            return;
        }
        if block.extent().is_none() {
            self.unwritten.insert(number);
            self.unwritten_bytes += block.len() as u64;
        }
        let relocate = |entry: &Superseded| {
            let at = moved.binary_search_by_key(&(entry.offset as usize), |(from, _)| *from).ok()?;
            Some(Superseded { offset: moved[at].1 as u32, by: entry.by })
        };
        let superseded = Arc::new(chunk.superseded.iter().filter_map(relocate).collect());
        let (block, dead, garbage) = (Some(Arc::new(block)), Arc::default(), Garbage::default());
        self.chunks.insert(number, Chunk { block, superseded, dead, garbage, ..chunk });
    }

    /// Seals the open chunk and returns all chunks.
    pub(super) fn share(&mut self) -> Vec<SharedChunk> {
        self.seal();
        let share = |chunk: &Chunk| SharedChunk { block: self.block(chunk), dead: Arc::clone(&chunk.dead) };
        self.chunks.values().map(share).collect()
    }
}
