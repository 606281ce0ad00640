//! The cluster's conditions.

use jiff::Timestamp;
use kvorum_api::{
    Condition, ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, OperationKind,
    PendingChange,
};

use super::outcome::{Outcome, Transfers};
use super::{data, diagnosis, feature_level, network, placement, rollout, volume_health};
use crate::condition::{Verdict, transition_time};
use crate::hold::{Hold, Scope};
use crate::names::REPLACE;
use crate::names::SERVICE_ALIAS;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Observed, PodState, Volume};
use crate::reason::{Reason, RecoveryStage, WaitingOn};
use crate::step::Plan;

/// The schema's limit for messages.
const MESSAGE_CHARACTERS_MAX: usize = 4096;

pub(super) fn conditions(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
    pending: &[PendingChange],
    Transfers { import, in_place, .. }: &Transfers,
    hold: Option<&Hold>,
    is_restarting: bool,
) -> Vec<Condition> {
    let available = match membership {
        None if is_restarting => Verdict::new(
            ConditionStatus::False,
            ConditionReason::Rolling,
            Reason::RestartingForUpdate.to_string(),
        ),
        _ => super::tls::explain_outage(observed, available(observed, membership, outcome)),
    };
    let progressing = progressing(outcome);
    let data_differs = data::data_differs(observed);
    let degraded = match degraded(membership, outcome, &available, is_restarting) {
        // All members serve, but the user must decide whose data is right.
        degraded if !degraded.is_true() && data_differs.reason == ConditionReason::NoMajority => {
            data_differs.clone()
        }
        degraded => degraded,
    };
    let degraded = diagnosis::diagnose(observed, membership, outcome, degraded);
    let degraded = volume_health::explain(observed, degraded);
    let degraded = super::tls::degraded(observed).unwrap_or(degraded);
    let ready = ready(observed, membership, outcome, pending, [&available, &progressing, &degraded]);
    let auth = crate::auth::condition(observed);
    let auth_problem = auth.clone().filter(|auth| !auth.is_true());
    // The import explains better why auth is waiting for it.
    let is_importing = observed.awaits_import() || observed.has_way_back();
    let ready = match auth_problem {
        Some(problem) if ready.is_true() && !is_importing => problem,
        _ => ready,
    };
    let connections = crate::connection::condition(observed);
    let ready = match &connections {
        Some(connections) if ready.is_true() && observed.connection_secrets.blocks_ready => {
            connections.clone()
        }
        _ => ready,
    };
    let quorum_lost = quorum_lost(&available);
    let verdicts = [
        (ConditionType::Ready, ready),
        (ConditionType::Available, available),
        (ConditionType::Progressing, progressing),
        (ConditionType::Degraded, degraded),
        (ConditionType::MembershipDrift, membership_drift(membership)),
        (ConditionType::ClockSkew, network::clock_skew(observed)),
        (ConditionType::TimingMismatch, network::timing_mismatch(observed)),
        (ConditionType::DataDiffers, data_differs),
        (ConditionType::QuorumLost, quorum_lost),
        (ConditionType::Recovery, recovery(observed, membership, outcome)),
        (ConditionType::DataLost, data_lost(outcome)),
        (ConditionType::EvenSize, even_size(observed)),
        (ConditionType::QuotaPressure, super::storage::quota_pressure(observed)),
    ];
    let hibernated = is_hibernated(observed, outcome);
    // A hibernated cluster is not expected to respond.
    let explain = |verdict: Verdict| match verdict.reason {
        ConditionReason::StaleView if hibernated => Verdict::new(
            ConditionStatus::Unknown,
            ConditionReason::Hibernated,
            Reason::Hibernated.to_string(),
        ),
        _ => verdict,
    };

    let level = feature_level::condition(observed).map(|verdict| (ConditionType::FeatureLevelReady, verdict));
    let conditions = verdicts
        .into_iter()
        .chain(auth.map(|verdict| (ConditionType::AuthReady, verdict)))
        .chain(super::tls::condition(observed).map(|verdict| (ConditionType::TLSReady, verdict)))
        .chain(connections.map(|verdict| (ConditionType::ConnectionSecretsReady, verdict)))
        .chain(level)
        .chain(crate::tenants::conditions(observed))
        .chain(
            placement::condition(observed, membership, outcome)
                .map(|verdict| (ConditionType::PlacementSafe, verdict)),
        );
    let conditions = conditions
        .map(|(kind, verdict)| (kind, super::copy::adjust(observed, outcome.plan(), kind, verdict)))
        .map(|(kind, verdict)| (kind, super::import::adjust(observed, import.as_ref(), kind, verdict)))
        .map(|(kind, verdict)| {
            (kind, super::in_place::adjust(observed, &in_place.status, outcome.plan(), kind, verdict))
        })
        .map(|(kind, verdict)| (kind, super::hold::adjust(observed, hold, kind, verdict)))
        .chain(import.iter().flat_map(super::import::conditions));
    conditions
        .map(|(kind, verdict)| {
            condition(&observed.last_status, observed.generation, observed.now, kind, explain(verdict))
        })
        .collect()
}

