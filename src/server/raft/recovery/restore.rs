//! Creates the Raft storage of a member that is restored from an etcd snapshot.
//!
//! The imported data is in no log entry. It becomes a checkpoint, and the log starts out purged up to that
//! checkpoint, so the leader sends a snapshot to every member that joins later.
//!
//! The checkpoint's position is the same in every release, because members compare it. A converted cluster continues
//! etcd's terms through the stored vote instead.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_core::membership::Member;
use kvorum_core::types::{LogIndex, MemberId, Term};
use kvorum_state::apply::{Command, Image};
use kvorum_state::auth::AuthCommand;
use kvorum_state::engine::write_checkpoint;
use kvorum_state::lease::LeaseCommand;
use kvorum_storage::Checkpoints;
use kvorum_storage::fs::{Disk, Fs};
use kvorum_storage::segments::Segments;
use kvorum_storage::wal::{Look, Record, Recovered};

use super::files::{RaftFiles, append};
use crate::codec;
use crate::log::checkpoint;
use crate::types::{LogId, Membership, Payload, RaftTerm, StoredMembership, Vote, client_index};

/// The position of the checkpoint on every restored member. Index 0 is reserved for a bootstrap entry.
fn imported_position() -> LogId {
    codec::position(RaftTerm::default().0, 1)
}

/// Durably writes `image` to the directory `snap` as the first checkpoint of a cluster of these members.
/// `segments` must be the ones in `snap` that the image was loaded into.
pub fn write_imported_checkpoint(
    snap: &Path,
    segments: &Segments,
    image: Image,
    members: &[Member],
) -> io::Result<()> {
    write_imported_checkpoint_on(Arc::new(Disk::default()), snap, segments, image, members)
}

/// Like [`write_imported_checkpoint`], on any file system.
pub fn write_imported_checkpoint_on(
    fs: Arc<dyn Fs>,
    snap: &Path,
    segments: &Segments,
    image: Image,
    members: &[Member],
) -> io::Result<()> {
    let last = imported_position();
    let nodes: BTreeMap<_, _> = members.iter().map(|member| (member.id, member.clone())).collect();
    let voters = members.iter().filter(|member| !member.is_learner).map(|member| member.id).collect();
    let membership =
        Membership::new(vec![voters], nodes).map_err(|error| codec::invalid_data(error.to_string()))?;
    let meta = codec::checkpoint_meta(&last, &StoredMembership::new(Some(last), membership));
    let (index, term) = (LogIndex(client_index(Some(last))), Term(last.leader_id.term.0));
    let state = image.into_checkpoint(index, term, members.to_vec());
    write_checkpoint(
        &Checkpoints::open_on(fs, snap, 0)?,
        segments,
        checkpoint::position(&last),
        &meta,
        &state,
    )
    .map(drop)
}

/// Durably starts the log after the imported checkpoint. May be repeated until Raft has started.
pub fn create_imported_log(directory: &Path) -> io::Result<()> {
    create_imported_log_on(Arc::new(Disk::default()), directory)
}

/// Like [`create_imported_log`], on any file system.
pub fn create_imported_log_on(fs: Arc<dyn Fs>, directory: &Path) -> io::Result<()> {
    append(fs, directory, first_records)
}

fn first_records(recovered: Recovered) -> io::Result<Vec<Record>> {
    let last = imported_position();
    let is_purged_elsewhere = recovered.purged.is_some_and(|(through, _)| through != last.index);
    if recovered.vote.is_some() || is_purged_elsewhere {
        return Err(codec::invalid_data(
            "contains the WAL of another member; use an empty --wal-dir".to_owned(),
        ));
    }
    let position = codec::position_bytes(&last);
    Ok(vec![Record::Purged { through: last.index, position: position.clone() }, Record::Committed(position)])
}

