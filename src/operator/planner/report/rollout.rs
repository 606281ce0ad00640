//! Distinguishes the restarts of a rolling update from failures, so that a routine update raises no Warning.
//!
//! The planner recreates a stopped Pod as it would after a crash. In a cluster of one or two members it also
//! sees no quorum meanwhile. Only the report treats these cases differently.

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{ConditionReason, ConditionStatus, ConditionType, OperationKind};

use super::outcome::Outcome;
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Observed, PodState};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};

/// A restart that takes longer is reported as a failure.
const RESTART_GRACE: SignedDuration = SignedDuration::from_secs(60);

/// Returns whether a rolling update is restarting a member, and nothing else is wrong with the members.
pub(super) fn is_restarting(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
) -> bool {
    let Outcome::Planned { effective, plan, failed: None, .. } = outcome else { return false };
    if !observed.memory().is_rolling() || !is_routine(plan) || has_failure(observed) {
        return false;
    }
    let is_updating = |name: &MemberName| is_updating(effective, observed, name);
    if let Some(membership) = membership {
        return matches!(&membership.unhealthy_voters()[..], [member] if is_updating(member));
    }
    let members = assess(observed)
        .in_use()
        .filter(|(name, _)| !observed.is_reservation(name) && !observed.has_left(name));
    let silent = members.clone().filter(|(name, _)| observed.member(name).running().is_none());
    // A larger cluster keeps its quorum during a restart.
    members.clone().all(|(_, annotations)| annotations.voters.len() <= 2)
        && match silent.map(|(name, _)| name).collect::<Vec<_>>()[..] {
            // The member is back, and an election is in progress.
            [] => members.clone().any(|(name, _)| is_updating(name)),
            [member] => is_updating(member),
            _ => false,
        }
}

/// Returns whether another operation has interrupted an update, and the only unhealthy voter is the one that it restarts.
pub(super) fn is_finishing_restart(membership: &Membership<'_>, outcome: Outcome<'_>) -> bool {
    let observed = membership.observed;
    let Outcome::Planned { effective, plan, .. } = outcome else { return false };
    let was_interrupted = match &observed.last_status.history[..] {
        [open, ..] if observed.memory().is_rolling() => {
            plan.operation.is_some_and(|kind| kind != open.kind && kind != OperationKind::Restore)
        }
        [open, before, ..] => {
            open.ended.is_none()
                && before.kind == OperationKind::Roll
                && before.ended.as_ref() == Some(&open.began)
                && observed.now.duration_since(open.began.0) < RESTART_GRACE
        }
        _ => false,
    };
    was_interrupted
        && !has_failure(observed)
        && matches!(&membership.unhealthy_voters()[..], [member] if is_updating(effective, observed, member))
}

/// Returns `plan` as the status shows it while [`is_restarting`] holds.
pub(super) fn as_part_of_update(plan: &Plan) -> Plan {
    let reason = match &plan.reason {
        Reason::QuorumLost { .. } => Reason::RestartingForUpdate,
        Reason::MemberUnhealthy { members } => Reason::Restarting { members: members.clone() },
        reason => reason.clone(),
    };
    Plan { reason, operation: Some(OperationKind::Roll), ..plan.clone() }
}

/// Returns whether `plan` only waits for the next stage of a rolling update, which warrants no event.
pub(super) fn is_quiet_wait(plan: &Plan, is_restarting: bool) -> bool {
    use WaitingOn::{EndpointRemoval, Node, NodeOpen, Settled, Starting, Stopping, Successor};
    plan.step == Step::Nothing
        && is_routine(plan)
        && match plan.waiting_on {
            Some(Node { .. } | NodeOpen { .. }) => false,
            Some(
                EndpointRemoval { .. }
                | Settled { .. }
                | Starting { .. }
                | Stopping { .. }
                | Successor { .. },
            ) => is_restarting || plan.operation == Some(OperationKind::Roll),
            _ => is_restarting,
        }
}

fn is_routine(plan: &Plan) -> bool {
    matches!(plan.operation, Some(OperationKind::Roll | OperationKind::Restore))
        && plan.waiting_on.as_ref().is_none_or(|wait| wait.manual_action().is_none())
        && matches!(
            plan.reason,
            Reason::LeaderGoesLast { .. }
                | Reason::MemberUnhealthy { .. }
                | Reason::MemberWithoutPod { .. }
                | Reason::QuorumLost { .. }
                | Reason::Restarting { .. }
                | Reason::RestartingForUpdate
                | Reason::SettingsDiffer { .. }
        )
}

/// An outage that has been reported stays one, even if an update then restarts the member.
fn has_failure(observed: &Observed) -> bool {
    use ConditionReason::{MemberUnhealthy, QuorumLost, StaleView};
    observed.members.values().any(|member| member.start_failure.is_some())
        || observed.last_status.conditions.iter().any(|condition| {
            (condition.kind, condition.status) == (ConditionType::Degraded, ConditionStatus::True)
                && matches!(condition.reason, MemberUnhealthy | QuorumLost | StaleView)
        })
}

/// Returns whether the member has just stopped, or is starting with the new settings.
fn is_updating(effective: &EffectiveSpec, observed: &Observed, name: &MemberName) -> bool {
    let is_recent = |time: Timestamp| observed.now.duration_since(time) < RESTART_GRACE;
    let before = observed.last_status.members.iter().find(|member| member.name == name.to_string());
    before.and_then(|member| member.unhealthy_since.as_ref()).is_none_or(|since| is_recent(since.0))
        && observed.pod(name).is_none_or(|pod| match pod.state {
            PodState::Stopping => true,
            PodState::Starting { .. } | PodState::Running => {
                pod.settings == effective.settings && !pod.has_restarted && pod.created.is_none_or(is_recent)
            }
            PodState::Failing { .. } | PodState::Terminated { .. } => false,
        })
}
