//! Forces a new cluster with one voter after a loss of quorum, by rewriting that member's WAL before Raft starts.
//!
//! The whole log is kept, so an unacknowledged write may appear, but an acknowledged one in this log never vanishes.
//! (etcd's `--force-new-cluster` truncates the log at the known commit index, which on a follower lags by one message.)
//! These records follow, in a term above any that this member has seen: a vote, a revision bump if writes may be lost,
//! and a membership of this member alone, which commits everything. The other members count as removed.
//!
//! If the WAL is damaged, [`super::salvage`] first rewrites it from its readable part.
//!
//! The records depend only on [`Anew`], and they first truncate what an earlier attempt has written. So repeating the
//! operation after a crash gives the same result.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use kvorum_core::recovery::LogId;
use kvorum_core::types::MemberId;
use kvorum_state::apply::{Command, Envelope, ProposalId};
use kvorum_storage::fs::Fs;
use kvorum_storage::wal::{Entry, Look, Record};

use super::files::{RaftFiles, append};
use super::position::last_membership;
use super::salvage;
use crate::codec::{self, invalid_data};
use crate::log::checkpoint;
use crate::types::{Membership, Payload, RaftTerm, SnapshotMeta, Vote};

/// The only voter of the new cluster, and the entries that it keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Anew {
    pub me: MemberId,
    /// The last entry to keep. The log must end with it, apart from what an earlier attempt has written.
    pub last: LogId,
    /// The term of the new entries. It must exceed every term that this member has seen.
    pub term: u64,
    /// The number of revisions to skip and mark as compacted, or 0.
    pub bump: u64,
}

impl RaftFiles {
    /// Durably forces a new cluster. No server may be running on the data directory. The unreadable part of a damaged WAL
    /// is discarded.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the readable data does not reach the last entry to keep, or does not list this
    /// member. Any other kind is an I/O error.
    pub fn force_new_cluster(&self, anew: &Anew) -> io::Result<()> {
        let checkpoints = self.checkpoints();
        let (file, _) = salvage::Salvage::find(self)?;
        let checkpoint = file.as_ref().map(checkpoint::meta).transpose()?;
        salvage::repair(&self.fs, &self.wal, checkpoint.as_ref(), anew.last)?;
        // This must follow the repair, because an older checkpoint is current only together with the log.
        checkpoints.drop_newer(file.map(|file| file.position))?;
        // The values have just been verified, and no peer is left to replace damaged ones.
        let segments = checkpoints.open_segments(None)?;
        if segments.is_suspect()? {
            segments.set_suspect(false)?;
        }
        rewrite_wal(Arc::clone(&self.fs), &self.wal, checkpoint.unwrap_or_default(), anew)
    }
}

fn rewrite_wal(fs: Arc<dyn Fs>, wal: &Path, checkpoint: SnapshotMeta, anew: &Anew) -> io::Result<()> {
    let mut log = Look::on(&*fs, wal)?;
    if let Some(damage) = log.damage.take() {
        return Err(damage.into());
    }
    let records = records(&log, checkpoint, anew)?;
    append(fs, wal, |_| Ok(records))
}

fn records(log: &Look, checkpoint: SnapshotMeta, anew: &Anew) -> io::Result<Vec<Record>> {
    // openraft counts from 0, so the last client index is the index of the first new entry.
    let first_new = anew.last.index.0;
    let last = first_new
        .checked_sub(1)
        .ok_or_else(|| invalid_data("cannot force a new cluster from an empty log".into()))?;
    let members = last_membership(log, first_new)?.unwrap_or(checkpoint.last_membership);
    let Some(me) = members.membership().get_node(&anew.me).cloned() else {
        return Err(invalid_data(format!(
            "member {} does not belong to the last membership of its log",
            anew.me
        )));
    };
    let mut records = Vec::new();
    // An installed snapshot is ahead of the log until the purge has been recorded.
    if let Some(base) = checkpoint.last_log_id.filter(|base| base.index >= last)
        && log.recovered.last.is_none_or(|end| end < base.index)
    {
        records.push(Record::Purged { through: base.index, position: codec::position_bytes(&base) });
    }
    records.push(Record::TruncateAfter(Some(last)));
    records.push(Record::Vote(codec::vote_bytes(&Vote::new(RaftTerm(anew.term), anew.me))));
    let alone = Membership::new(vec![BTreeSet::from([anew.me])], BTreeMap::from([(anew.me, me)]));
    let alone = alone.map_err(|error| invalid_data(error.to_string()))?;
    let mut index = first_new;
    for payload in bump(anew.bump).into_iter().chain([Payload::Membership(alone)]) {
        let payload = codec::payload_bytes(&payload);
        records.push(Record::Entry(Entry { index, term: anew.term, payload }));
        index += 1;
    }
    let committed = codec::position(anew.term, index - 1);
    records.push(Record::Committed(codec::position_bytes(&committed)));
    Ok(records)
}

