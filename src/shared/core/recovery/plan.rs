//! Chooses the source of a recovery, or explains why there is no plan.
//!
//! A damaged directory is the source only if no intact one is eligible, or if the user names it. Its unreadable part may
//! have held anything, so such a plan is never lossless.

use std::collections::BTreeSet;
use std::fmt;

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY as SHA1};

use super::epoch::{Epoch, PlanId};
use super::position::Position;
use super::token::{BUMP_MAX, LogId, Token};
use super::verdict::{LossRisk, Verdict, verdict};
use crate::types::{LogIndex, MemberId};

/// The revisions to skip if writes may be lost. It exceeds what a cluster writes between a survivor's last entry and
/// the failure.
pub const BUMP: u64 = 1_000_000_000;

/// A stopped member whose data directory has survived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    pub name: String,
    pub position: Position,
}

/// The membership that the operator recorded while the cluster had quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordedMembership {
    /// The index of its log entry.
    pub index: LogIndex,
    /// In hex.
    pub voters: BTreeSet<String>,
    /// A membership change had begun, and was not seen to end.
    pub changing: bool,
}

/// What is known about the cluster apart from the survivors. Member IDs are in hex.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    pub recorded: Option<RecordedMembership>,
    /// The servers have refused manual membership changes since before the record was made.
    pub refuses_by_hand: bool,
    /// The servers may have run with `--unsafe-no-fsync`.
    pub unsynced: bool,
    /// The names of volumes in use whose members are not in the record.
    pub unrecorded: BTreeSet<String>,
    /// The record is older than other remains of the cluster, because it was restored or lost.
    pub outdated_record: bool,
    /// The names of survivors whose volumes are not the recorded ones, and may be old copies.
    pub other_volumes: BTreeSet<String>,
    /// Unreachable members, which may return.
    pub unknown: BTreeSet<String>,
    /// The members that the user has declared lost.
    pub treated_as_lost: BTreeSet<String>,
    /// A person has confirmed that the survivors are their members' latest directories, and that all other members and
    /// copies are stopped. The operator cannot know that, and never sets it.
    pub is_confirmed_current: bool,
    /// The name of the source that the user has chosen.
    pub source: Option<String>,
    /// The latest epoch that is known to have begun.
    pub epoch: Epoch,
    /// Damaged directories of a later epoch than the survivors'. The user may choose one as the source.
    pub later: Vec<Survivor>,
    /// Why members have refused earlier recovery tokens.
    pub refused: BTreeSet<String>,
    /// The last entry of the source that began that epoch.
    pub not_below: Option<LogId>,
    /// A revision that the cluster is known to have reached, or 0.
    pub seen_revision: i64,
}

/// A recovery plan. Equal plans have equal IDs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub id: PlanId,
    /// The epoch that ends. It may be later than the survivors'.
    pub epoch: Epoch,
    /// The only member of the next epoch, with its whole log.
    pub source: Survivor,
    /// In order of name, including the source.
    pub survivors: Vec<Survivor>,
    /// The voters of the last known membership, in hex.
    pub voters: BTreeSet<String>,
    /// The voters that are discarded, because they are neither intact nor the source.
    pub absent: BTreeSet<String>,
    pub verdict: Verdict,
    /// The entries of other survivors that the source lacks.
    pub diverging: Vec<DivergingTail>,
    /// As [`Token::bump`].
    pub bump: u64,
}

/// The end of a survivor's log that the source lacks. The recovery discards it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DivergingTail {
    pub name: String,
    /// Its first entry.
    pub from: LogIndex,
    pub last: LogId,
}

