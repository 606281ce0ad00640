//! Chooses the database that a cluster is converted from, if it provably has every acknowledged write. Does no I/O.
//!
//! # The argument
//!
//! Let A be the highest index that any database has applied. That database has every write up to A. etcd's WAL is
//! not replayed, so the entries beyond A are dropped. They are common: a member that loses its quorum goes on
//! logging requests, and the last follower may store an entry without its leader hearing of it. Counting copies does
//! not help, because an entry on a majority may or may not have been committed.
//!
//! etcd acknowledges, or shows to a reader, only what is committed. Only a leader commits, and it commits beyond A
//! only through an entry of its own term that a majority has stored. So it is enough to look at each term T that has
//! an entry beyond A in some log, and to ask the leader of T what it committed. Terms below that of entry A do not
//! count, because their entries beyond A can never be committed.
//!
//! | Rule | What it excludes |
//! |---|---|
//! | 1. Every member of the chosen database reports, learners too | A member that still runs etcd, or has later entries |
//! | 2. No database or WAL records a commit beyond A | An entry that is known to be committed |
//! | 3. Every member that holds an entry beyond A, or was a candidate in its term, has closed its WAL | A commit that is not recorded. etcd syncs its commit index only with later entries and at shutdown |
//! | 4. A candidate of T holds the last entry of T, and every vote in T is for a member whose own WAL shows its candidacy | A leader that is not among the reports, because it was removed or its directory is an old copy |
//! | 5. At least half of the voters' logs reach entry A | Old copies of a majority, or one directory from an earlier cluster with the same IDs |
//! | 6. No database has a higher revision than the chosen one, and those at A have the same | Members that have diverged |
//!
//! Members that stop one after another pass: the last leader closes its WAL and has applied all that it committed.
//! A killed cluster passes only if no entry lies beyond A.
//!
//! **Clean shutdown.** A running etcd keeps a preallocated segment, `0.tmp` or `1.tmp`, and deletes it when it closes
//! the WAL. A closed WAL also vouches for earlier runs that were killed: etcd handles SIGTERM only after it has
//! applied an entry of its current run, and with it all earlier commits.
//!
//! A killed run's `1.tmp` outlasts later runs until one begins a segment. It is ignored if `0.tmp` is absent and a run
//! started within the last segment, because that run has used only `0.tmp`. Both the log and the clock must show that
//! start: the member's publication is in the last segment, and the start time in its request ID is later than the
//! segment's beginning. A copy that resets the file times only makes the WAL count as not closed.
//!
//! **Old copies.** A committed entry is on a majority. If only a minority of the directories are old copies, some
//! current log shows the entry, and rules 2 to 4 apply to it. Rule 5 catches old copies of a majority if a current
//! member has applied an entry that they lack.
//!
//! **Membership changes.** A change beyond A is an entry like any other. A change up to A may not have taken effect
//! on the leader yet. etcd changes one voter at a time, so a majority of the earlier voters is still at least half
//! of the present ones. Rule 5 therefore asks for half, and some report holds each committed entry. Learners neither
//! vote nor lead, so only rule 5 treats them differently.
//!
//! **What the files cannot show.** All directories may be old copies. The preallocated segment may have been deleted
//! by hand. After a kill, every holder of an entry may have been started and closed again without becoming ready, as
//! after a port conflict.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kvorum_core::membership::Member;
use kvorum_core::types::MemberId;
use kvorum_snapshot::etcd_wal::Runs;
use serde::{Deserialize, Serialize};

pub(super) const RESTART_ETCD: &str = "Start etcd again on all members and wait until it is healthy. Then stop its clients, and \
                            stop each member with SIGTERM";
const CHECK_COPIES: &str = "Check that no data directory is an old copy or belongs to an earlier cluster";

/// What an etcd database contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Content {
    /// The last applied entry.
    pub index: u64,
    pub revision: i64,
    /// [`kvorum_snapshot::Snapshot::fingerprint`].
    pub fingerprint: u64,
    /// In order of ID, without client URLs.
    pub members: Vec<Member>,
}

impl Content {
    pub(super) fn lists(&self, id: MemberId) -> bool {
        self.members.iter().any(|member| member.id == id)
    }
}

/// What a member's etcd files show. See [`kvorum_snapshot::etcd_wal::WalSummary`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    pub member: MemberId,
    pub database: Content,
    pub commit: u64,
    /// The highest term in the WAL, or 0 from Kvorum 0.6.
    #[serde(default)]
    pub term: u64,
    pub entries: Runs,
    pub votes: Runs,
    pub is_closed: bool,
}

impl Report {
    fn vote_in(&self, term: u64) -> Option<MemberId> {
        self.votes.get(term).map(MemberId)
    }

    /// Returns the index of the last entry of `term`, or 0.
    fn end_of(&self, term: u64) -> u64 {
        self.entries.iter().filter(|run| run.value == term).map(|run| run.last).max().unwrap_or(0)
    }
}

pub(super) fn describe(member: &Member) -> String {
    if member.name.is_empty() { format!("member {}", member.id) } else { member.name.clone() }
}