/// Returns the conditions of a cluster that cannot be observed. They are unknown, and `message` says why.
pub(super) fn unseen(before: &KvorumClusterStatus, now: Timestamp, message: &str) -> Vec<Condition> {
    // A dispute over the data stays, because it still keeps members from being replaced.
    let disputed = data::dispute(before);
    let unknown = |kind| {
        let verdict = Verdict::new(ConditionStatus::Unknown, ConditionReason::StaleView, message);
        condition(before, before.observed_generation, now, kind, verdict)
    };
    let ready = ConditionType::Ready;
    let others = before.conditions.iter().map(|condition| condition.kind).filter(|kind| *kind != ready);
    let all = std::iter::once(ready).chain(others);
    all.map(|kind| {
        disputed.filter(|condition| condition.kind == kind).cloned().unwrap_or_else(|| unknown(kind))
    })
    .collect()
}

/// Returns whether the members are stopped or stopping for hibernation.
fn is_hibernated(observed: &Observed, outcome: Outcome<'_>) -> bool {
    let stops = outcome.plan().is_some_and(|plan| plan.reason == Reason::Hibernated);
    stops || observed.hibernates() && !observed.has_pods()
}

fn condition(
    before: &KvorumClusterStatus,
    observed_generation: i64,
    now: Timestamp,
    kind: ConditionType,
    Verdict { status, reason, message }: Verdict,
) -> Condition {
    let before = before.conditions.iter().find(|before| before.kind == kind);
    let before = before.map(|before| (&before.status, &before.last_transition_time));
    Condition {
        kind,
        status,
        reason,
        message: message.chars().take(MESSAGE_CHARACTERS_MAX).collect(),
        last_transition_time: transition_time(before, &status, now),
        observed_generation,
    }
}

