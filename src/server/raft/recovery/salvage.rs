//! What is left of a damaged disk to begin a cluster anew from: the newest checkpoint that is whole, or the first
//! entry, and the part of the log that goes on from it without a gap. Damage in a part of the log that a checkpoint
//! holds as well costs nothing.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_core::recovery;
use kvorum_state::engine;
use kvorum_storage::Checkpoints;
use kvorum_storage::fs::{self, Fs};
use kvorum_storage::wal::{Look, Record, Recovered, Wal};

use crate::codec;
use crate::codec::bad;
use crate::log::checkpoint;
use crate::recovery::position::Disk;
use crate::types;
use crate::types::{LogId, SnapshotMeta};

/// Entries are written anew in pieces of about this size.
const PIECE_BYTES: usize = 1 << 20;

pub(crate) struct Left {
    checkpoint: Option<SnapshotMeta>,
    /// Holds no entry where none goes on from the checkpoint.
    log: Look,
}

impl Left {
    /// As [`Left::on`], with the newest checkpoint that is whole.
    pub(crate) fn at(wal: &Path, snap: &Path) -> io::Result<Option<Left>> {
        let file = engine::newest_intact(&Checkpoints::read_only(snap))?;
        Left::on(&fs::Disk::default(), wal, file.as_ref().map(checkpoint::meta).transpose()?)
    }

    /// Reads it; nothing on the disk changes. `None` when nothing goes on from a checkpoint or from the first entry.
    pub(crate) fn on(fs: &dyn Fs, wal: &Path, checkpoint: Option<SnapshotMeta>) -> io::Result<Option<Left>> {
        let held = checkpoint.as_ref().and_then(|checkpoint| checkpoint.last_log_id);
        let pieces = Look::pieces(fs, wal)?;
        let longest = pieces.into_iter().filter(|piece| goes_on_from(piece, held)).max_by_key(last);
        Ok(longest.map(|log| Left { checkpoint, log }))
    }

    pub(crate) fn disk(&self) -> io::Result<Disk> {
        let mut disk = Disk::with(self.checkpoint.clone());
        disk.read(&self.log)?;
        Ok(disk)
    }

    /// A log of its own: where the checkpoint stands, and what comes after it.
    fn records(&self) -> impl Iterator<Item = io::Result<Vec<Record>>> {
        let held = self.checkpoint.as_ref().and_then(|checkpoint| checkpoint.last_log_id);
        let purged =
            held.map(|held| Record::Purged { through: held.index, position: codec::position_bytes(&held) });
        let mut next = next(held);
        let entries = std::iter::from_fn(move || {
            let read = self.log.read(next..u64::MAX, PIECE_BYTES);
            let read = read.map(|entries| entries.into_iter().map(Record::Entry).collect::<Vec<_>>());
            next += read.as_ref().map_or(0, Vec::len) as u64;
            Some(read).filter(|read| !matches!(read, Ok(entries) if entries.is_empty()))
        });
        purged.map(|purged| Ok(vec![purged])).into_iter().chain(entries)
    }
}

/// Makes a whole log of what can be read where the log is damaged, or begins behind the checkpoint. Doing it again
/// after a crash ends the same.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] when what can be read does not reach the entry `last`; nothing has changed then.
pub(crate) fn mend(
    fs: &Arc<dyn Fs>,
    wal: &Path,
    checkpoint: Option<&SnapshotMeta>,
    last: recovery::LogId,
) -> io::Result<()> {
    let log = Look::on(&**fs, wal)?;
    let held = checkpoint.and_then(|checkpoint| checkpoint.last_log_id);
    let is_whole = log.damage.is_none() && !has_gap(&log.recovered, held);
    let damage = log.damage.as_ref().map(|damage| format!("{damage}; ")).unwrap_or_default();
    let checkpoint = checkpoint.cloned();
    let left = match is_whole {
        true => Some(Left { checkpoint, log }),
        false => Left::on(&**fs, wal, checkpoint)?,
    };
    let left = left.ok_or_else(|| bad(format!("{damage}{NOTHING_LEFT}")))?;
    let reached = left.disk()?.position();
    if !reached.holds(last) {
        let end = reached.last();
        return Err(bad(format!("{damage}the log can be read up to entry {end} only, not to {last}")));
    }
    if is_whole { Ok(()) } else { Wal::replace(Arc::clone(fs), wal, left.records()) }
}

/// Said of a damaged disk that nothing can begin from.
pub(crate) const NOTHING_LEFT: &str =
    "the readable part of the WAL starts neither at an intact checkpoint nor at the first entry";

/// Said of a log that [`has_gap`].
pub(crate) const NO_CHECKPOINT: &str = "the checkpoint that precedes the WAL is missing";

/// Whether entries are missing between the checkpoint and the log, which a log alone cannot tell.
pub(crate) fn has_gap(log: &Recovered, checkpoint: Option<LogId>) -> bool {
    log.purged.as_ref().is_some_and(|(through, _)| *through >= next(checkpoint))
}

/// Index of the entry behind this one.
fn next(held: Option<LogId>) -> u64 {
    types::client_index(held)
}

/// Whether log and checkpoint together have no gap. A log that has another entry where the checkpoint ends is none
/// that led there.
fn goes_on_from(log: &Look, held: Option<LogId>) -> bool {
    let Some((first, last)) = log.recovered.first.zip(log.recovered.last) else { return held.is_some() };
    let terms = log.terms();
    let is_same = |held: LogId| {
        let term = terms.iter().rev().find(|(_, index)| *index <= held.index).map(|(term, _)| *term);
        term.is_none_or(|term| term == held.leader_id.term.0)
    };
    first <= next(held) && next(held) <= last + 1 && held.is_none_or(is_same)
}

fn last(log: &Look) -> Option<(u64, u64)> {
    log.recovered.last_term.zip(log.recovered.last)
}
