//! Is no member to run? All are stopped, those that follow together, the leader when they are gone: it
//! then has nobody to hand over to, and nobody elects one who is about to go. The disks, and all
//! that is known of the cluster, stay. Waking is a plain start of every member on its disk.
//!
//! Nobody is missed meanwhile: no time runs against a member, and none against the majority.

use jiff::SignedDuration;
use kvorum_api::{OperationKind, Phase};

use super::action::{act, idle, wait};
use super::safety;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};

/// Members that do not serve so long after they were woken are missed like any others.
const WAKES_WITHIN: SignedDuration = SignedDuration::from_secs(120);

pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    if !effective.spec.hibernate {
        return None;
    }
    let kind = OperationKind::Hibernate;
    let (stopping, run): (Vec<_>, Vec<_>) = observed.pods().partition(|(_, pod)| pod.state.is_stopping());
    let run: Vec<_> = run.into_iter().map(|(name, _)| name.clone()).collect();
    let membership = Membership::of(observed);
    let leader = leader(observed, membership.as_ref());
    let (last, members): (Vec<_>, Vec<_>) = run.into_iter().partition(|name| Some(name) == leader);
    if let Some(waiting_on) =
        membership.and_then(|membership| safety::against_losing_volumes(&membership, |_| true))
    {
        return Some(wait(Reason::Hibernated, Some(waiting_on), Some(kind), None));
    }
    if !members.is_empty() {
        return Some(act(Step::Hibernate { members }, Reason::Hibernated, kind, None));
    }
    if !stopping.is_empty() {
        let members = stopping.into_iter().map(|(name, _)| name.clone()).collect();
        let waiting_on = WaitingOn::Stopping { members };
        return Some(wait(Reason::Hibernated, Some(waiting_on), Some(kind), None));
    }
    if !last.is_empty() {
        return Some(act(Step::Hibernate { members: last }, Reason::Hibernated, kind, None));
    }
    Some(idle(Reason::Hibernated))
}

/// As the members list it; as it says itself, or was last told, when too many have gone for a list.
fn leader<'o>(observed: &'o Observed, membership: Option<&Membership<'_>>) -> Option<&'o MemberName> {
    let listed = membership.and_then(Membership::leader).map(|member| member.listed.id);
    let says = |name: &&MemberName| {
        observed.member(name).running().is_some_and(|status| match listed {
            Some(leader) => status.member == leader,
            None => status.leader == Some(status.member),
        })
    };
    let was = |name: &&MemberName| observed.memory().leader == Some(&name.to_string());
    let names = || observed.pods().map(|(name, _)| name);
    names().find(says).or_else(|| names().find(was))
}

/// Reports a start after hibernation, or on the volumes of a deleted resource, as waking. The members were stopped on
/// purpose, so the quorum counts as lost only once they have had time to start.
pub(super) fn woken(observed: &Observed, plan: Plan) -> Plan {
    let memory = observed.memory();
    let wakes = |kind| matches!(kind, OperationKind::Hibernate | OperationKind::Wake);
    let last = memory.operation.filter(|last| wakes(last.kind));
    let lately = last.and_then(|last| last.started_at.as_ref()).is_some_and(|began| {
        last.is_some_and(|last| last.kind == OperationKind::Hibernate)
            || observed.now.duration_since(began.0) < WAKES_WITHIN.max(observed.read_time())
    });
    let has_adopted = !memory.has_history && memory.was_doing(OperationKind::Maintain);
    let slept = memory.phase == Some(Phase::Hibernated) || has_adopted;
    let plain = matches!(
        plan.reason,
        Reason::MemberWithoutPod { .. } | Reason::PodTerminated { .. } | Reason::QuorumLost { .. }
    );
    match (slept || lately) && plain && plan.operation == Some(OperationKind::Restore) {
        true => Plan { reason: Reason::Waking, operation: Some(OperationKind::Wake), ..plan },
        false => plan,
    }
}
