//! A point-in-time view of the key space, for checkpoints and snapshots.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use kvorum_core::types::Revision;
use kvorum_storage::compression;
use kvorum_storage::segments::{Segments, VerifiedBases};

use super::block::{COMPRESSED_BYTES_MIN, ValueRef};
use super::hash::HashKv;
use super::log::SharedChunk;
use super::manifest::Manifest;
use super::record::{self, Record};
use super::space::Space;
use super::store::Store;

/// One row of etcd's `key` bucket.
#[derive(Clone, Copy, Debug)]
pub struct StoredRecord<'a> {
    pub main: Revision,
    pub sub: u32,
    pub is_tombstone: bool,
    /// An encoded `mvccpb.KeyValue`, or nothing for the marker of a revision bump.
    pub body: &'a [u8],
}

/// The key space at one moment. It costs two references per chunk, and keeps the segments from being deleted.
pub(crate) struct Frozen {
    pub(crate) revision: Revision,
    pub(crate) compacted: Revision,
    pub(crate) hashes: Vec<HashKv>,
    pub(crate) is_compaction_finished: bool,
    pub(super) chunks: Vec<SharedChunk>,
    replaced_head_bytes: u64,
}

impl Frozen {
    /// Visits the records in order of revision, and stops at the first error.
    pub(crate) fn visit_records(
        &self,
        visit: &mut dyn FnMut(StoredRecord<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut bases = VerifiedBases::default();
        for chunk in &self.chunks {
            let records = chunk.block.expand(&chunk.dead, &mut bases)?;
            for (_, Record { stamp, tombstone, body, .. }) in record::records(&records) {
                visit(StoredRecord { main: stamp.main, sub: stamp.sub, is_tombstone: tombstone, body })?;
            }
        }
        Ok(())
    }

    /// Like [`Self::visit_records`], but leaves the bytes of each value out of the body, and passes their number. It does
    /// not read the disk.
    pub(crate) fn visit_blank_records(
        &self,
        visit: &mut dyn FnMut(StoredRecord<'_>, usize) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut body = Vec::new();
        for (_, head) in self.chunks.iter().flat_map(|chunk| chunk.block.live_heads(&chunk.dead)) {
            let (Record { stamp, tombstone, .. }, len) = (head, ValueRef::of(&head).range().len());
            body.clear();
            let after = head.encode_until_value(len, &mut body);
            body.extend_from_slice(after);
            visit(
                StoredRecord { main: stamp.main, sub: stamp.sub, is_tombstone: tombstone, body: &body },
                len,
            )?;
        }
        Ok(())
    }

    /// Returns the full records in order, in nonempty pieces, each with its number of records.
    pub(crate) fn pieces(&self) -> impl Iterator<Item = io::Result<(Bytes, u64)>> {
        let mut bases = VerifiedBases::default();
        self.chunks.iter().filter_map(move |SharedChunk { block, dead }| {
            let count = block.live_heads(dead).count() as u64;
            (count > 0).then(|| Ok((block.expand(dead, &mut bases)?, count)))
        })
    }

    /// Writes the chunks that are only in memory, syncs them, and returns the location of every chunk.
    pub(crate) fn store(&self, segments: &Segments) -> io::Result<Manifest> {
        let mut manifest = Manifest::default();
        let mut previous = None;
        for chunk in &self.chunks {
            let extent = chunk.block.store(segments)?;
            manifest.push(previous.as_ref(), &extent, &chunk.dead);
            previous = Some(extent);
        }
        segments.sync()?;
        Ok(manifest)
    }

    pub(crate) fn segment_ids(&self) -> BTreeSet<u64> {
        self.chunks.iter().filter_map(|chunk| Some(chunk.block.extent()?.segment_id())).collect()
    }

    /// Returns an upper bound on the size of the records.
    pub(crate) fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.block.len() as u64).sum()
    }
}

/// Compresses each value in one of [`Frozen::pieces`]. Returns `None` if none shrinks.
pub(crate) fn pack_piece(piece: &[u8]) -> Option<Vec<u8>> {
    let values = record::records(piece).map(|(_, record)| record::fields(&record).value);
    compression::pack(piece, values.filter(|value| value.len() >= COMPRESSED_BYTES_MIN))
}

impl Space {
    pub(super) fn freeze(&mut self) -> Frozen {
        Frozen {
            revision: self.revision,
            compacted: self.compacted,
            hashes: self.hashes.clone(),
            is_compaction_finished: self.trims.is_empty(),
            chunks: self.log.share(),
            replaced_head_bytes: self.log.replaced_head_bytes(),
        }
    }
}

impl Store {
    pub(crate) fn freeze(&self) -> Frozen {
        self.alter(Space::freeze)
    }

    /// Returns an upper bound on the memory of the heads that `frozen` holds and the store has dropped since.
    pub(crate) fn head_bytes_only_in(&self, frozen: &Frozen) -> u64 {
        self.read().log.replaced_head_bytes().saturating_sub(frozen.replaced_head_bytes)
    }
}
