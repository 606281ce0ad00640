//! Decides whether a plan can lose acknowledged writes. `Lossless` is a promise, so any risk rules it out.

use std::collections::BTreeSet;
use std::fmt;

use super::epoch::{Epoch, PlanId};
use super::plan::{Evidence, Survivor, count_intact_voters, quorum};
use super::token::LogId;
use crate::types::LogIndex;

/// Whether the source may lack acknowledged writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The survivors overlap every quorum that the cluster has had.
    Lossless,
    /// Writes may be lost, for these reasons.
    LossPossible { why: Vec<LossRisk> },
}

/// A reason why writes may be lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LossRisk {
    /// A quorum may have acknowledged writes without any survivor.
    TooFewDisks { whole: usize, needed: usize, voters: usize },
    /// The membership was not recorded while the cluster had quorum.
    NothingRecorded,
    /// The survivors' membership differs from the record.
    OtherMembership { recorded: LogIndex, found: LogIndex },
    /// A membership change was in progress.
    Changing,
    /// A user may have changed the membership since it was recorded.
    ByHand,
    /// Acknowledged writes may not have been synced.
    Unsynced,
    /// Volumes exist for members that are not in the record.
    Unrecorded { members: BTreeSet<String> },
    /// The record is older than other remains of the cluster.
    OutdatedRecord,
    /// These survivors are not the recorded volumes, or are marked as copies.
    OtherVolumes { members: BTreeSet<String> },
    /// The cluster was recovered manually since the record was made.
    OtherLife { found: Epoch, known: Epoch },
    /// All survivors predate this recovery, so they lack the writes after it.
    LostLife { plan: PlanId },
    /// Only a damaged directory of a later epoch is left. It is readable up to this entry.
    LaterDamaged { member: String, epoch: Epoch, last: LogId },
    /// A member has refused a recovery token.
    Refused { why: String },
    /// The source is damaged, and its unreadable part may have held writes.
    Damaged { source: String, last: LogId, what: String },
    /// The chosen source has a shorter log than another survivor.
    GreaterLog { source: String, greater: String },
}

impl Verdict {
    pub(super) fn add_risk(&mut self, add_risk: LossRisk) {
        match self {
            Self::Lossless => *self = Self::LossPossible { why: vec![add_risk] },
            Self::LossPossible { why } => why.push(add_risk),
        }
    }

    /// Returns the risks, of which [`Verdict::Lossless`] has none.
    pub fn why(&self) -> &[LossRisk] {
        match self {
            Self::Lossless => &[],
            Self::LossPossible { why } => why,
        }
    }
}

/// `voters` are those of the latest known membership.
pub(super) fn verdict(
    survivors: &[Survivor],
    source: &Survivor,
    voters: &BTreeSet<String>,
    known: &Evidence,
) -> Verdict {
    let mut verdict = Verdict::Lossless;
    if !source.position.is_intact() {
        let (source, position) = (source.name.clone(), &source.position);
        verdict.add_risk(LossRisk::Damaged {
            source,
            last: position.last(),
            what: position.checksum.clone(),
        });
    }
    let whole = count_intact_voters(survivors, voters);
    let needed = voters.len() + 1 - quorum(voters.len());
    if whole < needed {
        verdict.add_risk(LossRisk::TooFewDisks { whole, needed, voters: voters.len() });
    }
    match &known.recorded {
        None => verdict.add_risk(LossRisk::NothingRecorded),
        Some(recorded) => {
            let newest = survivors.iter().map(|survivor| survivor.position.config.index).max();
            let whole = survivors.iter().filter(|survivor| survivor.position.is_intact());
            let reach = whole.chain([source]).map(|survivor| survivor.position.last_index).max();
            // Member IDs are never reused, so equal voters mean the same membership. A survivor must also have the
            // recorded entry.
            if recorded.voters != *voters || recorded.index.0 > reach.unwrap_or_default() {
                let found = LogIndex(newest.unwrap_or_default());
                verdict.add_risk(LossRisk::OtherMembership { recorded: recorded.index, found });
            }
            if recorded.changing {
                verdict.add_risk(LossRisk::Changing);
            }
        }
    }
    if !known.refuses_by_hand {
        verdict.add_risk(LossRisk::ByHand);
    }
    if known.unsynced {
        verdict.add_risk(LossRisk::Unsynced);
    }
    if !known.unrecorded.is_empty() {
        verdict.add_risk(LossRisk::Unrecorded { members: known.unrecorded.clone() });
    }
    if known.outdated_record {
        verdict.add_risk(LossRisk::OutdatedRecord);
    }
    let copies = survivors.iter().filter(|survivor| survivor.position.copied).map(|survivor| &survivor.name);
    let members: BTreeSet<_> = copies.chain(&known.other_volumes).cloned().collect();
    if !members.is_empty() {
        verdict.add_risk(LossRisk::OtherVolumes { members });
    }
    for Survivor { name, position } in &known.later {
        let (member, epoch) = (name.clone(), position.epoch.clone());
        verdict.add_risk(LossRisk::LaterDamaged { member, epoch, last: position.last() });
    }
    known.refused.iter().for_each(|why| verdict.add_risk(LossRisk::Refused { why: why.clone() }));
    verdict
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lossless => f.write_str("Lossless"),
            Self::LossPossible { why } => {
                let why: Vec<_> = why.iter().map(LossRisk::to_string).collect();
                write!(f, "LossPossible: {}", why.join("; "))
            }
        }
    }
}

impl fmt::Display for LossRisk {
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
                "the volumes of {} are not known to be the ones that the cluster last used, so they may lack its latest writes",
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
