//! What the engine does only at low feature levels. Data of every release must open, and it reaches the latest level
//! through the log, so members of this release still run at all of them.
//!
//! - At level 0 there are no segments: values stay in memory and each checkpoint contains all of them. Migration is the
//!   first flush and save after the level is raised. The old checkpoint and the WAL stay authoritative until that save
//!   renames its file.
//! - Below level 3, a snapshot between members is one stream of all values.
//!
//! Both use the sections with records of `apply/checkpoint.rs`, which has the format of every level.
//!
//! Applying an entry also depends on the level, in six places. An old log must give the same state on every member, so
//! these checks can never go:
//!
//! | Source | Below level | Effect |
//! |---|---|---|
//! | `apply/applier.rs` | 2 | `AssignHistory` assigns no ID |
//! | `replicated/alarms.rs` | 3 | `SetShortage` raises no alarm |
//! | `standby/retention.rs` | 3 | A compaction does not wait for the way back |
//! | `replicated/incarnations.rs` | 4 | `Incarnate` records nothing |
//! | `replicated/state.rs` | 4 | The timeline records nothing |
//! | `standby/steps.rs` | That of the step | A staged step is refused |

use std::io::{self, ErrorKind, Read, Write};

use kvorum_core::feature::FeatureLevel;
use kvorum_storage::checkpoint::Position;
use kvorum_storage::checkpoint_stream;

use super::handle::{Engine, Received, Saved};
use crate::apply::{Checkpoint, Restored};

impl Engine {
    /// Writes a checkpoint of level 0.
    pub(super) fn write_with_values(
        &self,
        position: Position,
        meta: &[u8],
        state: &Checkpoint,
    ) -> io::Result<Saved> {
        self.checkpoints.make_room(state.space.bytes())?;
        let mut writer = self.checkpoints.create(position, meta)?;
        state.write_to(&mut writer)?;
        Ok(Saved { file: writer.finish()?, state: None })
    }

    /// Starts to use segments if the feature level allows it.
    ///
    /// # Errors
    /// `StorageFull` if the data does not fit beside the newest checkpoint. It then stays in memory.
    pub(super) fn migrate(&self) -> io::Result<()> {
        if self.uses_segments() || self.state.feature_level() == FeatureLevel::BASE {
            return Ok(());
        }
        let _saving = self.saving.lock();
        // An interrupted migration may have left segments.
        self.segments.remove_unused()?;
        let bytes = self.state.store().unwritten_bytes();
        if self.segments.check_space(bytes).is_err() {
            self.checkpoints.drop_older()?;
            self.segments.check_space(bytes)?;
        }
        self.state.store().start_using_segments();
        Ok(())
    }

    /// Streams a checkpoint with its values, for [`Engine::receive`] on another member. From feature level 3, members use
    /// a [`Sender`](super::Sender) instead.
    pub fn send(&self, saved: &Saved, out: &mut dyn Write) -> io::Result<()> {
        match &saved.state {
            Some(state) => checkpoint_stream::write(out, &saved.file.meta, |out| state.write_to(out)),
            None => io::copy(&mut self.checkpoints.read_raw(&saved.file)?, out).map(drop),
        }
    }

    /// Reads and validates a snapshot. The current state is not changed.
    pub fn receive(&self, from: &mut dyn Read) -> io::Result<Received> {
        self.free_space()?;
        let (meta, mut restored) =
            checkpoint_stream::read(from, |body| Ok(Restored::read(body, Some(&self.segments))?))?;
        if restored.has_manifest {
            return Err(io::Error::new(ErrorKind::InvalidData, "the received snapshot has no values"));
        }
        if restored.feature_level() == FeatureLevel::BASE {
            self.checkpoints.make_room(restored.checkpoint().space.bytes())?;
        }
        Ok(Received { meta, restored })
    }
}
