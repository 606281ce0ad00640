//! Opens a member's engine, and saves and installs its checkpoints.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::types::LogIndex;
use kvorum_storage::checkpoint::{CheckpointFile, Position};
use kvorum_storage::segments::Segments;
use kvorum_storage::{Checkpoints, UnsupportedVersion};
use parking_lot::Mutex;

use super::pins::{Pin, Pins, is_pending};
use super::verify::verify_at_start;
use crate::apply::{Applier, Checkpoint, RestoreError, Restored};
use crate::import::BuildId;
use crate::mvcc::BlockList;
use crate::mvcc::transfer::Origin;
use crate::replicated::State;

/// The checkpoints and segments of one member.
pub struct Engine {
    pub(super) checkpoints: Checkpoints,
    pub(super) segments: Arc<Segments>,
    pub(super) pins: Arc<Pins>,
    pub(super) state: State,
    /// Held while a checkpoint is written.
    pub(super) saving: Mutex<()>,
    latest: Mutex<Option<Arc<Saved>>>,
}

/// A durable checkpoint.
pub struct Saved {
    pub file: CheckpointFile,
    /// `None` if the file contains the values.
    pub(super) state: Option<Checkpoint>,
}

impl Saved {
    /// Returns about how many bytes [`Engine::send`] writes.
    pub fn size_bytes(&self) -> u64 {
        self.file.size_bytes + self.state.as_ref().map_or(0, |state| state.space.bytes())
    }
}

/// A validated snapshot from the leader that is not installed yet.
pub struct Received {
    pub meta: Vec<u8>,
    pub(super) restored: Restored,
}

impl Received {
    pub fn feature_level(&self) -> FeatureLevel {
        self.restored.feature_level()
    }
}

impl Engine {
    /// Restores the newest checkpoint into `applier`. Unused segments stay until [`Engine::reclaim`] runs, so a
    /// start that fails later leaves them for a recovery.
    pub fn open(
        checkpoints: Checkpoints,
        applier: &mut Applier,
        segment_bytes: Option<u64>,
    ) -> io::Result<Self> {
        let segments = Arc::new(checkpoints.open_segments(segment_bytes)?);
        let file = checkpoints.latest()?;
        checkpoints.sync()?;
        if segments.is_suspect()? {
            file.iter().try_for_each(|file| verify_at_start(&checkpoints, file))?;
            segments.set_suspect(false)?;
        }
        let (mut latest, mut uses_segments) = (None, false);
        if let Some(file) = file {
            let mut restored = Restored::read_to_end(&mut checkpoints.read(&file)?, Some(&segments))?;
            uses_segments = restored.feature_level() > FeatureLevel::BASE;
            latest =
                Some(Arc::new(Saved { file, state: restored.has_manifest.then(|| restored.checkpoint()) }));
            applier.install(restored);
        }
        let pins = Arc::new(Pins::open(&checkpoints, &segments, &applier.state())?);
        segments.mark_faults();
        let state = applier.state();
        state.store().attach(&segments);
        if uses_segments {
            state.store().start_using_segments();
        }
        Ok(Self { checkpoints, segments, pins, state, saving: Mutex::new(()), latest: latest.into() })
    }

    /// Returns the newest checkpoint. Does not block.
    pub fn latest(&self) -> Option<Arc<Saved>> {
        self.latest.lock().clone()
    }

    pub fn segments(&self) -> &Segments {
        &self.segments
    }

    /// Returns whether values go to segments. Does not block.
    pub fn uses_segments(&self) -> bool {
        self.state.store().uses_segments()
    }

    /// Moves about `bytes_max` of values from memory to the active segment. May be retried if the disk is full.
    pub fn flush(&self, bytes_max: u64) -> io::Result<()> {
        self.migrate()?;
        if self.uses_segments() { self.state.store().write_chunks(&self.segments, bytes_max) } else { Ok(()) }
    }

