//! What is said of the loss. `Lossless` is a promise, so everything that could break it is asked.

use std::collections::BTreeSet;
use std::fmt;

use super::epoch::{Epoch, PlanId};
use super::plan::{Known, Survivor, quorum, whole_voters};
use super::token::LogId;
use crate::types::LogIndex;

/// Whether something that was acknowledged can be missing from the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing can: the disks that are left have one in common with every majority there ever was.
    Lossless,
    /// Something may, for these reasons.
    LossPossible { why: Vec<Doubt> },
}

/// Why nobody can promise that nothing is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// A majority could have acknowledged something without any of these disks.
    TooFewDisks { whole: usize, needed: usize, voters: usize },
    /// Nobody wrote down which members the cluster had while a majority served.
    NothingRecorded,
    /// The disks know of another membership than the one that was written down.
    OtherMembership { recorded: LogIndex, found: LogIndex },
    /// A change of the membership had been begun.
    Changing,
    /// Somebody may have changed the membership by hand unseen.
    ByHand,
    /// What was acknowledged may not have reached the disks.
    Unsynced,
    /// There are disks of members that were not written down.
    Unrecorded { members: BTreeSet<String> },
    /// What was written down is older than what else is left of the cluster.
    OutdatedRecord,
    /// These disks are other ones than those that were written down.
    OtherVolumes { members: BTreeSet<String> },
    /// It was recovered by hand since the members were written down.
    OtherLife { found: Epoch, known: Epoch },
    /// A recovery was begun, and these disks are not of the life that it began: what clients were told in that
    /// is on none of them.
    LostLife { plan: PlanId },
    /// Of a later life than that of these disks only a damaged one is left, which can be read up to this entry.
    LaterDamaged { member: String, epoch: Epoch, last: LogId },
    /// A member was to begin the cluster anew and did not, for this reason.
    Refused { why: String },
    /// The source's disk is damaged, and nobody can tell what stood in the part that cannot be read.
    Damaged { source: String, last: LogId, what: String },
    /// The source that a person named ends before another disk does.
    GreaterLog { source: String, greater: String },
}

impl Verdict {
    pub(super) fn doubt(&mut self, doubt: Doubt) {
        match self {
            Self::Lossless => *self = Self::LossPossible { why: vec![doubt] },
            Self::LossPossible { why } => why.push(doubt),
        }
    }

    /// The reasons; none for [`Verdict::Lossless`].
    pub fn why(&self) -> &[Doubt] {
        match self {
            Self::Lossless => &[],
            Self::LossPossible { why } => why,
        }
    }
}

/// `voters` are those of the last membership that anybody knows of.
pub(super) fn verdict(
    survivors: &[Survivor],
    source: &Survivor,
    voters: &BTreeSet<String>,
    known: &Known,
) -> Verdict {
    let mut verdict = Verdict::Lossless;
    if !source.position.is_whole() {
        let (source, position) = (source.name.clone(), &source.position);
        verdict.doubt(Doubt::Damaged { source, last: position.last(), what: position.checksum.clone() });
    }
    let whole = whole_voters(survivors, voters);
    let needed = voters.len() + 1 - quorum(voters.len());
    if whole < needed {
        verdict.doubt(Doubt::TooFewDisks { whole, needed, voters: voters.len() });
    }
    match &known.recorded {
        None => verdict.doubt(Doubt::NothingRecorded),
        Some(recorded) => {
            let newest = survivors.iter().map(|survivor| survivor.position.config.index).max();
            let whole = survivors.iter().filter(|survivor| survivor.position.is_whole());
            let reach = whole.chain([source]).map(|survivor| survivor.position.last_index).max();
            // Identities are never used again, so equal voters are the same membership, whatever else
            // of it changed; and one of the disks must hold the entry that was recorded.
            if recorded.voters != *voters || recorded.index.0 > reach.unwrap_or_default() {
                let found = LogIndex(newest.unwrap_or_default());
                verdict.doubt(Doubt::OtherMembership { recorded: recorded.index, found });
            }
            if recorded.changing {
                verdict.doubt(Doubt::Changing);
            }
        }
    }
    if !known.refuses_by_hand {
        verdict.doubt(Doubt::ByHand);
    }
    if known.unsynced {
        verdict.doubt(Doubt::Unsynced);
    }
    if !known.unrecorded.is_empty() {
        verdict.doubt(Doubt::Unrecorded { members: known.unrecorded.clone() });
    }
    if known.outdated_record {
        verdict.doubt(Doubt::OutdatedRecord);
    }
    if !known.other_volumes.is_empty() {
        verdict.doubt(Doubt::OtherVolumes { members: known.other_volumes.clone() });
    }
    for Survivor { name, position } in &known.later {
        let (member, epoch) = (name.clone(), position.epoch.clone());
        verdict.doubt(Doubt::LaterDamaged { member, epoch, last: position.last() });
    }
    known.refused.iter().for_each(|why| verdict.doubt(Doubt::Refused { why: why.clone() }));
    verdict
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lossless => f.write_str("Lossless"),
            Self::LossPossible { why } => {
                let why: Vec<_> = why.iter().map(Doubt::to_string).collect();
                write!(f, "LossPossible: {}", why.join("; "))
            }
        }
    }
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFewDisks { whole, needed, voters } => write!(
                f,
                "only {whole} of {voters} voter volumes survived intact ({needed} needed), so recent \
                 acknowledged writes may be lost"
            ),
            Self::NothingRecorded => f.write_str("the membership was not recorded before quorum was lost"),
            Self::OtherMembership { recorded, found } => write!(
                f,
                "the recorded membership (index {recorded}) differs from that on the volumes (index {found})"
            ),
            Self::Changing => f.write_str("a membership change was in progress"),
            Self::ByHand => f.write_str("the cluster allows manual membership changes"),
            Self::Unsynced => f.write_str(
                "members may have run with --unsafe-no-fsync, so acknowledged writes may not be on disk",
            ),
            Self::Unrecorded { members } => {
                write!(f, "volumes exist for members outside the recorded membership: {}", listing(members))
            }
            Self::OutdatedRecord => {
                f.write_str("the recorded membership is stale: the volumes list newer members")
            }
            Self::OtherVolumes { members } => write!(
                f,
                "the volumes of {} were replaced after the membership was recorded and may be old copies",
                listing(members)
            ),
            Self::LostLife { plan } => write!(
                f,
                "all surviving volumes predate recovery {plan}, so writes acknowledged after it are missing"
            ),
            Self::LaterDamaged { member, epoch, last } => write!(
                f,
                "the volume of {member} has the later epoch {epoch} but is damaged and readable only up to \
                 entry {last}; choose it as the source to recover from it instead"
            ),
            Self::Refused { why } => f.write_str(why),
            Self::OtherLife { found, known } => write!(
                f,
                "the volumes are from epoch {found}, but the membership was recorded in epoch {known}"
            ),
            Self::Damaged { source, last, what } => {
                write!(
                    f,
                    "the volume of {source} is damaged and readable only up to entry {last}: {what}; the \
                     rest is kept only in the pre-recovery copy, if disk space allows"
                )
            }
            Self::GreaterLog { source, greater } => {
                write!(f, "{greater} has a longer log than the chosen source {source}")
            }
        }
    }
}

fn listing(members: &BTreeSet<String>) -> String {
    members.iter().cloned().collect::<Vec<_>>().join(", ")
}
