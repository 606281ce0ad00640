//! Stops all members for `spec.hibernate`, and keeps their volumes and the cluster's status.
//!
//! The followers stop together, and the leader stops after them. The leader then has no member to transfer its
//! leadership to, and no election picks a member that is about to stop. Waking is a normal start of each member.
//!
//! During hibernation, no timer runs for the failure of a member or for the loss of the quorum.

use jiff::SignedDuration;
use kvorum_api::OperationKind;

use super::action::{act, idle, wait};
use super::safety;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Member, Observed};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, Step};

/// If the members have no quorum this long after waking, that is reported as an ordinary outage.
const WAKES_WITHIN: SignedDuration = SignedDuration::from_secs(120);

pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    if !effective.spec.hibernate {
        return None;
    }
    let kind = OperationKind::Hibernate;
    let stopping = observed.names_of(Member::is_stopping);
    let running = observed.names_of(|member| member.pod.is_some() && !member.is_stopping());
    let membership = Membership::of(observed);
    let leader = leader(observed, membership.as_ref());
    let (last, followers): (Vec<_>, Vec<_>) = running.into_iter().partition(|name| Some(name) == leader);
    if let Some(waiting_on) =
        membership.and_then(|membership| safety::against_losing_volumes(&membership, |_| true))
    {
        return Some(wait(Reason::Hibernated, Some(waiting_on), Some(kind), None));
    }
    if !followers.is_empty() {
        return Some(act(
            Step::Hibernate { members: followers, basis: Basis::Requested },
            Reason::Hibernated,
            kind,
            None,
        ));
    }
    if !stopping.is_empty() {
        let waiting_on = WaitingOn::Stopping { members: stopping };
        return Some(wait(Reason::Hibernated, Some(waiting_on), Some(kind), None));
    }
    if !last.is_empty() {
        return Some(act(
            Step::Hibernate { members: last, basis: Basis::Requested },
            Reason::Hibernated,
            kind,
            None,
        ));
    }
    Some(idle(Reason::Hibernated))
}

/// Returns the leader. Once too many members have stopped for a member list, that is the member that reports itself as
/// the leader, or else the leader in the last status.
fn leader<'o>(observed: &'o Observed, membership: Option<&Membership<'_>>) -> Option<&'o MemberName> {
    let leader_id = membership.and_then(Membership::leader).map(|member| member.listed.id);
    let is_leader = |name: &&MemberName| {
        observed.member(name).running().is_some_and(|status| match leader_id {
            Some(leader) => status.member == leader,
            None => status.leader == Some(status.member),
        })
    };
    let was_leader = |name: &&MemberName| observed.memory().leader == Some(&name.to_string());
    let names = || observed.pods().map(|(name, _)| name);
    names().find(is_leader).or_else(|| names().find(was_leader))
}

/// Reports a start after hibernation, or on the volumes of a deleted resource, as waking. The members were stopped on
/// purpose, so the quorum counts as lost only once they have had time to start.
pub(super) fn explain_waking(observed: &Observed, plan: Plan) -> Plan {
    let memory = observed.memory();
    let wakes = |kind| matches!(kind, OperationKind::Hibernate | OperationKind::Wake);
    let last = memory.operation.filter(|last| wakes(last.kind));
    let is_waking = last.and_then(|last| last.started_at.as_ref()).is_some_and(|start| {
        last.is_some_and(|last| last.kind == OperationKind::Hibernate)
            || observed.now.duration_since(start.0) < WAKES_WITHIN.max(observed.read_time())
    });
    let has_adopted = !memory.has_history && memory.was_doing(OperationKind::Maintain);
    let was_stopped = observed.facts().hibernated || has_adopted;
    let has_generic_reason = matches!(
        plan.reason,
        Reason::MemberWithoutPod { .. } | Reason::PodTerminated { .. } | Reason::QuorumLost { .. }
    );
    if (was_stopped || is_waking) && has_generic_reason && plan.operation == Some(OperationKind::Restore) {
        Plan { reason: Reason::Waking, operation: Some(OperationKind::Wake), ..plan }
    } else {
        plan
    }
}
