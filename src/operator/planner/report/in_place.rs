//! How a restore in place shows in the conditions, and how it switches the status from one cluster to another.

use kvorum_api::ConditionReason::{RestoreRefused, RestoringInPlace, VerifyingBackup};
use kvorum_api::ConditionStatus::{False, True};
use kvorum_api::{
    ConditionReason, ConditionType, InPlacePhase, InPlaceRestoreStatus, InPlaceResult, KvorumClusterStatus,
    PendingChange, Phase, RecoveryStatus,
};
use kvorum_core::recovery::BUMP;

use crate::condition::{Event, Verdict};
use crate::in_place::LOWERING_WARNING;
use crate::observed::Observed;
use crate::reason::{Reason, RecoveryStage};
use crate::reported::EventReason;
use crate::step::Plan;

pub(super) const FIELD: &str = "spec.recovery.restore";

/// The default bump of a restore is ten times this, so it exceeds what the floor rounds off.
const REVISION_FLOOR_STEP: i64 = 100_000_000;

/// Overrides a condition that describes only the members.
pub(super) fn adjust(
    observed: &Observed,
    restore: &InPlaceRestoreStatus,
    plan: Option<&Plan>,
    kind: ConditionType,
    verdict: Verdict,
) -> Verdict {
    if let Some(plan) =
        plan.filter(|plan| matches!(plan.reason, Reason::RestoringInPlace | Reason::RevertingRestore))
    {
        let mut message = plan.reason.to_string();
        message.extend(plan.waiting_on.as_ref().map(|event| format!("; waiting for {event}")));
        return match kind {
            ConditionType::Progressing | ConditionType::Recovery => {
                Verdict::new(True, RestoringInPlace, message)
            }
            ConditionType::Ready
            | ConditionType::Available
            | ConditionType::QuorumLost
            | ConditionType::Degraded => Verdict::new(False, RestoringInPlace, message),
            _ => verdict,
        };
    }
    let (reason, message) = match (&restore.current, refusal(observed, restore)) {
        (Some(current), _) if current.phase == InPlacePhase::Verifying => {
            (VerifyingBackup, "restoring in place: verifying the backup before any member stops".to_owned())
        }
        (Some(_), _) => (RestoringInPlace, "restoring in place".to_owned()),
        (None, Some(message)) => (RestoreRefused, message),
        (None, None) => return verdict,
    };
    let is_idle = verdict.reason == ConditionReason::Settled;
    match kind {
        // The cluster is as healthy as before.
        ConditionType::Recovery if is_idle && reason == RestoreRefused => {
            Verdict::new(False, reason, message)
        }
        _ if reason == RestoreRefused => verdict,
        ConditionType::Ready if verdict.is_true() => Verdict::new(False, reason, message),
        ConditionType::Progressing | ConditionType::Recovery if is_idle => {
            Verdict::new(True, reason, message)
        }
        _ => verdict,
    }
}

/// Explains a refusal for as long as the spec has the refused confirmation.
fn refusal(observed: &Observed, restore: &InPlaceRestoreStatus) -> Option<String> {
    let confirm = observed.spec.recovery.restore.as_ref()?.confirm.as_ref()?;
    let last = restore
        .last
        .as_ref()
        .filter(|last| last.result == InPlaceResult::Refused && last.confirmation == *confirm)?;
    Some(format!("nothing was restored: {}; confirm again, or remove spec.recovery.restore", last.message))
}

/// Returns a request that waits for its confirmation.
pub(super) fn pending(observed: &Observed, restore: &InPlaceRestoreStatus) -> Option<PendingChange> {
    let state = refusal(observed, restore).map_or("it replaces all data", |_| "the last attempt was refused");
    let lowers = observed.spec.recovery.restore.as_ref().is_some_and(|request| request.lower_revisions);
    let warning = if lowers { format!("; it {LOWERING_WARNING}") } else { String::new() };
    let because = format!(
        "{state}{warning}; set spec.recovery.restore.confirm to {} to start it, or remove the field",
        restore.confirmation.as_ref()?
    );
    Some(PendingChange {
        field: FIELD.to_owned(),
        wanted: "\"a restore in place\"".to_owned(),
        members: Vec::new(),
        because: Some(because),
    })
}

