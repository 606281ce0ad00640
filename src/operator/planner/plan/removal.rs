//! Graceful member removal, shared by scaling and replacement.
//!
//! A member is taken out of the Service endpoints, transfers leadership if it is the leader, and is then removed.
//! A member that migrates to a new volume is removed only after its replacement has joined.

use std::cmp::Reverse;

use jiff::SignedDuration;
use kvorum_api::{OnDrain, OperationKind};

use super::action::{act, wait};
use super::{claims, health, safety};
use crate::names::MemberName;
use crate::observed::roster::{Roster, Seat};
use crate::observed::{Avoid, Process};
use crate::placement::{Placement, Risk};
use crate::reason::{Reason, WaitingOn};
use crate::resize;
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// Time for an endpoint change to reach every node. kube-proxy needs about a second.
const ENDPOINT_PROPAGATION: SignedDuration = SignedDuration::from_millis(1_500);

/// A learner without a node blocks rolling updates, so an optional move does not wait longer.
const SCHEDULING_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// Returns `spec.replicas`, plus one while a member migrates.
pub(super) fn target_size(validated: &Validated, roster: &Roster<'_>) -> usize {
    validated.replicas + usize::from(migrating_member(validated, roster).is_some())
}

/// Returns the voter that the user asked to replace, or else a healthy voter whose node is being drained, or else
/// a voter on an outdated PVC, or else a misplaced one.
pub(super) fn migrating_member<'r, 'o>(
    validated: &Validated,
    roster: &'r Roster<'o>,
) -> Option<&'r Seat<'o>> {
    let asked = roster.observed.asked_to_move().and_then(|asked| roster.seat(&asked));
    let migrates = validated.spec.replacement.on_drain == OnDrain::Migrate;
    let driven = |seat: &&Seat<'o>| migrates && seat.healthy() && health::driven_from(roster, seat).is_some();
    let driven = || roster.voting_seats().find(driven);
    asked
        .filter(|seat| !seat.listed.learner)
        .or_else(driven)
        .or_else(|| next_on_outdated_claim(validated, roster))
        .or_else(|| misplaced_member(validated, roster).map(|misplaced| misplaced.seat))
}

/// A voter that shares its node or zone with too many others.
pub(crate) struct Misplaced<'r, 'o> {
    pub(crate) seat: &'r Seat<'o>,
    pub(crate) risk: Risk,
    /// Where its successor must not run.
    pub(crate) avoid: Avoid,
}

/// Returns the voter that `spec.replacement.rebalance` moves. A move starts only in a settled cluster. If it is given up
/// before the promotion, `scale` removes the learner.
pub(crate) fn misplaced_member<'r, 'o>(
    validated: &Validated,
    roster: &'r Roster<'o>,
) -> Option<Misplaced<'r, 'o>> {
    let observed = roster.observed;
    let is_postponed =
        observed.status.rebalance_retry_time.as_ref().is_some_and(|time| observed.now < time.0);
    let placement = Placement::of(roster, validated.replicas).filter(|_| {
        validated.spec.replacement.rebalance && !is_postponed && roster.voters() >= validated.replicas
    })?;
    let risk = placement.risk()?;
    let seats = risk.members.iter().filter_map(|name| roster.seat(name));
    let seat = seats.min_by_key(|seat| {
        (seat.healthy(), roster.is_leader(seat.listed.id), Reverse(seat.name.ordinal()))
    })?;
    if roster.voters() > validated.replicas {
        return Some(Misplaced { seat, risk, avoid: Avoid::default() });
    }
    let has_started = roster.seats.len() > validated.replicas;
    let is_settled = |seat: &Seat<'_>| seat.healthy() && seat.outdated(&validated.settings).is_empty();
    let may_start = risk.is_avoidable == Some(true) && roster.seats.iter().all(is_settled);
    if !has_started && !may_start {
        return None;
    }
    let is_placed =
        roster.learners().any(|learner| learner.process.is_some_and(|process| process.node.is_some()));
    let avoid = placement.destination(&risk, &seat.name).or_else(|| is_placed.then(Avoid::default))?;
    Some(Misplaced { seat, risk, avoid })
}