    /// Durably writes a checkpoint unless a later one exists, and returns the newest one. May be retried if the
    /// disk is full.
    pub fn save(&self, position: Position, meta: &[u8], state: Checkpoint) -> io::Result<Arc<Saved>> {
        self.migrate()?;
        let _saving = self.saving.lock();
        if let Some(later) = self.latest().filter(|latest| latest.file.position > position) {
            return Ok(later);
        }
        let saved = Arc::new(self.write(position, meta, state)?);
        let previous = self.latest.lock().replace(Arc::clone(&saved));
        if saved.state.is_some() && previous.is_some_and(|previous| previous.state.is_none()) {
            self.checkpoints.drop_older()?;
        }
        // Accounts for the chunks that the checkpoint has written.
        self.state.store().write_chunks(&self.segments, 0)?;
        Ok(saved)
    }

    fn write(&self, position: Position, meta: &[u8], state: Checkpoint) -> io::Result<Saved> {
        if state.feature_level() > FeatureLevel::BASE {
            let file = write_checkpoint(&self.checkpoints, &self.segments, position, meta, &state);
            // The file may already be in place, so its segments must outlive `state`.
            if let Err(error) = &file
                && !is_disk_full(error)
            {
                self.segments.record_fault(&format!("cannot write a checkpoint: {error}"));
            }
            return Ok(Saved { file: file?, state: Some(state) });
        }
        self.write_with_values(position, meta, &state)
    }

    pub(super) fn free_space(&self) -> io::Result<()> {
        let _saving = self.saving.lock();
        self.checkpoints.drop_older()?;
        self.segments.remove_unused()
    }

    /// Makes a snapshot durable, and then replaces the applier's state with it.
    pub fn install(
        &self,
        position: Position,
        mut received: Received,
        applier: &mut Applier,
    ) -> io::Result<()> {
        if received.feature_level() > FeatureLevel::BASE {
            self.state.store().start_using_segments();
        }
        self.save(position, &received.meta, received.restored.checkpoint())?;
        applier.install(received.restored);
        self.release_pins()?;
        self.state.store().write_chunks(&self.segments, 0)
    }
}

impl Engine {
    /// Does not block.
    pub fn has_pins(&self) -> bool {
        !self.pins.held.lock().is_empty()
    }

    /// Releases the pins that have served their purpose.
    pub fn release_pins(&self) -> io::Result<()> {
        let saved = self.latest().map_or(0, |saved| saved.file.position.index + 1);
        self.pins.release(|id, pin| !is_pending(&self.state, id, pin.index) && pin.adopted_at <= saved)
    }

    /// Syncs and pins the files that this member has built.
    pub fn pin_build(&self, id: u64, blocks: BlockList) -> io::Result<BuildId> {
        self.segments.seal()?;
        let (origin, digest) = (Origin { build: id, ..Origin::default() }, blocks.digest());
        self.pins.set(id, Pin { origin, index: id, digest: digest.clone(), blocks, adopted_at: 0 })?;
        Ok(BuildId { id, digest })
    }

    /// Returns the files for the entry at `index`, and keeps them until a checkpoint covers it. Does not block.
    pub fn claim_build(&self, build: &BuildId, index: LogIndex) -> Option<BlockList> {
        let mut held = self.pins.held.lock();
        let pin = held.get_mut(&build.id).filter(|pin| pin.digest == build.digest)?;
        pin.adopted_at = index.0;
        Some(pin.blocks.clone())
    }
}

/// Makes the state's values durable in `segments`, and then writes a checkpoint that refers to them.
pub fn write_checkpoint(
    checkpoints: &Checkpoints,
    segments: &Segments,
    position: Position,
    meta: &[u8],
    state: &Checkpoint,
) -> io::Result<CheckpointFile> {
    let manifest = state.space.store(segments)?;
    let mut writer = checkpoints.create(position, meta)?;
    state.write_with_manifest(&mut writer, &manifest)?;
    writer.finish()
}

/// Returns whether an operation failed only because the volume or its quota is full.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

impl From<RestoreError> for io::Error {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Read(error) => error,
            error if error.is_newer() => UnsupportedVersion(error.to_string()).into(),
            error => io::Error::new(ErrorKind::InvalidData, error),
        }
    }
}
