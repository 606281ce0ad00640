//! Describes a cluster for which there is no step to take.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::OperationKind;

use super::action::{idle, wait};
use super::health::{RESTARTED_WITHIN, unhealthy_waits};
use super::{membership, safety};
use crate::advice::{Advice, VolumeProblem};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::Member;
use crate::observed::membership::{ListedMember, Membership};
use crate::reason::{Reason, WaitingOn};
use crate::step::Plan;

/// Returns a plan that reports a problem that no step can fix now, or else an idle plan.
pub(super) fn check_health(effective: &EffectiveSpec, membership: &Membership<'_>) -> Plan {
    let has_lost_volume = |member: &&ListedMember<'_>| member.volume.is_none() && member.listed.started();
    if let Some(ListedMember { name, .. }) = membership.members.iter().find(has_lost_volume) {
        let advice = Advice::ReplaceMember { member: name.clone(), volume: VolumeProblem::Missing };
        return wait(Reason::DiskMissing { member: name.clone() }, Some(advice.into()), None, Some(name));
    }
    if !membership.unmanaged.is_empty() {
        return idle(Reason::ForeignMembers { names: membership.unmanaged_names() });
    }
    let members = membership.unhealthy_voters();
    if !members.is_empty() {
        let healthy = membership.healthy_voters();
        let needed = membership.voters();
        let waiting_on = membership::wait_for_return(effective, membership)
            .or_else(|| unhealthy_waits(membership, &members))
            .unwrap_or(WaitingOn::Health { members: members.clone(), healthy, needed });
        let operation = explaining_operation(membership, &members);
        return wait(Reason::MemberUnhealthy { members }, Some(waiting_on), operation, None);
    }
    let stopping = membership.observed.names_of(Member::is_stopping);
    if let Some(first) = stopping.first() {
        let reason = Reason::PodWithoutMember { member: first.clone() };
        return wait(reason, Some(WaitingOn::Stopping { members: stopping.clone() }), None, None);
    }
    match safety::corrupt_alarm(membership) {
        Some(waiting_on) => Plan { waiting_on: Some(waiting_on), ..idle(Reason::CorruptAlarm) },
        None => idle(Reason::AsSpecified),
    }
}

/// Returns the operation that explains why `members` are unhealthy, or `None` for a fault. For display only.
fn explaining_operation(membership: &Membership<'_>, members: &[MemberName]) -> Option<OperationKind> {
    let observed = membership.observed;
    let is_recent = |time| observed.now.duration_since(time) < RESTARTED_WITHIN;
    // The last member of a long rolling update gets as much time as the first.
    let is_new = |name| observed.pod(name).and_then(|pod| pod.created).is_some_and(is_recent);
    let last = observed.memory().operation.filter(|last| {
        last.started_at.as_ref().is_some_and(|Time(time)| is_recent(*time)) || members.iter().all(is_new)
    });
    let last = last.map(|last| last.kind);
    if let Some(kind @ (OperationKind::Roll | OperationKind::Restore)) = last {
        return Some(kind);
    }
    let is_faulty = |name: &MemberName| {
        membership.member(name).is_some_and(|member| {
            let responds =
                member.status.is_some() || member.has_volume_fault() || member.record.is_set_aside();
            member.running() && responds
        })
    };
    (observed.is_starting_within(RESTARTED_WITHIN) || !members.iter().any(is_faulty))
        .then_some(OperationKind::Restore)
}