/// Returns whether the successor of a misplaced member finds no node, for example because none has enough memory.
pub(crate) fn is_move_stuck(validated: &Validated, roster: &Roster<'_>) -> bool {
    let is_overdue = |process: &Process| {
        let age = process.created.map(|created| roster.observed.now.duration_since(created));
        process.node.is_none() && age.is_some_and(|age| age >= SCHEDULING_TIMEOUT)
    };
    roster.learners().any(|learner| learner.process.is_some_and(is_overdue))
        && misplaced_member(validated, roster).is_some()
}

/// Returns the next voter to migrate to the storage class or the smaller size in the spec. The leader goes last.
pub(super) fn next_on_outdated_claim<'r, 'o>(
    validated: &Validated,
    roster: &'r Roster<'o>,
) -> Option<&'r Seat<'o>> {
    let outdated = roster.voting_seats().filter(|seat| {
        seat.disk.and_then(|disk| disk.claim.as_ref()).is_some_and(|claim| {
            claims::has_other_class(validated, claim)
                || (resize::is_too_large(roster.observed, claim)
                    && resize::shrink_blocker(roster.observed).is_none())
        })
    });
    outdated.min_by_key(|seat| (seat.healthy(), roster.is_leader(seat.listed.id)))
}

/// Plans the next safe step towards removing the first of `victims`.
pub(super) fn remove_first(
    roster: &Roster<'_>,
    victims: &[MemberName],
    reason: Reason,
    kind: OperationKind,
) -> Plan {
    let operation = Some(kind);
    let Some(victim) = victims.first().and_then(|name| roster.seat(name)) else {
        return wait(reason, None, operation, None);
    };
    let member = &victim.name;
    if let Some(waiting_on) = safety::against_removing(roster, victim) {
        return wait(reason, Some(waiting_on), operation, Some(member));
    }
    let still_routed: Vec<_> = victims.iter().filter(|name| still_routed(roster, name)).cloned().collect();
    if still_routed.contains(member) {
        let waiting_on = WaitingOn::LedAway { members: still_routed };
        return wait(reason, Some(waiting_on), operation, Some(member));
    }
    if roster.is_leader(victim.listed.id) {
        return transfer_leadership(roster, victim, victims, kind);
    }
    let step = Step::Remove { member: member.clone(), id: victim.listed.id };
    act(step, reason, kind, Some(member))
}

/// Returns the member's process if the member is a ready voter.
pub(super) fn serves_clients<'a>(roster: &Roster<'a>, name: &MemberName) -> Option<&'a Process> {
    let seat = roster.seat(name).filter(|seat| !seat.listed.learner)?;
    seat.process.filter(|process| process.ready)
}

/// Returns whether new client connections may still be routed to the member.
fn still_routed(roster: &Roster<'_>, name: &MemberName) -> bool {
    let Some(process) = serves_clients(roster, name) else { return false };
    let now = roster.observed.now;
    // The clock may have been set back.
    process.led_away_since.is_none_or(|since| now.duration_since(since).abs() < ENDPOINT_PROPAGATION)
}

/// Transfers leadership to a member that is not in `leaving`.
pub(super) fn transfer_leadership(
    roster: &Roster<'_>,
    leader: &Seat<'_>,
    leaving: &[MemberName],
    operation: OperationKind,
) -> Plan {
    let reason = Reason::LeaderGoesLast { member: leader.name.clone() };
    match roster.successor(leaving) {
        Some(to) => {
            let step =
                Step::MoveLeader { from: leader.name.clone(), to: to.name.clone(), to_id: to.listed.id };
            act(step, reason, operation, Some(&leader.name))
        }
        None => {
            let waiting_on = WaitingOn::Successor { leader: leader.name.clone() };
            wait(reason, Some(waiting_on), Some(operation), Some(&leader.name))
        }
    }
}