/// Why there is no plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlanError {
    /// No survivor has reported its position.
    NoSurvivor,
    /// The survivors belong to different clusters or epochs.
    Differ { what: &'static str, one: String, other: String },
    /// The survivors can form a quorum with an ordinary restart.
    MajorityIsThere { whole: usize, voters: usize },
    /// Unreachable members could form a quorum with the survivors.
    MajorityMayReturn { unknown: BTreeSet<String> },
    /// No survivor is intact, but an unreachable member may be.
    WholeMayReturn { unknown: BTreeSet<String> },
    /// No survivor is eligible as the source.
    NoneFit,
    /// The survivor that the user has chosen is not eligible.
    NotFit { named: String, why: &'static str },
    /// The best log ends before the source of the previous recovery did, so it is an old copy.
    Backwards { source: String, last: LogId, not_below: LogId },
}

impl Plan {
    /// Returns the epoch that this plan begins.
    pub fn next_epoch(&self) -> Epoch {
        self.epoch.next(self.id.clone())
    }

    /// Returns the source's token, or `None` if its IDs are unknown.
    pub fn token(&self) -> Option<Token> {
        let position = &self.source.position;
        Some(Token {
            epoch: self.next_epoch(),
            member: position.member_id.parse::<MemberId>().ok()?,
            disk: u64::from_str_radix(&position.disk, 16).ok()?,
            last: position.last(),
            bump: self.bump,
        })
    }
}

/// Returns the size of a majority.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Plans a recovery from these survivors.
///
/// # Errors
/// The reason why there is no plan.
pub fn plan(survivors: &[Survivor], known: &Evidence) -> Result<Plan, PlanError> {
    let mut survivors = survivors.to_vec();
    survivors.sort_by(|a, b| a.name.cmp(&b.name));
    let found = common_epoch(&survivors)?;
    // A later epoch has begun and is lost. Even a quorum of these survivors must not resume without a revision bump.
    let lost_epoch =
        known.epoch.plan().filter(|_| found != known.epoch && found.counter() <= known.epoch.counter());
    let membership = membership(&survivors, known);
    let voters = &membership.voters;
    if lost_epoch.is_none() {
        check_quorum_is_lost(&survivors, &membership, known)?;
    }
    let fit: Vec<_> =
        survivors.iter().filter(|survivor| is_eligible(survivor, &survivors, &membership)).collect();
    let source = source(&fit, known)?;
    // A damaged log ends at the damage, which is no sign of an old copy.
    if let Some(not_below) = known.not_below.filter(|_| found == known.epoch && source.position.is_intact())
        && source.position.last() < not_below
    {
        let (source, last) = (source.name.clone(), source.position.last());
        return Err(PlanError::Backwards { source, last, not_below });
    }
    let mut verdict = verdict(&survivors, source, voters, known);
    match lost_epoch {
        Some(plan) => verdict.add_risk(LossRisk::LostLife { plan: plan.clone() }),
        None if found == known.epoch => {}
        None => verdict.add_risk(LossRisk::OtherLife { found: found.clone(), known: known.epoch.clone() }),
    }
    let is_greater = |other: &&&Survivor| {
        let (other, source) = (&other.position, &source.position);
        other.last() > source.last() && (other.is_intact() || !source.is_intact())
    };
    if let Some(greater) = fit.iter().find(is_greater) {
        verdict.add_risk(LossRisk::GreaterLog { source: source.name.clone(), greater: greater.name.clone() });
    }
    let lost_epochs = lost_epoch.map_or(0, |_| (known.epoch.counter() - found.counter()).max(1));
    let epoch = if lost_epoch.is_some() { known.epoch.clone() } else { found };
    let whole = survivors.iter().filter(|survivor| survivor.position.is_intact());
    let held: BTreeSet<_> = whole.chain([source]).map(|survivor| &survivor.position.member_id).collect();
    let absent = voters.iter().filter(|voter| !held.contains(voter)).cloned().collect();
    let diverging = survivors.iter().filter_map(|other| diverging(source, other)).collect();
    let bump = if verdict == Verdict::Lossless {
        0
    } else {
        bump(lost_epochs, &source.position, known.seen_revision)
    };
    let source = source.clone();
    let id = name(&survivors, &source, &membership, &verdict);
    let voters = membership.voters;
    Ok(Plan { id, epoch, source, survivors, voters, absent, verdict, diverging, bump })
}

/// Each epoch that was lost as a whole may have skipped [`BUMP`] revisions, and written as many. The result is a multiple
/// of it, by which a backup recognizes the jump.
fn bump(lost_epochs: u64, source: &Position, seen_revision: i64) -> u64 {
    let behind =
        source.revision.and_then(|revision| u64::try_from(seen_revision - revision).ok()).unwrap_or(0);
    let steps = lost_epochs.saturating_mul(2).max(behind.div_ceil(BUMP)).saturating_add(1);
    BUMP * steps.min(BUMP_MAX / BUMP)
}

/// Returns the survivors' epoch, if they all have the same cluster ID and epoch.
fn common_epoch(survivors: &[Survivor]) -> Result<Epoch, PlanError> {
    let first = survivors.first().ok_or(PlanError::NoSurvivor)?;
    for other in survivors {
        let differ = |what| PlanError::Differ { what, one: first.name.clone(), other: other.name.clone() };
        if other.position.cluster_id != first.position.cluster_id {
            return Err(differ("cluster"));
        }
        if other.position.epoch != first.position.epoch {
            return Err(differ("epoch"));
        }
    }
    Ok(first.position.epoch.clone())
}

/// The latest membership in any survivor's log or in the record.
struct Membership {
    index: LogIndex,
    voters: BTreeSet<String>,
    learners: BTreeSet<String>,
}

impl Membership {
    fn lists(&self, survivor: &Survivor) -> bool {
        let member = &survivor.position.member_id;
        self.voters.contains(member) || self.learners.contains(member)
    }
}

fn membership(survivors: &[Survivor], known: &Evidence) -> Membership {
    let newest = survivors.iter().map(|survivor| &survivor.position.config);
    let newest = newest.max_by_key(|config| (config.term, config.index)).cloned().unwrap_or_default();
    let recorded = known.recorded.as_ref().filter(|recorded| recorded.index.0 > newest.index);
    let learners = newest.learners.into_iter().collect();
    match recorded {
        Some(recorded) => Membership { index: recorded.index, voters: recorded.voters.clone(), learners },
        None => Membership {
            index: LogIndex(newest.index),
            voters: newest.voters.into_iter().collect(),
            learners,
        },
    }
}

/// Fails if a quorum of the old cluster can still start.
fn check_quorum_is_lost(
    survivors: &[Survivor],
    membership: &Membership,
    known: &Evidence,
) -> Result<(), PlanError> {
    let voters = &membership.voters;
    // A copy never starts in its epoch, so it cannot be part of that majority.
    let whole = count_intact_voters(survivors.iter().filter(|survivor| !survivor.position.copied), voters);
    if whole >= quorum(voters.len()) {
        // Members that have moved or were restored may be unable to admit each other.
        if known.is_confirmed_current {
            return Ok(());
        }
        return Err(PlanError::MajorityIsThere { whole, voters: voters.len() });
    }
    let held: BTreeSet<_> = survivors.iter().map(|survivor| &survivor.position.member_id).collect();
    let unknown = known.unknown.difference(&known.treated_as_lost);
    let unknown: BTreeSet<_> =
        unknown.filter(|member| voters.contains(*member) && !held.contains(member)).cloned().collect();
    let is_whole = |survivor: &Survivor| survivor.position.is_intact() && membership.lists(survivor);
    match unknown.len() {
        0 => Ok(()),
        more if whole + more >= quorum(voters.len()) => Err(PlanError::MajorityMayReturn { unknown }),
        _ if known.source.is_none() && !survivors.iter().any(is_whole) => {
            Err(PlanError::WholeMayReturn { unknown })
        }
        _ => Ok(()),
    }
}

/// Counts the voters with an intact directory. Two copies of one directory count once.
pub(super) fn count_intact_voters<'a>(
    survivors: impl IntoIterator<Item = &'a Survivor>,
    voters: &BTreeSet<String>,
) -> usize {
    let whole = survivors.into_iter().filter(|survivor| survivor.position.is_intact());
    let whole: BTreeSet<_> = whole.map(|survivor| &survivor.position.member_id).collect();
    whole.into_iter().filter(|member| voters.contains(*member)).count()
}

