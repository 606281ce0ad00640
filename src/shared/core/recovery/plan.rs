//! From the disks that are left to one plan, or to the reason why there is none. Pure.
//!
//! Who may be the source: a survivor whose log holds every survivor's committed and applied entry;
//! among those the one with the greatest last entry, tail included. The greatest last entry alone can
//! pick a log without a committed entry; the greatest commit alone can pick one without an entry that
//! was acknowledged and that a survivor has on its disk.
//!
//! A damaged disk is the source only where no whole one can be, or where a person names it: nobody can tell what
//! stood in the part that cannot be read, so that something may be lost whatever else is known.

use std::collections::BTreeSet;
use std::fmt;

use aws_lc_rs::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY as SHA1};

use super::epoch::{Epoch, PlanId};
use super::position::Position;
use super::token::{BUMP_MAX, LogId, Token};
use super::verdict::{Doubt, Verdict, verdict};
use crate::types::{LogIndex, MemberId};

/// Revisions that are left out when something may be missing: more than a cluster writes between the
/// last entry of any disk that is left and the loss, so that no client sees a revision twice. Each life leaves out twice
/// as many as the one before, that is more than all of these together: one of them may have been lost whole.
pub const BUMP: u64 = 1_000_000_000;

/// A member whose disk is there and does not change any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    pub name: String,
    pub position: Position,
}

/// The membership as it was written down while a majority served.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recorded {
    /// The entry of the log that made it.
    pub index: LogIndex,
    /// In hex.
    pub voters: BTreeSet<String>,
    /// A change of it had been begun and was not seen to end.
    pub changing: bool,
}

/// What is known beside the disks that are left. Members stand by their identity in hex.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Known {
    pub recorded: Option<Recorded>,
    /// Since before the membership was recorded the servers refuse changes of it by anybody but whoever
    /// recorded it.
    pub refuses_by_hand: bool,
    /// The servers did not sync what they wrote, or may not have.
    pub unsynced: bool,
    /// Disks that are in use, by name, of members that the record does not know.
    pub unrecorded: BTreeSet<String>,
    /// What else is left of the cluster knows later things than the record: it was restored, or lost.
    pub outdated_record: bool,
    /// Survivors, by name, whose volume is another one than was recorded: a copy may be an old one.
    pub other_volumes: BTreeSet<String>,
    /// Members that are not among the survivors and of which nobody knows whether they come back.
    pub unknown: BTreeSet<String>,
    /// Those of whom a person says that they do not.
    pub treated_as_lost: BTreeSet<String>,
    /// The name of the survivor that a person wants as source.
    pub source: Option<String>,
    /// The last life of the cluster that is known to have been begun.
    pub epoch: Epoch,
    /// Damaged disks of a later life than that of the survivors; a person may name one as source.
    pub later: Vec<Survivor>,
    /// Why members did not begin the cluster anew although they were told to.
    pub refused: BTreeSet<String>,
    /// Where the source of the last recovery stood, which began that epoch.
    pub not_below: Option<LogId>,
}

/// How the cluster is to begin anew. Its name is made from all the rest: equal plans have equal names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub id: PlanId,
    /// The life of the cluster that ends: of no disk that is left, perhaps.
    pub epoch: Epoch,
    /// The only member of the next one, with all that its log holds.
    pub source: Survivor,
    /// In the order of their names, the source among them.
    pub survivors: Vec<Survivor>,
    /// The voters by which a majority is counted, in hex.
    pub voters: BTreeSet<String>,
    /// Of those, the ones that are given up: neither the source nor with a disk that is whole.
    pub absent: BTreeSet<String>,
    pub verdict: Verdict,
    /// Tails of other disks that the source does not have.
    pub diverging: Vec<Diverging>,
    /// As [`Token::bump`].
    pub bump: u64,
}

/// The end of a log that the source does not hold. It stays on its disk and nowhere else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diverging {
    pub name: String,
    /// Its first entry.
    pub from: LogIndex,
    pub last: LogId,
}

