//! Decides a converting member's next step from what its peers report. Does no I/O.
//!
//! No member moves an etcd file until all have staged the same content, so a refusal or a full volume on one member
//! leaves every member able to run etcd. A member's commit records the data directory IDs of all members. A member
//! that restarts in between follows that record if both of these hold:
//!
//! - The record names its staged directory. Staging is discarded if etcd has logged an entry since.
//! - All members are still converted or staged, or a majority is converted. In either case etcd has had no quorum.
//!
//! The IDs are random and part of the epoch. After a return to etcd, a second conversion is therefore a different
//! cluster even if the data is the same, and a directory that is left from the first can neither join nor lead it.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY as SHA1};
use kvorum_client::Waiting;
use kvorum_core::membership::Member;
use kvorum_core::reason::ReasonCode;
use kvorum_core::types::MemberId;
use kvorum_snapshot::etcd_wal::WalSummary;
use serde::{Deserialize, Serialize};

use super::safety::{self, Content, Report};
use crate::directory::identity::{DirectoryId, PeerRecord};

const WAITING_FOR_FILES: &str = "converting from etcd needs every member. Stop etcd on the others and start Kvorum \
     with the same flags. If a member is lost, start etcd again and remove that member first. Waiting for";
const WAITING_FOR_IMPORT: &str = "converting from etcd; waiting for all members to import the database";

/// `conversion.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Record {
    /// The index and term of the last entry in this member's etcd WAL.
    pub log_end: (u64, u64),
    /// The highest term in this member's etcd WAL, and from the commit on in all members' WALs. Kvorum 0.6 stores none.
    #[serde(default)]
    pub term: u64,
    pub content: Content,
    /// The ID of this member's converted data directory.
    pub nonce: DirectoryId,
    /// The IDs of all members' directories. Empty before the commit, and if the member converted alone.
    pub disks: Vec<PeerRecord>,
}

impl Record {
    pub(super) fn new(wal: &WalSummary, content: Content, nonce: DirectoryId) -> Self {
        Self { log_end: wal.entries.end(), term: wal.last_term, content, nonce, disks: Vec::new() }
    }

    /// Returns the highest term that etcd is known to have reached.
    pub(super) fn highest_term(&self) -> u64 {
        self.term.max(self.log_end.1)
    }

    /// Returns the hash that names the converted cluster's epoch. Its definition must not change.
    pub(super) fn epoch_hash(&self) -> u64 {
        let mut hash = Context::new(&SHA1);
        hash.update(&self.content.fingerprint.to_be_bytes());
        self.disks.iter().for_each(|disk| hash.update(&disk.nonce.0.to_be_bytes()));
        hash.finish().as_ref().iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
    }

    fn names(&self, member: MemberId, staged: &Record) -> bool {
        self.content == staged.content
            && self.disks.iter().any(|disk| disk.member == member && disk.nonce == staged.nonce)
    }
}

/// How far a member's conversion is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Status {
    Reading,
    Pending { report: Report, staged: Option<Record> },
    Converted(Record),
}

/// The status of each contacted peer, or why it has none.
pub(super) type PeerStatuses = BTreeMap<MemberId, Result<Status, String>>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait { reason: &'static str, peers: Vec<Waiting> },
    Refuse { code: ReasonCode, reason: String },
    Stage { source: Member, content: Content },
    Commit(Record),
}

/// Returns the latest member list that is known.
pub(super) fn members<'a>(own: &'a Report, statuses: &'a PeerStatuses) -> &'a [Member] {
    match converted(statuses).next() {
        Some((_, record)) => &record.content.members,
        None => &source(own, statuses).database.members,
    }
}

fn converted(statuses: &PeerStatuses) -> impl Iterator<Item = (MemberId, &Record)> {
    statuses.iter().filter_map(|(id, status)| match status {
        Ok(Status::Converted(record)) => Some((*id, record)),
        _ => None,
    })
}

fn pending(statuses: &PeerStatuses, id: MemberId) -> Option<(&Report, Option<&Record>)> {
    match statuses.get(&id)? {
        Ok(Status::Pending { report, staged }) => Some((report, staged.as_ref())),
        _ => None,
    }
}

/// Members hear different sets of removed members, so only the listed ones break a tie.
fn source<'a>(own: &'a Report, statuses: &'a PeerStatuses) -> &'a Report {
    let peers = statuses.keys().filter_map(|id| pending(statuses, *id)).map(|(report, _)| report);
    let mut reports: Vec<&Report> = peers.chain([own]).collect();
    let Some(first) = safety::most_advanced(&reports) else { return own };
    reports.retain(|report| first.database.lists(report.member));
    safety::most_advanced(&reports).unwrap_or(first)
}

