//! Checks the segments of a stopped member without changing them.

use std::io;

use kvorum_storage::Checkpoints;
use kvorum_storage::checkpoint::CheckpointFile;

use super::pins::Pin;
use crate::apply::{Applier, Checkpoint, Restored};
use crate::import::BuildId;
use crate::levels::REPAIR_FEATURE_LEVEL;
use crate::mvcc::BlockList;

/// Reads every value that a checkpoint refers to. Corruption is `InvalidData`.
pub fn verify(checkpoints: &Checkpoints, file: &CheckpointFile) -> io::Result<()> {
    if !Checkpoint::has_manifest(&mut checkpoints.read(file)?)? {
        return Ok(());
    }
    let segments = checkpoints.open_segments(None)?;
    let mut restored = Restored::read_to_end(&mut checkpoints.read(file)?, Some(&segments))?;
    restored.checkpoint().visit_records(&mut |_| Ok(()))
}

/// Loads a checkpoint for a trial run of the log. Applied entries change only the copy in memory.
pub fn load_copy(checkpoints: &Checkpoints, file: &CheckpointFile) -> io::Result<Applier> {
    let has_manifest = Checkpoint::has_manifest(&mut checkpoints.read(file)?)?;
    let segments = has_manifest.then(|| checkpoints.open_segments(None)).transpose()?;
    let mut applier = Applier::new();
    applier.install(Restored::read_to_end(&mut checkpoints.read(file)?, segments.as_ref())?);
    Ok(applier)
}

/// Loads the files of a build for such a trial run. Returns `None` unless the member has all of them.
pub fn load_build(checkpoints: &Checkpoints, build: &BuildId) -> io::Result<Option<BlockList>> {
    let pin = Pin::read(checkpoints, &checkpoints.open_segments(None)?, build.id, |_| true);
    Ok(pin.filter(|pin| pin.digest == build.digest).map(|pin| pin.blocks))
}

/// Returns the newest checkpoint whose file and values are intact.
pub fn newest_intact(checkpoints: &Checkpoints) -> io::Result<Option<CheckpointFile>> {
    checkpoints.newest_passing(|file| verify(checkpoints, file))
}

/// Returns the newest checkpoint from which a member can serve the keys whose values are intact.
pub fn newest_servable(checkpoints: &Checkpoints) -> io::Result<Option<CheckpointFile>> {
    checkpoints.newest_passing(|file| match load_copy(checkpoints, file)?.state().feature_level() {
        level if level >= REPAIR_FEATURE_LEVEL => Ok(()),
        _ => verify(checkpoints, file),
    })
}

/// Like [`verify`], but passes a member that tolerates damaged values and has no peer from which to fetch a state.
pub(super) fn verify_at_start(checkpoints: &Checkpoints, file: &CheckpointFile) -> io::Result<()> {
    let front = Restored::read_front(&mut checkpoints.read(file)?)?;
    if front.feature_level() >= REPAIR_FEATURE_LEVEL && front.has_one_member() {
        Ok(())
    } else {
        verify(checkpoints, file)
    }
}
