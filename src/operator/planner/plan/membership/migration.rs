//! Decides which voter moves to a new volume. It is removed only after its successor has been promoted.

use std::cmp::Reverse;

use jiff::SignedDuration;
use kvorum_api::OnDrain;

use crate::observed::roster::{Roster, Seat};
use crate::observed::{Avoid, Disk};
use crate::placement::{Placement, Risk};
use crate::plan::{claims, health};
use crate::reason::Reason;
use crate::resize;
use crate::validate::Validated;

/// A rebalancing move is optional, so it is postponed if its successor gets no node within this time.
const SCHEDULING_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// A voter that moves.
pub(super) struct Migration<'r, 'o> {
    pub(super) member: &'r Seat<'o>,
    pub(super) reason: Reason,
    /// Where its successor must not run, if a better place is the purpose of the move.
    pub(super) destination: Option<Avoid>,
}

/// Returns `spec.replicas`, plus one while a voter moves.
pub(super) fn target_size(validated: &Validated, migration: Option<&Migration<'_, '_>>) -> usize {
    validated.replicas + usize::from(migration.is_some())
}

/// Returns the voter that moves next.
pub(super) fn next<'r, 'o>(validated: &Validated, roster: &'r Roster<'o>) -> Option<Migration<'r, 'o>> {
    let required = requested(roster)
        .or_else(|| on_drained_node(validated, roster))
        .or_else(|| on_outdated_claim(validated, roster));
    if let Some((member, reason)) = required {
        return Some(Migration { member, reason, destination: None });
    }
    let Misplaced { seat: member, risk, avoid } = misplaced_member(validated, roster)?;
    let reason = Reason::Misplaced { member: member.name.clone(), domain: risk.to_string() };
    Some(Migration { member, reason, destination: Some(avoid) })
}

fn requested<'r, 'o>(roster: &'r Roster<'o>) -> Option<(&'r Seat<'o>, Reason)> {
    let member = roster.observed.asked_to_move()?;
    let voter = roster.voting_seats().find(|voter| voter.name == member)?;
    Some((voter, Reason::AskedToMove { member }))
}

fn on_drained_node<'r, 'o>(validated: &Validated, roster: &'r Roster<'o>) -> Option<(&'r Seat<'o>, Reason)> {
    let migrates = validated.spec.replacement.on_drain == OnDrain::Migrate;
    roster.voting_seats().filter(|voter| migrates && voter.healthy()).find_map(|voter| {
        let node = health::driven_from(roster, voter)?.to_owned();
        Some((voter, Reason::NodeDrained { member: voter.name.clone(), node }))
    })
}

/// Returns the next voter to move to the storage class or the smaller size in the spec. The leader goes last.
///
/// A successor is placed for one predecessor, whose PVC is marked for quarantine. That choice therefore survives a
/// restart or an election.
fn on_outdated_claim<'r, 'o>(
    validated: &Validated,
    roster: &'r Roster<'o>,
) -> Option<(&'r Seat<'o>, Reason)> {
    let observed = roster.observed;
    let outdated = roster.voting_seats().filter_map(|voter| {
        let claim = voter.disk?.claim.as_ref()?;
        let member = voter.name.clone();
        if resize::is_too_large(observed, claim) && resize::shrink_blocker(observed).is_none() {
            return Some((voter, Reason::VolumeTooLarge { member, size: validated.claim_size().to_owned() }));
        }
        let class = validated.spec.storage.class_name.clone()?;
        claims::has_other_class(validated, claim)
            .then_some((voter, Reason::StorageClassChanged { member, class }))
    });
    outdated.min_by_key(|(voter, _)| {
        let is_down = health::is_down_for(observed, voter, health::RESTARTED_WITHIN);
        let is_chosen = voter.disk.is_some_and(Disk::is_quarantined);
        (!is_down, !is_chosen, roster.is_leader(voter.listed.id))
    })
}

/// A voter that shares its node or zone with too many others.
pub(crate) struct Misplaced<'r, 'o> {
    pub(crate) seat: &'r Seat<'o>,
    pub(crate) risk: Risk,
    /// Where its successor must not run.
    pub(crate) avoid: Avoid,
}

/// Returns the voter that `spec.replacement.rebalance` moves. A move starts only in a settled cluster. If it is given up
/// before the promotion, the learner is removed.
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
    let observed = roster.observed;
    let mut pods = observed.reservations().filter_map(|(name, _)| observed.processes.get(name));
    pods.any(|pod| pod.node.is_none() && pod.is_older(observed.now, SCHEDULING_TIMEOUT))
        && misplaced_member(validated, roster).is_some()
}
