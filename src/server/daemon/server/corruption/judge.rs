//! What the members' answers to one question mean; pure.
//!
//! What always holds: nobody is said to differ but from what a majority of the voters holds, so whoever is
//! said to differ can be done without. Silence, lag, and a history that is compacted elsewhere are never a
//! difference.

use std::fmt;

use kvorum_core::types::{LogIndex, MemberId, Revision};
use serde::{Deserialize, Serialize};

/// What every member is asked for: the same for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Question {
    /// The hash of history up to here.
    pub(super) revision: Revision,
    /// Whoever has applied the log up to here has come to that revision, if its data are as they should be.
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

/// A member and what it said.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Said {
    pub(super) member: MemberId,
    /// For people.
    pub(super) called: String,
    pub(super) votes: bool,
    /// Nothing: it did not answer, lags behind, or has let that history go.
    pub(super) data: Option<Data>,
}

/// What a round found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// A majority of the voters holds the same, and nobody is known to hold something else.
    Agree,
    /// A majority of the voters holds the same, and these members hold something else.
    Differ(Vec<MemberId>),
    /// Members differ, and no majority tells who is right.
    NoMajority,
    /// Too few have told anything that can be compared.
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

/// Judges one round; `said` holds every member of the list, answered or not.
pub(super) fn judge(said: &[Said]) -> Verdict {
    let voters = said.iter().filter(|said| said.votes).count();
    let told: Vec<Data> = said.iter().filter_map(|said| said.data).collect();
    match held_by_majority(said, voters) {
        Some(right) => {
            let differs = |said: &&Said| said.data.is_some_and(|data| data.contradicts(right));
            let differing: Vec<MemberId> = said.iter().filter(differs).map(|said| said.member).collect();
            if differing.is_empty() { Verdict::Agree } else { Verdict::Differ(differing) }
        }
        None if told.iter().any(|one| told.iter().any(|other| one.contradicts(*other))) => {
            Verdict::NoMajority
        }
        None => Verdict::Unknown,
    }
}

/// What more than half of the voters hold.
fn held_by_majority(said: &[Said], voters: usize) -> Option<Data> {
    let holds = |data: &Data| said.iter().filter(|said| said.votes && said.data == Some(*data)).count();
    said.iter().filter_map(|said| said.data).find(|data| holds(data) > voters / 2)
}

/// Who holds what at the revision, in one line for people.
pub(super) fn describe(question: Question, said: &[Said]) -> String {
    let told = said.iter().map(|said| match said.data {
        Some(data) => format!("{} has {data}", said.called),
        None => format!("{} did not respond", said.called),
    });
    format!("at revision {}: {}", question.revision, told.collect::<Vec<_>>().join(", "))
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

    fn said(voters: &[Option<Data>], learners: &[Option<Data>]) -> Vec<Said> {
        let voters = voters.iter().map(|data| (*data, true));
        let all = voters.chain(learners.iter().map(|data| (*data, false)));
        let said = |(at, (data, votes)): (usize, (Option<Data>, bool))| {
            let member = MemberId(at as u64 + 1);
            Said { member, called: format!("m{}", member.0), votes, data }
        };
        all.enumerate().map(said).collect()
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
            assert_eq!(judge(&said(voters, &[])), verdict, "{voters:?}");
        }
    }

    #[test]
    fn without_a_majority_nobody_is_named() {
        for voters in
            [&[A, B][..], &[A, B, None], &[A, B, C], &[A, A, B, B], &[A, A, B, B, None], &[A, SHORT]]
        {
            assert_eq!(judge(&said(voters, &[])), Verdict::NoMajority, "{voters:?}");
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
            assert_eq!(judge(&said(voters, &[])), verdict, "{voters:?}");
        }
    }

    #[test]
    fn learners_are_judged_and_do_not_judge() {
        assert_eq!(judge(&said(&[A, A, None], &[B])), differ(&[4]));
        assert_eq!(judge(&said(&[A, None, None], &[A, A])), Verdict::Unknown);
        assert_eq!(judge(&said(&[A, None], &[B, B, B])), Verdict::NoMajority);
    }

    /// Whoever is named can be done without: the majority that is left has told so itself.
    #[test]
    fn the_voters_that_are_not_named_are_always_a_majority() {
        let kinds = [None, A, B, C, A_COMPACTED, SHORT];
        for size in 1..=5u32 {
            for number in 0..kinds.len().pow(size) {
                let pick = |at: u32| kinds[number / kinds.len().pow(at) % kinds.len()];
                let voters: Vec<Option<Data>> = (0..size).map(pick).collect();
                let said = said(&voters, &[]);
                let Verdict::Differ(named) = judge(&said) else { continue };
                let left: Vec<_> = said.iter().filter(|said| !named.contains(&said.member)).collect();
                let agree = |data: Option<Data>| left.iter().filter(|said| said.data == data).count();
                let most = left.iter().filter(|said| said.data.is_some()).map(|said| agree(said.data)).max();
                assert!(most.is_some_and(|most| most > voters.len() / 2), "{voters:?}");
            }
        }
    }

    #[test]
    fn a_line_says_who_holds_what() {
        let question = Question { revision: Revision(17), applied: LogIndex(20) };
        assert_eq!(
            describe(question, &said(&[A, None, SHORT], &[])),
            "at revision 17: m1 has hash 0000000a, m2 did not respond, m3 has not reached that revision"
        );
    }
}
