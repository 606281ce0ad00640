//! Reports how far a member's log reaches, for a running member or a stopped one. Nothing here writes to the disk.

use std::io;

use bytes::Bytes;
use kvorum_core::recovery::{self, CHECKSUM_OK, Config, Position};
use kvorum_core::types::{LogIndex, MemberId, Term};
use kvorum_state::apply::State;
use kvorum_state::engine;
use kvorum_storage::wal::{self, Look, Wal};
use openraft::async_runtime::watch::WatchReceiver;

use super::files::RaftFiles;
use super::salvage::{self, Salvage};
use crate::codec;
use crate::log::{Raft, checkpoint};
use crate::node::status::Status;
use crate::types::{LogId, Membership, Payload, SnapshotMeta, StoredMembership, client_index};

/// The log is scanned backwards in batches of this many entries.
const SCAN_ENTRIES: u64 = 1024;

/// The checksum is reported as valid, because the log and the checkpoint were verified at startup.
pub(crate) fn of_running(
    raft: &Raft,
    status: Status,
    state: &State,
    wal: &Wal,
    applied_membership: &StoredMembership,
) -> Position {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched().clone();
    let applied = state.applied();
    let terms = terms(wal.terms());
    // Entries that have been purged from the log are in a checkpoint.
    let last_term = terms.last().map_or(term(metrics.snapshot), |first| first.term.0);
    let committed =
        metrics.cluster_committed.filter(|committed| client_index(Some(*committed)) > applied.0.0);
    let committed = committed.map_or((applied.0.0, applied.1.0), |id| (id.index + 1, id.leader_id.term.0));
    Position {
        leader: status.leader.map(|leader| leader.to_string()).unwrap_or_default(),
        term: status.term.0,
        last_term,
        last_index: status.last_log.0,
        committed_term: committed.1,
        committed: committed.0,
        applied_term: applied.1.0,
        applied: applied.0.0,
        checkpoint: client_index(metrics.snapshot),
        terms,
        config: config(&metrics.membership_config),
        applied_config: config(applied_membership),
        checksum: CHECKSUM_OK.to_owned(),
        ..Position::default()
    }
}

impl RaftFiles {
    /// Reads the position of a stopped member. The checksum field lists any damage. The position is then that of the data
    /// from which a new cluster could be forced, or else of the log before the damage.
    pub fn inspect(&self) -> Position {
        let wal = &self.wal;
        let mut problems = Vec::new();
        let mut stored = StoredLog::default();
        let checkpoints = self.checkpoints();
        let verified = |file| engine::verify(&checkpoints, &file).and_then(|()| checkpoint::meta(&file));
        match checkpoints.latest().and_then(|file| file.map(verified).transpose()) {
            Ok(checkpoint) => stored = StoredLog::after(checkpoint),
            Err(error) => problems.push(error.to_string()),
        }
        match Look::on(&*self.fs, wal) {
            Ok(log) => {
                problems.extend(log.damage.as_ref().map(wal::Error::to_string));
                if problems.is_empty() && salvage::has_gap(&log.recovered, stored.end_of_checkpoint()) {
                    problems.push(format!("{} in {}", salvage::NO_CHECKPOINT, wal.display()));
                }
                if problems.is_empty() {
                    let (last_log_id, last_membership) = stored.checkpoint.clone().unwrap_or_default();
                    let checked =
                        salvage::check_end(&log.recovered, &SnapshotMeta { last_log_id, last_membership });
                    problems.extend(checked.err().map(|error| error.to_string()));
                }
                if let Err(error) = stored.load(&log) {
                    problems.push(format!("log in {}: {error}", wal.display()));
                }
            }
            Err(error) => problems.push(error.to_string()),
        }
        if problems.is_empty() {
            let revision = super::stopped::revision_after_last_entry(self);
            if let Some(error) =
                revision.as_ref().err().filter(|error| super::stopped::MissingFiles::caused(error))
            {
                return Position { checksum: error.to_string(), ..stored.position() };
            }
            let revision =
                revision.inspect_err(|error| tracing::warn!(%error, "failed to compute the revision")).ok();
            return Position { checksum: CHECKSUM_OK.to_owned(), revision, ..stored.position() };
        }
        let salvaged = Salvage::find(self).and_then(|(_, salvaged)| {
            problems.extend(salvaged.as_ref().and_then(Salvage::describe_dropped));
            salvaged.map(|salvaged| salvaged.stored_log()).transpose()
        });
        let salvageable = matches!(salvaged, Ok(Some(_)));
        match salvaged {
            Ok(Some(salvaged)) => stored = salvaged,
            Ok(None) => problems.push(salvage::NOTHING_LEFT.to_owned()),
            Err(error) => problems.push(error.to_string()),
        }
        problems.dedup();
        Position { checksum: problems.join("; "), salvageable, ..stored.position() }
    }
}

