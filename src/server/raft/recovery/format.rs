//! Detects stored data that a later release wrote.

use std::io;
use std::ops::Range;
use std::path::Path;

use kvorum_state::apply::Checkpoint;
use kvorum_storage::wal::{self, Look};
use kvorum_storage::{Checkpoints, UnsupportedVersion};

use super::files::RaftFiles;
use crate::codec;
use crate::log::checkpoint;
use crate::types::Payload;

/// Entries are checked in batches of about this size.
const BATCH_BYTES: usize = 1 << 20;

/// Reads a stopped member's WAL and newest checkpoint, and returns the first thing that only a later release can
/// read. Ignores corruption and changes nothing.
pub fn find_newer_format(wal: &Path, snap: &Path) -> Option<UnsupportedVersion> {
    RaftFiles::read_only(wal, snap).find_newer_format()
}

impl RaftFiles {
    /// See [`find_newer_format`].
    pub fn find_newer_format(&self) -> Option<UnsupportedVersion> {
        let newer = |result: io::Result<()>| UnsupportedVersion::find(&result.err()?).cloned();
        newer(check_checkpoint(&self.checkpoints())).or_else(|| newer(check_wal(self)))
    }
}

fn check_checkpoint(checkpoints: &Checkpoints) -> io::Result<()> {
    let Some(file) = checkpoints.newest_passing(|_| Ok(()))? else { return Ok(()) };
    checkpoint::meta(&file)?;
    Checkpoint::read_feature_level(&mut checkpoints.read(&file)?)?;
    Ok(())
}

fn check_wal(files: &RaftFiles) -> io::Result<()> {
    let pieces = Look::pieces(&*files.fs, &files.wal)?;
    pieces.iter().try_for_each(|piece| {
        check_entries(piece.recovered.first.unwrap_or(0), |range, bytes| piece.read(range, bytes))
    })
}

/// Decodes every entry from index `next` on.
pub(crate) fn check_entries(
    mut next: u64,
    read: impl Fn(Range<u64>, usize) -> io::Result<Vec<wal::Entry>>,
) -> io::Result<()> {
    loop {
        let entries = read(next..u64::MAX, BATCH_BYTES)?;
        let Some(last) = entries.last() else { return Ok(()) };
        next = last.index + 1;
        for entry in entries {
            if let Payload::Normal(proposal) = codec::payload(entry.payload)? {
                codec::decode_envelope(&proposal)?;
            }
        }
    }
}