fn available(observed: &Observed, membership: Option<&Membership<'_>>, outcome: Outcome<'_>) -> Verdict {
    use ConditionReason::{NotFormed, QuorumHealthy, QuorumLost, StaleView};
    if crate::auth::is_locked_out(observed) && membership.is_none() {
        let message = crate::auth::rejection_message(observed);
        return Verdict::new(ConditionStatus::Unknown, ConditionReason::CredentialRejected, message);
    }
    if let Some(membership) = membership {
        let healthy = membership.healthy_voters();
        let voters = membership.voters();
        // Only the leader knows the health of unmanaged voters.
        if healthy <= voters / 2 && membership.unmanaged.is_empty() {
            let message =
                format!("a member reports a quorum, but only {healthy} of {voters} voters confirm it");
            return Verdict::new(ConditionStatus::Unknown, StaleView, message);
        }
        return Verdict::new(
            ConditionStatus::True,
            QuorumHealthy,
            format!("{healthy} of {voters} voters are healthy"),
        );
    }
    if is_hibernated(observed, outcome) {
        return Verdict::new(
            ConditionStatus::False,
            ConditionReason::Hibernated,
            Reason::Hibernated.to_string(),
        );
    }
    let wakes = |plan: &&Plan| {
        plan.operation == Some(OperationKind::Wake) || matches!(plan.reason, Reason::Adopt { .. })
    };
    if let Some(plan) = outcome.plan().filter(wakes) {
        return Verdict::new(ConditionStatus::False, ConditionReason::Waking, plan.reason.to_string());
    }
    if observed.cluster_id().is_none() || observed.is_discarding() {
        return Verdict::new(ConditionStatus::False, NotFormed, "the cluster is not bootstrapped yet");
    }
    if outcome.plan().is_some_and(|plan| plan.operation == Some(OperationKind::Form)) {
        return Verdict::new(ConditionStatus::False, NotFormed, "waiting for the first leader election");
    }
    let has_running_pod = observed.pods().any(|(_, pod)| pod.state == PodState::Running);
    let has_response = observed.responses().next().is_some();
    // A recovery restarts the survivors, so their silence says nothing about the network.
    let is_recovering = observed
        .last_status
        .recovery
        .as_ref()
        .and_then(|recovery| recovery.plan.as_ref()?.begun.as_ref())
        .is_some();
    if has_running_pod && !has_response && !is_recovering {
        let message =
            "members are running, but the operator cannot reach any of them; check the network".to_owned();
        return Verdict::new(ConditionStatus::Unknown, StaleView, message);
    }
    Verdict::new(ConditionStatus::False, QuorumLost, "no member can reach a quorum")
}

fn progressing(outcome: Outcome<'_>) -> Verdict {
    let settled = |message: &str| Verdict::new(ConditionStatus::False, ConditionReason::Settled, message);
    let Outcome::Planned { plan, failed, .. } = outcome else {
        return settled("the spec is invalid");
    };
    if plan.reason == Reason::Paused {
        return Verdict::new(ConditionStatus::False, ConditionReason::Paused, plan.reason.to_string());
    }
    if let Reason::Halted { why, .. } = &plan.reason {
        return Verdict::new(ConditionStatus::False, why.condition(), plan.reason.to_string());
    }
    if plan.reason == Reason::Hibernated && plan.operation.is_none() {
        return Verdict::new(ConditionStatus::False, ConditionReason::Hibernated, plan.reason.to_string());
    }
    let Some(kind) = plan.operation else { return settled("no operation in progress") };
    let mut message = plan.reason.to_string();
    if let Some(waiting_on) = &plan.waiting_on {
        message.push_str(&format!("; waiting for {waiting_on}"));
    }
    if let Some(failed) = failed {
        message.push_str(&format!("; last attempt failed: {failed}"));
    }
    let reason = match (kind, &plan.waiting_on) {
        (
            _,
            Some(
                WaitingOn::Health { .. }
                | WaitingOn::Settled { .. }
                | WaitingOn::Successor { .. }
                | WaitingOn::State { .. },
            ),
        ) => ConditionReason::WaitingForSafety,
        (OperationKind::Form, _) => ConditionReason::Forming,
        (OperationKind::ScaleOut, _) => ConditionReason::ScalingOut,
        (OperationKind::ScaleIn, _) => ConditionReason::ScalingIn,
        (OperationKind::Roll, _) => ConditionReason::Rolling,
        (OperationKind::Restore, _) => ConditionReason::RestoringMember,
        (OperationKind::Replace, _) => ConditionReason::Replacing,
        (OperationKind::Recover, _) if awaits_confirmation(plan) => ConditionReason::AwaitingConfirmation,
        (OperationKind::Recover, _) => ConditionReason::Rebuilding,
        (OperationKind::Maintain, _) => ConditionReason::Maintaining,
        (OperationKind::Hibernate, _) => ConditionReason::Hibernating,
        (OperationKind::Wake, _) => ConditionReason::Waking,
        (OperationKind::Delete, _) => ConditionReason::Deleting,
    };
    Verdict::new(ConditionStatus::True, reason, message)
}

