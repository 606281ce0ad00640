//! The list of blocks that make up the revision log, as a checkpoint stores it in protobuf.

use kvorum_storage::segments::Extent;
use prost::Message;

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
    pub(super) fn dead_offsets(&self) -> Vec<u32> {
        let add = |offset: &mut u32, delta: &u32| {
            *offset = offset.saturating_add(*delta);
            Some(*offset)
        };
        self.dead.iter().scan(0, add).collect()
    }
}