/// Why there is no plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Of no disk is known where it stands.
    NoSurvivor,
    /// The survivors are not of one cluster in one life.
    Differ { what: &'static str, one: String, other: String },
    /// The disks that are left suffice for an ordinary restart.
    MajorityIsThere { whole: usize, voters: usize },
    /// Members of whom nothing is known could make up a majority with those that are left.
    MajorityMayReturn { unknown: BTreeSet<String> },
    /// No member is known whose disk is whole, and those of whom nothing is known may have whole ones.
    WholeMayReturn { unknown: BTreeSet<String> },
    /// No disk of a member is left that a cluster could begin from.
    NoneFit,
    /// The one that a person names is not among those that may be the source.
    NotFit { named: String, why: &'static str },
    /// The cluster had been further at the last recovery.
    Backwards { source: String, last: LogId, not_below: LogId },
}

impl Plan {
    /// The life of the cluster that it begins.
    pub fn next_epoch(&self) -> Epoch {
        self.epoch.next(self.id.clone())
    }

    /// What lets the source's disk begin anew; `None` when its identity or its disk cannot be read.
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

/// Voters that have to agree.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// The plan for these disks.
///
/// # Errors
/// Why there is none.
pub fn plan(survivors: &[Survivor], known: &Known) -> Result<Plan, Refusal> {
    let mut survivors = survivors.to_vec();
    survivors.sort_by(|a, b| a.name.cmp(&b.name));
    let found = one_life(&survivors)?;
    // Another life was begun after theirs, and nothing is left of it: however many they are, they do not go on by
    // themselves as if it had never been.
    let lost_life =
        known.epoch.plan().filter(|_| found != known.epoch && found.counter() <= known.epoch.counter());
    let membership = membership(&survivors, known);
    let voters = &membership.voters;
    if lost_life.is_none() {
        majority_is_gone(&survivors, &membership, known)?;
    }
    let fit: Vec<_> = survivors.iter().filter(|survivor| is_fit(survivor, &survivors, &membership)).collect();
    let source = source(&fit, known)?;
    // A damaged one ends where the damage begins; that is said, and no sign of an old copy.
    if let Some(not_below) = known.not_below.filter(|_| found == known.epoch && source.position.is_whole())
        && source.position.last() < not_below
    {
        let (source, last) = (source.name.clone(), source.position.last());
        return Err(Refusal::Backwards { source, last, not_below });
    }
    let mut verdict = verdict(&survivors, source, voters, known);
    match lost_life {
        Some(plan) => verdict.doubt(Doubt::LostLife { plan: plan.clone() }),
        None if found == known.epoch => {}
        None => verdict.doubt(Doubt::OtherLife { found: found.clone(), known: known.epoch.clone() }),
    }
    let is_greater = |other: &&&Survivor| {
        let (other, source) = (&other.position, &source.position);
        other.last() > source.last() && (other.is_whole() || !source.is_whole())
    };
    if let Some(greater) = fit.iter().find(is_greater) {
        verdict.doubt(Doubt::GreaterLog { source: source.name.clone(), greater: greater.name.clone() });
    }
    let epoch = if lost_life.is_some() { known.epoch.clone() } else { found };
    let whole = survivors.iter().filter(|survivor| survivor.position.is_whole());
    let held: BTreeSet<_> = whole.chain([source]).map(|survivor| &survivor.position.member_id).collect();
    let absent = voters.iter().filter(|voter| !held.contains(voter)).cloned().collect();
    let diverging = survivors.iter().filter_map(|other| diverging(source, other)).collect();
    let bump = if verdict == Verdict::Lossless { 0 } else { bump_after(&epoch) };
    let source = source.clone();
    let id = name(&survivors, &source, &membership, &verdict);
    let voters = membership.voters;
    Ok(Plan { id, epoch, source, survivors, voters, absent, verdict, diverging, bump })
}

fn bump_after(epoch: &Epoch) -> u64 {
    (BUMP << epoch.counter().min(30)).min(BUMP_MAX)
}

/// All survivors are of the same cluster in the same life.
fn one_life(survivors: &[Survivor]) -> Result<Epoch, Refusal> {
    let first = survivors.first().ok_or(Refusal::NoSurvivor)?;
    for other in survivors {
        let differ = |what| Refusal::Differ { what, one: first.name.clone(), other: other.name.clone() };
        if other.position.cluster_id != first.position.cluster_id {
            return Err(differ("cluster"));
        }
        if other.position.epoch != first.position.epoch {
            return Err(differ("epoch"));
        }
    }
    Ok(first.position.epoch.clone())
}

/// The last membership that anybody knows of.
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

fn membership(survivors: &[Survivor], known: &Known) -> Membership {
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

/// Nothing can bring the old majority back.
fn majority_is_gone(survivors: &[Survivor], membership: &Membership, known: &Known) -> Result<(), Refusal> {
    let voters = &membership.voters;
    let whole = whole_voters(survivors, voters);
    if whole >= quorum(voters.len()) {
        return Err(Refusal::MajorityIsThere { whole, voters: voters.len() });
    }
    let held: BTreeSet<_> = survivors.iter().map(|survivor| &survivor.position.member_id).collect();
    let unknown = known.unknown.difference(&known.treated_as_lost);
    let unknown: BTreeSet<_> =
        unknown.filter(|member| voters.contains(*member) && !held.contains(member)).cloned().collect();
    let is_whole = |survivor: &Survivor| survivor.position.is_whole() && membership.lists(survivor);
    match unknown.len() {
        0 => Ok(()),
        more if whole + more >= quorum(voters.len()) => Err(Refusal::MajorityMayReturn { unknown }),
        _ if known.source.is_none() && !survivors.iter().any(is_whole) => {
            Err(Refusal::WholeMayReturn { unknown })
        }
        _ => Ok(()),
    }
}

/// Voters whose disk was read from end to end; two copies of one are one.
pub(super) fn whole_voters(survivors: &[Survivor], voters: &BTreeSet<String>) -> usize {
    let whole = survivors.iter().filter(|survivor| survivor.position.is_whole());
    let whole: BTreeSet<_> = whole.map(|survivor| &survivor.position.member_id).collect();
    whole.into_iter().filter(|member| voters.contains(*member)).count()
}

/// It holds what any survivor knows to be committed whose disk is whole; what can be read of others may reach
/// further, and is given up then, unless the source is one of these itself. A learner may be the source, too, once it
/// has got so much of the log that it belongs to the cluster by that.
fn is_fit(survivor: &Survivor, survivors: &[Survivor], membership: &Membership) -> bool {
    let position = &survivor.position;
    let holds = |other: &Survivor| {
        let other = &other.position;
        let counts = if position.is_whole() { other.is_whole() } else { other.can_be_source() };
        !counts || (position.holds(other.committed()) && position.holds(other.applied()))
    };
    let belongs = membership.lists(survivor) && position.config.lists(&position.member_id);
    belongs && position.can_be_source() && survivors.iter().all(holds)
}

/// Whole before damaged; then the greatest last entry; then the greatest commit; then the first name.
fn source<'a>(fit: &[&'a Survivor], known: &Known) -> Result<&'a Survivor, Refusal> {
    if let Some(named) = &known.source {
        let found = fit.iter().find(|survivor| survivor.name == *named);
        let why = "choose a survivor with a usable volume whose log contains all known committed entries";
        return found.copied().ok_or_else(|| Refusal::NotFit { named: named.clone(), why });
    }
    let reach = |survivor: &Survivor| (survivor.position.last(), survivor.position.committed());
    let key = |survivor: &&Survivor| (survivor.position.is_whole(), reach(survivor));
    fit.iter().rev().copied().max_by_key(key).ok_or(Refusal::NoneFit)
}