fn awaits_confirmation(plan: &Plan) -> bool {
    matches!(plan.reason, Reason::Recover { stage: RecoveryStage::Planned, .. })
}

fn degraded(
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
    available: &Verdict,
    is_restarting: bool,
) -> Verdict {
    let degraded = |reason, message: String| Verdict::new(ConditionStatus::True, reason, message);
    let plan = match outcome {
        Outcome::Refused { invalid } => return degraded(ConditionReason::InvalidSpec, invalid.to_string()),
        Outcome::Planned { plan, .. } => plan,
    };
    match &plan.reason {
        Reason::CredentialRejected { detail } => {
            return degraded(ConditionReason::CredentialRejected, detail.clone());
        }
        Reason::BeginEmpty { is_lost: false, .. } => return no_problems(),
        Reason::FoundingRefused { refusal, .. } => {
            return degraded(refusal.condition(), plan.reason.to_string());
        }
        Reason::Halted { why, .. } => {
            let waits = plan.waiting_on.as_ref().map(|waits| format!("; waiting for {waits}"));
            let message = format!("{}{}", plan.reason, waits.unwrap_or_default());
            return degraded(why.condition(), message);
        }
        _ => {}
    }
    let Some(membership) = membership else {
        return match available.reason {
            ConditionReason::QuorumLost | ConditionReason::StaleView => {
                available.with_status(ConditionStatus::True)
            }
            _ => no_problems(),
        };
    };
    of_members(membership, plan, is_restarting || rollout::is_finishing_restart(membership, outcome))
}

fn of_members(membership: &Membership<'_>, plan: &Plan, is_restarting: bool) -> Verdict {
    let degraded = |reason, message: String| Verdict::new(ConditionStatus::True, reason, message);
    if membership.observed.running().any(|(_, member)| member.corrupt) {
        let message = "the CORRUPT alarm is active and the cluster rejects writes: replace the member that \
             `etcdctl alarm list` names if its data differs, then run `etcdctl alarm disarm`; keep an alarm \
             whose member ID starts with 4b56, because another cluster has taken over and locked this one";
        return degraded(ConditionReason::CorruptAlarm, message.to_owned());
    }
    if let Some(message) = missing_volumes(membership, plan) {
        return degraded(ConditionReason::DiskMissing, message);
    }
    if !membership.unmanaged.is_empty() {
        return degraded(ConditionReason::MembershipDrift, foreign(membership));
    }
    let unhealthy = membership.unhealthy_voters();
    // A planned restart is not a failure.
    let on_purpose =
        is_restarting || matches!(plan.operation, Some(OperationKind::Roll | OperationKind::Hibernate));
    // Members that start together do not all learn of their leader at the same moment.
    let is_forming =
        plan.operation.is_some() && membership.observed.is_starting_within(diagnosis::STARTUP_GRACE);
    if unhealthy.is_empty() || on_purpose || is_forming {
        let is_full =
            membership.members.iter().any(|member| member.status.is_some_and(|status| status.no_space));
        return match is_full {
            true => degraded(ConditionReason::NoSpace, super::storage::describe_alarm(membership.observed)),
            false => no_problems(),
        };
    }
    degraded(ConditionReason::MemberUnhealthy, Reason::MemberUnhealthy { members: unhealthy }.to_string())
}

/// Names all members whose volume is missing or being deleted.
fn missing_volumes(membership: &Membership<'_>, plan: &Plan) -> Option<String> {
    let names = |matches: &dyn Fn(&ListedMember<'_>) -> bool| -> Vec<String> {
        membership
            .members
            .iter()
            .filter(|member| matches(member))
            .map(|member| member.name.to_string())
            .collect()
    };
    let missing = names(&|member| member.volume.is_none() && member.listed.started());
    let terminating = names(&|member| {
        member.volume.is_some_and(Volume::is_terminating)
            && membership.observed.member_to_replace().as_ref() != Some(&member.name)
            && plan.member.as_ref() != Some(&member.name)
    });
    Some(match (missing.as_slice(), terminating.as_slice()) {
        ([], []) => return None,
        ([], [name]) => format!(
            "PVC {name} is Terminating and will be deleted when its Pod stops; annotate the resource \
             with {REPLACE}={name} to replace the member first"
        ),
        ([], [first, ..]) => format!(
            "PVCs {} are Terminating and will be deleted when their Pods stop; annotate the resource \
             with {REPLACE}={first}, then replace the others one at a time",
            terminating.join(", ")
        ),
        ([name], _) => format!("the volume of {name} is missing"),
        _ => format!("the volumes of {} are missing", missing.join(", ")),
    })
}

