//! Finds the usable part of a damaged data directory: the newest intact checkpoint, or else the first entry, and the
//! log that follows it without a gap. Damage to entries that the checkpoint covers loses nothing.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_core::recovery;
use kvorum_state::engine;
use kvorum_storage::fs::Fs;
use kvorum_storage::wal::{Look, Record, Recovered, Wal};

use super::files::RaftFiles;
use super::position::StoredLog;
use crate::codec::{self, invalid_data};
use crate::log::checkpoint;
use crate::types::{self, LogId, SnapshotMeta};

/// Entries are rewritten in batches of about this size.
const BATCH_BYTES: usize = 1 << 20;

pub(crate) struct Salvage {
    checkpoint: Option<SnapshotMeta>,
    /// Has no entries if none follow the checkpoint.
    log: Look,
}

impl Salvage {
    /// Like [`Salvage::find_on`], with the newest intact checkpoint.
    pub(crate) fn find(files: &RaftFiles) -> io::Result<Option<Salvage>> {
        let file = engine::newest_intact(&files.checkpoints())?;
        Salvage::find_on(&*files.fs, &files.wal, file.as_ref().map(checkpoint::meta).transpose()?)
    }

    /// Returns `None` if no part of the log continues from the checkpoint or starts at the first entry. Changes
    /// nothing.
    pub(crate) fn find_on(
        fs: &dyn Fs,
        wal: &Path,
        checkpoint: Option<SnapshotMeta>,
    ) -> io::Result<Option<Salvage>> {
        let base = checkpoint.as_ref().and_then(|checkpoint| checkpoint.last_log_id);
        let pieces = Look::pieces(fs, wal)?;
        let longest = pieces.into_iter().filter(|piece| continues_from(piece, base)).max_by_key(last);
        Ok(longest.map(|log| Salvage { checkpoint, log }))
    }

    pub(crate) fn stored_log(&self) -> io::Result<StoredLog> {
        let mut stored = StoredLog::after(self.checkpoint.clone());
        stored.load(&self.log)?;
        Ok(stored)
    }

    /// Returns the records of a new WAL: the checkpoint's position, and the entries after it.
    fn records(&self) -> impl Iterator<Item = io::Result<Vec<Record>>> {
        let base = self.checkpoint.as_ref().and_then(|checkpoint| checkpoint.last_log_id);
        let purged =
            base.map(|base| Record::Purged { through: base.index, position: codec::position_bytes(&base) });
        let mut next = next(base);
        let entries = std::iter::from_fn(move || {
            let read = self.log.read(next..u64::MAX, BATCH_BYTES);
            let read = read.map(|entries| entries.into_iter().map(Record::Entry).collect::<Vec<_>>());
            next += read.as_ref().map_or(0, Vec::len) as u64;
            Some(read).filter(|read| !matches!(read, Ok(entries) if entries.is_empty()))
        });
        purged.map(|purged| Ok(vec![purged])).into_iter().chain(entries)
    }
}

/// Rewrites the WAL from its readable part if it is damaged or has a gap after the checkpoint. Repeating this after a
/// crash gives the same result.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the readable part does not reach the entry `last`. Nothing has changed in that
/// case.
pub(crate) fn repair(
    fs: &Arc<dyn Fs>,
    wal: &Path,
    checkpoint: Option<&SnapshotMeta>,
    last: recovery::LogId,
) -> io::Result<()> {
    let log = Look::on(&**fs, wal)?;
    let base = checkpoint.and_then(|checkpoint| checkpoint.last_log_id);
    let is_intact = log.damage.is_none() && !has_gap(&log.recovered, base);
    let damage = log.damage.as_ref().map(|damage| format!("{damage}; ")).unwrap_or_default();
    let checkpoint = checkpoint.cloned();
    let salvage = match is_intact {
        true => Some(Salvage { checkpoint, log }),
        false => Salvage::find_on(&**fs, wal, checkpoint)?,
    };
    let salvage = salvage.ok_or_else(|| invalid_data(format!("{damage}{NOTHING_LEFT}")))?;
    let reached = salvage.stored_log()?.position();
    if !reached.holds(last) {
        let end = reached.last();
        return Err(invalid_data(format!(
            "{damage}the log can be read up to entry {end} only, not to {last}"
        )));
    }
    if is_intact { Ok(()) } else { Wal::replace(Arc::clone(fs), wal, salvage.records()) }
}

/// The error for a damaged data directory that has no usable part.
pub(crate) const NOTHING_LEFT: &str =
    "the readable part of the WAL starts neither at an intact checkpoint nor at the first entry";

/// The error for a log that [`has_gap`].
pub(crate) const NO_CHECKPOINT: &str = "the checkpoint that precedes the WAL is missing";

/// Returns whether entries are missing between the checkpoint and the log. The log alone cannot show that.
pub(crate) fn has_gap(log: &Recovered, checkpoint: Option<LogId>) -> bool {
    log.purged.as_ref().is_some_and(|(through, _)| *through >= next(checkpoint))
}

/// Returns the index of the entry after `base`.
fn next(base: Option<LogId>) -> u64 {
    types::client_index(base)
}

/// Returns whether the log continues the checkpoint without a gap. A log with a different entry at the checkpoint's
/// index belongs to another history.
fn continues_from(log: &Look, base: Option<LogId>) -> bool {
    let Some((first, last)) = log.recovered.first.zip(log.recovered.last) else { return base.is_some() };
    let terms = log.terms();
    let is_same = |base: LogId| {
        let term = terms.iter().rev().find(|(_, index)| *index <= base.index).map(|(term, _)| *term);
        term.is_none_or(|term| term == base.leader_id.term.0)
    };
    first <= next(base) && next(base) <= last + 1 && base.is_none_or(is_same)
}

fn last(log: &Look) -> Option<(u64, u64)> {
    log.recovered.last_term.zip(log.recovered.last)
}
