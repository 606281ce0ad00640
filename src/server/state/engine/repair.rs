//! Verifies a running member's segments and checkpoint, and repairs them.
//!
//! A damaged segment is repaired as a sparse one is reclaimed: its live records move to the active segment, a
//! checkpoint is saved, and the file is deleted. The values that cannot be read come from a peer. A damaged checkpoint
//! is saved again from memory. A member that cannot load its checkpoint has no such memory, so it takes a peer's state
//! ([`Replacement`]).

use std::io::{self, ErrorKind};
use std::sync::Arc;

use kvorum_core::membership::Member;
use kvorum_core::types::Revision;
use kvorum_storage::Checkpoints;
use kvorum_storage::checkpoint::Position;
use kvorum_storage::segments::{ScrubCursor, Segments};

use super::handle::{Engine, Received, is_disk_full, write_checkpoint};
use super::reclaim::take_steps;
use super::transfer::{Receiver, Seed};
use crate::apply::Checkpoint;
use crate::mvcc::transfer::{Candidates, Offer};
use crate::mvcc::{RecordId, Records, list_values};

/// A damaged segment that the store or the newest checkpoint still needs.
#[derive(Debug)]
pub struct DamagedSegment {
    pub id: u64,
    pub description: String,
    /// The numbers of its chunks. Their heads are in memory twice until a checkpoint is saved, so they come in groups.
    pub steps: Vec<Vec<u64>>,
}

impl Engine {
    /// Verifies the next part of the segments. See [`Segments::scrub`].
    pub fn scrub_segments(&self, cursor: &mut ScrubCursor, bytes_max: u64) -> Option<u64> {
        self.segments.scrub(cursor, bytes_max, list_values)
    }

    /// Verifies the newest checkpoint, and returns its size or its damage.
    pub fn scrub_checkpoint(&self) -> Result<u64, String> {
        let Some(saved) = self.latest() else { return Ok(0) };
        let Err(error) = self.checkpoints.scrub(&saved.file) else { return Ok(saved.file.size_bytes) };
        // Another checkpoint may have replaced the file while it was read.
        let _saving = self.saving.lock();
        match error.kind() {
            _ if self.latest().is_none_or(|latest| !Arc::ptr_eq(&latest, &saved)) => Ok(0),
            ErrorKind::InvalidData => Err(error.to_string()),
            ErrorKind::NotFound => {
                Err(format!("checkpoint {}: the file is missing", saved.file.path.display()))
            }
            // Such as too many open files, which says nothing about the data.
            _ => Ok(0),
        }
    }

    pub fn damaged_segments(&self) -> Vec<DamagedSegment> {
        let mut usage = self.state.store().segment_usage();
        let listed = self.latest().and_then(|latest| Some(latest.state.as_ref()?.space.segment_ids()));
        let needed = self.segments.damaged().into_iter().filter_map(|(id, description)| {
            let chunks = usage.remove(&id).unwrap_or_default().chunks;
            let (mut rest, mut steps) = (&chunks[..], Vec::new());
            while !rest.is_empty() {
                let step = take_steps(rest, 1, u64::MAX);
                rest = &rest[step.len()..];
                steps.push(step.iter().map(|chunk| chunk.number).collect());
            }
            let is_listed = listed.as_ref().is_some_and(|listed| listed.contains(&id));
            (is_listed || !steps.is_empty()).then_some(DamagedSegment { id, description, steps })
        });
        needed.collect()
    }

    /// Moves a chunk to the active segment, unless it has unreadable records that `fetched` lacks. Returns those.
    pub fn repair_chunk(&self, number: u64, fetched: &Records) -> io::Result<Vec<RecordId>> {
        self.state.store().repair_chunk(number, &self.segments, fetched)
    }

    /// Deletes what a repair has left behind. Call it after a checkpoint has been saved.
    pub fn remove_damaged(&self) -> io::Result<()> {
        // The active segment is never deleted.
        self.segments.seal()?;
        self.drop_older_checkpoints()?;
        self.segments.remove_unused()
    }

    /// Returns the revision of the newest checkpoint. A restart rebuilds later records from the WAL.
    pub fn saved_revision(&self) -> Revision {
        self.latest().and_then(|latest| Some(latest.state.as_ref()?.revision())).unwrap_or(Revision(0))
    }
}

/// Returns the member list in the first bytes of a damaged checkpoint file.
pub fn salvage_members(front: &[u8]) -> Option<Vec<Member>> {
    Checkpoint::salvage_members(front)
}

/// Replaces the newest checkpoint of a stopped member with a peer's state. The old files stay until the next start, so a
/// failure loses nothing that a recovery could use.
pub struct Replacement {
    checkpoints: Checkpoints,
    segments: Arc<Segments>,
}

impl Replacement {
    /// The intact part of the member's own files serves as a seed.
    pub fn begin(checkpoints: &Checkpoints, offer: Offer) -> io::Result<(Self, Receiver)> {
        let segments = Arc::new(checkpoints.open_segments(None)?);
        let seed = Seed(checkpoints.clone()).blocks(offer.origin).unwrap_or_default();
        let receiver = Receiver::new(&segments, None, offer, Candidates { seed, ..Candidates::default() })?;
        Ok((Self { checkpoints: checkpoints.clone(), segments }, receiver))
    }

    /// Writes the checkpoint, or deletes what a failed transfer has stored.
    pub fn finish(self, position: Position, received: io::Result<Received>) -> io::Result<()> {
        let Self { checkpoints, segments } = &self;
        let has_failed = received.is_err();
        let result = received.and_then(|Received { meta, mut restored }| {
            write_checkpoint(checkpoints, segments, position, &meta, &restored.checkpoint())
        });
        // After any other error the file may be in place.
        if has_failed || result.as_ref().is_err_and(is_disk_full) {
            segments.remove_created()?;
        }
        result?;
        checkpoints.drop_older()
    }
}