/// `heard` has no entry for this member.
pub(super) fn decide(own: &Report, staged: Option<&Record>, statuses: &PeerStatuses) -> Step {
    if let Some((peer, record)) = converted(statuses).next() {
        return follow(own, staged, peer, record, statuses);
    }
    let source = source(own, statuses);
    let content = &source.database;
    let status = |member: &Member| match member.id == own.member {
        true => Some((own, staged)),
        false => pending(statuses, member.id),
    };
    if content.lists(source.member) && !content.lists(own.member) {
        let reason = format!(
            "member {} is not in the etcd cluster, as member {} knows it at entry {}. It was removed, so do not \
             start it",
            own.member, source.member, content.index
        );
        return Step::Refuse { code: ReasonCode::DataLost, reason };
    }
    let missing = waiting_for(&content.members, statuses, |member| status(member).is_none());
    if !missing.is_empty() {
        return Step::Wait { reason: WAITING_FOR_FILES, peers: missing };
    }
    let refuse = |reason: String| Step::Refuse {
        code: ReasonCode::DataCorrupt,
        reason: format!("cannot convert from etcd, whose files are unchanged: {reason}"),
    };
    let Some(source_member) = content.members.iter().find(|member| member.id == source.member) else {
        return refuse(format!(
            "acknowledged writes may be missing: no member that responds has a database with its own membership. {}",
            safety::RESTART_ETCD
        ));
    };
    let reports: Vec<_> =
        content.members.iter().filter_map(|member| Some((member, status(member)?.0))).collect();
    if let Err(reason) = safety::check(source, &reports) {
        return refuse(reason);
    }
    let is_current = |staged: &&Record| staged.content == *content;
    let Some(staged) = staged.filter(is_current) else {
        return Step::Stage { source: source_member.clone(), content: content.clone() };
    };
    let disk = |member: &Member| {
        Some(PeerRecord::first(member.id, status(member)?.1.filter(is_current)?.nonce, &member.name))
    };
    let term = reports.iter().map(|(_, report)| report.term).fold(own.term, u64::max);
    match content.members.iter().map(disk).collect() {
        Some(disks) => Step::Commit(Record { disks, term, ..staged.clone() }),
        None => Step::Wait {
            reason: WAITING_FOR_IMPORT,
            peers: waiting_for(&content.members, statuses, |member| disk(member).is_none()),
        },
    }
}

/// Decides once `peer` has committed `record`.
fn follow(
    own: &Report,
    staged: Option<&Record>,
    peer: MemberId,
    record: &Record,
    statuses: &PeerStatuses,
) -> Step {
    let me = own.member;
    let members = &record.content.members;
    let Some(staged) = staged.filter(|staged| record.names(me, staged)) else {
        let peer = members.iter().find(|member| member.id == peer).map_or(peer.to_string(), safety::describe);
        let reason = format!(
            "cannot convert from etcd, whose files are unchanged: {peer} was already converted, and this data \
             directory has changed since. If the Kvorum cluster is in use, remove this member and add it again with \
             an empty directory. If you returned to etcd, run kvorumctl convert undo on {peer} too"
        );
        return Step::Refuse { code: ReasonCode::DataLost, reason };
    };
    let is_converted = |member: &Member| {
        converted(statuses).any(|(id, other)| id == member.id && other.disks == record.disks)
    };
    let is_staged = |member: &Member| {
        let staged = pending(statuses, member.id).and_then(|(_, staged)| staged);
        member.id == me || staged.is_some_and(|staged| record.names(member.id, staged))
    };
    let voters = || members.iter().filter(|member| !member.is_learner);
    let has_majority = 2 * voters().filter(|voter| is_converted(voter)).count() > voters().count();
    let peers = waiting_for(members, statuses, |member| !is_converted(member) && !is_staged(member));
    if has_majority || peers.is_empty() {
        // A lone etcd may have campaigned on this directory since the peer read its report.
        let term = record.term.max(own.term);
        Step::Commit(Record { disks: record.disks.clone(), term, ..staged.clone() })
    } else {
        Step::Wait { reason: "resuming the conversion from etcd; waiting for the other members", peers }
    }
}

