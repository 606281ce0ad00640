//! Rebuilds the state of a stopped member by applying its log to its newest checkpoint in memory. It writes nothing.

use std::io;
use std::path::Path;

use kvorum_core::recovery::Position;
use kvorum_core::types::{LogIndex, Term};
use kvorum_state::apply::{Applier, Rejection};
use kvorum_state::engine;
use kvorum_storage::Checkpoints;
use kvorum_storage::checkpoint::CheckpointFile;
use kvorum_storage::wal::Look;

use super::files::RaftFiles;
use super::position::StoredLog;
use super::salvage;
use crate::codec;
use crate::log::checkpoint;
use crate::log::state_machine::members;
use crate::types::Payload;

const BATCH_ENTRIES: u64 = 1024;
const BATCH_BYTES: usize = 8 << 20;

/// Without its peers, such a member can never apply its log.
#[derive(Debug, thiserror::Error)]
#[error(
    "entry {0} adopts the files of a restore or migration, and this member lacks them; use another member, or repeat \
     the import into a new cluster"
)]
pub(super) struct MissingFiles(LogIndex);

impl MissingFiles {
    pub(super) fn caused(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Self>())
    }
}

/// An entry compares or copies a damaged value, so its outcome cannot be decided.
#[derive(Debug, thiserror::Error)]
#[error("cannot read a value for entry {0}")]
pub(super) struct Undecidable(pub LogIndex);

/// The newest checkpoint of a stopped member and the log that continues it.
pub struct StoppedLog {
    pub(super) checkpoints: Checkpoints,
    pub(super) checkpoint: Option<CheckpointFile>,
    pub(super) log: Look,
}

impl StoppedLog {
    /// Fails if the checkpoint or the log is damaged, or if entries are missing between them.
    pub fn open(wal: &Path, snap: &Path) -> io::Result<StoppedLog> {
        Self::open_on(&RaftFiles::read_only(wal, snap))
    }

    /// Like [`StoppedLog::open`], on any file system.
    pub fn open_on(files: &RaftFiles) -> io::Result<StoppedLog> {
        let checkpoints = files.checkpoints();
        let (checkpoint, log) = (checkpoints.latest()?, Look::on(&*files.fs, &files.wal)?);
        if let Some(damage) = &log.damage {
            return Err(codec::invalid_data(damage.to_string()));
        }
        let meta = checkpoint.as_ref().map(checkpoint::meta).transpose()?;
        salvage::check_end(&log.recovered, &meta.clone().unwrap_or_default())?;
        if salvage::has_gap(&log.recovered, meta.and_then(|meta| meta.last_log_id)) {
            return Err(codec::invalid_data(salvage::NO_CHECKPOINT.to_owned()));
        }
        Ok(StoppedLog { checkpoints, checkpoint, log })
    }

    pub fn position(&self) -> io::Result<Position> {
        let mut stored = StoredLog::after(self.checkpoint.as_ref().map(checkpoint::meta).transpose()?);
        stored.load(&self.log)?;
        Ok(stored.position())
    }

    /// Returns the state after the entry with the client index `last`, or that of a later checkpoint.
    pub fn replay(&self, last: LogIndex) -> io::Result<Applier> {
        let (mut applier, mut next) = match &self.checkpoint {
            Some(file) => (engine::load_copy(&self.checkpoints, file)?, file.position.index + 1),
            None => (Applier::new(), 0),
        };
        let (log, end) = (&self.log, last.0);
        while next < end {
            let entries = log.read(next..end.min(next + BATCH_ENTRIES), BATCH_BYTES)?;
            let last =
                entries.last().ok_or_else(|| codec::invalid_data(format!("entry {next} is missing")))?;
            next = last.index + 1;
            for entry in entries {
                let (index, term) = (LogIndex(entry.index + 1), Term(entry.term));
                match codec::payload(entry.payload)? {
                    Payload::Blank => applier.apply_blank(index, term),
                    Payload::Membership(membership) => {
                        applier.apply_membership(index, term, members(&membership))
                    }
                    Payload::Normal(proposal) => {
                        let envelope = codec::decode_envelope(&proposal)?;
                        if let Some(build) = applier.needed_build(&envelope.command) {
                            let files = engine::load_build(&self.checkpoints, &build)?;
                            applier.provide_files(files.ok_or_else(|| {
                                io::Error::new(io::ErrorKind::InvalidData, MissingFiles(index))
                            })?);
                        }
                        let applied = applier.apply(index, term, envelope, &|| false);
                        if matches!(applied.outcome, Err(Rejection::Storage)) {
                            return Err(io::Error::new(io::ErrorKind::InvalidData, Undecidable(index)));
                        }
                    }
                }
            }
        }
        Ok(applier)
    }
}

/// Returns the revision that a recovery would reach. That includes uncommitted entries, because a recovery keeps them.
pub(super) fn revision_after_last_entry(files: &RaftFiles) -> io::Result<i64> {
    let stopped = StoppedLog::open_on(files)?;
    let last = LogIndex(stopped.log.recovered.last.map_or(0, |last| last + 1));
    Ok(stopped.replay(last)?.state().store().revision().0)
}
