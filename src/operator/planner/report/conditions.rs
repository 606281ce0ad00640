//! The conditions, each with a reason of the closed list and the same in words.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    Condition, ConditionReason, ConditionStatus, ConditionType, KvorumClusterStatus, OperationKind,
    PendingChange,
};

use super::{Outcome, Verdict, data, diagnosis, feature_level, network};
use crate::import::Decision;
use crate::names::REPLACE;
use crate::observed::{Answer, Disk, Observed, ProcessState, told_dispute};
use crate::plan::{Roster, Seat};
use crate::reason::{Reason, RecoveryStage, WaitingOn};
use crate::step::Plan;

/// As the schema bounds a message.
const MESSAGE_CHARACTERS_MAX: usize = 4096;

pub(super) fn conditions(
    observed: &Observed,
    roster: Option<&Roster<'_>>,
    outcome: Outcome<'_>,
    pending: &[PendingChange],
    import: Option<&Decision>,
    is_restarting: bool,
) -> Vec<Condition> {
    let available = match roster {
        None if is_restarting => {
            (ConditionStatus::False, ConditionReason::Rolling, Reason::RestartingForUpdate.to_string())
        }
        _ => available(observed, roster, outcome),
    };
    let progressing = progressing(outcome);
    let data_differs = data::data_differs(observed);
    let degraded = match degraded(roster, outcome, &available, is_restarting) {
        // Everybody serves, and a person has to find out who is right.
        (ConditionStatus::False, ..) if data_differs.1 == ConditionReason::NoMajority => data_differs.clone(),
        degraded => degraded,
    };
    let degraded = diagnosis::diagnose(observed, roster, outcome, degraded);
    let degraded = super::tls::degraded(observed).unwrap_or(degraded);
    let ready = ready(observed, roster, outcome, pending, [&available, &progressing, &degraded]);
    let auth = crate::auth::condition(observed);
    let auth_problem = auth.clone().filter(|auth| auth.0 != ConditionStatus::True);
    // The import explains better why auth is waiting for it.
    let ready = auth_problem
        .filter(|_| ready.0 == ConditionStatus::True && !observed.awaits_import())
        .unwrap_or(ready);
    let quorum_lost = quorum_lost(&available);
    let verdicts = [
        (ConditionType::Ready, ready),
        (ConditionType::Available, available),
        (ConditionType::Progressing, progressing),
        (ConditionType::Degraded, degraded),
        (ConditionType::MembershipDrift, membership_drift(roster, outcome)),
        (ConditionType::ClockSkew, network::clock_skew(observed)),
        (ConditionType::TimingMismatch, network::timing_mismatch(observed)),
        (ConditionType::DataDiffers, data_differs),
        (ConditionType::QuorumLost, quorum_lost),
        (ConditionType::Recovery, recovery(observed, roster, outcome)),
        (ConditionType::DataLost, data_lost(outcome)),
        (ConditionType::EvenSize, even_size(observed)),
        (ConditionType::QuotaPressure, super::storage::quota_pressure(observed)),
    ];
    let asleep = is_asleep(observed, outcome);
    // Nobody is there to tell, and nobody is to be.
    let told = |verdict: Verdict| match verdict.1 {
        ConditionReason::StaleView if asleep => {
            (ConditionStatus::Unknown, ConditionReason::Hibernated, Reason::Hibernated.to_string())
        }
        _ => verdict,
    };
    let (before, generation, now) = (&observed.status, observed.generation, observed.now);
    let level = feature_level::condition(observed).map(|verdict| (ConditionType::FeatureLevelReady, verdict));
    let conditions = verdicts
        .into_iter()
        .chain(auth.map(|verdict| (ConditionType::AuthReady, verdict)))
        .chain(super::tls::condition(observed).map(|verdict| (ConditionType::TLSReady, verdict)))
        .chain(level);
    let conditions = conditions
        .map(|(kind, verdict)| (kind, super::import::adjust(observed, import, kind, verdict)))
        .chain(import.map(super::import::condition));
    conditions.map(|(kind, verdict)| condition(before, generation, now, kind, told(verdict))).collect()
}

/// What stands when nothing can be seen any more: nobody knows, and `message` says why.
pub(super) fn unseen(before: &KvorumClusterStatus, now: Timestamp, message: &str) -> Vec<Condition> {
    // That nobody can tell whose data are right keeps members from being replaced.
    let disputed = told_dispute(before);
    let unknown = |kind| {
        let verdict = (ConditionStatus::Unknown, ConditionReason::StaleView, message.to_owned());
        condition(before, before.observed_generation, now, kind, verdict)
    };
    let ready = ConditionType::Ready;
    let others = before.conditions.iter().map(|held| held.kind).filter(|kind| *kind != ready);
    let all = std::iter::once(ready).chain(others);
    all.map(|kind| disputed.filter(|held| held.kind == kind).cloned().unwrap_or_else(|| unknown(kind)))
        .collect()
}

