//! Replaces failed members: removes the member, after which `scale` adds one with a new name and volume.
//!
//! Removal comes first because the servers' strict reconfiguration check rejects additions while a voter is
//! down, and because a removed voter no longer counts towards the quorum size.

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{OnDrain, OperationKind};

use super::action::{act, wait};
use super::health::{self, Health};
use super::{removal, safety};
use crate::advice::{Advice, VolumeProblem};
use crate::names::MemberName;
use crate::observed::roster::{Roster, Seat};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// The span over which `spec.replacement.maxPerHour` counts.
const HOUR: SignedDuration = SignedDuration::from_hours(1);

/// A member that misses an answer now and then is not sick.
const SICK_AFTER: SignedDuration = SignedDuration::from_secs(10);

/// Without contact for no longer than this a member may just be starting.
const RESTARTED_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// A member that has failed, and what shows it.
pub(super) struct Failed<'r, 'o> {
    pub(super) seat: &'r Seat<'o>,
    why: Why,
}

enum Why {
    /// Something is wrong with it.
    Fault(String),
    /// A person asks for it to be moved, and it is of no use: whoever waited until all serve before another
    /// comes would wait for this very one.
    Asked,
    /// Its node is drained, and the spec has it move, or it is a learner. It is down already, and the servers take
    /// nobody new while a voter is; so it leaves first, like one that has failed.
    Drain { node: String },
}

pub(super) fn plan(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    let failed = next(validated, roster)?;
    let (seat, reason) = (failed.seat, failed.reason());
    let (member, operation) = (&seat.name, OperationKind::Replace);
    if failed.may_serve() {
        return Some(removal::remove_first(roster, std::slice::from_ref(member), reason, operation));
    }
    if let Some(waiting_on) = safety::against_removing(roster, seat) {
        return Some(wait(reason, Some(waiting_on), Some(operation), Some(member)));
    }
    let step = Step::Remove { member: member.clone(), id: seat.listed.id };
    Some(act(step, reason, operation, Some(member)))
}

/// Has a member failed for which the budget of the hour is spent? Who is missing comes before that is
/// waited for, and nobody is restarted meanwhile.
pub(super) fn later(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    let waits = |failed| Some((spent_until(validated, roster, &failed)?, failed));
    let (again_at, failed) = failed(validated, roster).find_map(waits)?;
    let waiting_on = WaitingOn::Budget { per_hour: validated.spec.replacement.max_per_hour, again_at };
    let member = Some(&failed.seat.name);
    Some(wait(failed.reason(), Some(waiting_on), Some(OperationKind::Replace), member))
}

/// The member that is replaced now.
fn next<'r, 'o>(validated: &'r Validated, roster: &'r Roster<'o>) -> Option<Failed<'r, 'o>> {
    failed(validated, roster).find(|failed| spent_until(validated, roster, failed).is_none())
}

/// The members that are to be replaced. A learner that is on its way goes first: promoted it makes the
/// cluster stronger at once.
pub(super) fn failed<'r, 'o>(
    validated: &'r Validated,
    roster: &'r Roster<'o>,
) -> impl Iterator<Item = Failed<'r, 'o>> {
    let finishing = roster.learners().any(|learner| learner.healthy() && roster.in_step(learner));
    let wanted = removal::target_size(validated, roster);
    // A smaller cluster drops who is down first. With a stranger there, nobody else is at it.
    let others_turn = roster.foreign.is_empty() && (finishing || roster.seats.len() > wanted);
    let judged = move |seat: &'r Seat<'o>| {
        let why = why_failed(validated, roster, seat)?;
        let allowed =
            validated.spec.replacement.enabled || is_asked(roster, seat) || !matches!(why, Why::Fault(_));
        allowed.then_some(Failed { seat, why })
    };
    roster.seats.iter().filter(move |_| !others_turn).filter_map(judged)
}

/// The member that leaves before another comes, although clients may be led to it.
pub(super) fn leaves_first<'r>(validated: &'r Validated, roster: &'r Roster<'_>) -> Option<&'r MemberName> {
    let failed = next(validated, roster)?;
    failed.may_serve().then_some(&failed.seat.name)
}

impl Failed<'_, '_> {
    /// Returns whether it may have clients, and so must leave gracefully. A damaged member still serves, and one that
    /// the user asked to replace may be unreachable only from the operator.
    fn may_serve(&self) -> bool {
        self.seat.healthy() || matches!(self.why, Why::Asked)
    }

    fn reason(&self) -> Reason {
        let member = self.seat.name.clone();
        match &self.why {
            Why::Fault(why) => Reason::MemberFailed { member, why: why.clone() },
            Why::Asked => Reason::AskedToMove { member },
            Why::Drain { node } => Reason::NodeDrained { member, node: node.clone() },
        }
    }
}

