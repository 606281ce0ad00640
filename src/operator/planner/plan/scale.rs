//! Scales the cluster to `spec.replicas`, one member at a time.
//!
//! Scaling up adds a learner, starts it, and promotes it once it is in sync. Scaling down removes unhealthy
//! members first, then learners, then the newest voters. If the leader is among them, it is removed last.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::removal::{
    migrating_member, misplaced_member, next_on_outdated_claim, remove_first, serves_clients, target_size,
    transfer_leadership,
};
use super::{health, replace, rollout, safety};
use crate::names::MemberName;
use crate::observed::ProcessState;
use crate::observed::roster::{Roster, Seat};
use crate::reason::{Reason, WaitingOn};
use crate::resize;
use crate::step::{Plan, Step};
use crate::validate::Validated;

pub(super) fn plan(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    // Somebody changes the membership by hand: two hands at it are one too many.
    if !roster.foreign.is_empty() {
        return None;
    }
    let (have, want) = (roster.seats.len(), target_size(validated, roster));
    if have > want {
        let reason = Reason::TooMany { have, want: validated.replicas };
        return Some(remove_first(roster, &departing(validated, roster), reason, OperationKind::ScaleIn));
    }
    if let Some(leader) = mistaken_leader(roster) {
        let leaves = std::slice::from_ref(&leader.name);
        return Some(transfer_leadership(roster, leader, leaves, OperationKind::Replace));
    }
    if let Some(learner) = roster.learners().next() {
        // A learner whose Pod cannot be created does not block a rolling update, which may free the quota for it.
        let is_rejected =
            learner.process.is_none() && roster.observed.start_failures.contains_key(&learner.name);
        let update = is_rejected.then(|| rollout::plan(validated, roster)).flatten();
        return update.or_else(|| Some(promote(validated, roster, learner)));
    }
    let moving = migrating_member(validated, roster).map(|seat| why_moving(validated, roster, seat));
    if have < want {
        let reason = match moving {
            Some(reason) if have >= validated.replicas => reason,
            _ => Reason::TooFew { have, want: validated.replicas },
        };
        return Some(scale_out(validated, roster, reason));
    }
    let reason = moving?;
    Some(remove_first(roster, &departing(validated, roster), reason, OperationKind::Replace))
}

/// It leads, and a person says that its data are wrong: whoever joins would copy them.
fn mistaken_leader<'r, 'o>(roster: &'r Roster<'o>) -> Option<&'r Seat<'o>> {
    let asked = roster.observed.asked_to_move().filter(|_| roster.observed.data_are_disputed())?;
    roster.seat(&asked).filter(|seat| roster.is_leader(seat.listed.id))
}

fn why_moving(validated: &Validated, roster: &Roster<'_>, seat: &Seat<'_>) -> Reason {
    let member = seat.name.clone();
    let is_asked = roster.observed.asked_to_move().as_ref() == Some(&member);
    let shrinks = seat
        .disk
        .and_then(|disk| disk.claim.as_ref())
        .is_some_and(|claim| resize::is_too_large(roster.observed, claim));
    let changes_claim = next_on_outdated_claim(validated, roster).is_some_and(|next| next.name == member);
    match (validated.spec.storage.class_name.clone(), health::driven_from(roster, seat)) {
        _ if changes_claim && shrinks && !is_asked => {
            Reason::VolumeTooLarge { member, size: validated.claim_size().to_owned() }
        }
        (Some(class), _) if changes_claim && !is_asked => Reason::StorageClassChanged { member, class },
        (_, Some(node)) if !is_asked => Reason::NodeDrained { member, node: node.to_owned() },
        _ => match misplaced_member(validated, roster).filter(|_| !is_asked) {
            Some(misplaced) => Reason::Misplaced { member, domain: misplaced.risk.to_string() },
            None => Reason::AskedToMove { member },
        },
    }
}

/// What adds a member goes on under the name that it began with.
fn growing(validated: &Validated, roster: &Roster<'_>) -> OperationKind {
    let last = roster.observed.status.operation.as_ref().map(|last| last.kind);
    let replacing = last == Some(OperationKind::Replace) || migrating_member(validated, roster).is_some();
    if replacing { OperationKind::Replace } else { OperationKind::ScaleOut }
}

fn scale_out(validated: &Validated, roster: &Roster<'_>, reason: Reason) -> Plan {
    let observed = roster.observed;
    let operation = growing(validated, roster);
    if let Some(waiting_on) = safety::against_adding(roster) {
        return wait(reason, Some(waiting_on), Some(operation), None);
    }
    let member = observed.member(observed.next_ordinal());
    let peer_url = validated.settings.tls().mode.url(&observed.addressing.peer_url(&member));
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
        None | Some(ProcessState::Starting { .. }) => health::slow_start(roster.observed, &member)
            .or(Some(WaitingOn::Starting { members: vec![member] })),
        Some(ProcessState::Running) if learner.told.is_none() => {
            Some(WaitingOn::Starting { members: vec![member] })
        }
        Some(ProcessState::Running) => {
            let ready = learner.healthy() && roster.in_step(learner);
            (!ready).then_some(WaitingOn::CatchUp { member })
        }
    }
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
    let (have, want) = (roster.seats.len(), target_size(validated, roster));
    if !roster.foreign.is_empty() || have < want {
        return Vec::new();
    }
    let moves = migrating_member(validated, roster).filter(|_| roster.learners().next().is_none());
    match have - want {
        0 => moves.map(|seat| seat.name.clone()).into_iter().collect(),
        over => victims(roster, over),
    }
}

/// So many of the members that the cluster can best do without, in the order in which they leave.
fn victims(roster: &Roster<'_>, count: usize) -> Vec<MemberName> {
    let mut seats: Vec<_> = roster.seats.iter().collect();
    seats.sort_by_key(|seat| {
        (seat.healthy(), !seat.listed.learner, !seat.is_damaged(), Reverse(seat.name.ordinal()))
    });
    seats.truncate(count);
    seats.sort_by_key(|seat| roster.is_leader(seat.listed.id));
    seats.into_iter().map(|seat| seat.name.clone()).collect()
}
