//! Decides what `status` reports. [`Summary`] is also the format of `-o json` and `-o yaml`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::{
    BackupPhase, CertificateStatus, Condition, ConditionReason, ConditionStatus, ConditionType, KvorumBackup,
    KvorumBackupSchedule, KvorumCluster, KvorumClusterStatus, MemberStatus, Phase, RecoverableWindow,
};
use serde::Serialize;

use crate::session::{activity, condition, status_of, user_error};

#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    pub name: String,
    pub namespace: String,
    pub phase: Option<Phase>,
    pub ready_members: Option<String>,
    pub leader: Option<String>,
    pub kvorum_version: Option<String>,
    pub endpoints: Vec<String>,
    pub size_bytes: Option<i64>,
    pub quota_bytes: Option<i64>,
    pub certificates: Vec<CertificateStatus>,
    /// Whether `spec.auth` is enforced. `None` if it is not set.
    pub auth_enabled: Option<bool>,
    /// Revisions that a migration has yet to copy from etcd.
    pub migration_lag: Option<i64>,
    /// `None` if the backup resources cannot be read.
    pub backups: Option<Backups>,
    pub members: Vec<Member>,
    pub operation: Option<String>,
    pub warnings: Vec<String>,
    /// What the user must do before the operator can continue.
    pub action: Option<String>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Member {
    #[serde(flatten)]
    pub status: MemberStatus,
    pub zone: Option<String>,
    /// Log entries that the most advanced member has applied and this one has not.
    pub lag: Option<i64>,
    pub size_bytes: Option<i64>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Backups {
    pub last_name: Option<String>,
    pub last_time: Option<Time>,
    pub next_time: Option<Time>,
    pub recoverable_window: Option<RecoverableWindow>,
}

/// What was read from one member and its node.
#[derive(Default)]
pub(super) struct Sample {
    pub zone: Option<String>,
    pub metrics: String,
    /// Why a healthy member has no metrics.
    pub error: Option<String>,
}

impl Sample {
    fn gauge(&self, name: &str) -> Option<i64> {
        let value = self.metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
        value.parse::<f64>().ok().map(|value| value as i64)
    }
}

impl Summary {
    /// `samples` are in the order of `status.members`.
    pub(super) fn new(cluster: &KvorumCluster, samples: &[Sample]) -> Self {
        let status = status_of(cluster);
        // A member that is not running reports zeros.
        let applied =
            |sample: &Sample| sample.gauge("etcd_server_proposals_applied_total").filter(|index| *index > 0);
        let size =
            |sample: &Sample| applied(sample).and(sample.gauge("etcd_mvcc_db_total_size_in_use_in_bytes"));
        let quota =
            |sample: &Sample| sample.gauge("etcd_server_quota_backend_bytes").filter(|quota| *quota > 0);
        let newest = samples.iter().filter_map(applied).max().unwrap_or_default();
        let members = status.members.into_iter().zip(samples).map(|(status, sample)| Member {
            status,
            zone: sample.zone.clone(),
            lag: applied(sample).map(|index| newest - index),
            size_bytes: size(sample),
        });
        let (action, storage) = (action(cluster), status.storage.as_ref());
        let mut summary = Self {
            name: cluster.name_any(),
            namespace: cluster.namespace().unwrap_or_default(),
            phase: status.phase,
            ready_members: status.ready_members,
            leader: status.leader,
            kvorum_version: status.kvorum_version,
            endpoints: status.endpoints,
            size_bytes: samples.iter().filter_map(size).max().or(storage.map(|storage| storage.used_bytes)),
            quota_bytes: samples
                .iter()
                .filter_map(quota)
                .min()
                .or(storage.map(|storage| storage.quota_bytes)),
            certificates: status.tls.unwrap_or_default().certificates,
            auth_enabled: cluster.spec.auth.as_ref().map(|_| status.auth.is_some_and(|auth| auth.enabled)),
            migration_lag: status
                .migration
                .filter(|found| found.import.completion_time.is_none())
                .and_then(|found| found.lag_revisions),
            members: members.collect(),
            operation: if action.is_some() {
                status
                    .operation
                    .map(|operation| operation.reason)
                    .filter(|reason| Some(reason) != action.as_ref())
            } else {
                activity(cluster).or_else(|| ca_rotation(cluster))
            },
            action,
            ..Self::default()
        };
        if cluster.metadata.generation > Some(status.observed_generation) {
            summary
                .warn("The operator has not seen the latest spec. If this lasts, check that it is running.");
        }
        status
            .conditions
            .iter()
            .filter(|found| is_problem(found) && !repeats_operation(cluster, found))
            .for_each(|found| summary.warn(&found.message));
        if let Some(error) = samples.iter().find_map(|sample| sample.error.as_ref()) {
            summary.warn(&format!("Lag and size are incomplete: {error}"));
        }
        summary
    }

    pub(super) fn add_backups(&mut self, schedules: &[KvorumBackupSchedule], backups: &[KvorumBackup]) {
        let statuses = || schedules.iter().filter_map(|schedule| schedule.status.clone());
        let last_in = |phase: BackupPhase| {
            let ended = backups.iter().filter_map(|backup| {
                let status = backup.status.as_ref().filter(|status| status.phase == Some(phase))?;
                Some((status.completion_time.clone()?, backup.name_any()))
            });
            ended.max()
        };
        let scheduled =
            statuses().filter_map(|status| status.last_successful_time.zip(status.last_successful_backup));
        let last = scheduled.chain(last_in(BackupPhase::Succeeded)).max();
        if let Some((_, name)) = last_in(BackupPhase::Failed).filter(|failed| Some(failed) > last.as_ref()) {
            self.warn(&format!("The last backup failed; see `kubectl describe kvb {name}`"));
        }
        for schedule in schedules {
            let conditions = schedule.status.iter().flat_map(|status| &status.conditions);
            for condition in conditions.filter(|condition| condition.status == "False") {
                self.warn(&format!("Schedule {}: {}", schedule.name_any(), condition.message));
            }
        }
        let (last_time, last_name) = last.unzip();
        self.backups = Some(Backups {
            last_name,
            last_time,
            next_time: statuses().filter_map(|status| status.next_schedule_time).min(),
            recoverable_window: statuses()
                .filter_map(|status| status.recoverable_window)
                .max_by_key(|window| window.last_time.0),
        });
    }

    /// Adds a warning unless it is already shown. Several conditions often have the same cause.
    fn warn(&mut self, message: &str) {
        if !self
            .warnings
            .iter()
            .chain(&self.operation)
            .chain(&self.action)
            .any(|shown| shown.contains(message))
        {
            self.warnings.push(message.to_owned());
        }
    }
}

fn ca_rotation(cluster: &KvorumCluster) -> Option<String> {
    let tls = condition(cluster, ConditionType::TLSReady)?;
    (tls.reason == ConditionReason::RotatingCA).then(|| tls.message.clone())
}

/// Returns the last failure of a restore or migration, if no retry can fix it.
fn import_error(status: &KvorumClusterStatus) -> Option<String> {
    use ConditionReason::{SourceCorrupt, SourceDenied, SourceInvalid, SourceNotFound, TargetNotRecoverable};
    let import = status.restore.as_ref().or(status.migration.as_ref().map(|migration| &migration.import))?;
    let failure = import.last_failure.as_ref().filter(|_| import.completion_time.is_none())?;
    let reasons = [SourceCorrupt, SourceDenied, SourceInvalid, SourceNotFound, TargetNotRecoverable];
    reasons.contains(&failure.reason).then(|| failure.message.clone())
}

fn is_problem(condition: &Condition) -> bool {
    use ConditionType as Type;
    match condition.kind {
        _ if condition.reason == ConditionReason::AuthWithoutTLS => true,
        _ if matches!(
            condition.reason,
            ConditionReason::AwaitingPromotion | ConditionReason::AuthPending
        ) =>
        {
            false
        }
        Type::Ready => condition.reason == ConditionReason::StaleView,
        Type::Available | Type::Progressing | Type::Recovery => false,
        Type::FeatureLevelReady | Type::AuthReady | Type::TLSReady | Type::DataImported => {
            condition.status == ConditionStatus::False
        }
        _ => condition.status == ConditionStatus::True,
    }
}

/// Returns whether the condition has the operation's reason and wait, which are shown already.
fn repeats_operation(cluster: &KvorumCluster, condition: &Condition) -> bool {
    let operation = cluster.status.as_ref().and_then(|status| status.operation.as_ref());
    operation.is_some_and(|operation| {
        condition.message.contains(&operation.reason)
            && operation.waiting_on.as_ref().is_some_and(|wait| condition.message.ends_with(wait))
    })
}

fn action(cluster: &KvorumCluster) -> Option<String> {
    let status = status_of(cluster);
    let target = format!("{} -n {}", cluster.name_any(), cluster.namespace().unwrap_or_default());
    if status
        .recovery
        .as_ref()
        .and_then(|recovery| recovery.plan.as_ref())
        .is_some_and(|plan| plan.begun.is_none())
    {
        return Some(format!("Review the recovery plan: kubectl kvorum recover {target}"));
    }
    if cluster.spec.paused {
        return Some("Set spec.paused to false to resume repairs and updates.".to_owned());
    }
    if status.manual_action.is_some() {
        return status.manual_action;
    }
    if let Some(message) = user_error(cluster).map(str::to_owned).or_else(|| import_error(&status)) {
        return Some(message);
    }
    status
        .migration?
        .promotion_token
        .map(|_| format!("Stop the writers, then run: kubectl kvorum promote {target}"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn summarize(status: Value) -> Summary {
        let mut cluster = crate::fixture::cluster();
        cluster.metadata.generation = None;
        cluster.status = serde_json::from_value(status).unwrap();
        Summary::new(&cluster, &[])
    }

    #[test]
    fn the_action_comes_from_its_field_and_is_shown_once() {
        let summary = summarize(json!({
            "manualAction": "revert spec.image",
            "operation": { "kind": "Roll", "step": "idle", "reason": "halted", "waitingOn": "you to revert it" },
            "conditions": [{
                "type": "Degraded", "status": "True", "reason": "Halted", "message": "halted, until you to revert it",
                "lastTransitionTime": crate::fixture::NOW,
            }],
        }));
        assert_eq!(summary.action.as_deref(), Some("revert spec.image"));
        assert_eq!((summary.operation.as_deref(), summary.warnings), (Some("halted"), Vec::new()));

        let operation =
            json!({ "kind": "Roll", "step": "idle", "reason": "halted", "waitingOn": "manual action: x" });
        assert_eq!(summarize(json!({ "operation": operation })).action, None);
    }

    #[test]
    fn a_ca_rotation_is_an_operation() {
        let rotating = json!({
            "type": "TLSReady", "status": "True", "reason": "RotatingCA", "message": "rotating CAs",
            "lastTransitionTime": crate::fixture::NOW,
        });
        assert_eq!(summarize(json!({ "conditions": [rotating] })).operation.as_deref(), Some("rotating CAs"));
    }

    #[test]
    fn a_restore_needs_action_only_if_a_retry_cannot_help() {
        for (reason, expected) in [("SourceNotFound", Some("fix it")), ("SourceUnavailable", None)] {
            let failure = json!({ "reason": reason, "message": "fix it" });
            let summary = summarize(json!({ "restore": { "phase": "Pending", "lastFailure": failure } }));
            assert_eq!(summary.action.as_deref(), expected);
        }
    }

    #[test]
    fn the_step_is_shown_unless_the_operation_is_waiting() {
        for (waiting, expected) in [(true, "deleting"), (false, "deleting; any step")] {
            let operation = json!({ "kind": "Delete", "step": "any step", "reason": "deleting" });
            let summary = summarize(json!({ "operation": operation, "waiting": waiting }));
            assert_eq!(summary.operation.as_deref(), Some(expected));
        }
    }
}