/// Returns the report with the most advanced database, of those that list their own member.
///
/// Databases at the same index differ if a compaction was running. The most common one needs the fewest copies.
pub(super) fn most_advanced<'a>(reports: &[&'a Report]) -> Option<&'a Report> {
    let copies = |of: &Report| reports.iter().filter(|report| report.database == of.database).count();
    let listed = reports.iter().copied().filter(|report| report.database.lists(report.member));
    listed.max_by_key(|report| (report.database.index, copies(report), Reverse(report.member)))
}

/// Checks rules 2 to 6. `members` pairs each member of the source's database with its report.
pub(super) fn check(source: &Report, members: &[(&Member, &Report)]) -> Result<(), String> {
    let applied = source.database.index;
    check_revisions(source, members)?;
    check_majority(source, members)?;
    let known_committed = |report: &Report| report.commit.max(report.database.index);
    if let Some((member, report)) = members.iter().find(|(_, report)| known_committed(report) > applied) {
        return Err(format!(
            "acknowledged writes may be missing from every database: {} has committed entry {}, and the most \
             advanced database ends at {applied}. {RESTART_ETCD}",
            describe(member),
            known_committed(report)
        ));
    }
    let applied_term = source.entries.get(applied).unwrap_or(0);
    let mut ends = BTreeMap::new();
    for run in members.iter().flat_map(|(_, report)| report.entries.iter()) {
        if run.last > applied && run.value >= applied_term {
            let end = ends.entry(run.value).or_insert(0);
            *end = run.last.max(*end);
        }
    }
    ends.into_iter().try_for_each(|(term, end)| {
        check_term(term, end, applied, members).map_err(|cause| {
            format!(
                "acknowledged writes may be missing from every database: the WALs reach entry {end}, the most \
                 advanced database ends at {applied}, and {cause}. {RESTART_ETCD}"
            )
        })
    })
}

/// Rules 3 and 4, for a term whose entries reach `end`.
fn check_term(term: u64, end: u64, applied: u64, members: &[(&Member, &Report)]) -> Result<(), String> {
    let is_candidate = |report: &Report| report.vote_in(term) == Some(report.member);
    let is_involved = |report: &Report| is_candidate(report) || report.end_of(term) > applied;
    if let Some((member, _)) = members.iter().find(|(_, report)| is_involved(report) && !report.is_closed) {
        return Err(format!("{} was not shut down cleanly", describe(member)));
    }
    let candidates = || members.iter().map(|(_, report)| report).filter(|report| is_candidate(report));
    let mut votes = members.iter().filter_map(|(_, report)| report.vote_in(term));
    let are_all_known = votes.all(|vote| candidates().any(|candidate| candidate.member == vote));
    if are_all_known && candidates().any(|candidate| candidate.end_of(term) == end) {
        Ok(())
    } else {
        Err(format!("the leader of term {term} was removed, or its data directory is an old copy"))
    }
}

/// Rule 5.
fn check_majority(source: &Report, members: &[(&Member, &Report)]) -> Result<(), String> {
    let applied = source.database.index;
    let has_entry = |report: &Report| match (report.entries.get(applied), source.entries.get(applied)) {
        (Some(term), Some(expected)) => term == expected,
        _ => report.entries.end().0 >= applied,
    };
    let voters = || members.iter().filter(|(member, _)| !member.is_learner);
    let behind = voters().filter(|(_, report)| !has_entry(report));
    let behind: Vec<String> = behind.map(|(member, _)| describe(member)).collect();
    if 2 * behind.len() <= voters().count() {
        return Ok(());
    }
    Err(format!(
        "the data directories do not belong together: entry {applied} is committed, but the WALs of {} lack it. \
         {CHECK_COPIES}",
        behind.join(" and ")
    ))
}

