//! The receiving side of a transfer: decides which blocks to reuse, and stores the others.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use kvorum_storage::compression::decompress;
use kvorum_storage::segments::{SegmentCopy, Segments};

use super::message::{Blocks, Excerpt, Offer, Part, Proof, Stamps, Want, invalid};
use super::send::Sender;
use crate::mvcc::block::{Block, BlockBuilder, ValueRef};
use crate::mvcc::block_list::{BlockList, Listed, digest};
use crate::mvcc::record::{parse_all, records};
use crate::mvcc::repair::list_values;
use crate::mvcc::revision::Stamp;

/// The blocks that the receiver could reuse, in order of preference.
#[derive(Default)]
pub(crate) struct Candidates {
    /// Of its own checkpoint.
    pub(crate) own: BlockList,
    /// From earlier transfers.
    pub(crate) pinned: BlockList,
    /// In another directory, from which they must be copied.
    pub(crate) seed: BlockList,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Own,
    Pinned,
    Seed,
}

/// The blocks of the offered state that the receiver has so far.
pub(crate) struct Inbox {
    segments: Arc<Segments>,
    unproven: VecDeque<(Listed, Source)>,
    /// By their first record. They never overlap.
    held: BTreeMap<Stamp, (Listed, Source)>,
    copy: Option<SegmentCopy>,
}

impl Inbox {
    pub(crate) fn new(
        segments: Arc<Segments>,
        offer: &Offer,
        Candidates { own, pinned, seed }: Candidates,
    ) -> Self {
        let (last, mut unproven) = (offer.last.iter().next(), VecDeque::new());
        for (blocks, source) in [(own, Source::Own), (pinned, Source::Pinned), (seed, Source::Seed)] {
            // The log cannot continue behind a record from its future. A seed is verified as it is copied.
            let is_usable = |listed: &Listed| {
                Some(listed.span.last) <= last
                    && listed
                        .block
                        .extent()
                        .is_some_and(|extent| source == Source::Seed || !extent.is_segment_damaged())
            };
            unproven.extend(blocks.0.into_iter().filter(is_usable).map(|listed| (listed, source)));
        }
        Self { segments, unproven, held: BTreeMap::new(), copy: None }
    }

    pub(crate) fn awaits_proofs(&self) -> bool {
        !self.unproven.is_empty()
    }

    pub(crate) fn probe(&self) -> Part {
        Part::Probe(Stamps::of_spans(self.unproven.iter().map(|(listed, _)| listed.span)))
    }

    /// Returns a sender of the seed's blocks that have matched. They count as held only when they have been stored.
    pub(crate) fn take_seed(&mut self) -> Sender {
        let blocks = self.held.extract_if(.., |_, (_, source)| *source == Source::Seed);
        Sender::of_data(
            BlockList(blocks.map(|(_, (listed, _))| listed).collect()),
            self.segments.segment_bytes(),
        )
    }

    pub(crate) fn want(&self) -> Part {
        let except = Stamps::of_spans(self.held.values().map(|(listed, _)| listed.span));
        Part::Want(Want { except, segment_bytes: self.segments.segment_bytes() })
    }