/// No member runs, and none is to, whatever else stands in the way; or the last are being stopped.
fn is_asleep(observed: &Observed, outcome: Outcome<'_>) -> bool {
    let stops = outcome.plan().is_some_and(|plan| plan.reason == Reason::Hibernated);
    stops || observed.spec.hibernate && observed.processes.is_empty()
}

/// The time of the last change stays while the status does.
fn condition(
    before: &KvorumClusterStatus,
    observed_generation: i64,
    now: Timestamp,
    kind: ConditionType,
    (status, reason, message): Verdict,
) -> Condition {
    let before = before.conditions.iter().find(|before| before.kind == kind);
    let since =
        before.filter(|before| before.status == status).map(|before| before.last_transition_time.clone());
    Condition {
        kind,
        status,
        reason,
        message: message.chars().take(MESSAGE_CHARACTERS_MAX).collect(),
        last_transition_time: since.unwrap_or(Time(now)),
        observed_generation,
    }
}

fn available(observed: &Observed, roster: Option<&Roster<'_>>, outcome: Outcome<'_>) -> Verdict {
    use ConditionReason::{NotFormed, QuorumHealthy, QuorumLost, StaleView};
    if crate::auth::is_locked_out(observed) && roster.is_none() {
        let message = crate::auth::rejection_message(observed);
        return (ConditionStatus::Unknown, ConditionReason::CredentialRejected, message);
    }
    if let Some(roster) = roster {
        let (healthy, voters) = (roster.healthy_voters(), roster.voters());
        return (ConditionStatus::True, QuorumHealthy, format!("{healthy} of {voters} voters are healthy"));
    }
    if is_asleep(observed, outcome) {
        return (ConditionStatus::False, ConditionReason::Hibernated, Reason::Hibernated.to_string());
    }
    if let Some(plan) = outcome.plan().filter(|plan| plan.operation == Some(OperationKind::Wake)) {
        return (ConditionStatus::False, ConditionReason::Waking, plan.reason.to_string());
    }
    if observed.cluster_id().is_none() {
        return (ConditionStatus::False, NotFormed, "the cluster is not bootstrapped yet".to_owned());
    }
    if outcome.plan().is_some_and(|plan| plan.operation == Some(OperationKind::Form)) {
        return (ConditionStatus::False, NotFormed, "waiting for the first leader election".to_owned());
    }
    let running = observed.processes.values().any(|process| process.state == ProcessState::Running);
    let answers = observed.answers.values().any(|answer| !matches!(answer, Answer::Silent { .. }));
    // A recovery restarts the survivors, so their silence says nothing about the network.
    let is_recovering = observed
        .status
        .recovery
        .as_ref()
        .and_then(|recovery| recovery.plan.as_ref()?.begun.as_ref())
        .is_some();
    if running && !answers && !is_recovering {
        let message =
            "members are running, but the operator cannot reach any of them; check the network".to_owned();
        return (ConditionStatus::Unknown, StaleView, message);
    }
    (ConditionStatus::False, QuorumLost, "no member can reach a quorum".to_owned())
}

