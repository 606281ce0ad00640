//! Decides what one round of hashes means. Does no I/O.
//!
//! **Invariants.** A member differs only from a majority of the voters, so the cluster can do without it. Silence, lag and
//! another compaction revision are never a difference.

use std::fmt;

use kvorum_core::types::{LogIndex, MemberId, Revision};
use serde::{Deserialize, Serialize};

/// What every member is asked for: the same for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HashRequest {
    /// The hash of history up to here.
    pub(super) revision: Revision,
    /// An intact member reaches that revision by this index.
    pub(super) applied: LogIndex,
}

/// What a member holds, so that it can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Data {
    /// The hash of its history; it says something only beside one of a history compacted as far.
    Hash { hash: u32, compacted: Revision },
    /// It has applied all that made the revision, and has not come to it.
    Short,
}

/// One member's response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) member: MemberId,

    pub(super) name: String,
    pub(super) is_voter: bool,
    /// `None` if it did not respond, lags or has compacted that revision.
    pub(super) data: Option<Data>,
}

/// What a round found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority of the voters holds the same, and no member is known to hold something else.
    Agree,
    /// A majority of the voters holds the same, and these members hold something else.
    Differ(Vec<MemberId>),
    /// Members differ, and no majority tells who is right.
    NoMajority,
    /// Too few have reported anything that can be compared.
    Unknown,
}

impl Data {
    /// Whether two members that say this cannot both be right.
    fn contradicts(self, other: Data) -> bool {
        match (self, other) {
            (Data::Hash { hash, compacted }, Data::Hash { hash: its, compacted: there }) => {
                compacted == there && hash != its
            }
            (Data::Short, Data::Short) => false,
            (Data::Short, Data::Hash { .. }) | (Data::Hash { .. }, Data::Short) => true,
        }
    }
}

impl fmt::Display for Data {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Data::Hash { hash, .. } => write!(f, "hash {hash:08x}"),
            Data::Short => f.write_str("not reached that revision"),
        }
    }
}

/// Judges one round; `reports` has every member of the list, answered or not.
pub(super) fn judge(reports: &[Report]) -> Verdict {
    let voters = reports.iter().filter(|report| report.is_voter).count();
    let known: Vec<Data> = reports.iter().filter_map(|report| report.data).collect();
    match held_by_majority(reports, voters) {
        Some(right) => {
            let differs = |report: &&Report| report.data.is_some_and(|data| data.contradicts(right));
            let differing: Vec<MemberId> =
                reports.iter().filter(differs).map(|report| report.member).collect();
            if differing.is_empty() { Verdict::Agree } else { Verdict::Differ(differing) }
        }
        None if known.iter().any(|one| known.iter().any(|other| one.contradicts(*other))) => {
            Verdict::NoMajority
        }
        None => Verdict::Unknown,
    }
}

/// What more than half of the voters hold.
fn held_by_majority(reports: &[Report], voters: usize) -> Option<Data> {
    let holds =
        |data: &Data| reports.iter().filter(|report| report.is_voter && report.data == Some(*data)).count();
    reports.iter().filter_map(|report| report.data).find(|data| holds(data) > voters / 2)
}