/// Returns whether the survivor may be the source: its log lists it as a voter or learner, and has every entry that an
/// intact survivor knows to be committed. A damaged source must also cover the other damaged ones.
fn is_eligible(survivor: &Survivor, survivors: &[Survivor], membership: &Membership) -> bool {
    let position = &survivor.position;
    let holds = |other: &Survivor| {
        let other = &other.position;
        let counts = if position.is_intact() { other.is_intact() } else { other.can_be_source() };
        !counts || (position.holds(other.committed()) && position.holds(other.applied()))
    };
    let belongs = membership.lists(survivor) && position.config.lists(&position.member_id);
    belongs && position.can_be_source() && survivors.iter().all(holds)
}

/// Prefers an intact directory, then the highest last entry, the highest commit index, and the first name.
fn source<'a>(fit: &[&'a Survivor], known: &Evidence) -> Result<&'a Survivor, PlanError> {
    if let Some(named) = &known.source {
        let found = fit.iter().find(|survivor| survivor.name == *named);
        let why = "choose a survivor with a usable volume whose log contains all known committed entries";
        return found.copied().ok_or_else(|| PlanError::NotFit { named: named.clone(), why });
    }
    let reach = |survivor: &Survivor| (survivor.position.last(), survivor.position.committed());
    let key = |survivor: &&Survivor| (survivor.position.is_intact(), reach(survivor));
    fit.iter().rev().copied().max_by_key(key).ok_or(PlanError::NoneFit)
}

