//! Chooses `status.nextStep`: what the plan waits for, or else the most urgent problem that only the user can fix.

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{ConditionReason, KvorumClusterStatus, NextAction, OperationKind};

use crate::advice::Advice;
use crate::hold::Hold;
use crate::reason::{Reason, WaitingOn};
use crate::step::Plan;

const BOOTSTRAP_OVERDUE: SignedDuration = SignedDuration::from_mins(2);

pub(super) fn advice(
    status: &KvorumClusterStatus,
    plan: Option<&Plan>,
    hold: Option<&Hold>,
    now: Timestamp,
) -> Option<Advice> {
    let confirmation = || Some(reported(NextAction::Confirm, &status.pending_confirmation.as_ref()?.message));
    let condition = || {
        status.conditions.iter().find_map(|found| Some(reported(action_for(found.reason)?, &found.message)))
    };
    let blocked = |action, fields: &[&str]| {
        let mut changes =
            status.pending_changes.iter().filter(|change| fields.contains(&change.field.as_str()));
        let message = changes.find_map(|change| change.describe_blocked())?;
        Some(reported(action, message))
    };
    plan.and_then(of_plan)
        .or_else(confirmation)
        .or_else(condition)
        .or_else(|| Some(hold?.advice.clone()))
        .or_else(|| of_kept_data(status))
        .or_else(|| blocked(NextAction::RestoreInPlace, &[crate::import::point::FIELD]))
        .or_else(|| blocked(NextAction::FixVolumes, &["spec.storage.size"]))
        .or_else(|| blocked(NextAction::FixLimit, &crate::limits::FIELDS))
        .or_else(|| of_overdue_bootstrap(status, plan?, now))
        .or_else(|| blocked(NextAction::FixLeaderZone, &["spec.leader.preferredZones"]))
        .or_else(|| blocked(NextAction::FixUpdate, &[crate::old_members::FIELD]))
}

fn of_kept_data(status: &KvorumClusterStatus) -> Option<Advice> {
    let failure = status.restore.as_ref()?.last_failure.as_ref()?;
    (failure.reason == ConditionReason::ExistingDataKept)
        .then(|| reported(NextAction::KeepOrDiscardVolumes, &failure.message))
}

fn of_overdue_bootstrap(status: &KvorumClusterStatus, plan: &Plan, now: Timestamp) -> Option<Advice> {
    let bootstrap = status.operation.as_ref().filter(|operation| operation.kind == OperationKind::Form)?;
    let Some(WaitingOn::Starting { members }) = &plan.waiting_on else { return None };
    let members = Vec::from_iter(members.iter().map(ToString::to_string)).join(", ");
    let message =
        format!("check the Pods and nodes of {members}, and that the operator can reach their client port");
    (now.duration_since(bootstrap.started_at.as_ref()?.0) >= BOOTSTRAP_OVERDUE)
        .then(|| reported(NextAction::FixPod, message))
}

fn reported(action: NextAction, message: impl ToString) -> Advice {
    Advice::Reported { action, message: message.to_string() }
}

fn of_plan(plan: &Plan) -> Option<Advice> {
    Some(match (&plan.reason, &plan.waiting_on) {
        (_, Some(WaitingOn::ManualAction { advice, .. })) => advice.clone(),
        (_, Some(retry @ WaitingOn::Retry { .. })) => {
            reported(NextAction::FixBootstrap, retry.manual_action()?)
        }
        (_, Some(WaitingOn::Node { member, node } | WaitingOn::NodeOpen { member, node })) => reported(
            NextAction::UncordonNode,
            format!("uncordon node {node} when it is ready to run {member}"),
        ),
        (_, Some(WaitingOn::Room { member, detail })) => {
            reported(NextAction::FixPod, format!("make room for the new member {member}: {detail}"))
        }
        (Reason::Paused, _) => {
            reported(NextAction::Resume, "Set spec.paused to false to resume repairs and updates.")
        }
        (Reason::Halted { .. }, _) => reported(NextAction::FixUpdate, &plan.reason),
        (Reason::ForeignMembers { .. }, _) => reported(NextAction::RemoveMembers, &plan.reason),
        (_, Some(WaitingOn::FreeSpace { member })) => {
            reported(NextAction::FreeSpace, format!("free space on the volume of {member}, or expand it"))
        }
        _ => return None,
    })
}

fn action_for(reason: ConditionReason) -> Option<NextAction> {
    use ConditionReason as R;
    Some(match reason {
        R::InvalidSpec => NextAction::FixSpec,
        R::MemberCannotStart => NextAction::FixPod,
        R::NoMajority => NextAction::ChooseData,
        R::CertificateInvalid | R::CertificateMissing => NextAction::FixCertificate,
        R::PasswordUnavailable | R::CredentialRejected => NextAction::FixCredentials,
        R::NoSpace
        | R::QuotaNearlyFull
        | R::DiskNearlyFull
        | R::MemoryNearlyFull
        | R::StorageLimitReached => NextAction::FreeSpace,
        R::StandbyAbandoned => NextAction::KeepOrDiscardVolumes,
        R::CutOverBeforePromotion => NextAction::FixSpec,
        R::CompactionDisabled => NextAction::EnableCompaction,
        R::SourceCorrupt
        | R::SourceDenied
        | R::SourceInvalid
        | R::SourceNotFound
        | R::TargetNotRecoverable
        | R::TargetInGap
        | R::AmbiguousHistory
        | R::RiskNotAccepted
        | R::BackupSuspect => NextAction::FixSource,
        _ => return None,
    })
}
