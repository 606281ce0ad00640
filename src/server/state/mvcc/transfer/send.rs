//! The sending side of a transfer.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use bytes::Bytes;
use kvorum_storage::compression::compress;
use kvorum_storage::segments::Extent;
use prost::Message;

use super::message::{
    Blocks, Excerpt, Offer, Part, Proof, Proofs, Records, Stamps, Want, WantedBlock, invalid,
};
use crate::mvcc::block::{COMPRESSED_BYTES_MIN, ValueRef};
use crate::mvcc::block_list::{BlockList, Listed, Span, digest};
use crate::mvcc::record::fields;
use crate::mvcc::repair::list_values;

/// A message has the records of at most this many blocks, however well they compress.
const EXCERPTS_MAX: usize = 32;

/// Produces the messages for one receiver.
pub struct Sender {
    blocks: BlockList,
    jobs: VecDeque<Job>,
}

enum Job {
    Send(Box<Part>),
    Prove(Span),
    /// Copies a segment from `offset` to the end of the last of these blocks.
    Copy {
        offset: u64,
        wanted: VecDeque<(Extent, Listed)>,
    },
    /// Picks the records in a span of a block.
    Pick(Listed, Span),
}

/// What the receiver lacks of one segment.
#[derive(Default)]
struct Lacking {
    blocks: Vec<(Extent, Listed)>,
    /// The plain size of their live records.
    live_bytes: u64,
    /// The plain size of the blocks that the receiver has, whole or in part.
    held_bytes: u64,
}

impl Lacking {
    /// Returns whether to copy the file. It must be mostly wanted, and not too large for the receiver to reclaim.
    fn is_worth_a_copy(&self, segment_bytes: u64) -> bool {
        self.blocks.first().is_some_and(|(extent, _)| {
            !extent.is_segment_damaged()
                && 8 * self.held_bytes <= self.live_bytes
                && 3 * self.live_bytes >= extent.segment_plain_bytes()
                && extent.segment_bytes() / 2 <= segment_bytes
        })
    }
}

impl Sender {
    /// Completes the offer and makes it the first message. The blocks are in order of revision.
    pub fn new(offer: Offer, blocks: BlockList) -> Self {
        let last = blocks.0.iter().rev().find_map(|listed| listed.live_heads().last());
        let offer =
            Offer { digest: blocks.digest(), last: Stamps::new(last.map(|head| head.stamp)), ..offer };
        Self { blocks, jobs: [Job::Send(Box::new(Part::Offer(offer)))].into() }
    }

    /// Returns a sender of only the data of these blocks.
    pub(super) fn of_data(blocks: BlockList, segment_bytes: u64) -> Self {
        Self { jobs: plan(&blocks, &[], segment_bytes), blocks }
    }

    /// Takes the receiver's next request.
    pub fn accept(&mut self, part: Part) -> io::Result<()> {
        match part {
            Part::Probe(spans) => self.jobs.extend(spans.spans().into_iter().map(Job::Prove)),
            Part::Want(Want { except, segment_bytes }) => {
                self.jobs = plan(&self.blocks, &except.spans(), segment_bytes);
                self.jobs.push_back(Job::Send(Box::new(Part::End(()))));
            }
            _ => return Err(invalid("expected a request")),
        }
        Ok(())
    }