/// Returns the part of the other's log that the source lacks.
fn diverging(source: &Survivor, other: &Survivor) -> Option<DivergingTail> {
    let last = other.position.last();
    if source.position.holds(last) {
        return None;
    }
    let from = LogIndex(common(&source.position, &other.position) + 1);
    Some(DivergingTail { name: other.name.clone(), from, last })
}

/// Returns the last index at which both logs agree.
fn common(one: &Position, other: &Position) -> u64 {
    let committed = one.committed.min(other.committed);
    let mut at = one.last_index.min(other.last_index);
    while at > committed {
        match (run(one, at), run(other, at)) {
            (Some(a), Some(b)) if a.term == b.term => return at,
            // The logs differ in these two terms, but may agree before the later one began.
            (Some(a), Some(b)) => at = a.index.max(b.index).0 - 1,
            _ => return at,
        }
    }
    committed
}

/// Returns the first entry of the term that contains index `at`.
fn run(position: &Position, at: u64) -> Option<LogId> {
    position.terms.iter().rev().find(|began| began.index.0 <= at).copied()
}

/// Hashes the plan's inputs and its result.
fn name(survivors: &[Survivor], source: &Survivor, membership: &Membership, verdict: &Verdict) -> PlanId {
    let mut hash = Context::new(&SHA1);
    let mut add = |text: String| {
        hash.update(text.as_bytes());
        hash.update(&[0]);
    };
    for Survivor { name, position } in survivors {
        let Position { cluster_id, epoch, member_id, disk, checksum, .. } = position;
        let (last, committed) = (position.last(), position.committed());
        add(format!("{name} {cluster_id} {epoch} {member_id} {disk} {last} {committed} {checksum}"));
    }
    add(format!("{} of {:?} at {}", source.name, membership.voters, membership.index));
    add(verdict.to_string());
    let text = hex::encode(&hash.finish().as_ref()[..6]);
    text.parse().unwrap_or_else(|_| unreachable!("hex digits are letters and digits"))
}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listing = |members: &BTreeSet<String>| members.iter().cloned().collect::<Vec<_>>().join(", ");
        match self {
            Self::NoSurvivor => f.write_str("no surviving volume has reported its log position"),
            Self::Differ { what, one, other } => {
                write!(
                    f,
                    "{one} and {other} belong to different {what}s; recover from the volumes of a single {what}"
                )
            }
            Self::MajorityIsThere { whole, voters } => {
                write!(
                    f,
                    "{whole} of {voters} voters have intact volumes; start them normally to restore quorum"
                )
            }
            Self::MajorityMayReturn { unknown } => write!(
                f,
                "unreachable members ({}) could still restore quorum; bring them back or declare them lost",
                listing(unknown)
            ),
            Self::WholeMayReturn { unknown } => write!(
                f,
                "no survivor has an intact volume and some members are unreachable ({}); bring them back, \
                 declare them lost, or choose a damaged volume as the source",
                listing(unknown)
            ),
            Self::NoneFit => f.write_str(
                "no surviving member has a readable snapshot or a log that starts at the first entry",
            ),
            Self::NotFit { named, why } => write!(f, "{named} cannot be the source: {why}"),
            Self::Backwards { source, last, not_below } => write!(
                f,
                "the log of the best survivor, {source}, ends at entry {last}, but the cluster had already \
                 reached {not_below}"
            ),
        }
    }
}

#[cfg(test)]
mod tests;