fn waiting_for(
    members: &[Member],
    statuses: &PeerStatuses,
    is_missing: impl Fn(&Member) -> bool,
) -> Vec<Waiting> {
    let describe = |member: &Member| {
        let because = match statuses.get(&member.id) {
            None => "not contacted yet".to_owned(),
            Some(Err(error)) if member.has_started() => error.clone(),
            Some(Err(error)) => format!("was added to etcd but has never started; {error}"),
            Some(Ok(Status::Reading)) => "reading its etcd database".to_owned(),
            Some(Ok(Status::Pending { .. })) => "has not imported the same database".to_owned(),
            Some(Ok(Status::Converted(_))) => "belongs to another conversion".to_owned(),
        };
        Waiting::new(member.id, &member.name, member.peer_urls.clone(), because)
    };
    members.iter().filter(|member| is_missing(member)).map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::convert::safety::tests::report;

    fn staged(nonce: u64) -> Record {
        let Report { entries, term, database, .. } = report(3, 10, 10);
        Record::new(
            &WalSummary { entries, last_term: term, ..WalSummary::default() },
            database,
            DirectoryId(nonce),
        )
    }

    fn peer(id: u64, staged: Option<Record>) -> (MemberId, Result<Status, String>) {
        (MemberId(id), Ok(Status::Pending { report: report(id, 10, 10), staged }))
    }

    fn down(id: u64) -> (MemberId, Result<Status, String>) {
        (MemberId(id), Err("connection refused".to_owned()))
    }

    fn committed(nonces: [u64; 3]) -> Record {
        let statuses = [peer(2, Some(staged(nonces[1]))), peer(3, Some(staged(nonces[2])))];
        match decide(&report(1, 5, 5), Some(&staged(nonces[0])), &statuses.into()) {
            Step::Commit(record) => record,
            step => panic!("{step:?}"),
        }
    }

    #[track_caller]
    fn assert_waits_for(step: Step, name: &str) {
        assert!(
            matches!(&step, Step::Wait { peers, .. } if peers.len() == 1 && peers[0].name == name),
            "{step:?}"
        );
    }

    #[test]
    fn a_member_stages_after_all_reports_and_commits_after_all_have_staged() {
        let own = report(1, 5, 5);
        assert_waits_for(decide(&own, None, &[peer(2, None), down(3)].into()), "m3");
        let step = decide(&own, None, &[peer(2, None), peer(3, None)].into());
        assert!(
            matches!(step, Step::Stage { source, content } if source.name == "m2" && content.index == 10)
        );
        let outdated = Record { content: report(3, 9, 9).database, ..staged(3) };
        let statuses = [peer(2, Some(staged(2))), peer(3, Some(outdated.clone()))].into();
        assert_waits_for(decide(&own, Some(&staged(1)), &statuses), "m3");
        assert!(matches!(decide(&own, Some(&outdated), &statuses), Step::Stage { .. }));
        assert_eq!(committed([1, 2, 3]).disks.iter().map(|disk| disk.nonce.0).collect::<Vec<_>>(), [1, 2, 3]);
    }

    #[test]
    fn the_most_advanced_database_decides_who_is_a_member() {
        let shrunk = |id| {
            let mut report = report(id, 10, 10);
            report.database.members.remove(0);
            (MemberId(id), Ok(Status::Pending { report, staged: None }))
        };
        let removed = decide(&report(1, 5, 5), None, &[shrunk(2), shrunk(3)].into());
        assert!(matches!(removed, Step::Refuse { reason, .. } if reason.contains("was removed")));
        assert!(matches!(decide(&report(2, 9, 10), None, &[down(1), shrunk(3)].into()), Step::Stage { .. }));
    }

    #[test]
    fn an_interrupted_member_follows_a_commit_only_if_etcd_cannot_have_run() {
        let (own, record) = (report(1, 5, 5), committed([1, 2, 3]));
        let done = |id| (MemberId(id), Ok(Status::Converted(record.clone())));
        let resume = |statuses: [_; 2]| decide(&own, Some(&staged(1)), &statuses.into());
        assert_eq!(resume([done(2), done(3)]), Step::Commit(record.clone()));
        assert_eq!(resume([done(2), peer(3, Some(staged(3)))]), Step::Commit(record.clone()));
        assert_waits_for(resume([done(2), down(3)]), "m3");
        assert_waits_for(resume([done(2), peer(3, None)]), "m3");
        for returned in [None, Some(staged(7))] {
            let step = decide(&own, returned.as_ref(), &[done(2), done(3)].into());
            assert!(matches!(step, Step::Refuse { code: ReasonCode::DataLost, .. }), "{step:?}");
        }
    }

    #[test]
    fn the_commit_records_the_highest_term_of_any_member() {
        let own = |term| Report { term, ..report(1, 5, 5) };
        let commit = |own: Report, statuses: [_; 2]| match decide(&own, Some(&staged(1)), &statuses.into()) {
            Step::Commit(record) => record,
            step => panic!("{step:?}"),
        };
        // Member 3 has campaigned in vain, and its database is behind.
        let candidate =
            Status::Pending { report: Report { term: 9, ..report(3, 9, 10) }, staged: Some(staged(3)) };
        let record = commit(own(2), [peer(2, Some(staged(2))), (MemberId(3), Ok(candidate))]);
        assert_eq!(record.term, 9);
        let done = |id| (MemberId(id), Ok(Status::Converted(record.clone())));
        assert_eq!([2, 12].map(|term| commit(own(term), [done(2), done(3)]).term), [9, 12]);
    }

    #[test]
    fn a_record_without_a_term_continues_from_its_last_entry() {
        let mut json = serde_json::to_value(Record { log_end: (10, 7), ..staged(1) }).unwrap();
        json.as_object_mut().unwrap().remove("term").unwrap();
        assert_eq!(serde_json::from_value::<Record>(json).unwrap().highest_term(), 7);
    }

    #[test]
    fn a_second_conversion_of_the_same_data_has_another_epoch() {
        assert_ne!(committed([1, 2, 3]).epoch_hash(), committed([1, 2, 4]).epoch_hash());
    }
}
