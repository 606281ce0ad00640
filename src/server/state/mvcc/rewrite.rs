//! Moves chunks: from memory to a segment, and from a sparse segment to the active one without their dead records.
//! Disk I/O never runs under the store's lock.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use kvorum_storage::segments::Segments;

use super::block::{Block, BlockBuilder, ValueRef};
use super::log::{Garbage, Location, SharedChunk};
use super::record::Record;
use super::space::Space;
use super::store::Store;

/// Chunks that are examined under one hold of the lock.
const CHUNKS_PER_SLICE: usize = 1000;

/// How much of a segment the log still needs. Sizes are those without compression, except for `file_bytes`.
#[derive(Debug, Default)]
pub(crate) struct SegmentUsage {
    pub(crate) file_bytes: u64,
    pub(crate) plain_bytes: u64,
    pub(crate) live_bytes: u64,
    pub(crate) chunks: Vec<ChunkUsage>,
}

/// How much of a stored chunk the log still needs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChunkUsage {
    pub(crate) number: u64,
    pub(crate) live_bytes: u64,
    pub(crate) live_head_bytes: u64,
    pub(crate) dead_head_bytes: u64,
}

impl Store {
    /// Writes sealed chunks, oldest first, until `bytes_max` are written or none is left.
    pub(crate) fn write_chunks(&self, segments: &Segments, bytes_max: u64) -> io::Result<()> {
        let mut written = 0;
        while let Some(block) = self.alter(|space| space.log.next_unwritten()).filter(|_| written < bytes_max)
        {
            block.store(segments)?;
            written += block.len() as u64;
        }
        Ok(())
    }

    /// Returns the segments that hold chunks, by ID.
    pub(crate) fn segment_usage(&self) -> BTreeMap<u64, SegmentUsage> {
        let mut segments = BTreeMap::<u64, SegmentUsage>::new();
        self.visit_chunks(|number, block, garbage| {
            if let Some(extent) = block.extent() {
                let chunk = ChunkUsage {
                    number,
                    live_bytes: extent.plain_bytes() - garbage.bytes as u64,
                    live_head_bytes: (block.heads.len() - garbage.head_bytes) as u64,
                    dead_head_bytes: garbage.head_bytes as u64,
                };
                let usage = segments.entry(extent.segment_id()).or_default();
                usage.file_bytes = extent.segment_bytes();
                usage.plain_bytes = extent.segment_plain_bytes();
                usage.live_bytes += chunk.live_bytes;
                usage.chunks.push(chunk);
            }
        });
        segments
    }

    fn visit_chunks(&self, mut visit: impl FnMut(u64, &Block, Garbage)) {
        let mut next = Some(0);
        while let Some(from) = next.take() {
            for (number, block, garbage) in self.read().log.sealed_from(from).take(CHUNKS_PER_SLICE) {
                visit(number, block, garbage);
                next = Some(number + 1);
            }
        }
    }

    /// Drops all dead records that are only in memory.
    pub(crate) fn defragment_memory(&self) -> io::Result<()> {
        let mut chunks = Vec::new();
        self.visit_chunks(|number, block, garbage| {
            if garbage.bytes > 0 && block.extent().is_none() {
                chunks.push(number);
            }
        });
        self.rewrite_numbers(chunks.into_iter(), None)
    }

    /// Copies the live records of these chunks to the active segment, or to memory.
    pub(crate) fn rewrite_chunks(&self, chunks: &[ChunkUsage], to: Option<&Segments>) -> io::Result<()> {
        self.rewrite_numbers(chunks.iter().map(|chunk| chunk.number), to)
    }

    fn rewrite_numbers(
        &self,
        mut numbers: impl Iterator<Item = u64>,
        to: Option<&Segments>,
    ) -> io::Result<()> {
        numbers.try_for_each(|number| {
            let _trimming = self.trimming();
            self.rewrite(number, to)
        })
    }

    /// Rewrites a chunk if that needs no disk: it is all dead, or half dead and in memory. The caller is trimming.
    pub(super) fn shrink_chunk(&self, number: u64) {
        let is_sparse = self.read().log.sealed_from(number).next().is_some_and(|(_, block, garbage)| {
            garbage.bytes == block.len() || (2 * garbage.bytes >= block.len() && block.extent().is_none())
        });
        if is_sparse {
            // It reads no segment, so it cannot fail.
            let _ = self.rewrite(number, None);
        }
    }

    /// The caller holds the trimming lock, so no record dies or moves meanwhile.
    fn rewrite(&self, number: u64, to: Option<&Segments>) -> io::Result<()> {
        let Some(chunk) = self.read().log.share_one(number) else { return Ok(()) };
        let has_live = chunk.block.live_heads(&chunk.dead).next().is_some();
        let values = if has_live { chunk.block.read_all() } else { chunk.block.read(0..0, true) }?;
        self.rewrite_with(number, &chunk, to, |head| {
            let reference = ValueRef::of(head);
            Ok((values.get(reference)?, values.frame(reference)))
        })
    }

    /// Replaces a chunk by its live records, with the values and frames that `value_of` returns. The caller is trimming.
    pub(super) fn rewrite_with<'a>(
        &self,
        number: u64,
        SharedChunk { block: old, dead }: &SharedChunk,
        to: Option<&Segments>,
        mut value_of: impl FnMut(&Record<'_>) -> io::Result<(Bytes, Option<&'a [u8]>)>,
    ) -> io::Result<()> {
        let (mut builder, mut moved) = (BlockBuilder::default(), Vec::new());
        for (offset, head) in old.live_heads(dead) {
            let (value, frame) = value_of(&head)?;
            moved
                .push((offset, builder.push(&value, frame, |value, out| head.encode_with_value(value, out))));
        }
        let block = builder.build(self.read().log.may_compress);
        if let Some(segments) = to.filter(|_| !moved.is_empty()) {
            block.store(segments)?;
        }
        self.alter(|space| replace(space, number, block, &moved));
        Ok(())
    }
}

/// The index reads keys from the log, so all lookups come before the log changes.
fn replace(space: &mut Space, number: u64, block: Block, moved: &[(usize, usize)]) {
    let mut updates = Vec::new();
    for (from, to) in moved.iter().filter(|(from, to)| from != to) {
        let (from, to) = (Location::new(number, *from), Location::new(number, *to));
        let key = space.log.key(from);
        // A bump marker has no key and is not indexed.
        if !key.is_empty() {
            updates.push((space.index.find(key, &space.log).expect("a live key is indexed"), from, to));
        }
    }
    space.log.replace(number, block, moved);
    for (position, from, to) in updates {
        space.index.relocate(position, from, to);
    }
}