fn is_asked(roster: &Roster<'_>, seat: &Seat<'_>) -> bool {
    roster.observed.asked_to_move().as_ref() == Some(&seat.name)
}

fn why_failed(validated: &Validated, roster: &Roster<'_>, seat: &Seat<'_>) -> Option<Why> {
    match health::classify(roster, seat) {
        Health::DiskLost { detail } | Health::Corrupt { detail } => Some(Why::Fault(detail)),
        Health::NodeGone { node } => {
            Some(Why::Fault(format!("its volume is bound to node {node}, which is gone")))
        }
        // Somebody changes the membership by hand, and two hands at it are one too many for whoever may come back.
        _ if !roster.foreign.is_empty() => None,
        _ if is_asked(roster, seat) && is_of_no_use(roster, seat) => Some(Why::Asked),
        Health::Unreachable { since } => {
            let overdue = roster.observed.now >= fails_at(validated, roster, since);
            let why = || format!("unreachable from the leader since {}", seconds(since));
            overdue.then(|| Why::Fault(why()))
        }
        Health::Drained { node } => {
            // A learner holds nothing that would be worth waiting for. One that never started would be followed by others
            // that fare no better.
            let is_spare = seat.listed.learner && seat.listed.started();
            let leaves = validated.spec.replacement.on_drain == OnDrain::Migrate || is_spare;
            leaves.then_some(Why::Drain { node })
        }
        Health::Running | Health::Restarting | Health::Unknown => {
            // The text has no current figure, so that it causes only one event.
            let timeout = health::timeout(validated, roster.observed);
            let damage = health::stalled_repair(roster, seat, timeout)?;
            Some(Why::Fault(format!("its repair has stalled: {damage}")))
        }
        Health::Copied => None,
    }
}

/// It has not served for a while; or it has no vote, and without it nothing is missing.
fn is_of_no_use(roster: &Roster<'_>, seat: &Seat<'_>) -> bool {
    let observed = roster.observed;
    let since = health::unhealthy_since(observed, &seat.name).filter(|_| !seat.healthy());
    seat.listed.learner || since.is_some_and(|since| observed.now.duration_since(since) >= SICK_AFTER)
}

/// What is waited for while a member is away, for longer than a restart takes, and has not failed yet.
pub(super) fn return_of(validated: &Validated, roster: &Roster<'_>) -> Option<WaitingOn> {
    let replaces = validated.spec.replacement.enabled && roster.foreign.is_empty();
    roster.seats.iter().find_map(|seat| match health::classify(roster, seat) {
        Health::Drained { node } => Some(WaitingOn::Node { member: seat.name.clone(), node }),
        Health::Copied => {
            let volume = roster
                .observed
                .diverged_volume(&seat.name)
                .map_or(VolumeProblem::Copied, |_| VolumeProblem::Diverged);
            Some(Advice::ReplaceMember { member: seat.name.clone(), volume }.into())
        }
        _ if !replaces => None,
        Health::Unreachable { since } if roster.observed.now.duration_since(since) > RESTARTED_WITHIN => {
            let replaced_at = fails_at(validated, roster, since);
            Some(WaitingOn::Return { member: seat.name.clone(), replaced_at })
        }
        _ => None,
    })
}

fn fails_at(validated: &Validated, roster: &Roster<'_>, since: Timestamp) -> Timestamp {
    since.saturating_add(health::timeout(validated, roster.observed)).unwrap_or(Timestamp::MAX)
}

/// When the next replacement may be; `None` when it may be now. Only what has failed is counted, learners apart
/// from voters, and one that is tried again not twice; nor does the budget bind a person.
fn spent_until(validated: &Validated, roster: &Roster<'_>, failed: &Failed<'_, '_>) -> Option<Timestamp> {
    let seat = failed.seat;
    if is_asked(roster, seat) || !matches!(failed.why, Why::Fault(_)) {
        return None;
    }
    let (name, learner) = (seat.name.to_string(), seat.listed.learner);
    let now = roster.observed.now;
    let replaced = &roster.observed.status.replaced;
    let counted = replaced.iter().filter(|replaced| replaced.member != name && replaced.learner == learner);
    let lately: Vec<_> =
        counted.map(|replaced| replaced.at.0).filter(|at| now.duration_since(*at) < HOUR).collect();
    let budget = usize::try_from(validated.spec.replacement.max_per_hour).unwrap_or_default();
    let over = lately.len().checked_sub(budget)?;
    lately.get(over).map(|at| at.saturating_add(HOUR).unwrap_or(Timestamp::MAX))
}

/// To the second: people compare it with their clocks.
fn seconds(at: Timestamp) -> String {
    at.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}