/// Also counts the revisions that members are about to get, because they may serve and be lost between two reconciles.
pub(super) fn revision_floor(observed: &Observed, plan: Option<&Plan>) -> Option<i64> {
    let positions = observed.members.values().filter_map(|member| member.position()?.revision);
    let unseen = plan.and_then(|plan| match &plan.reason {
        Reason::Recover { stage: RecoveryStage::Begun { .. }, plan: Some(plan), .. } => {
            plan.source.position.revision?.checked_add_unsigned(plan.bump)
        }
        // A restore may have promoted them a billion revisions above the floor.
        Reason::StandbyLost if plan.has_discarded() && observed.cluster_id().is_some() => {
            observed.last_status.revision_floor.unwrap_or_default().checked_add_unsigned(2 * BUMP)
        }
        _ => None,
    });
    let highest = observed.running().map(|(_, member)| member.revision).chain(positions).chain(unseen).max();
    let floor = highest.map(|revision| revision - revision % REVISION_FLOOR_STEP).filter(|floor| *floor > 0);
    floor.max(observed.last_status.revision_floor)
}

/// Records the restore in `status`. When the old members have stopped, and again when a cancellation is complete, it
/// drops everything that describes the outgoing cluster.
pub(super) fn apply(
    observed: &Observed,
    restore: InPlaceRestoreStatus,
    mut status: KvorumClusterStatus,
) -> KvorumClusterStatus {
    let before = observed.current_restore();
    let phase = restore.current.as_ref().map(|current| current.phase);
    if phase.is_some_and(|phase| phase != InPlacePhase::Verifying) && status.phase != Some(Phase::Paused) {
        status.phase = Some(Phase::Restoring);
    }
    if phase == Some(InPlacePhase::Stopping)
        && let Some(recovery) = &mut status.recovery
    {
        recovery.since = None;
    }
    // The restore has succeeded. The next reconcile takes the floor from the new members.
    if observed.may_lower_revisions()
        && phase.is_none()
        && before.is_some_and(|before| before.phase == InPlacePhase::Restoring)
    {
        status.revision_floor = None;
    }
    let incoming = match (before.map(|before| before.phase), phase) {
        (Some(InPlacePhase::Stopping), Some(InPlacePhase::Restoring)) => Some(None),
        (Some(InPlacePhase::Reverting), None) => Some(before.and_then(|before| before.replaced.clone())),
        _ => None,
    };
    status.in_place_restore = Some(restore).filter(|restore| *restore != InPlaceRestoreStatus::default());
    let Some(incoming) = incoming else { return status };
    let (cluster_id, epoch, membership, last_position) = incoming
        .map(|old| (old.cluster_id, old.epoch, old.membership, old.last_position))
        .unwrap_or_default();
    let history = status.recovery.take().map(|recovery| recovery.history).unwrap_or_default();
    let recovery = RecoveryStatus { membership, last_position, history, ..RecoveryStatus::default() };
    KvorumClusterStatus {
        cluster_id,
        epoch,
        recovery: Some(recovery).filter(|recovery| *recovery != RecoveryStatus::default()),
        founding: None,
        restore: None,
        migration: None,
        pending_confirmation: None,
        members: Vec::new(),
        replicas: 0,
        leader: None,
        kvorum_version: None,
        feature_level: None,
        storage: None,
        memory: None,
        capacity: None,
        ..status
    }
}

/// Returns an event for a restore that has just ended.
pub(super) fn result_event(previous: &KvorumClusterStatus, status: &KvorumClusterStatus) -> Option<Event> {
    let last = |status: &KvorumClusterStatus| status.in_place_restore.as_ref()?.last.clone();
    let ended = last(status)?;
    let is_new = last(previous).is_none_or(|old| old.confirmation != ended.confirmation);
    let reason = match ended.result {
        InPlaceResult::Succeeded => EventReason::RestoreSucceeded.into(),
        InPlaceResult::Canceled => EventReason::RestoreCanceled.into(),
        InPlaceResult::Refused => format!("{RestoreRefused:?}"),
    };
    is_new.then(|| Event { warning: ended.result == InPlaceResult::Refused, reason, note: ended.message })
}
