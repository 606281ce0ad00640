//! The list of blocks that make up the revision log, as a checkpoint stores it in protobuf.

use std::collections::BTreeMap;
use std::{io, thread};

use bytes::Bytes;
use kvorum_storage::segments::{Extent, Segments};
use prost::Message;

/// Without a heads file, each read depends on the one before it, so one thread would mostly wait for the disk.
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
        let mut blocks = vec![Blocks::new(); self.runs.len()];
        let mut groups = self.by_segment(&mut blocks);
        let read =
            |groups: &mut [Group<'_>]| groups.iter_mut().try_for_each(|group| read_group(segments, group));
        let total = self.runs.iter().map(|run| run.blocks).fold(0, u64::saturating_add);
        match (total / BLOCKS_PER_READER_MIN).min(READERS_MAX) as usize {
            0 | 1 => read(&mut groups)?,
            count => thread::scope(|scope| {
                let share = groups.len().div_ceil(count);
                let start = |groups| {
                    thread::Builder::new().name("load".into()).spawn_scoped(scope, move || read(groups))
                };
                let readers = groups.chunks_mut(share).map(start).collect::<io::Result<Vec<_>>>()?;
                readers.into_iter().try_for_each(|reader| {
                    reader.join().map_err(|_| io::Error::other("a segment reader panicked"))?
                })
            })?,
        }
        Ok(blocks)
    }

    /// Returns the blocks of each segment up to its first damage.
    pub(super) fn read_intact_heads(&self, segments: &Segments) -> Blocks {
        let mut blocks = vec![Blocks::new(); self.runs.len()];
        for mut group in self.by_segment(&mut blocks) {
            let _ = read_group(segments, &mut group);
        }
        blocks.into_iter().flatten().collect()
    }

    fn by_segment<'a>(&'a self, blocks: &'a mut [Blocks]) -> Vec<Group<'a>> {
        let mut groups = BTreeMap::<u64, Group<'a>>::new();
        for (run, blocks) in self.runs.iter().zip(blocks) {
            groups.entry(run.segment).or_default().push((run, blocks));
        }
        groups.into_values().collect()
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

/// The runs of one segment, each with the list that receives its blocks.
type Group<'a> = Vec<(&'a Run, &'a mut Blocks)>;

fn read_group(segments: &Segments, group: &mut Group<'_>) -> io::Result<()> {
    let mut reader = segments.head_reader(group[0].0.segment)?;
    group.sort_by_key(|(run, _)| run.offset);
    for (run, blocks) in group {
        for _ in 0..run.blocks {
            blocks.push(reader.read(blocks.last().map_or(run.offset, |(_, extent)| extent.end()))?);
        }
    }
    Ok(())
}

impl Run {
    pub(super) fn dead_offsets(&self) -> Vec<u32> {
        let add = |offset: &mut u32, delta: &u32| {
            *offset = offset.saturating_add(*delta);
            Some(*offset)
        };
        self.dead.iter().scan(0, add).collect()
    }
}