/// A summary of the checkpoint and the log in a data directory.
#[derive(Default)]
pub(crate) struct StoredLog {
    checkpoint: Option<(Option<LogId>, StoredMembership)>,
    vote_term: u64,
    committed: Option<LogId>,
    last: Option<LogId>,
    terms: Vec<recovery::LogId>,
    /// The last membership in the log.
    membership: Option<StoredMembership>,
    /// The last membership in the log that is known to be committed.
    committed_membership: Option<StoredMembership>,
}

impl StoredLog {
    pub(crate) fn after(checkpoint: Option<SnapshotMeta>) -> StoredLog {
        let checkpoint = checkpoint.map(|meta| (meta.last_log_id, meta.last_membership));
        StoredLog { checkpoint, ..StoredLog::default() }
    }

    fn end_of_checkpoint(&self) -> Option<LogId> {
        self.checkpoint.as_ref().and_then(|(last, _)| *last)
    }

    pub(crate) fn load(&mut self, log: &Look) -> io::Result<()> {
        self.load_before(log, u64::MAX)
    }

    /// Leaves out the entries from openraft's index `end` on.
    pub(crate) fn load_before(&mut self, log: &Look, end: u64) -> io::Result<()> {
        let position = |bytes: &Bytes| codec::get_position(&mut bytes.clone());
        let recovered = &log.recovered;
        self.terms = terms(log.terms());
        self.terms.retain(|first| first.index.0 <= end);
        let purged = recovered.purged.as_ref().map(|(_, purged)| position(purged)).transpose()?;
        let last = recovered
            .last
            .zip(self.terms.last())
            .map(|(index, first)| codec::position(first.term.0, index.min(end - 1)));
        self.last = last.max(purged);
        self.committed = recovered.committed.as_ref().map(position).transpose()?;
        if let Some(vote) = &recovered.vote {
            self.vote_term = codec::get_vote(&mut vote.clone())?.leader_id.term.0;
        }
        self.membership = last_membership(log, end)?;
        self.committed_membership = last_membership(log, client_index(self.committed).min(end))?;
        Ok(())
    }

    pub(crate) fn position(self) -> Position {
        let (checkpoint, from_checkpoint) = self.checkpoint.unwrap_or_default();
        let last = self.last.max(checkpoint);
        // A damaged log may have lost committed entries at its end.
        let committed = self.committed.min(last).max(checkpoint);
        let newest =
            |from_log: Option<StoredMembership>| config(&from_log.unwrap_or(from_checkpoint.clone()));
        Position {
            term: self.vote_term.max(term(last)),
            last_term: term(last),
            last_index: client_index(last),
            committed_term: term(committed),
            committed: client_index(committed),
            // At startup, everything that is known to be committed is applied first.
            applied_term: term(committed),
            applied: client_index(committed),
            checkpoint: client_index(checkpoint),
            terms: self.terms,
            config: newest(self.membership),
            applied_config: newest(self.committed_membership),
            ..Position::default()
        }
    }
}

/// Returns the last membership entry before index `end`.
pub(crate) fn last_membership(log: &Look, end: u64) -> io::Result<Option<StoredMembership>> {
    let (Some(first), Some(last)) = (log.recovered.first, log.recovered.last) else { return Ok(None) };
    let mut end = end.min(last + 1);
    while end > first {
        let start = end.saturating_sub(SCAN_ENTRIES).max(first);
        for read in log.read(start..end, usize::MAX)?.into_iter().rev() {
            let position = codec::position(read.term, read.index);
            if codec::is_membership(&read.payload)
                && let Payload::Membership(membership) = codec::payload(read.payload)?
            {
                return Ok(Some(StoredMembership::new(Some(position), membership)));
            }
        }
        end = start;
    }
    Ok(None)
}

fn terms(raw: Vec<(u64, u64)>) -> Vec<recovery::LogId> {
    raw.into_iter()
        .map(|(term, index)| recovery::LogId { term: Term(term), index: LogIndex(index + 1) })
        .collect()
}

fn term(position: Option<LogId>) -> u64 {
    position.map_or(0, |position| position.leader_id.term.0)
}

fn config(stored: &StoredMembership) -> Config {
    let membership: &Membership = stored.membership();
    let voters: Vec<MemberId> = membership.voter_ids().collect();
    let learners = membership.nodes().map(|(id, _)| *id).filter(|id| !voters.contains(id));
    Config {
        term: term(*stored.log_id()),
        index: client_index(*stored.log_id()),
        learners: learners.map(|id| id.to_string()).collect(),
        voters: voters.iter().map(ToString::to_string).collect(),
    }
}
