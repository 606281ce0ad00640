//! Decides whether a plan may run: by `spec.recovery.policy` if it is lossless or a loss is accepted, and otherwise by
//! confirmation of its ID.

use jiff::{SignedDuration, Timestamp};
use kvorum_api::{NewerSource, OperationKind, RecoveryPolicy};
use kvorum_core::recovery::{self, Verdict};

use super::backups::compare_with_backups;
use super::classify::Members;
use super::fence::fence;
use super::loss::{Newer, newer_source};
use super::stage::{recovery_reason, wait_at};
use crate::advice::Advice;
use crate::effective::EffectiveSpec;
use crate::observed::Observed;
use crate::plan::action::wait;
use crate::reason::{RecoveryStage, WaitingOn};
use crate::step::Plan;

/// The span over which `spec.recovery.maxAutomaticPerHour` counts.
const HOUR: SignedDuration = SignedDuration::from_hours(1);

pub(super) fn approve(
    effective: &EffectiveSpec,
    observed: &Observed,
    members: &Members<'_>,
    plan: recovery::Plan,
) -> Plan {
    let policy = effective.spec.recovery.policy;
    if policy == RecoveryPolicy::Manual {
        let advice = Advice::RecoverManually;
        return wait_at(members, RecoveryStage::Manual, advice.into(), Some(plan));
    }
    let confirmed = observed.confirmed.plan.as_deref() == Some(plan.id.as_str());
    if observed.accepts_loss() && !confirmed {
        return accept_loss(observed, members, plan);
    }
    let newer_backup =
        compare_with_backups(observed, &plan).filter(|compared| compared.newer == NewerSource::Backup);
    // A newer backup disproves the verdict, as it would after a disk has dropped synced writes.
    let is_automatic = policy != RecoveryPolicy::Confirm
        && plan.verdict == Verdict::Lossless
        && newer_backup.is_none()
        && !observed.is_fenced();
    let may_begin = confirmed || (is_automatic && is_within_rate_limit(effective, observed));
    if !may_begin {
        let caveat = match (newer_backup, observed.adoption_obstacle()) {
            _ if observed.copy_origin().is_some() => Some("to make this an independent cluster".to_owned()),
            (Some(compared), _) => {
                Some(format!("{}; to recover from {} anyway", compared.message, plan.source.name))
            }
            (None, obstacle) => {
                obstacle.map(|obstacle| format!("{obstacle}; to recover from {}", plan.source.name))
            }
        };
        let advice = Advice::ConfirmRecovery { plan: plan.id.to_string(), caveat };
        return wait_at(members, RecoveryStage::Planned, advice.into(), Some(plan));
    }
    fence(observed, members, plan, !confirmed)
}

fn accept_loss(observed: &Observed, members: &Members<'_>, plan: recovery::Plan) -> Plan {
    match newer_source(observed, &plan) {
        Newer::Survivor => fence(observed, members, plan, true),
        Newer::Pending => wait_at(members, RecoveryStage::Verifying, WaitingOn::Stores, Some(plan)),
        Newer::Backup => {
            let reason = recovery_reason(members, RecoveryStage::Restoring, Some(plan));
            wait(reason, None, Some(OperationKind::Recover), None)
        }
        Newer::Unknown(cause) => {
            let source = &plan.source.name;
            let caveat = format!(
                "a backup may be newer than {source}, but {cause:.600}; to recover from {source} anyway"
            );
            let advice = Advice::ConfirmRecovery { plan: plan.id.to_string(), caveat: Some(caveat) };
            wait_at(members, RecoveryStage::Planned, advice.into(), Some(plan))
        }
    }
}

/// Returns whether `spec.recovery.maxAutomaticPerHour` allows another recovery.
fn is_within_rate_limit(effective: &EffectiveSpec, observed: &Observed) -> bool {
    let history = observed.memory().recovery.into_iter().flat_map(|status| &status.history);
    let is_recent = |at: Timestamp| observed.now.duration_since(at) < HOUR;
    let recent_count = history.filter(|entry| entry.automatic && is_recent(entry.at.0)).count();
    recent_count < usize::try_from(effective.spec.recovery.max_automatic_per_hour).unwrap_or_default()
}
