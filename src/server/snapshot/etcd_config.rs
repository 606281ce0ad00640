//! Derives the members of an etcd cluster from Raft's snapshots and log.
//!
//! Up to 3.5, etcd does not read its members from the database, so wrong rows go unnoticed: a restore with etcdctl 3.4
//! keeps the rows of the old cluster. The database's own copy of Raft's configuration does not help, because 3.4 writes
//! none and a restore can keep the old one.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use bytes::Bytes;
use kvorum_core::membership::Member;
use prost::Message;

use crate::etcd_wal::WalSummary;
use crate::source::FileSource;

const ADD_VOTER: i32 = 0;
const REMOVE: i32 = 1;
const ADD_LEARNER: i32 = 3;

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConfChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member: u64,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConfState {
    #[prost(uint64, repeated, tag = "1")]
    voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    learners: Vec<u64>,
}

/// The WAL's record of a Raft snapshot.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SnapshotMarker {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// etcd 3.4 stores it only in the snapshot's file.
    #[prost(message, optional, tag = "3")]
    pub config: Option<ConfState>,
}

#[derive(Message)]
struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    crc: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

#[derive(Message)]
struct Snapshot {
    #[prost(message, optional, tag = "2")]
    metadata: Option<SnapshotMetadata>,
}

#[derive(Message)]
struct SnapshotMetadata {
    #[prost(message, optional, tag = "1")]
    config: Option<ConfState>,
}

impl SnapshotMarker {
    fn read_config(&self, snap_dir: &Path) -> Option<ConfState> {
        if self.index == 0 {
            return Some(ConfState::default());
        }
        let from_file = || {
            let path = snap_dir.join(format!("{:016x}-{:016x}.snap", self.term, self.index));
            let mut bytes = Vec::new();
            FileSource::open(&path).ok()?.reader().read_to_end(&mut bytes).ok()?;
            let file = SnapshotFile::decode(&bytes[..])
                .ok()
                .filter(|file| crc32c::crc32c(&file.snapshot) == file.crc)?;
            Snapshot::decode(file.snapshot).ok()?.metadata?.config
        };
        self.config.clone().or_else(from_file).filter(|config| !config.voters.is_empty())
    }
}

impl WalSummary {
    /// Drops the rows that are no members at entry `applied`, and corrects those of promoted learners. If the files do
    /// not show the configuration, all rows stay, so that a conversion waits for too many members rather than too few.
    pub fn correct_members(&self, rows: &mut Vec<Member>, applied: u64, snap_dir: &Path) {
        let Some(is_voter) = self.members_at(applied, snap_dir) else { return };
        rows.retain(|row| is_voter.contains_key(&row.id.0));
        rows.iter_mut().for_each(|row| row.is_learner &= !is_voter[&row.id.0]);
    }

    /// Returns whether each member votes. It includes additions that etcd rejected, but those have no row.
    fn members_at(&self, applied: u64, snap_dir: &Path) -> Option<BTreeMap<u64, bool>> {
        let base =
            self.snapshots.iter().filter(|base| base.index <= applied).max_by_key(|base| base.index)?;
        let logged = self
            .entries
            .iter()
            .map(|run| run.last.min(applied).saturating_sub(run.first.saturating_sub(1).max(base.index)));
        // A database that has applied nothing says nothing about the age of its rows.
        if applied == 0 || logged.sum::<u64>() != applied - base.index {
            return None;
        }
        let ConfState { voters, learners } = base.read_config(snap_dir)?;
        let mut members: BTreeMap<_, _> = learners.into_iter().map(|id| (id, false)).collect();
        members.extend(voters.into_iter().map(|id| (id, true)));
        for (_, change) in self.changes.iter().filter(|(index, _)| base.index < *index && *index <= applied) {
            match change.kind {
                ADD_VOTER | ADD_LEARNER => {
                    *members.entry(change.member).or_default() |= change.kind == ADD_VOTER
                }
                REMOVE => members.retain(|id, _| *id != change.member),
                _ => {}
            }
        }
        Some(members)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_core::types::MemberId;

    use super::*;

    #[test]
    fn a_row_is_dropped_only_if_the_log_shows_that_it_is_no_member() {
        let mut wal = WalSummary::default();
        let config = Some(ConfState { voters: vec![1, 2], learners: vec![] });
        wal.snapshots.push(SnapshotMarker { index: 3, term: 1, config });
        for (index, kind, member) in [(4, ADD_LEARNER, 3), (5, ADD_VOTER, 3), (6, REMOVE, 1)] {
            wal.entries.set(index, 2);
            wal.changes.push((index, ConfChange { kind, member }));
        }
        let members = |applied| {
            let mut rows = [1, 2, 3, 9]
                .map(|id| Member { id: MemberId(id), is_learner: id == 3, ..Member::default() })
                .to_vec();
            wal.correct_members(&mut rows, applied, Path::new(""));
            rows.iter()
                .map(|row| format!("{}{}", row.id.0, if row.is_learner { "L" } else { "" }))
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(
            [2, 3, 4, 5, 6, 7].map(members),
            ["1 2 3L 9", "1 2", "1 2 3L", "1 2 3", "2 3", "1 2 3L 9"]
        );
    }
}