/// Who holds what at the revision, in one line for people.
pub(super) fn describe(request: HashRequest, reports: &[Report]) -> String {
    let known = reports.iter().map(|report| match report.data {
        Some(data) => format!("{} has {data}", report.name),
        None => format!("{} did not respond", report.name),
    });
    format!("at revision {}: {}", request.revision, known.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Option<Data> = Some(Data::Hash { hash: 0xa, compacted: Revision(-1) });
    const B: Option<Data> = Some(Data::Hash { hash: 0xb, compacted: Revision(-1) });
    const C: Option<Data> = Some(Data::Hash { hash: 0xc, compacted: Revision(-1) });
    /// The same history as `A`, compacted farther.
    const A_COMPACTED: Option<Data> = Some(Data::Hash { hash: 0xd, compacted: Revision(7) });
    const SHORT: Option<Data> = Some(Data::Short);

    fn reports(voters: &[Option<Data>], learners: &[Option<Data>]) -> Vec<Report> {
        let voters = voters.iter().map(|data| (*data, true));
        let all = voters.chain(learners.iter().map(|data| (*data, false)));
        let reports = |(at, (data, is_voter)): (usize, (Option<Data>, bool))| {
            let member = MemberId(at as u64 + 1);
            Report { member, name: format!("m{}", member.0), is_voter, data }
        };
        all.enumerate().map(reports).collect()
    }

    fn differ(members: &[u64]) -> Verdict {
        Verdict::Differ(members.iter().map(|id| MemberId(*id)).collect())
    }

    #[test]
    fn whoever_differs_from_a_majority_of_the_voters_is_named() {
        for (voters, verdict) in [
            (&[A, A, A][..], Verdict::Agree),
            (&[A], Verdict::Agree),
            (&[A, A, B], differ(&[3])),
            (&[B, A, A], differ(&[1])),
            (&[A, B, A, C, A], differ(&[2, 4])),
            (&[A, A, SHORT], differ(&[3])),
            // It has come farther than the log leads.
            (&[A, SHORT, SHORT], differ(&[1])),
        ] {
            assert_eq!(judge(&reports(voters, &[])), verdict, "{voters:?}");
        }
    }

    #[test]
    fn without_a_majority_nobody_is_named() {
        for voters in
            [&[A, B][..], &[A, B, None], &[A, B, C], &[A, A, B, B], &[A, A, B, B, None], &[A, SHORT]]
        {
            assert_eq!(judge(&reports(voters, &[])), Verdict::NoMajority, "{voters:?}");
        }
    }

    #[test]
    fn silence_lag_and_another_compaction_are_no_difference() {
        for (voters, verdict) in [
            (&[A, A, None][..], Verdict::Agree),
            (&[A, A, A_COMPACTED], Verdict::Agree),
            (&[A, None, None], Verdict::Unknown),
            (&[A, None, A_COMPACTED], Verdict::Unknown),
            (&[A, A_COMPACTED], Verdict::Unknown),
            (&[None, None, None], Verdict::Unknown),
            // One of them is lost to comparison, the other differs.
            (&[A, A, A, A_COMPACTED, B], differ(&[5])),
        ] {
            assert_eq!(judge(&reports(voters, &[])), verdict, "{voters:?}");
        }
    }

    #[test]
    fn learners_are_judged_and_do_not_judge() {
        assert_eq!(judge(&reports(&[A, A, None], &[B])), differ(&[4]));
        assert_eq!(judge(&reports(&[A, None, None], &[A, A])), Verdict::Unknown);
        assert_eq!(judge(&reports(&[A, None], &[B, B, B])), Verdict::NoMajority);
    }

    /// Whoever is named can be done without: the majority that is left has told so itself.
    #[test]
    fn the_voters_that_are_not_named_are_always_a_majority() {
        let kinds = [None, A, B, C, A_COMPACTED, SHORT];
        for size in 1..=5u32 {
            for number in 0..kinds.len().pow(size) {
                let pick = |at: u32| kinds[number / kinds.len().pow(at) % kinds.len()];
                let voters: Vec<Option<Data>> = (0..size).map(pick).collect();
                let reports = reports(&voters, &[]);
                let Verdict::Differ(named) = judge(&reports) else { continue };
                let left: Vec<_> = reports.iter().filter(|report| !named.contains(&report.member)).collect();
                let agree = |data: Option<Data>| left.iter().filter(|report| report.data == data).count();
                let most =
                    left.iter().filter(|report| report.data.is_some()).map(|report| agree(report.data)).max();
                assert!(most.is_some_and(|most| most > voters.len() / 2), "{voters:?}");
            }
        }
    }

    #[test]
    fn a_line_says_who_holds_what() {
        let request = HashRequest { revision: Revision(17), applied: LogIndex(20) };
        assert_eq!(
            describe(request, &reports(&[A, None, SHORT], &[])),
            "at revision 17: m1 has hash 0000000a, m2 did not respond, m3 has not reached that revision"
        );
    }
}