impl RaftFiles {
    /// Durably stores a vote of `me` for itself in `term`, so that the first election is for a later term. Does nothing
    /// if the WAL has a vote, or is damaged. [`create_imported_log`] refuses the WAL afterwards.
    pub fn store_first_vote(&self, me: MemberId, term: Term) -> io::Result<()> {
        let log = Look::on(&*self.fs, &self.wal)?;
        if log.recovered.vote.is_some() || log.damage.is_some() {
            return Ok(());
        }
        let vote = Record::Vote(codec::vote_bytes(&Vote::new(RaftTerm(term.0), me)));
        append(Arc::clone(&self.fs), &self.wal, |_| Ok(vec![vote]))
    }
}

/// Returns whether the log of an imported member may hold a change to the imported data or members, committed or
/// not. Entries that were purged count as changes.
pub fn has_changed_since_import(directory: &Path) -> io::Result<bool> {
    let log = Look::at(directory).map_err(io::Error::other)?;
    if let Some(damage) = &log.damage {
        return Err(codec::invalid_data(damage.to_string()));
    }
    let imported = imported_position().index;
    if log.recovered.purged.as_ref().is_none_or(|(through, _)| *through != imported) {
        return Ok(true);
    }
    for index in imported + 1..=log.recovered.last.unwrap_or(imported) {
        for entry in log.read(index..index + 1, usize::MAX)? {
            let is_change = match codec::payload(entry.payload)? {
                Payload::Blank => false,
                Payload::Membership(_) => true,
                Payload::Normal(proposal) => is_change(&codec::decode_envelope(&proposal)?.command),
            };
            if is_change {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Lists what a cluster logs without a client's write, so that a command added later counts as a change.
fn is_change(command: &Command) -> bool {
    if let Command::Auth(command) = command.without_identity() {
        return !matches!(**command, AuthCommand::Login(_));
    }
    !matches!(
        command.without_identity(),
        Command::Publish { .. }
            | Command::Compact { .. }
            | Command::SetClusterVersion(_)
            | Command::RaiseFeatureLevel(_)
            | Command::AssignHistory(_)
            | Command::Stamp(_)
            | Command::Incarnate(_)
            // A health check logs this to see whether writes complete. No member has that ID.
            | Command::ClearAlarm { member: MemberId(u64::MAX), .. }
            | Command::Lease(LeaseCommand::Renew { .. } | LeaseCommand::Tick { .. })
    )
}

#[cfg(test)]
mod tests {
    use kvorum_storage::fs_forgetful::Forgetful;
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    use super::*;

    const ME: MemberId = MemberId(2);

    fn files(fs: &Forgetful) -> RaftFiles {
        RaftFiles { fs: Arc::new(fs.clone()), wal: "/wal".into(), snap: "/snap".into() }
    }

    #[test]
    fn the_entry_of_a_health_check_is_no_change() {
        let clear = |member| Command::ClearAlarm { member, kind: None };
        assert!(!is_change(&clear(MemberId(u64::MAX))));
        assert!(is_change(&clear(ME)));
    }

    #[test]
    fn the_first_vote_is_stored_once_and_leaves_the_imported_position() {
        for operations in 0.. {
            let fs = Forgetful::default();
            create_imported_log_on(Arc::new(fs.clone()), &files(&fs).wal).unwrap();
            fs.lose_power_after(operations);
            let is_stored = files(&fs).store_first_vote(ME, Term(8)).is_ok();
            let restarted = files(&fs.crash(&mut StdRng::seed_from_u64(0)));
            restarted.store_first_vote(ME, Term(if is_stored { 5 } else { 8 })).unwrap();

            let log = Look::on(&*restarted.fs, &restarted.wal).unwrap().recovered;
            assert_eq!(codec::get_vote(&mut log.vote.unwrap()).unwrap(), Vote::new(RaftTerm(8), ME));
            assert_eq!(log.purged, Some((1, codec::position_bytes(&codec::position(1, 1)))));
            if !fs.has_lost_power() {
                break;
            }
        }
    }
}
