//! Rolling updates: restarts outdated members one at a time, the leader last after a leadership transfer.
//!
//! Each member must be healthy again before the next one stops, so a bad setting breaks only one member.
//! A member whose volume is bound to a cordoned node is skipped until the node is uncordoned.

use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::{health, membership, safety};
use crate::observed::roster::{Roster, Seat};
use crate::old_members;
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};
use crate::validate::Validated;

pub(super) fn plan(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    let mut behind: Vec<_> =
        behind(validated, roster).filter(|seat| health::kept_on(roster, seat).is_none()).collect();
    // Those that are of no use as they are first, the leader last.
    behind.sort_by_key(|seat| (roster.is_leader(seat.listed.id), seat.healthy(), seat.name.ordinal()));
    let next = *behind.first()?;
    let reason =
        Reason::SettingsDiffer { member: next.name.clone(), fields: next.outdated(&validated.settings) };
    let operation = Some(OperationKind::Roll);
    // No Pod becomes ready while the CORRUPT alarm is active.
    let alarm = safety::corrupt_alarm(roster).filter(|_| next.healthy());
    let blocker = alarm.or_else(|| unknown_release(validated, roster, next));
    if let Some(waiting_on) = blocker.or_else(|| last_one_back(validated, roster)) {
        return Some(wait(reason, Some(waiting_on), operation, Some(&next.name)));
    }
    if let Some(waiting_on) = safety::against_stopping(roster, next) {
        return Some(wait(reason, Some(waiting_on), operation, Some(&next.name)));
    }
    if roster.is_leader(next.listed.id) && roster.voters() > 1 {
        let leaving = [next.name.clone()];
        return Some(membership::transfer_leadership(roster, next, &leaving, OperationKind::Roll));
    }
    Some(act(Step::Stop { member: next.name.clone() }, reason, OperationKind::Roll, Some(&next.name)))
}

/// Another image may not be able to run beside the members, so one of them must first report what it supports.
fn unknown_release(validated: &Validated, roster: &Roster<'_>, next: &Seat<'_>) -> Option<WaitingOn> {
    let changes_image = next.process?.settings.image() != validated.settings.image();
    (changes_image && old_members::is_unknown(roster.observed))
        .then(|| WaitingOn::Starting { members: vec![next.name.clone()] })
}

/// Only members are left that could not come back if they were started again: their nodes take nobody.
pub(super) fn later(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    if roster.healthy_voters() < roster.voters() {
        return None;
    }
    let kept_on = |seat| Some((seat, health::kept_on(roster, seat)?.to_owned()));
    let (seat, node) = behind(validated, roster).find_map(kept_on)?;
    let member = seat.name.clone();
    let reason =
        Reason::SettingsDiffer { member: member.clone(), fields: seat.outdated(&validated.settings) };
    let waiting_on = WaitingOn::NodeOpen { member, node };
    Some(wait(reason, Some(waiting_on), Some(OperationKind::Roll), Some(&seat.name)))
}

/// Members that run with other settings than they are to have.
fn behind<'r, 'o>(validated: &'r Validated, roster: &'r Roster<'o>) -> impl Iterator<Item = &'r Seat<'o>> {
    let is_behind = |seat: &&Seat<'o>| seat.running() && !seat.outdated(&validated.settings).is_empty();
    roster.seats.iter().filter(is_behind)
}

/// A member that has the new settings, or is on its way to them, and does not serve yet.
fn last_one_back(validated: &Validated, roster: &Roster<'_>) -> Option<WaitingOn> {
    // One that stops has what it is to have as soon as it is made again.
    let changed = |seat: &&Seat<'_>| {
        let stops = seat.process.is_none_or(|process| process.state.is_stopping());
        stops || seat.outdated(&validated.settings).is_empty()
    };
    // One that clients are not led to yet: if all were restarted meanwhile, clients would find none.
    let ready = |seat: &Seat<'_>| seat.process.is_none_or(|process| process.ready);
    // One that has not said which release it runs may run one that does not go with the others'.
    let known = |seat: &Seat<'_>| roster.observed.releases.contains_key(&seat.name);
    let back = move |seat: &Seat<'_>| seat.healthy() && roster.in_step(seat) && ready(seat) && known(seat);
    let away = |seat: &&Seat<'_>| changed(seat) && !back(seat);
    // One whose disk is gone does not come back; safety counts it as missing.
    let comes_back = |seat: &&Seat<'_>| seat.disk.is_some();
    let seats = roster.voting_seats().filter(away).filter(comes_back);
    let members: Vec<_> = seats.map(|seat| seat.name.clone()).collect();
    if members.is_empty() {
        return None;
    }
    Some(health::unhealthy_waits(roster, &members).unwrap_or(WaitingOn::Starting { members }))
}

/// Returns whether a voter does not serve clients, and has been down for no longer than a restart takes.
pub(super) fn is_restart_in_progress(roster: &Roster<'_>) -> bool {
    let observed = roster.observed;
    roster.voting_seats().any(|seat| match seat.process {
        Some(pod) if seat.healthy() => !pod.ready && !pod.is_older(observed.now, health::RESTARTED_WITHIN),
        _ => !health::is_down_for(observed, seat, health::RESTARTED_WITHIN),
    })
}
