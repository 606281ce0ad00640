//! The list of blocks that make up the revision log, as a checkpoint stores it in protobuf.

use std::{io, thread};

use bytes::Bytes;
use kvorum_storage::segments::{Extent, Segments};
use prost::Message;

/// Each block takes a read that depends on the one before it, so one thread would mostly wait for the disk.
const READERS_MAX: u64 = 16;
/// About 250 MB of values. Below twice this, the caller's thread does the reading.
const BLOCKS_PER_READER_MIN: u64 = if cfg!(test) { 20 } else { 2000 };

/// The heads and locations of a run's blocks.
pub(super) type Blocks = Vec<(Bytes, Extent)>;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Manifest {
    /// In order of revision.
    #[prost(message, repeated, tag = "1")]
    pub(super) runs: Vec<Run>,
}

/// Adjacent blocks of one segment. Only the first has dead records.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Run {
    #[prost(fixed64, tag = "1")]
    pub(super) segment: u64,
    #[prost(uint64, tag = "2")]
    pub(super) offset: u64,
    #[prost(uint64, tag = "3")]
    pub(super) blocks: u64,
    /// The offsets of the dead heads, each as the difference from the one before.
    #[prost(uint32, repeated, tag = "4")]
    dead: Vec<u32>,
}

impl Manifest {
    /// Reads the blocks of each run.
    pub(super) fn read_heads(&self, segments: &Segments) -> io::Result<Vec<Blocks>> {
        let read =
            |runs: &[Run]| runs.iter().map(|run| run.read_heads(segments)).collect::<io::Result<Vec<_>>>();
        let total = self.runs.iter().map(|run| run.blocks).fold(0, u64::saturating_add);
        if total < 2 * BLOCKS_PER_READER_MIN {
            return read(&self.runs);
        }
        thread::scope(|scope| {
            let start =
                |runs| thread::Builder::new().name("load".into()).spawn_scoped(scope, move || read(runs));
            let share = BLOCKS_PER_READER_MIN.max(total.div_ceil(READERS_MAX));
            let readers = self.split(share).map(start).collect::<io::Result<Vec<_>>>()?;
            let mut blocks = Vec::with_capacity(self.runs.len());
            for reader in readers {
                blocks.extend(reader.join().map_err(|_| io::Error::other("a segment reader panicked"))??);
            }
            Ok(blocks)
        })
    }

    /// Splits the runs into groups. Each but the last has at least `blocks_min` blocks.
    fn split(&self, blocks_min: u64) -> impl Iterator<Item = &[Run]> {
        let mut blocks = 0_u64;
        self.runs.split_inclusive(move |run| {
            blocks = blocks.saturating_add(run.blocks);
            let is_full = blocks >= blocks_min;
            if is_full {
                blocks = 0;
            }
            is_full
        })
    }

    pub(super) fn push(&mut self, previous: Option<&Extent>, extent: &Extent, dead: &[u32]) {
        let (segment, offset) = (extent.segment_id(), extent.offset());
        let is_adjacent =
            previous.is_some_and(|previous| (previous.segment_id(), previous.end()) == (segment, offset));
        match self.runs.last_mut() {
            Some(run) if is_adjacent && dead.is_empty() => run.blocks += 1,
            _ => {
                let dead =
                    dead.iter().scan(0, |last, next| Some(next - std::mem::replace(last, *next))).collect();
                self.runs.push(Run { segment, offset, blocks: 1, dead });
            }
        }
    }
}

impl Run {
    fn read_heads(&self, segments: &Segments) -> io::Result<Blocks> {
        let mut offset = self.offset;
        let next = |_| segments.read_heads(self.segment, offset).inspect(|(_, extent)| offset = extent.end());
        (0..self.blocks).map(next).collect()
    }

    pub(super) fn dead_offsets(&self) -> Vec<u32> {
        let add = |offset: &mut u32, delta: &u32| {
            *offset = offset.saturating_add(*delta);
            Some(*offset)
        };
        self.dead.iter().scan(0, add).collect()
    }
}