/// What the source lacks of the other's log.
fn diverging(source: &Survivor, other: &Survivor) -> Option<Diverging> {
    let last = other.position.last();
    if source.position.holds(last) {
        return None;
    }
    let from = LogIndex(common(&source.position, &other.position) + 1);
    Some(Diverging { name: other.name.clone(), from, last })
}

/// The last index up to which both logs are the same.
fn common(one: &Position, other: &Position) -> u64 {
    let committed = one.committed.min(other.committed);
    let mut at = one.last_index.min(other.last_index);
    while at > committed {
        match (run(one, at), run(other, at)) {
            (Some(a), Some(b)) if a.term == b.term => return at,
            // Within these runs nothing is equal; before the later of them something may be.
            (Some(a), Some(b)) => at = a.index.max(b.index).0 - 1,
            _ => return at,
        }
    }
    committed
}

/// The first entry of the term that the entry at this index is of.
fn run(position: &Position, at: u64) -> Option<LogId> {
    position.terms.iter().rev().find(|began| began.index.0 <= at).copied()
}

/// A name that stands for everything that the plan was made on and comes to.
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
    let text: String = hash.finish().as_ref().iter().take(6).map(|byte| format!("{byte:02x}")).collect();
    text.parse().unwrap_or_else(|_| unreachable!("hex digits are letters and digits"))
}

impl fmt::Display for Refusal {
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
