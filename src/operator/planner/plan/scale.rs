//! Are there as many members as wanted? One joins or leaves at a time.
//!
//! Out: add as learner, start it, promote it when it is in step, then the next. In: first members
//! that are down, then learners, then the newest; the leader last of those, after handing over.
//! Clients are led away from a member before it leaves.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use jiff::SignedDuration;
use kvorum_api::{OnDrain, OperationKind};

use super::roster::{Roster, Seat};
use super::{act, health, replace, safety, wait};
use crate::names::MemberName;
use crate::observed::{Process, ProcessState};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// A member stays this long after clients are led away from it, until whoever leads them has heard:
/// in Kubernetes each node within about a second.
const LED_AWAY_FOR: SignedDuration = SignedDuration::from_millis(1_500);

pub(super) fn plan(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    // Somebody changes the membership by hand: two hands at it are one too many.
    if !roster.foreign.is_empty() {
        return None;
    }
    let (have, want) = (roster.seats.len(), wanted(validated, roster));
    if have > want {
        let reason = Reason::TooMany { have, want: validated.replicas };
        return Some(leave(roster, &departing(validated, roster), reason, OperationKind::ScaleIn));
    }
    if let Some(leader) = mistaken_leader(roster) {
        let leaves = std::slice::from_ref(&leader.name);
        return Some(hand_over(roster, leader, leaves, OperationKind::Replace));
    }
    if let Some(learner) = roster.learners().next() {
        return Some(promote(validated, roster, learner));
    }
    let moving = moving(validated, roster).map(|seat| why_moving(roster, seat));
    if have < want {
        let reason = match moving {
            Some(reason) if have >= validated.replicas => reason,
            _ => Reason::TooFew { have, want: validated.replicas },
        };
        return Some(scale_out(validated, roster, reason));
    }
    let reason = moving?;
    Some(leave(roster, &departing(validated, roster), reason, OperationKind::Replace))
}

/// While a member moves there is one more, so that the cluster is never smaller.
pub(super) fn wanted(validated: &Validated, roster: &Roster<'_>) -> usize {
    validated.replicas + usize::from(moving(validated, roster).is_some())
}

/// The member that a person asks to be moved, as long as it is one; else one that serves and is being
/// driven from its node.
pub(super) fn moving<'r, 'o>(validated: &Validated, roster: &'r Roster<'o>) -> Option<&'r Seat<'o>> {
    let asked = roster.observed.asked_to_move().and_then(|asked| roster.seat(&asked));
    let migrates = validated.spec.replacement.on_drain == OnDrain::Migrate;
    let driven = |seat: &&Seat<'o>| migrates && seat.healthy() && health::driven_from(roster, seat).is_some();
    let driven = || roster.voting_seats().find(driven);
    asked.filter(|seat| !seat.listed.learner).or_else(driven)
}

/// It leads, and a person says that its data are wrong: whoever joins would copy them.
fn mistaken_leader<'r, 'o>(roster: &'r Roster<'o>) -> Option<&'r Seat<'o>> {
    let asked = roster.observed.asked_to_move().filter(|_| roster.observed.data_are_disputed())?;
    roster.seat(&asked).filter(|seat| roster.is_leader(seat.listed.id))
}

fn why_moving(roster: &Roster<'_>, seat: &Seat<'_>) -> Reason {
    let member = seat.name.clone();
    match health::driven_from(roster, seat) {
        Some(node) if roster.observed.asked_to_move().as_ref() != Some(&member) => {
            Reason::NodeDrained { member, node: node.to_owned() }
        }
        _ => Reason::AskedToMove { member },
    }
}

/// What adds a member goes on under the name that it began with.
fn growing(validated: &Validated, roster: &Roster<'_>) -> OperationKind {
    let last = roster.observed.status.operation.as_ref().map(|last| last.kind);
    let replacing = last == Some(OperationKind::Replace) || moving(validated, roster).is_some();
    if replacing { OperationKind::Replace } else { OperationKind::ScaleOut }
}

fn scale_out(validated: &Validated, roster: &Roster<'_>, reason: Reason) -> Plan {
    let observed = roster.observed;
    let operation = growing(validated, roster);
    if let Some(waiting_on) = safety::against_adding(roster) {
        return wait(reason, Some(waiting_on), Some(operation), None);
    }
    let member = observed.member(observed.next_ordinal());
    let peer_url = observed.addressing.peer_url(&member);
    let step = Step::AddLearner { member: member.clone(), peer_url };
    act(step, reason, operation, Some(&member))
}

