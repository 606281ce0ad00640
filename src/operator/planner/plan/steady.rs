//! Describes a cluster for which there is no step to take.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::OperationKind;

use super::action::{idle, wait};
use super::health::{RESTARTED_WITHIN, unhealthy_waits};
use super::{membership, safety};
use crate::advice::{Advice, VolumeProblem};
use crate::names::MemberName;
use crate::observed::roster::Roster;
use crate::reason::{Reason, WaitingOn};
use crate::step::Plan;
use crate::validate::Validated;

/// Returns the problem that the operator can only wait out, or an idle plan.
pub(super) fn check_health(validated: &Validated, roster: &Roster<'_>) -> Plan {
    if let Some(seat) = roster.seats.iter().find(|seat| seat.disk.is_none() && seat.listed.started()) {
        let advice = Advice::ReplaceMember { member: seat.name.clone(), volume: VolumeProblem::Missing };
        let reason = Reason::DiskMissing { member: seat.name.clone() };
        return wait(reason, Some(advice.into()), None, Some(&seat.name));
    }
    if !roster.foreign.is_empty() {
        return idle(Reason::ForeignMembers { names: roster.foreign_names() });
    }
    let members = roster.unhealthy_voters();
    if !members.is_empty() {
        let (healthy, needed) = (roster.healthy_voters(), roster.voters());
        let waiting_on = membership::wait_for_return(validated, roster)
            .or_else(|| unhealthy_waits(roster, &members))
            .unwrap_or(WaitingOn::Health { members: members.clone(), healthy, needed });
        let operation = under_way(roster, &members);
        return wait(Reason::MemberUnhealthy { members }, Some(waiting_on), operation, None);
    }
    let stopping = roster.observed.processes.iter().filter(|(_, process)| process.state.is_stopping());
    let stopping: Vec<_> = stopping.map(|(name, _)| name.clone()).collect();
    if let Some(first) = stopping.first() {
        let reason = Reason::ProcessWithoutMember { member: first.clone() };
        return wait(reason, Some(WaitingOn::Stopping { members: stopping.clone() }), None, None);
    }
    match safety::corrupt_alarm(roster) {
        Some(waiting_on) => Plan { waiting_on: Some(waiting_on), ..idle(Reason::CorruptAlarm) },
        None => idle(Reason::AsSpecified),
    }
}

/// Returns the operation that explains why `members` are unhealthy, or `None` for a fault. For display only.
fn under_way(roster: &Roster<'_>, members: &[MemberName]) -> Option<OperationKind> {
    let observed = roster.observed;
    let is_recent = |time| observed.now.duration_since(time) < RESTARTED_WITHIN;
    // The last member of a long rolling update gets as much time as the first.
    let is_new =
        |name| observed.processes.get(name).and_then(|process| process.created).is_some_and(is_recent);
    let last = observed.status.operation.as_ref().filter(|last| {
        last.started_at.as_ref().is_some_and(|Time(time)| is_recent(*time)) || members.iter().all(is_new)
    });
    let last = last.map(|last| last.kind);
    if let Some(kind @ (OperationKind::Roll | OperationKind::Restore)) = last {
        return Some(kind);
    }
    let faulty = |name: &MemberName| {
        roster.seat(name).is_some_and(|seat| {
            let responds = seat.told.is_some() || seat.has_volume_fault() || observed.is_set_aside(name);
            seat.running() && responds
        })
    };
    (observed.is_starting_within(RESTARTED_WITHIN) || !members.iter().any(faulty))
        .then_some(OperationKind::Restore)
}