fn progressing(outcome: Outcome<'_>) -> Verdict {
    let settled = |message: &str| (ConditionStatus::False, ConditionReason::Settled, message.to_owned());
    let Outcome::Planned { plan, failed, .. } = outcome else {
        return settled("the spec is invalid");
    };
    if plan.reason == Reason::Paused {
        return (ConditionStatus::False, ConditionReason::Paused, plan.reason.to_string());
    }
    if let Reason::Halted { why, .. } = &plan.reason {
        return (ConditionStatus::False, why.condition(), plan.reason.to_string());
    }
    if plan.reason == Reason::Hibernated && plan.operation.is_none() {
        return (ConditionStatus::False, ConditionReason::Hibernated, plan.reason.to_string());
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
        (_, Some(WaitingOn::Health { .. } | WaitingOn::Settled { .. } | WaitingOn::Successor { .. })) => {
            ConditionReason::WaitingForSafety
        }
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
    (ConditionStatus::True, reason, message)
}

fn awaits_confirmation(plan: &Plan) -> bool {
    matches!(plan.reason, Reason::Recover { stage: RecoveryStage::Planned, .. })
}

fn degraded(
    roster: Option<&Roster<'_>>,
    outcome: Outcome<'_>,
    available: &Verdict,
    is_restarting: bool,
) -> Verdict {
    let degraded = |reason, message: String| (ConditionStatus::True, reason, message);
    let plan = match outcome {
        Outcome::Refused { invalid } => return degraded(ConditionReason::InvalidSpec, invalid.to_string()),
        Outcome::Planned { plan, .. } => plan,
    };
    match &plan.reason {
        Reason::CredentialRejected { detail } => {
            return degraded(ConditionReason::CredentialRejected, detail.clone());
        }
        Reason::ForeignDisks { .. } => {
            return degraded(ConditionReason::ForeignDisks, plan.reason.to_string());
        }
        Reason::FoundingRefused { refusal, .. } => {
            return degraded(refusal.condition(), plan.reason.to_string());
        }
        Reason::Halted { why, .. } => {
            let waits = plan.waiting_on.as_ref().map(|waits| format!("; waiting for {waits}"));
            let message = format!("{}{}", plan.reason, waits.unwrap_or_default());
            return degraded(why.condition(), message);
        }
        Reason::FoundingDiskLost { .. } => {
            return degraded(ConditionReason::FoundingDiskLost, plan.reason.to_string());
        }
        Reason::DataLost { .. } => return degraded(ConditionReason::DataLost, plan.reason.to_string()),
        Reason::SplitIdentity { .. } => {
            return degraded(ConditionReason::MembershipDrift, plan.reason.to_string());
        }
        _ => {}
    }
    let Some(roster) = roster else {
        return match available.1 {
            ConditionReason::QuorumLost | ConditionReason::StaleView => {
                degraded(available.1, available.2.clone())
            }
            _ => nothing_wrong(),
        };
    };
    of_members(roster, plan, is_restarting)
}

fn of_members(roster: &Roster<'_>, plan: &Plan, is_restarting: bool) -> Verdict {
    let degraded = |reason, message: String| (ConditionStatus::True, reason, message);
    if roster.observed.told().any(|(_, member)| member.corrupt) {
        let message = "the CORRUPT alarm is active and the cluster rejects writes: replace the member that \
             `etcdctl alarm list` names if its data differs, then run `etcdctl alarm disarm`";
        return degraded(ConditionReason::CorruptAlarm, message.to_owned());
    }
    if let Some(message) = missing_volumes(roster, plan) {
        return degraded(ConditionReason::DiskMissing, message);
    }
    if !roster.foreign.is_empty() {
        return degraded(ConditionReason::MembershipDrift, foreign(roster));
    }
    let unhealthy = roster.unhealthy_voters();
    // A member that is being restarted on purpose is no fault.
    let on_purpose =
        is_restarting || matches!(plan.operation, Some(OperationKind::Roll | OperationKind::Hibernate));
    if unhealthy.is_empty() || on_purpose {
        let is_full = roster.seats.iter().any(|seat| seat.told.is_some_and(|told| told.no_space));
        let message = "the cluster rejects puts because a member has reached its space quota, volume size or \
             memory limit: compact and defragment, or raise that limit, then disarm the NOSPACE alarm";
        return match is_full {
            true => degraded(ConditionReason::NoSpace, message.to_owned()),
            false => nothing_wrong(),
        };
    }
    degraded(ConditionReason::MemberUnhealthy, Reason::MemberUnhealthy { members: unhealthy }.to_string())
}

/// Names all members whose volume is missing or being deleted.
fn missing_volumes(roster: &Roster<'_>, plan: &Plan) -> Option<String> {
    let names = |matches: &dyn Fn(&Seat<'_>) -> bool| -> Vec<String> {
        roster.seats.iter().filter(|seat| matches(seat)).map(|seat| seat.name.to_string()).collect()
    };
    let missing = names(&|seat| seat.disk.is_none() && seat.listed.started());
    let terminating = names(&|seat| {
        seat.disk.is_some_and(Disk::is_leaving)
            && roster.observed.asked_to_move().as_ref() != Some(&seat.name)
            && plan.member.as_ref() != Some(&seat.name)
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

fn foreign(roster: &Roster<'_>) -> String {
    Reason::ForeignMembers { names: roster.foreign_names() }.to_string()
}

/// Whether the members are those that the operator made.
fn membership_drift(roster: Option<&Roster<'_>>, outcome: Outcome<'_>) -> Verdict {
    let drifted = |message| (ConditionStatus::True, ConditionReason::MembershipDrift, message);
    if let Some(reason @ Reason::SplitIdentity { .. }) = outcome.plan().map(|plan| &plan.reason) {
        return drifted(reason.to_string());
    }
    match roster {
        None => {
            let message = "no member returned the member list".to_owned();
            (ConditionStatus::Unknown, ConditionReason::StaleView, message)
        }
        Some(roster) if roster.foreign.is_empty() => {
            let message = "all members are managed by the operator".to_owned();
            (ConditionStatus::False, ConditionReason::Settled, message)
        }
        Some(roster) => drifted(foreign(roster)),
    }
}

/// The other side of Available, for whoever waits for it.
fn quorum_lost((status, reason, message): &Verdict) -> Verdict {
    let lost = match (status, reason) {
        (ConditionStatus::False, ConditionReason::QuorumLost) => ConditionStatus::True,
        (ConditionStatus::Unknown, _) => ConditionStatus::Unknown,
        _ => ConditionStatus::False,
    };
    (lost, *reason, message.clone())
}

/// Whether, and how far, the cluster is brought back.
fn recovery(observed: &Observed, roster: Option<&Roster<'_>>, outcome: Outcome<'_>) -> Verdict {
    let Some(plan) = outcome.plan() else { return nothing_wrong() };
    let underway = |reason| (ConditionStatus::True, reason, plan.reason.to_string());
    let last = observed.status.recovery.as_ref().and_then(|status| status.history.last());
    match (&plan.reason, roster) {
        (Reason::Recover { stage, .. }, _) => underway(match stage {
            RecoveryStage::Suspected => ConditionReason::Suspected,
            RecoveryStage::Unknown { .. } => ConditionReason::AwaitingUnknown,
            RecoveryStage::Holding => ConditionReason::Holding,
            RecoveryStage::Planned => ConditionReason::AwaitingConfirmation,
            RecoveryStage::Manual => ConditionReason::ManualOnly,
            RecoveryStage::Refused { .. } => ConditionReason::RecoveryRefused,
            RecoveryStage::Fencing => ConditionReason::Fencing,
            RecoveryStage::Begun { .. } | RecoveryStage::Rebuilding { .. } => ConditionReason::Rebuilding,
        }),
        (Reason::DataLost { .. }, _) => underway(ConditionReason::AwaitingConfirmation),
        (Reason::BeginEmpty { .. }, _) => underway(ConditionReason::Rebuilding),
        (Reason::QuorumLost { .. }, None) => underway(ConditionReason::Reviving),
        (_, Some(_)) if last.is_some_and(|last| last.whole_at.is_none()) => {
            (ConditionStatus::True, ConditionReason::Regrowing, plan.reason.to_string())
        }
        _ => (ConditionStatus::False, ConditionReason::Settled, "no recovery in progress".to_owned()),
    }
}

fn data_lost(outcome: Outcome<'_>) -> Verdict {
    match outcome.plan().map(|plan| &plan.reason) {
        Some(reason @ (Reason::DataLost { .. } | Reason::BeginEmpty { .. })) => {
            (ConditionStatus::True, ConditionReason::DataLost, reason.to_string())
        }
        _ => (ConditionStatus::False, ConditionReason::Settled, "no data loss".to_owned()),
    }
}

/// An even size costs a member and survives no more.
fn even_size(observed: &Observed) -> Verdict {
    let size = observed.spec.replicas;
    if size % 2 == 1 {
        return (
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
    (ConditionStatus::True, ConditionReason::EvenSize, message)
}

fn nothing_wrong() -> Verdict {
    (ConditionStatus::False, ConditionReason::Settled, "no problems detected".to_owned())
}

/// Ready says in one word what matters most: what is broken before what is in progress.
fn ready(
    observed: &Observed,
    roster: Option<&Roster<'_>>,
    outcome: Outcome<'_>,
    pending: &[PendingChange],
    [available, progressing, degraded]: [&Verdict; 3],
) -> Verdict {
    let not_ready = |(_, reason, message): &Verdict| (ConditionStatus::False, *reason, message.clone());
    let plan = match outcome {
        Outcome::Refused { .. } => return not_ready(degraded),
        Outcome::Planned { plan, .. } => plan,
    };
    if plan.reason == Reason::Deleting {
        return (ConditionStatus::False, ConditionReason::Deleting, plan.reason.to_string());
    }
    if available.0 == ConditionStatus::Unknown {
        return available.clone();
    }
    if progressing.1 == ConditionReason::AwaitingConfirmation {
        return not_ready(progressing);
    }
    if degraded.0 == ConditionStatus::True {
        return not_ready(degraded);
    }
    if progressing.0 == ConditionStatus::True {
        return not_ready(progressing);
    }
    if available.0 != ConditionStatus::True {
        return not_ready(available);
    }
    if let Some(message) = diagnosis::no_endpoints(observed) {
        return (ConditionStatus::False, ConditionReason::NoEndpoints, message);
    }
    let wanted = usize::try_from(observed.spec.replicas).unwrap_or_default();
    let complete =
        roster.is_some_and(|roster| roster.healthy_voters() == wanted && roster.voters() == wanted);
    // What does not come without help is told where it stands; the cluster is none the less ready.
    match pending.iter().find(|change| change.because.is_none()) {
        Some(PendingChange { field, wanted, members, .. })
            if complete && progressing.1 == ConditionReason::Settled =>
        {
            let message = format!("{field} {wanted} is not yet applied to {}", members.join(", "));
            (ConditionStatus::False, ConditionReason::Maintaining, message)
        }
        None if complete => (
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
