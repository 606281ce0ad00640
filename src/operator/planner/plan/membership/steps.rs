//! Turns a change of members into the next request to the leader, or into a wait.

use std::time::Duration;

use jiff::SignedDuration;
use kvorum_api::OperationKind;

use super::failure::Failure;
use super::room::NewMember;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{MemberPod, PodState};
use crate::plan::action::{act, wait};
use crate::plan::{health, safety, start_options};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, Step};

/// The time for an endpoint change to reach every node. kube-proxy needs about a second.
const ENDPOINT_PROPAGATION: SignedDuration = SignedDuration::from_millis(1_500);

/// The poll interval for a new learner. With little data it catches up at once, and that causes no watch event.
const CHECK_NEW_LEARNER_AFTER: Duration = Duration::from_millis(100);

pub(super) fn add_learner(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    name: MemberName,
    new: &NewMember,
) -> Plan {
    let peer_url = start_options::peer_url(effective, membership.observed, &name);
    act(Step::AddLearner { member: name.clone(), peer_url }, new.reason.clone(), new.operation, Some(&name))
}

/// Promotes the learner once it is in sync.
pub(super) fn promote(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    learner: &ListedMember<'_>,
    operation: OperationKind,
) -> Plan {
    let name = &learner.name;
    // Outdated settings may keep the learner from catching up, and the leader refuses a learner whose limits are too low.
    let fields = learner.outdated(&effective.settings);
    if learner.running() && !fields.is_empty() && health::cordoned_node(membership, learner).is_none() {
        let reason = Reason::SettingsDiffer { member: name.clone(), fields };
        return act(
            Step::Stop { member: name.clone(), basis: Basis::NotVoter },
            reason,
            operation,
            Some(name),
        );
    }
    if let Some(waiting_on) = wait_for_sync(membership, learner) {
        let reason = Reason::LearnerCatchesUp { member: name.clone() };
        let mut plan = wait(reason, Some(waiting_on), Some(operation), Some(name));
        if learner.running() && learner.pod.is_some_and(|pod| health::is_new(membership.observed, pod)) {
            plan.check_again_after = CHECK_NEW_LEARNER_AFTER;
        }
        return plan;
    }
    let reason = Reason::LearnerInSync { member: name.clone() };
    if let Some(waiting_on) = safety::against_promoting(membership, learner) {
        return wait(reason, Some(waiting_on), Some(operation), Some(name));
    }
    act(Step::Promote { member: name.clone(), id: learner.listed.id }, reason, operation, Some(name))
}

/// Returns what the learner waits for, or `None` once it is healthy and in sync.
fn wait_for_sync(membership: &Membership<'_>, learner: &ListedMember<'_>) -> Option<WaitingOn> {
    let member = learner.name.clone();
    match learner.pod.map(|pod| &pod.state) {
        Some(PodState::Failing { detail } | PodState::Terminated { detail }) => {
            Some(WaitingOn::Pod { member, detail: detail.clone() })
        }
        Some(PodState::Stopping) => Some(WaitingOn::Stopping { members: vec![member] }),
        Some(PodState::Running) if learner.status.is_some() => {
            let is_in_sync = learner.healthy() && membership.is_in_sync(learner);
            (!is_in_sync).then_some(WaitingOn::CatchUp { member })
        }
        None | Some(PodState::Starting { .. } | PodState::Running) => {
            health::slow_start(membership.observed, &member)
                .or(Some(WaitingOn::Starting { members: vec![member] }))
        }
    }
}

/// Removes a failed member once that is safe. If it may have clients, it is removed gracefully.
pub(super) fn remove_failed(membership: &Membership<'_>, failed: &Failure<'_, '_>) -> Plan {
    let name = &failed.member.name;
    let operation = OperationKind::Replace;
    if failed.may_have_clients() {
        return remove_gracefully(membership, std::slice::from_ref(name), failed.reason(), operation);
    }
    if let Some(waiting_on) = safety::against_removing(membership, failed.member) {
        return wait(failed.reason(), Some(waiting_on), Some(operation), Some(name));
    }
    let step = Step::Remove { member: name.clone(), id: failed.member.listed.id };
    act(step, failed.reason(), operation, Some(name))
}

/// Removes the first of `leaving`, once it has left the client Service and is not the leader. The reconciler drains
/// its clients as part of [`Step::Remove`].
pub(super) fn remove_gracefully(
    membership: &Membership<'_>,
    leaving: &[MemberName],
    reason: Reason,
    operation: OperationKind,
) -> Plan {
    let Some(member) = leaving.first().and_then(|name| membership.member(name)) else {
        return wait(reason, None, Some(operation), None);
    };
    let name = &member.name;
    if let Some(waiting_on) = safety::against_removing(membership, member) {
        return wait(reason, Some(waiting_on), Some(operation), Some(name));
    }
    let routed: Vec<_> = leaving.iter().filter(|name| is_still_routed(membership, name)).cloned().collect();
    if routed.contains(name) {
        let waiting_on = WaitingOn::EndpointRemoval { members: routed };
        return wait(reason, Some(waiting_on), Some(operation), Some(name));
    }
    if membership.is_leader(member.listed.id) {
        return transfer_leadership(membership, member, leaving, operation);
    }
    act(Step::Remove { member: name.clone(), id: member.listed.id }, reason, operation, Some(name))
}

/// Returns the member's Pod if the client Service can select it.
pub(super) fn ready_voter_pod<'o>(membership: &Membership<'o>, name: &MemberName) -> Option<&'o MemberPod> {
    membership.member(name).filter(|member| !member.listed.learner)?.pod.filter(|pod| pod.ready)
}

/// Returns whether new client connections may still be routed to the member.
fn is_still_routed(membership: &Membership<'_>, name: &MemberName) -> bool {
    let Some(pod) = ready_voter_pod(membership, name) else { return false };
    // The duration is negative if the clock has been set back.
    pod.left_service_at
        .is_none_or(|since| membership.observed.now.duration_since(since).abs() < ENDPOINT_PROPAGATION)
}

/// Transfers leadership to a member that is not in `leaving`.
pub(crate) fn transfer_leadership(
    membership: &Membership<'_>,
    leader: &ListedMember<'_>,
    leaving: &[MemberName],
    operation: OperationKind,
) -> Plan {
    let reason = Reason::LeaderGoesLast { member: leader.name.clone() };
    match membership.transfer_target(leaving) {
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
