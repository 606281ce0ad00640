//! Blocks without an index: those that a member sends, has received, or could reuse.

use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use kvorum_storage::segments::Segments;

use super::block::{Block, ValueRef};
use super::frozen::Frozen;
use super::manifest::Manifest;
use super::record::{Record, fields, parse_all};
use super::revision::Stamp;

/// The first and the last record of a block, dead or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    pub(super) first: Stamp,
    pub(super) last: Stamp,
}

impl Span {
    pub(super) fn contains(self, stamp: Stamp) -> bool {
        (self.first..=self.last).contains(&stamp)
    }
}

#[derive(Clone)]
pub(super) struct Listed {
    pub(super) span: Span,
    pub(super) block: Arc<Block>,
    pub(super) dead: Arc<Vec<u32>>,
}

impl Listed {
    /// Returns `None` unless the heads are well formed.
    pub(super) fn new(block: Arc<Block>, dead: Arc<Vec<u32>>) -> Option<Self> {
        let heads = parse_all(&block.heads).ok()?;
        heads.iter().try_for_each(|(_, head)| ValueRef::parse(head.fields()?.value).map(drop))?;
        let span = Span { first: heads.first()?.1.stamp, last: heads.last()?.1.stamp };
        Some(Self { span, block, dead })
    }

    pub(super) fn live_heads(&self) -> impl Iterator<Item = Record<'_>> {
        self.block.live_heads(&self.dead).map(|(_, head)| head)
    }
}

/// It keeps the segments of its blocks from being deleted.
#[derive(Clone, Default)]
pub struct BlockList(pub(super) Vec<Listed>);

impl BlockList {
    pub(crate) fn of(space: &Frozen) -> Self {
        let listed = space.chunks.iter().cloned().map(|chunk| Listed::new(chunk.block, chunk.dead));
        Self(listed.map(|listed| listed.expect("the heads were validated")).collect())
    }

    /// Reads as many of a manifest's blocks as are intact. No record is marked as dead.
    pub(crate) fn read(manifest: &Manifest, segments: &Segments) -> Self {
        let blocks = manifest.read_intact_heads(segments).into_iter();
        Self(
            blocks
                .filter_map(|(heads, extent)| {
                    Listed::new(Arc::new(Block::on_disk(heads, extent)), Arc::default())
                })
                .collect(),
        )
    }

    /// Lists the stored blocks, without their dead records.
    pub(crate) fn manifest(&self) -> Manifest {
        let (mut manifest, mut previous) = (Manifest::default(), None);
        for extent in self.0.iter().filter_map(|listed| listed.block.extent()) {
            manifest.push(previous.as_ref(), &extent, &[]);
            previous = Some(extent);
        }
        manifest
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    /// See [`digest`]. The blocks must be in order of revision.
    pub fn digest(&self) -> Bytes {
        digest(self.0.iter().flat_map(Listed::live_heads))
    }
}

/// Returns the SHA-256 of these records, with each value's length and CRC in its place. It does not depend on their
/// blocks.
pub(super) fn digest<'a>(heads: impl Iterator<Item = Record<'a>>) -> Bytes {
    const BUFFER_BYTES: usize = 16 << 10;
    let (mut context, mut buffer) = (Context::new(&SHA256), Vec::new());
    for head in heads {
        // A reference begins with the offset of its value.
        head.encode_with_value(fields(&head).value.get(4..).unwrap_or_default(), &mut buffer);
        if buffer.len() >= BUFFER_BYTES {
            context.update(&buffer);
            buffer.clear();
        }
    }
    context.update(&buffer);
    Bytes::copy_from_slice(context.finish().as_ref())
}
