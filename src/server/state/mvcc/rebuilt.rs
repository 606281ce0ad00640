//! Rebuilds the key space from full records or from stored blocks, and validates every record.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_core::types::Revision;
use kvorum_storage::segments::Segments;

use super::block::{Block, ValueRef};
use super::block_list::BlockList;
use super::frozen::{Frozen, StoredRecord};
use super::hash::HashKv;
use super::log::Location;
use super::manifest::Manifest;
use super::record::parse_all;
use super::space::{Space, Trim};
use super::store::Store;

/// The offset in a [`Location`] must be lower.
const HEAD_OFFSET_MAX: usize = 1 << 22;

impl Store {
    /// Replaces the key space. Handles stay valid; running reads finish or start again.
    pub(crate) fn install(&self, mut rebuilt: Rebuilt) {
        rebuilt.space.log.seal();
        self.replace(rebuilt.space);
    }
}

/// A key space under construction. Errors describe the offending record.
pub(crate) struct Rebuilt {
    space: Space,
}

impl Rebuilt {
    pub(crate) fn new(revision: Revision, compacted: Revision, hashes: Vec<HashKv>) -> Result<Self, String> {
        if revision < Revision(1) || compacted < Revision(-1) || compacted > revision {
            return Err(format!("revision {revision} is inconsistent with compacted revision {compacted}"));
        }
        let mut space = Space { revision, compacted, hashes, ..Space::new() };
        if compacted >= Revision(0) {
            // The log may hold dead records that were not trimmed yet when it was frozen.
            space.trims.push_back(Trim::again(compacted));
        }
        Ok(Rebuilt { space })
    }

    /// Lets the records that are appended from now on be compressed.
    pub(crate) fn start_compressing(&mut self) {
        self.space.log.may_compress = true;
    }

    pub(crate) fn freeze(&mut self) -> Frozen {
        self.space.freeze()
    }

    /// Appends the next record, and raises the store's revision to it.
    pub(crate) fn push(&mut self, stored: StoredRecord<'_>) -> Result<(), String> {
        self.space.revision = self.space.revision.max(stored.main);
        self.space.load_record(&stored.into())
    }

    /// Appends a bump marker at `revision` and compacts up to it.
    pub(crate) fn bump_to(&mut self, revision: Revision) -> Result<(), String> {
        self.space.compacted = revision;
        self.space.trims = [Trim::again(revision)].into();
        self.push(StoredRecord { main: revision, sub: 0, is_tombstone: false, body: &[] })
    }

    /// Appends full records and returns their number.
    pub(crate) fn add_piece(&mut self, data: Bytes) -> Result<u64, String> {
        let records = parse_all(&data)?;
        records.iter().try_for_each(|(_, record)| self.space.load_record(record))?;
        self.space.log.seal();
        Ok(records.len() as u64)
    }

    /// Postpones compaction, because a standby has more records to load.
    pub(crate) fn keep_loading(&mut self) {
        self.space.trims.clear();
    }

    /// Moves the sealed chunks to disk. Call it after appending, to bound memory.
    pub(crate) fn spill(&mut self, segments: &Segments) -> io::Result<()> {
        while let Some(block) = self.space.log.next_unwritten() {
            segments.check_space(block.len() as u64)?;
            block.store(segments)?;
        }
        Ok(())
    }

    /// Appends the blocks of a manifest without reading their values.
    pub(crate) fn add_manifest(&mut self, manifest: &Manifest, segments: &Segments) -> io::Result<()> {
        for (run, blocks) in manifest.runs.iter().zip(manifest.read_heads(segments)?) {
            let mut dead = run.dead_offsets();
            for (heads, extent) in blocks {
                let offset = extent.offset();
                self.add_block(&Arc::new(Block::on_disk(heads, extent)), &std::mem::take(&mut dead))
                    .map_err(|reason| {
                        let message =
                            format!("segment {:016x}, block at byte {offset}: {reason}", run.segment);
                        io::Error::new(io::ErrorKind::InvalidData, message)
                    })?;
            }
        }
        Ok(())
    }

    /// Appends blocks that are already stored.
    pub(crate) fn add_blocks(&mut self, blocks: &BlockList) -> Result<(), String> {
        blocks.0.iter().try_for_each(|listed| self.add_block(&listed.block, &listed.dead))
    }

    fn add_block(&mut self, block: &Arc<Block>, dead: &[u32]) -> Result<(), String> {
        let (values_len, mut values_end) = (block.values_len, 0);
        let heads = parse_all(&block.heads)?;
        let (first, last) = (heads[0].1.stamp.main, heads[heads.len() - 1].1.stamp.main);
        let number = self.space.log.append_block(Arc::clone(block), first, last);
        let mut dead = dead.iter().peekable();
        for (offset, head) in heads {
            let fields = self.space.advance_to(&head)?;
            let value = ValueRef::parse(fields.value).map(ValueRef::range);
            let value = value
                .filter(|value| offset < HEAD_OFFSET_MAX && (value.is_empty() || value.start == values_end));
            values_end += value.ok_or_else(|| format!("invalid head at byte {offset}"))?.len();
            let location = Location::new(number, offset);
            match dead.next_if(|dead| **dead as usize == offset) {
                Some(_) => self.space.log.bury(location),
                None => self.space.index_record(location, &head, fields)?,
            }
        }
        if values_end != values_len || dead.peek().is_some() {
            return Err("the heads do not match the values or the checkpoint".into());
        }
        Ok(())
    }
}