    /// Returns whether the next message must come from the receiver.
    pub fn is_idle(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Returns the next message, of about `bytes_max`. If a read fails, the next call continues behind it.
    pub fn next_part(&mut self, bytes_max: usize) -> io::Result<Part> {
        Ok(match self.jobs.pop_front().ok_or_else(|| invalid("nothing to send"))? {
            Job::Send(part) => *part,
            Job::Copy { offset, wanted } => Part::Blocks(self.copy(offset, wanted, bytes_max)?),
            Job::Prove(span) => {
                let (mut proofs, mut bytes) = (vec![self.prove(span)], 0);
                while bytes < bytes_max
                    && let Some(Job::Prove(span)) = self.jobs.front()
                {
                    let proof = self.prove(*span);
                    bytes += proof.encoded_len();
                    proofs.push(proof);
                    self.jobs.pop_front();
                }
                Part::Proofs(Proofs { proofs })
            }
            Job::Pick(listed, span) => {
                let mut records = Records { excerpts: vec![pick(&listed, span)?] };
                let mut bytes = records.encoded_len();
                while bytes < bytes_max
                    && records.excerpts.len() < EXCERPTS_MAX
                    && let Some(Job::Pick(listed, span)) = self.jobs.front()
                    && let Ok(excerpt) = pick(listed, *span)
                {
                    bytes += excerpt.encoded_len();
                    records.excerpts.push(excerpt);
                    self.jobs.pop_front();
                }
                Part::Records(records)
            }
        })
    }

    fn prove(&self, span: Span) -> Proof {
        let blocks = &self.blocks.0[self.blocks.0.partition_point(|listed| listed.span.last < span.first)..];
        let blocks = blocks.iter().take_while(|listed| listed.span.first <= span.last);
        let heads: Vec<_> =
            blocks.flat_map(Listed::live_heads).filter(|head| span.contains(head.stamp)).collect();
        Proof { records: Stamps::new(heads.iter().map(|head| head.stamp)), digest: digest(heads.into_iter()) }
    }

    fn copy(
        &mut self,
        offset: u64,
        mut rest: VecDeque<(Extent, Listed)>,
        bytes_max: usize,
    ) -> io::Result<Blocks> {
        let (last, _) = rest.back().expect("a copy has a wanted block");
        let segment = last.segment_id();
        let data = match last.read_blocks(offset..last.end(), bytes_max, list_values) {
            Ok(data) => data,
            Err(error) => {
                rest.into_iter().rev().for_each(|(_, listed)| self.jobs.push_front(pick_all(listed)));
                return Err(error);
            }
        };
        let end = offset + data.len() as u64;
        let sent = rest.drain(..rest.partition_point(|(extent, _)| extent.offset() < end));
        let wanted = sent
            .map(|(extent, listed)| WantedBlock { offset: extent.offset(), dead: listed.dead.to_vec() })
            .collect();
        if !rest.is_empty() {
            self.jobs.push_front(Job::Copy { offset: end, wanted: rest });
        }
        Ok(Blocks { segment, offset, data, wanted })
    }
}

fn pick_all(listed: Listed) -> Job {
    let span = listed.span;
    Job::Pick(listed, span)
}

/// Decides how each live record outside the `held` spans travels.
fn plan(blocks: &BlockList, held: &[Span], segment_bytes: u64) -> VecDeque<Job> {
    let (mut segments, mut picks) = (BTreeMap::<u64, Lacking>::new(), Vec::new());
    for listed in &blocks.0 {
        let held = &held[held.partition_point(|span| span.last < listed.span.first)..];
        let held = &held[..held.partition_point(|span| span.first <= listed.span.last)];
        if let Some(extent) = listed.block.extent() {
            let lacking = segments.entry(extent.segment_id()).or_default();
            if held.is_empty() {
                let live_bytes: usize =
                    listed.live_heads().map(|head| head.len + ValueRef::of(&head).range().len()).sum();
                lacking.live_bytes += live_bytes as u64;
                lacking.blocks.extend((live_bytes > 0).then(|| (extent, listed.clone())));
                continue;
            }
            lacking.held_bytes += extent.plain_bytes();
        }
        picks.extend(gaps(listed, held).map(|span| Job::Pick(listed.clone(), span)));
    }
    let mut jobs = VecDeque::new();
    for mut lacking in segments.into_values() {
        if lacking.is_worth_a_copy(segment_bytes) {
            lacking.blocks.sort_by_key(|(extent, _)| extent.offset());
            jobs.push_back(Job::Copy { offset: 0, wanted: lacking.blocks.into() });
        } else {
            picks.extend(lacking.blocks.into_iter().map(|(_, listed)| pick_all(listed)));
        }
    }
    // A copy seals the receiver's active segment, so all picks come last.
    jobs.extend(picks);
    jobs
}

/// Returns the spans of a block's live records before, between and after the `held` ones.
fn gaps(listed: &Listed, held: &[Span]) -> impl Iterator<Item = Span> {
    let mut gaps = BTreeMap::<usize, Span>::new();
    for stamp in listed.live_heads().map(|head| head.stamp) {
        let next = held.partition_point(|span| span.last < stamp);
        if !held.get(next).is_some_and(|span| span.contains(stamp)) {
            gaps.entry(next).or_insert(Span { first: stamp, last: stamp }).last = stamp;
        }
    }
    gaps.into_values()
}

fn pick(listed: &Listed, span: Span) -> io::Result<Excerpt> {
    let (stored, mut heads, mut values) = (listed.block.read_all()?, Vec::new(), Vec::new());
    for head in listed.live_heads().filter(|head| span.contains(head.stamp)) {
        let reference = ValueRef::of(&head);
        head.encode_with_value(fields(&head).value, &mut heads);
        values.push(match stored.frame(reference) {
            Some(frame) => Bytes::copy_from_slice(frame),
            None => {
                let value = stored.get(reference)?;
                let frame = (value.len() >= COMPRESSED_BYTES_MIN).then(|| compress(&value, &[])).flatten();
                frame.map_or(value, |frame| Bytes::copy_from_slice(&frame))
            }
        });
    }
    Ok(Excerpt { heads: heads.into(), values })
}