fn bump(by: u64) -> Option<Payload> {
    let envelope = Envelope { id: ProposalId::default(), command: Command::BumpRevision { by } };
    (by > 0).then(|| Payload::Normal(codec::encode_proposal(&envelope).0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::StoredMembership;
    use kvorum_core::membership::Member;
    use kvorum_core::types::{LogIndex, Term};
    use kvorum_storage::fs_forgetful::Forgetful;
    use kvorum_storage::wal::{Options, Wal};
    use rand::SeedableRng;
    use rand::rngs::StdRng;

    const FOLDER: &str = "/wal";
    const ANEW: Anew =
        Anew { me: MemberId(2), last: LogId { term: Term(3), index: LogIndex(9) }, term: 8, bump: 1000 };

    fn three() -> Membership {
        let member = |id| Member { id: MemberId(id), name: format!("m{id}"), ..Member::default() };
        Membership::from((1..=3).map(|id| (MemberId(id), member(id))).collect::<BTreeMap<_, _>>())
    }

    /// A log of nine entries, the first of which is a membership of three.
    fn disk() -> Forgetful {
        let fs = Forgetful::default();
        let (wal, _) = Wal::open_on(Arc::new(fs.clone()), Path::new(FOLDER), Options::default()).unwrap();
        let entry = |index| {
            let payload = if index == 0 { Payload::Membership(three()) } else { Payload::Blank };
            let term = if index < 4 { 1 } else { 3 };
            Record::Entry(Entry { index, term, payload: codec::payload_bytes(&payload) })
        };
        let vote = Record::Vote(codec::vote_bytes(&Vote::new(RaftTerm(7), MemberId(1))));
        // A damaged batch is lost from the damage to its end.
        wal.write((0..7).map(entry).collect()).unwrap();
        wal.write((7..9).map(entry).chain([vote]).collect()).unwrap();
        drop(wal);
        fs
    }

    fn force(fs: &Forgetful) -> io::Result<()> {
        rewrite_wal(Arc::new(fs.clone()), Path::new(FOLDER), SnapshotMeta::default(), &ANEW)
    }

    /// Returns everything that a restart would read.
    fn dump(fs: &Forgetful) -> String {
        let log = Look::on(fs, Path::new(FOLDER)).unwrap();
        assert!(log.damage.is_none(), "{:?}", log.damage);
        format!("{:?} {:?}", log.recovered, log.read(0..100, usize::MAX).unwrap())
    }

    #[test]
    fn the_tail_stays_and_one_voter_has_committed_it() {
        let fs = disk();
        force(&fs).unwrap();
        let log = Look::on(&fs, Path::new(FOLDER)).unwrap();
        assert_eq!(log.terms(), [(1, 0), (3, 4), (8, 9)]);
        assert_eq!(log.recovered.last, Some(10));
        let committed = codec::get_position(&mut log.recovered.committed.clone().unwrap()).unwrap();
        assert_eq!(committed, codec::position(8, 10));
        assert_eq!(codec::get_vote(&mut log.recovered.vote.clone().unwrap()).unwrap().leader_id.term.0, 8);
        let stored = last_membership(&log, u64::MAX).unwrap().unwrap();
        assert_eq!(stored.voter_ids().collect::<Vec<_>>(), [MemberId(2)]);
        assert_eq!(stored.nodes().map(|(_, member)| member.name.as_str()).collect::<Vec<_>>(), ["m2"]);
        assert!(last_membership(&log, 9).unwrap().unwrap().voter_ids().count() == 3);
    }

    /// As [`RaftFiles::force_new_cluster`], on this disk.
    fn repair_and_force(fs: &Forgetful, checkpoint: &SnapshotMeta, last: u64) -> io::Result<()> {
        let disk: Arc<dyn Fs> = Arc::new(fs.clone());
        let anew = Anew { last: LogId { term: Term(3), index: LogIndex(last) }, ..ANEW };
        salvage::repair(&disk, Path::new(FOLDER), Some(checkpoint), anew.last)?;
        rewrite_wal(disk, Path::new(FOLDER), checkpoint.clone(), &anew)
    }

    /// The seventh entry is unreadable, and later batches show that it was durable.
    fn damaged_disk() -> Forgetful {
        let fs = disk();
        let (wal, _) = Wal::open_on(Arc::new(fs.clone()), Path::new(FOLDER), Options::default()).unwrap();
        wal.write(vec![Record::Committed(codec::position_bytes(&codec::position(3, 8)))]).unwrap();
        drop(wal);
        let segment = Path::new(FOLDER).join("0000000000000001.log");
        let mut bytes = vec![0; 4096];
        fs.open(&segment).unwrap().read_at(&mut bytes, 0).unwrap();
        // The entry's index follows the record header.
        let entry = [6_u64.to_le_bytes(), 3_u64.to_le_bytes()].concat();
        let at = bytes.windows(16).position(|window| window == entry).unwrap();
        fs.flip(&segment, at);
        fs
    }

    /// Returns a checkpoint that ends at this term and index.
    fn checkpoint_at(term: u64, index: u64) -> SnapshotMeta {
        let members = StoredMembership::new(Some(codec::position(1, 0)), three());
        SnapshotMeta { last_log_id: Some(codec::position(term, index)), last_membership: members }
    }

    #[test]
    fn a_damaged_log_begins_anew_with_what_can_be_read_of_it_however_often_power_is_lost() {
        let refused = repair_and_force(&damaged_disk(), &SnapshotMeta::default(), 9).unwrap_err();
        assert!(refused.to_string().contains("up to entry 3.6 only, not to 3.9"), "{refused}");
        let terms = repair_through_every_crash(&SnapshotMeta::default(), 6);
        assert_eq!(terms, [(1, 0), (3, 4), (8, 6)]);
    }

    #[test]
    fn damage_that_a_checkpoint_covers_costs_nothing_however_often_power_is_lost() {
        assert_eq!(repair_through_every_crash(&checkpoint_at(3, 6), 9), [(3, 7), (8, 9)]);
    }

    /// Returns the terms of the final log, which must not depend on when the power is cut.
    fn repair_through_every_crash(checkpoint: &SnapshotMeta, last: u64) -> Vec<(u64, u64)> {
        assert!(Look::on(&damaged_disk(), Path::new(FOLDER)).unwrap().damage.is_some());
        let repair = |fs: &Forgetful| repair_and_force(fs, checkpoint, last);
        let (repaired, crashes) = through_every_crash(damaged_disk, 10, repair);
        assert!(crashes > 200, "only {crashes} crashes were tried");
        Look::on(&repaired, Path::new(FOLDER)).unwrap().terms()
    }

    /// Cuts the power after each disk operation in turn, with `seeds` random choices of the unsynced pages to lose. A
    /// second attempt must then give the same result as the returned disk, which never lost power.
    fn through_every_crash(
        disk: impl Fn() -> Forgetful,
        seeds: u64,
        force: impl Fn(&Forgetful) -> io::Result<()>,
    ) -> (Forgetful, usize) {
        let whole = disk();
        force(&whole).unwrap();
        let expected = dump(&whole);
        let mut crashes = 0;
        for operations in 0.. {
            let fs = disk();
            fs.lose_power_after(operations);
            let done = force(&fs).is_ok();
            for seed in 0..seeds {
                let after = fs.crash(&mut StdRng::seed_from_u64(seed));
                force(&after).unwrap();
                assert_eq!(dump(&after), expected, "power lost after {operations} operations, seed {seed}");
                crashes += 1;
            }
            if done && !fs.has_lost_power() {
                break;
            }
        }
        (whole, crashes)
    }

    #[test]
    fn a_member_that_the_log_does_not_know_cannot_begin_anew() {
        let anew = Anew { me: MemberId(9), ..ANEW };
        let fs = Arc::new(disk());
        let before = dump(&fs);
        let refused = rewrite_wal(fs.clone(), Path::new(FOLDER), SnapshotMeta::default(), &anew);
        assert!(refused.unwrap_err().to_string().contains("member 9 does not belong"));
        assert_eq!(dump(&fs), before);
    }

    #[test]
    fn a_checkpoint_that_is_ahead_of_the_log_is_what_is_kept() {
        let fs = disk();
        let checkpoint = checkpoint_at(6, 19);
        let anew = Anew { last: LogId { term: Term(6), index: LogIndex(20) }, ..ANEW };
        for _ in 0..2 {
            rewrite_wal(Arc::new(fs.clone()), Path::new(FOLDER), checkpoint.clone(), &anew).unwrap();
            let log = Look::on(&fs, Path::new(FOLDER)).unwrap();
            assert!(log.damage.is_none());
            assert_eq!(log.terms(), [(8, 20)]);
            assert_eq!(log.recovered.last, Some(21));
        }
    }

    #[test]
    fn a_crash_at_any_step_ends_the_same_once_it_is_done_again() {
        let (_, crashes) = through_every_crash(disk, 20, force);
        assert!(crashes > 100, "only {crashes} crashes were tried");
    }
}