    /// Returns the stored size of the held blocks.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.held
            .values()
            .filter_map(|(listed, _)| listed.block.extent())
            .map(|extent| extent.end() - extent.offset())
            .sum()
    }

    /// Takes proofs or data.
    pub(crate) fn accept(&mut self, part: Part) -> io::Result<()> {
        match part {
            Part::Proofs(proofs) => proofs.proofs.iter().try_for_each(|proof| self.check(proof)),
            Part::Blocks(blocks) => self.store_blocks(blocks),
            Part::Records(records) => {
                records.excerpts.iter().try_for_each(|excerpt| self.store_excerpt(excerpt))
            }
            _ => Err(invalid("expected proofs or data")),
        }
    }

    fn check(&mut self, proof: &Proof) -> io::Result<()> {
        let (listed, source) = self.unproven.pop_front().ok_or_else(|| invalid("too many proofs"))?;
        let mut live = proof.records.iter().peekable();
        let dead = records(&listed.block.heads).filter(|(_, head)| live.next_if_eq(&head.stamp).is_none());
        let listed = Listed { dead: Arc::new(dead.map(|(offset, _)| offset as u32).collect()), ..listed };
        if listed.live_heads().next().is_some() && digest(listed.live_heads()) == proof.digest {
            self.hold(listed, source);
        }
        Ok(())
    }

    /// Returns false if the block overlaps one that is already held.
    fn hold(&mut self, listed: Listed, source: Source) -> bool {
        let before = self.held.range(..=listed.span.last).next_back();
        let is_free = before.is_none_or(|(_, (other, _))| other.span.last < listed.span.first);
        if is_free {
            self.held.insert(listed.span.first, (listed, source));
        }
        is_free
    }

    fn hold_new(&mut self, block: Block, dead: Vec<u32>) -> io::Result<()> {
        let listed =
            Listed::new(Arc::new(block), Arc::new(dead)).ok_or_else(|| invalid("malformed heads"))?;
        if self.hold(listed, Source::Pinned) { Ok(()) } else { Err(invalid("received a record twice")) }
    }

    fn store_blocks(&mut self, Blocks { segment, offset, data, wanted }: Blocks) -> io::Result<()> {
        if offset == 0 {
            self.sync()?;
            self.copy = Some(self.segments.start_copy(segment)?);
        }
        let copy = self.copy.as_mut().ok_or_else(|| invalid("the start of a segment is missing"))?;
        let mut wanted = wanted.into_iter().peekable();
        for (heads, extent) in self.segments.append_copy(copy, &data, list_values)? {
            if let Some(block) = wanted.next_if(|block| block.offset == extent.offset()) {
                self.hold_new(Block::on_disk(heads, extent), block.dead)?;
            }
        }
        Ok(())
    }

    fn store_excerpt(&mut self, excerpt: &Excerpt) -> io::Result<()> {
        let block = build(excerpt).ok_or_else(|| invalid("a received record does not match its checksum"))?;
        self.segments.check_space(block.len() as u64)?;
        block.store(&self.segments)?;
        self.hold_new(block, Vec::new())
    }

    /// Makes the held blocks durable.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.copy.iter_mut().try_for_each(|copy| self.segments.sync_copy(copy))?;
        self.segments.sync()
    }

    /// Returns the stored blocks that the receiver's checkpoint does not list.
    pub(crate) fn received(&self) -> BlockList {
        let received = self.held.values().filter(|(_, source)| *source == Source::Pinned);
        BlockList(received.map(|(listed, _)| listed.clone()).collect())
    }

    /// Returns all blocks in order, once they are durable and hold exactly the offered records.
    pub(crate) fn finish(&mut self, offer: &Offer) -> io::Result<BlockList> {
        self.sync()?;
        let stored = self.held.values().filter(|(_, source)| *source != Source::Seed);
        let blocks = BlockList(stored.map(|(listed, _)| listed.clone()).collect());
        if blocks.digest() == offer.digest {
            Ok(blocks)
        } else {
            Err(invalid("the records do not match the sender's digest"))
        }
    }
}

fn build(Excerpt { heads, values }: &Excerpt) -> Option<Block> {
    let mut builder = BlockBuilder::default();
    for ((_, head), stored) in parse_all(heads).ok()?.into_iter().zip(values) {
        let reference = ValueRef::parse(head.fields()?.value)?;
        let len = reference.range().len();
        let (value, frame) = match stored.len() == len {
            true => (stored.clone(), None),
            false => (decompress(stored, &[], len)?.into(), Some(&stored[..])),
        };
        if crc32c::crc32c(&value) != reference.checksum() {
            return None;
        }
        builder.push(&value, frame, |value, out| head.encode_with_value(value, out));
    }
    Some(builder.build(true))
}