/// Rule 6.
fn check_revisions(source: &Report, members: &[(&Member, &Report)]) -> Result<(), String> {
    let Content { index, revision, .. } = source.database;
    let differs = |other: &Content| match other.index.cmp(&index) {
        std::cmp::Ordering::Less => other.revision > revision,
        std::cmp::Ordering::Equal => other.revision != revision,
        std::cmp::Ordering::Greater => false,
    };
    let Some((member, report)) = members.iter().find(|(_, report)| differs(&report.database)) else {
        return Ok(());
    };
    Err(format!(
        "the databases have diverged: {} has revision {} at entry {}, but member {} has revision {revision} at \
         entry {index}. {CHECK_COPIES}. Otherwise start etcd again and replace the corrupt member",
        describe(member),
        report.database.revision,
        report.database.index,
        source.member
    ))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A cleanly stopped member of three, with entries up to `last` in term 2, which member 3 led.
    pub(crate) fn report(id: u64, applied: u64, last: u64) -> Report {
        let member = |id| Member { id: MemberId(id), name: format!("m{id}"), ..Member::default() };
        let members = (1..=3).map(member).collect();
        let database = Content { index: applied, revision: applied as i64, fingerprint: applied, members };
        let (mut entries, mut votes) = (Runs::default(), Runs::default());
        (1..=last).for_each(|index| entries.set(index, 2));
        votes.set(2, 3);
        Report { member: MemberId(id), database, commit: applied, term: 2, entries, votes, is_closed: true }
    }

    fn killed(report: Report) -> Report {
        Report { is_closed: false, ..report }
    }

    /// Replaces the entries from `first` to `last` with those of a term that `leader` led.
    fn in_term(mut report: Report, term: u64, leader: u64, first: u64, last: u64) -> Report {
        (first..=last).for_each(|index| report.entries.set(index, term));
        report.votes.set(term, leader);
        report
    }

    fn choose(reports: [Report; 3]) -> Result<u64, String> {
        let reports = reports.each_ref();
        let source = most_advanced(&reports).unwrap();
        check(source, &source.database.members.iter().zip(reports).collect::<Vec<_>>())?;
        Ok(source.member.0)
    }

    #[track_caller]
    fn assert_refused(reports: [Report; 3], expected: &str) {
        let result = choose(reports);
        assert!(result.as_ref().is_err_and(|reason| reason.contains(expected)), "{result:?}");
    }

    #[test]
    fn members_that_stopped_one_after_another_convert_even_with_an_entry_on_a_majority() {
        assert_eq!(choose([report(1, 4, 5), report(2, 8, 11), report(3, 10, 14)]), Ok(3));
        assert_eq!(choose([killed(report(1, 2, 5)), report(2, 8, 11), report(3, 10, 14)]), Ok(3));
        let handed_over = |report| in_term(report, 3, 2, 11, 11);
        assert_eq!(choose([report(1, 4, 5), handed_over(report(2, 9, 10)), report(3, 10, 10)]), Ok(3));
    }

    #[test]
    fn a_killed_cluster_converts_only_without_entries_beyond_the_databases() {
        assert_eq!(choose([report(1, 4, 5), report(2, 10, 10), report(3, 9, 10)].map(killed)), Ok(2));
        assert_refused(
            [report(1, 4, 5), report(2, 10, 11), killed(report(3, 10, 11))],
            "m3 was not shut down",
        );
        assert_refused(
            [report(1, 4, 5), killed(report(2, 10, 11)), report(3, 10, 11)],
            "m2 was not shut down",
        );
        // The leader sends an entry before it stores it.
        assert_refused([report(1, 10, 11), report(2, 10, 11), killed(report(3, 10, 10))], "m3 was not shut");
        let committed = Report { commit: 11, ..report(3, 10, 11) };
        assert_refused([report(1, 4, 5), report(2, 10, 11), committed], "m3 has committed entry 11");
    }

    #[test]
    fn entries_of_a_deposed_leader_are_ignored() {
        let current = |id| in_term(report(id, 10, 5), 3, 2, 6, 10);
        assert_eq!(choose([current(1), current(2), killed(report(3, 5, 20))]), Ok(1));
    }

    #[test]
    fn old_copies_are_refused_if_they_may_hide_a_write() {
        assert_eq!(choose([report(1, 1, 1), report(2, 10, 11), report(3, 10, 11)]), Ok(2));
        assert_refused([report(1, 9, 10), report(2, 10, 11), report(3, 3, 3)], "the leader of term 2");
        let before_its_election = Report { votes: Runs::default(), ..report(3, 0, 0) };
        assert_refused([report(1, 9, 10), report(2, 10, 11), before_its_election], "the leader of term 2");
        assert_refused(
            [report(1, 4, 5), report(2, 10, 10), report(3, 3, 3)],
            "the WALs of m1 and m3 lack it",
        );
        let other_history = in_term(report(1, 10, 1), 7, 1, 2, 10);
        assert_refused([other_history, report(2, 9, 10), report(3, 9, 10)], "do not belong together");
    }

    #[test]
    fn entries_of_a_removed_leader_are_refused() {
        let follower = |id| in_term(report(id, 10, 9), 3, 9, 10, 11);
        assert_refused([follower(1), follower(2), follower(3)], "was removed");
        let loser = in_term(report(1, 10, 9), 3, 1, 10, 11);
        assert_refused([loser, follower(2), follower(3)], "was removed");
    }

    #[test]
    fn a_learner_can_be_the_source_but_is_no_part_of_the_majority() {
        let with_learner = |mut report: Report| {
            report.database.members[0].is_learner = true;
            report
        };
        assert_eq!(choose([report(1, 10, 10), report(2, 9, 10), report(3, 9, 10)].map(with_learner)), Ok(1));
        assert_refused([report(1, 10, 10), report(2, 9, 9), report(3, 9, 9)].map(with_learner), "lack it");
    }

    #[test]
    fn diverged_databases_are_refused_and_the_most_common_one_is_preferred() {
        let changed = |change: fn(&mut Content)| {
            let mut first = report(1, 10, 10);
            change(&mut first.database);
            [first, report(2, 10, 10), report(3, 10, 10)]
        };
        assert_refused(changed(|database| database.revision = 9), "diverged");
        assert_refused(changed(|database| (database.index, database.revision) = (9, 11)), "diverged");
        assert_eq!(choose(changed(|database| database.fingerprint = 0)), Ok(2));
    }
}