fn foreign(membership: &Membership<'_>) -> String {
    Reason::ForeignMembers { names: membership.unmanaged_names() }.to_string()
}

/// Reports members that the operator did not create.
fn membership_drift(membership: Option<&Membership<'_>>) -> Verdict {
    match membership {
        None => {
            let message = "no member returned the member list".to_owned();
            Verdict::new(ConditionStatus::Unknown, ConditionReason::StaleView, message)
        }
        Some(membership) if membership.unmanaged.is_empty() => {
            let message = "all members are managed by the operator".to_owned();
            Verdict::new(ConditionStatus::False, ConditionReason::Settled, message)
        }
        Some(membership) => {
            Verdict::new(ConditionStatus::True, ConditionReason::MembershipDrift, foreign(membership))
        }
    }
}

/// Derives QuorumLost from Available, so that `kubectl wait` can wait for it.
fn quorum_lost(available: &Verdict) -> Verdict {
    let lost = match (available.status, available.reason) {
        (ConditionStatus::False, ConditionReason::QuorumLost) => ConditionStatus::True,
        (ConditionStatus::Unknown, _) => ConditionStatus::Unknown,
        _ => ConditionStatus::False,
    };
    available.with_status(lost)
}

/// Reports the stage of a quorum-loss recovery.
fn recovery(observed: &Observed, membership: Option<&Membership<'_>>, outcome: Outcome<'_>) -> Verdict {
    let Some(plan) = outcome.plan() else { return no_problems() };
    let underway = |reason| Verdict::new(ConditionStatus::True, reason, plan.reason.to_string());
    let last = observed.last_status.recovery.as_ref().and_then(|status| status.history.last());
    match (&plan.reason, membership) {
        (Reason::Recover { stage, .. }, _) => underway(match stage {
            RecoveryStage::Suspected => ConditionReason::Suspected,
            RecoveryStage::Unknown { .. } => ConditionReason::AwaitingUnknown,
            RecoveryStage::Holding => ConditionReason::Holding,
            RecoveryStage::Planned => ConditionReason::AwaitingConfirmation,
            RecoveryStage::Manual => ConditionReason::ManualOnly,
            RecoveryStage::Refused { .. } => ConditionReason::RecoveryRefused,
            RecoveryStage::Verifying => ConditionReason::VerifyingBackup,
            RecoveryStage::Restoring => ConditionReason::RestoringInPlace,
            RecoveryStage::Fencing => ConditionReason::Fencing,
            RecoveryStage::Begun { .. } | RecoveryStage::Rebuilding { .. } => ConditionReason::Rebuilding,
        }),
        (Reason::Held(hold), _) if hold.scope == Scope::Recovery => {
            underway(ConditionReason::AwaitingConfirmation)
        }
        (Reason::BeginEmpty { .. } | Reason::StandbyLost, _) => underway(ConditionReason::Rebuilding),
        (Reason::QuorumLost { .. }, None) => underway(ConditionReason::Reviving),
        (_, Some(_)) if last.is_some_and(|last| last.whole_at.is_none()) => {
            Verdict::new(ConditionStatus::True, ConditionReason::Regrowing, plan.reason.to_string())
        }
        _ => Verdict::new(ConditionStatus::False, ConditionReason::Settled, "no recovery in progress"),
    }
}

