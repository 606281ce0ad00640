//! Finds the usable part of a damaged data directory: the newest intact checkpoint, or else the first entry, and the
//! log that follows it without a gap. Damage to entries that the checkpoint covers loses nothing.
//!
//! If a checkpoint with damaged values reaches further, it is used instead. Those keys stay unreadable, and the log ends
//! before the first entry that compares or copies one of them.

use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_core::recovery;
use kvorum_core::types::LogIndex;
use kvorum_state::engine;
use kvorum_storage::UnsupportedVersion;
use kvorum_storage::checkpoint::CheckpointFile;
use kvorum_storage::fs::Fs;
use kvorum_storage::wal::{self, Look, Record, Recovered, Wal};

use super::files::RaftFiles;
use super::position::StoredLog;
use super::stopped::{StoppedLog, Undecidable};
use crate::codec::{self, invalid_data};
use crate::log::checkpoint;
use crate::types::{self, LogId, SnapshotMeta};

/// Entries are rewritten in batches of about this size.
const BATCH_BYTES: usize = 1 << 20;

pub(crate) struct Salvage {
    checkpoint: Option<SnapshotMeta>,
    /// Has no entries if none follow the checkpoint.
    log: Look,
    /// The first entry that a damaged value decides. It is dropped with all after it.
    undecidable: Option<LogIndex>,
}

impl Salvage {
    /// Returns the checkpoint from which the log reaches furthest, and that part of the data.
    pub(crate) fn find(files: &RaftFiles) -> io::Result<(Option<CheckpointFile>, Option<Salvage>)> {
        let checkpoints = files.checkpoints();
        let after = |file: &Option<CheckpointFile>| {
            Salvage::find_on(&*files.fs, &files.wal, file.as_ref().map(checkpoint::meta).transpose()?)
        };
        let (intact, servable) =
            (engine::newest_intact(&checkpoints)?, engine::newest_servable(&checkpoints)?);
        let best = after(&intact)?;
        if servable != intact
            && let Some(Salvage { checkpoint, log, .. }) = after(&servable)?
        {
            let end = LogIndex(log.recovered.last.map_or(0, |last| last + 1));
            let stopped = StoppedLog { checkpoints, checkpoint: servable, log };
            let undecidable =
                stopped.replay(end).err().map(io::Error::downcast::<Undecidable>).transpose()?;
            let damaged =
                Salvage { checkpoint, log: stopped.log, undecidable: undecidable.map(|entry| entry.0) };
            let reach = |salvage: &Salvage| salvage.stored_log().map(|log| log.position().last_index);
            if Some(reach(&damaged)?) > best.as_ref().map(reach).transpose()? {
                return Ok((stopped.checkpoint, Some(damaged)));
            }
        }
        Ok((intact, best))
    }

    /// Names the readable entries that a recovery drops, if there are any.
    pub(crate) fn describe_dropped(&self) -> Option<String> {
        let (first, last) = (self.undecidable?, self.log.recovered.last? + 1);
        Some(format!(
            "entry {first} compares or copies a damaged value, so a recovery drops entries {first} to {last}"
        ))
    }

    /// Returns `None` if no part of the log continues from the checkpoint or starts at the first entry. Changes
    /// nothing.
    pub(crate) fn find_on(
        fs: &dyn Fs,
        wal: &Path,
        checkpoint: Option<SnapshotMeta>,
    ) -> io::Result<Option<Salvage>> {
        let base = checkpoint.as_ref().and_then(|checkpoint| checkpoint.last_log_id);
        let pieces = Look::pieces(fs, wal).map_err(|source| match UnsupportedVersion::find(&source) {
            Some(_) => source,
            None => wal::Error::Io { folder: wal.to_owned(), source }.into(),
        })?;
        let longest = pieces.into_iter().filter(|piece| continues_from(piece, base)).max_by_key(last);
        Ok(longest.map(|log| Salvage { checkpoint, log, undecidable: None }))
    }

    pub(crate) fn stored_log(&self) -> io::Result<StoredLog> {
        let mut stored = StoredLog::after(self.checkpoint.clone());
        stored.load_before(&self.log, self.undecidable.map_or(u64::MAX, |index| index.0 - 1))?;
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
        true => Some(Salvage { checkpoint, log, undecidable: None }),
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

/// Fails if the log ends before an entry that it must have held. This needs no watermark, so it covers the directories of
/// earlier releases too.
pub(crate) fn check_end(log: &Recovered, checkpoint: &SnapshotMeta) -> io::Result<()> {
    let end = log.last.max(log.purged.as_ref().map(|(through, _)| *through)).map_or(0, |last| last + 1);
    let (saved, hint) = (
        next(checkpoint.last_log_id),
        log.committed.clone().map(|mut hint| codec::get_position(&mut hint)).transpose()?,
    );
    // A member with peers can apply an entry before it has synced it, or get it in a snapshot.
    let is_alone = checkpoint.last_membership.nodes().count() == 1;
    let committed = match next(hint) {
        hinted if hinted > end.max(saved) => hinted,
        // A restored member has no log before its first start, and a new one none before its first snapshot.
        _ if is_alone && log.last.is_some() && saved > end => saved,
        _ => return Ok(()),
    };
    Err(invalid_data(format!(
        "the WAL ends at entry {end}, but entry {committed} was committed; a WAL file is missing or cut"
    )))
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