fn promote(validated: &Validated, roster: &Roster<'_>, learner: &Seat<'_>) -> Plan {
    let member = &learner.name;
    let catching_up = Reason::LearnerCatchesUp { member: member.clone() };
    let operation = Some(growing(validated, roster));
    if let Some(waiting_on) = not_yet(roster, learner) {
        let fields = learner.outdated(&validated.settings);
        // They may be what keeps it, and the others get theirs when it votes.
        if learner.running() && !fields.is_empty() && health::kept_on(roster, learner).is_none() {
            let reason = Reason::SettingsDiffer { member: member.clone(), fields };
            return act(
                Step::Stop { member: member.clone() },
                reason,
                growing(validated, roster),
                Some(member),
            );
        }
        return wait(catching_up, Some(waiting_on), operation, Some(member));
    }
    let reason = Reason::LearnerInStep { member: member.clone() };
    if let Some(waiting_on) = safety::against_promoting(roster, learner) {
        return wait(reason, Some(waiting_on), operation, Some(member));
    }
    let step = Step::Promote { member: member.clone(), id: learner.listed.id };
    act(step, reason, growing(validated, roster), Some(member))
}

fn not_yet(roster: &Roster<'_>, learner: &Seat<'_>) -> Option<WaitingOn> {
    let member = learner.name.clone();
    match learner.process.map(|process| &process.state) {
        Some(ProcessState::Failing { detail } | ProcessState::Ended { detail }) => {
            Some(WaitingOn::Process { member, detail: detail.clone() })
        }
        Some(ProcessState::Stopping) => Some(WaitingOn::Stopping { members: vec![member] }),
        None | Some(ProcessState::Starting { .. }) => Some(WaitingOn::Starting { members: vec![member] }),
        Some(ProcessState::Running) if learner.told.is_none() => {
            Some(WaitingOn::Starting { members: vec![member] })
        }
        Some(ProcessState::Running) => {
            let ready = learner.healthy() && roster.in_step(learner);
            (!ready).then_some(WaitingOn::CatchUp { member })
        }
    }
}

/// The first of these leaves, if that is safe.
pub(super) fn leave(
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
    let still_led: Vec<_> = victims.iter().filter(|name| still_led(roster, name)).cloned().collect();
    if still_led.contains(member) {
        let waiting_on = WaitingOn::LedAway { members: still_led };
        return wait(reason, Some(waiting_on), operation, Some(member));
    }
    if roster.is_leader(victim.listed.id) {
        return hand_over(roster, victim, victims, kind);
    }
    let step = Step::Remove { member: member.clone(), id: victim.listed.id };
    act(step, reason, kind, Some(member))
}

/// The voters that are about to leave; none as long as the first of them may not.
pub(super) fn leaving(validated: &Validated, roster: &Roster<'_>) -> BTreeSet<MemberName> {
    let sick = replace::leaves_first(validated, roster);
    let victims = sick.map_or_else(|| departing(validated, roster), |sick| vec![sick.clone()]);
    let first = victims.first().and_then(|name| roster.seat(name));
    if first.is_none_or(|first| safety::against_removing(roster, first).is_some()) {
        return BTreeSet::new();
    }
    victims.into_iter().filter(|name| serves_clients(roster, name).is_some()).collect()
}

/// Which members are to leave now, in the order in which they do.
fn departing(validated: &Validated, roster: &Roster<'_>) -> Vec<MemberName> {
    let (have, want) = (roster.seats.len(), wanted(validated, roster));
    if !roster.foreign.is_empty() || have < want {
        return Vec::new();
    }
    let moves = moving(validated, roster).filter(|_| roster.learners().next().is_none());
    match have - want {
        0 => moves.map(|seat| seat.name.clone()).into_iter().collect(),
        over => victims(roster, over),
    }
}

/// The process of a member to which clients could be led: a voter that is ready.
fn serves_clients<'a>(roster: &Roster<'a>, name: &MemberName) -> Option<&'a Process> {
    let seat = roster.seat(name).filter(|seat| !seat.listed.learner)?;
    seat.process.filter(|process| process.ready)
}

/// Whether a client on a fresh connection may still be led to the member.
fn still_led(roster: &Roster<'_>, name: &MemberName) -> bool {
    let Some(process) = serves_clients(roster, name) else { return false };
    let now = roster.observed.now;
    // Told by a clock that may have been turned back since.
    process.led_away_since.is_none_or(|since| now.duration_since(since).abs() < LED_AWAY_FOR)
}

/// So many of the members that the cluster can best do without, in the order in which they leave.
fn victims(roster: &Roster<'_>, count: usize) -> Vec<MemberName> {
    let mut seats: Vec<_> = roster.seats.iter().collect();
    seats.sort_by_key(|seat| (seat.healthy(), !seat.listed.learner, Reverse(seat.name.ordinal())));
    seats.truncate(count);
    seats.sort_by_key(|seat| roster.is_leader(seat.listed.id));
    seats.into_iter().map(|seat| seat.name.clone()).collect()
}

/// The leader hands over to a member that stays.
pub(super) fn hand_over(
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