fn data_lost(outcome: Outcome<'_>) -> Verdict {
    match outcome.plan().map(|plan| &plan.reason) {
        Some(reason @ Reason::BeginEmpty { is_lost: true, .. }) => {
            Verdict::new(ConditionStatus::True, ConditionReason::DataLost, reason.to_string())
        }
        _ => Verdict::new(ConditionStatus::False, ConditionReason::Settled, "no data loss"),
    }
}

/// An even size tolerates no more failures than the odd size below it.
fn even_size(observed: &Observed) -> Verdict {
    let size = observed.spec.replicas;
    if size % 2 == 1 {
        return Verdict::new(
            ConditionStatus::False,
            ConditionReason::Settled,
            format!("the cluster size ({size}) is odd"),
        );
    }
    let survives = (size - 1) / 2;
    let message = format!(
        "spec.replicas is {size}: the failure tolerance is {survives}, the same as with {} members; use \
         {} or {}",
        size - 1,
        size - 1,
        size + 1
    );
    Verdict::new(ConditionStatus::True, ConditionReason::EvenSize, message)
}

fn no_problems() -> Verdict {
    Verdict::new(ConditionStatus::False, ConditionReason::Settled, "no problems detected")
}

/// Summarizes the other conditions. A problem takes precedence over an operation in progress.
fn ready(
    observed: &Observed,
    membership: Option<&Membership<'_>>,
    outcome: Outcome<'_>,
    pending: &[PendingChange],
    [available, progressing, degraded]: [&Verdict; 3],
) -> Verdict {
    let not_ready = |cause: &Verdict| cause.with_status(ConditionStatus::False);
    let plan = match outcome {
        Outcome::Refused { .. } => return not_ready(degraded),
        Outcome::Planned { plan, .. } => plan,
    };
    if plan.reason == Reason::Deleting {
        return Verdict::new(ConditionStatus::False, ConditionReason::Deleting, plan.reason.to_string());
    }
    if available.status == ConditionStatus::Unknown {
        return available.clone();
    }
    if progressing.reason == ConditionReason::AwaitingConfirmation {
        return not_ready(progressing);
    }
    if degraded.is_true() {
        return not_ready(degraded);
    }
    if progressing.is_true() {
        return not_ready(progressing);
    }
    if !available.is_true() {
        return not_ready(available);
    }
    if let Some(message) = diagnosis::no_endpoints(observed) {
        return Verdict::new(ConditionStatus::False, ConditionReason::NoEndpoints, message);
    }
    // Clients of a blocked alias reach nothing, or another application.
    if let Some((alias, error)) = observed.refused.iter().find(|(name, _)| name.starts_with(SERVICE_ALIAS)) {
        let message = format!("{alias} cannot be updated: {error}");
        return Verdict::new(ConditionStatus::False, ConditionReason::NoEndpoints, message);
    }
    let wanted = usize::try_from(observed.spec.replicas).unwrap_or_default();
    let complete = membership
        .is_some_and(|membership| membership.healthy_voters() == wanted && membership.voters() == wanted);
    // A blocked change is reported in `status.pendingChanges`, and does not make the cluster unready.
    match pending.iter().find(|change| change.because.is_none()) {
        Some(PendingChange { field, wanted, members, .. })
            if complete && progressing.reason == ConditionReason::Settled =>
        {
            let grown = observed.last_status.auto_grow.as_ref().and_then(|growth| growth.size.as_ref());
            let is_grown =
                field == "spec.storage.size" && grown.is_some_and(|size| format!("{size:?}") == *wanted);
            let field = if is_grown { "status.autoGrow.size" } else { field };
            let message = format!("{field} {wanted} is not yet applied to {}", members.join(", "));
            Verdict::new(ConditionStatus::False, ConditionReason::Maintaining, message)
        }
        None if complete => Verdict::new(
            ConditionStatus::True,
            ConditionReason::AsSpecified,
            match wanted {
                1 => "the member is healthy and up to date".to_owned(),
                _ => format!("all {wanted} members are healthy and up to date"),
            },
        ),
        _ => not_ready(progressing),
    }
}
