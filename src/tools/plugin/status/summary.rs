//! Decides what `status` reports. [`Summary`] is also the format of `-o json` and `-o yaml`.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::{
    AcceptedLoss, BackupPhase, CertificateStatus, Condition, ConditionReason, ConditionStatus, ConditionType,
    DefaultTls, DisabledProtection, DrillStatus, ImportPhase, ImportStatus, KvorumBackup,
    KvorumBackupSchedule, KvorumCluster, KvorumClusterStatus, MemberStatus, PendingConfirmation, Phase,
    RecoverableWindow,
};
use kvorum_api::{CapacityStatus, NextAction, SwitchStatus};
use kvorum_planner::backup::archive::ARCHIVING;
use kvorum_planner::backup::schedule::SUSPENDED;
use kvorum_planner::backup::{CLUSTER_HIBERNATED, adoption, unrelated};
use serde::Serialize;

use super::probe::{Operator, Probe};
use crate::appliers::FIELD_MANAGER;
use crate::session::{activity, condition, copied_volumes, status_of, target, user_error};

const LOSS_SHOWN_FOR: jiff::SignedDuration = jiff::SignedDuration::from_hours(24);

#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Summary {
    pub name: String,
    pub namespace: String,
    pub phase: Option<Phase>,
    /// Too few members were reached to check `phase` and `ready_members`, which are then the operator's last report.
    pub unverified: bool,
    pub operator: Operator,
    pub capacity: Option<CapacityStatus>,
    pub ready_members: Option<String>,
    pub leader: Option<String>,
    pub kvorum_version: Option<String>,
    pub endpoints: Vec<String>,
    /// The Secret that applications mount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub binding: Option<String>,
    pub size_bytes: Option<i64>,
    pub quota_bytes: Option<i64>,
    /// Whether the cluster has TLS, by its spec or by default.
    pub tls_enabled: bool,
    /// The operator has not seen the cluster, which may get TLS by default.
    #[serde(skip)]
    pub is_tls_undecided: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_tls: Option<DefaultTls>,
    pub certificates: Vec<CertificateStatus>,
    /// Whether `spec.auth` is enforced. `None` if it is not set.
    pub auth_enabled: Option<bool>,
    /// Protections that were turned off while the cluster ran.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disabled_protections: Vec<DisabledProtection>,
    /// Revisions that a migration has yet to copy from etcd.
    pub migration_lag: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switch: Option<SwitchStatus>,
    /// The restore that gave the cluster its data, once it is complete.
    pub restore: Option<ImportStatus>,
    /// `None` if the backup resources cannot be read.
    pub backups: Option<Backups>,
    pub members: Vec<Member>,
    pub operation: Option<String>,
    pub warnings: Vec<String>,
    /// What the user must do before the operator can continue.
    pub action: Option<String>,
    pub runbook: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_confirmation: Option<PendingConfirmation>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Member {
    #[serde(flatten)]
    pub status: MemberStatus,
    pub probe: Probe,
    pub zone: Option<String>,
    /// Log entries that the leader, or else the most advanced member, has applied and this one has not.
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
    pub drills: Vec<Drill>,
}

#[derive(Debug, PartialEq, Serialize)]
pub(crate) struct Drill {
    pub schedule: String,
    #[serde(flatten)]
    pub status: DrillStatus,
}

/// What was read from one member and its node.
#[derive(Default)]
pub(super) struct Sample {
    pub zone: Option<String>,
    pub metrics: String,
    pub probe: Probe,
    /// Why the member is unreachable.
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
        // A follower that is sampled after the leader may be ahead of the leader's sample.
        let leaders = samples.iter().filter(|sample| sample.gauge("etcd_server_is_leader") == Some(1));
        let newest = || samples.iter().filter_map(applied).max();
        let target = leaders.filter_map(applied).max().or_else(newest).unwrap_or_default();
        let members = status.members.into_iter().zip(samples).map(|(status, sample)| Member {
            status,
            zone: sample.zone.clone(),
            probe: sample.probe,
            lag: applied(sample).map(|index| (target - index).max(0)),
            size_bytes: size(sample),
        });
        let (action, storage) = (action(cluster), status.storage.as_ref());
        let mut summary = Self {
            name: cluster.name_any(),
            namespace: cluster.namespace().unwrap_or_default(),
            phase: status.phase,
            capacity: status.capacity,
            runbook: status.next_step.as_ref().map(|step| step.runbook.clone()),
            ready_members: status.ready_members,
            leader: status.leader,
            kvorum_version: status.kvorum_version,
            endpoints: status.endpoints,
            binding: status.binding.map(|binding| binding.name),
            size_bytes: samples.iter().filter_map(size).max().or(storage.map(|storage| storage.used_bytes)),
            quota_bytes: samples
                .iter()
                .filter_map(quota)
                .min()
                .or(storage.map(|storage| storage.quota_bytes)),
            tls_enabled: cluster.spec.tls.is_some() || status.tls.is_some(),
            is_tls_undecided: cluster.status.is_none(),
            default_tls: status.default_tls,
            certificates: status.tls.unwrap_or_default().certificates,
            auth_enabled: cluster.spec.auth.as_ref().map(|_| status.auth.is_some_and(|auth| auth.enabled)),
            switch: status.migration.as_ref().and_then(|migration| migration.switch.clone()),
            migration_lag: status
                .migration
                .filter(|found| found.import.completion_time.is_none())
                .and_then(|found| found.lag_revisions),
            restore: status.restore.filter(|restore| restore.phase == ImportPhase::Completed),
            members: members.collect(),
            operation: if action.is_some() && (status.manual_action.is_some() || status.next_step.is_none()) {
                status
                    .operation
                    .map(|operation| operation.reason)
                    .filter(|reason| Some(reason) != action.as_ref())
            } else {
                activity(cluster).or_else(|| ca_rotation(cluster))
            },
            action,
            pending_confirmation: status.pending_confirmation,
            // First, because a low terminal drops the last warnings.
            warnings: status
                .disabled_protections
                .iter()
                .filter(|disabled| disabled.restored)
                .map(describe_restored)
                .collect(),
            disabled_protections: status.disabled_protections,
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
        // A restore in place always waits for its confirmation, and has its own messages.
        let changes = status.pending_changes.iter().filter(|change| change.field != "spec.recovery.restore");
        for message in changes.filter_map(|change| change.describe_blocked()) {
            summary.warn(&message);
        }
        let is_recent =
            |loss: &&AcceptedLoss| jiff::Timestamp::now().duration_since(loss.time.0) < LOSS_SHOWN_FOR;
        if let Some(loss) = status.last_loss.as_ref().filter(is_recent) {
            summary.warn(&format!("Accepted a loss at {:.0}: {}", loss.time.0, loss.message));
        }
        if let Some(error) = samples.iter().find_map(|sample| sample.error.as_ref()) {
            summary.warn(&format!("Cannot check all members from here: {error}"));
        }
        summary
    }

    pub(super) fn add_backups(&mut self, schedules: &[KvorumBackupSchedule], backups: &[KvorumBackup]) {
        let statuses = || schedules.iter().filter_map(|schedule| schedule.status.clone());
        let succeeded = backups
            .iter()
            .filter_map(|backup| Some((backup.status.as_ref()?.success_time()?.clone(), backup.name_any())));
        let unusable = backups.iter().filter(|backup| !adoption::is_adoption(backup)).filter_map(|backup| {
            let status = backup.status.as_ref()?;
            let problem = match status.phase? {
                BackupPhase::Failed => "failed",
                BackupPhase::Succeeded if status.suspect.is_some() => "is suspect",
                _ => return None,
            };
            Some(((status.completion_time.clone()?, backup.name_any()), problem, target(backup)))
        });
        let scheduled =
            statuses().filter_map(|status| status.last_successful_time.zip(status.last_successful_backup));
        let last = scheduled.chain(succeeded).max();
        if let Some((_, problem, backup)) = unusable.max().filter(|(ended, ..)| Some(ended) > last.as_ref()) {
            self.warn(&format!("The last backup {problem}; see `kubectl describe kvb {backup}`"));
        }
        for schedule in schedules {
            for problem in schedule_problems(schedule) {
                self.warn(&format!("Schedule {}: {problem}", schedule.name_any()));
            }
        }
        let (last_time, last_name) = last.unzip();
        let drills =
            schedules.iter().filter(|schedule| schedule.spec.drill.is_some()).map(|schedule| Drill {
                schedule: schedule.name_any(),
                status: schedule.status.as_ref().and_then(|status| status.drill.clone()).unwrap_or_default(),
            });
        self.backups = Some(Backups {
            last_name,
            last_time,
            next_time: statuses()
                .flat_map(|status| [status.next_schedule_time, status.retry_time])
                .flatten()
                .min(),
            recoverable_window: statuses()
                .filter_map(|status| status.recoverable_window)
                .max_by_key(|window| window.last_time.0),
            drills: drills.collect(),
        });
    }

    /// A schedule's condition stays true if the operator is down, so the deadlines are checked here too.
    pub(super) fn check_drill_deadlines(&mut self, now: Timestamp) {
        let drills = self.backups.iter().flat_map(|backups| &backups.drills);
        let overdue = drills.filter(|drill| drill.status.last_failure.is_none()).filter_map(|drill| {
            let Time(deadline) = drill.status.deadline.as_ref().filter(|deadline| deadline.0 < now)?;
            Some(format!("Schedule {}: No restore drill passed by {deadline}", drill.schedule))
        });
        overdue.collect::<Vec<_>>().iter().for_each(|message| self.warn(message));
    }

    /// Adds a warning unless it is already shown. Several conditions often have the same cause.
    fn warn(&mut self, message: &str) {
        // A condition ends with the operator's advice, which is shown as the action.
        let cause = self.action.as_ref().and_then(|action| message.strip_suffix(action.as_str()));
        let cause =
            cause.map(|cause| cause.trim_end_matches("manual action: ").trim_end_matches("waiting for "));
        let message = cause.map_or(message, |cause| cause.trim_end_matches([' ', ';', ':', ',']));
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

fn describe_restored(DisabledProtection { name, .. }: &DisabledProtection) -> String {
    format!(
        "A restore has brought back authentication and the users of its backup, although it was turned off. \
         Set spec.{name} to manage them."
    )
}

fn schedule_problems(schedule: &KvorumBackupSchedule) -> Vec<String> {
    let status = schedule.status.clone().unwrap_or_default();
    let is_problem = |kind: &str, status: &str, reason: &str| {
        (status == "False" && reason != CLUSTER_HIBERNATED)
            || (kind == "Ready" && reason == SUSPENDED)
            || (kind == unrelated::HISTORIES_KNOWN && status != "True" && reason != unrelated::NOT_CHECKED)
    };
    let failing =
        status.conditions.iter().filter(|found| is_problem(&found.type_, &found.status, &found.reason));
    let mut problems: Vec<_> = failing.map(|found| found.message.clone()).collect();
    let archiving = status.conditions.iter().find(|found| found.type_ == ARCHIVING);
    if schedule.spec.archive.is_some() && archiving.is_none_or(|found| found.status == "Unknown") {
        let cause = archiving.map_or("The operator has not reported on it", |found| &found.message);
        problems.push(format!("Archiving is not confirmed. {cause}"));
    }
    problems.extend(status.unrelated_histories.and_then(|report| {
        let acknowledged = &schedule.spec.acknowledged_histories;
        let open = unrelated::unacknowledged(&report, acknowledged).ids;
        let all: Vec<_> = acknowledged.iter().map(String::as_str).chain(open.iter().copied()).collect();
        let patch = serde_json::json!({ "spec": { "acknowledgedHistories": all } });
        let (name, namespace) = (schedule.name_any(), schedule.namespace()?);
        (!open.is_empty()).then(|| {
            format!(
                "To acknowledge: `kubectl patch kvbs {name} -n {namespace} --type=merge -p '{patch}' \
                 --field-manager={FIELD_MANAGER}`"
            )
        })
    }));
    problems
}

fn ca_rotation(cluster: &KvorumCluster) -> Option<String> {
    let tls = condition(cluster, ConditionType::TLSReady)?;
    (tls.reason == ConditionReason::RotatingCA).then(|| tls.message.clone())
}

/// Returns the last failure of a restore or migration, if no retry can fix it.
fn import_error(status: &KvorumClusterStatus) -> Option<String> {
    use ConditionReason::{
        AmbiguousHistory, BackupSuspect, RiskNotAccepted, SourceCorrupt, SourceDenied, SourceInvalid,
        SourceNotFound, TargetInGap, TargetNotRecoverable,
    };
    let import = status.restore.as_ref().or(status.migration.as_ref().map(|migration| &migration.import))?;
    let failure = import.last_failure.as_ref().filter(|_| import.completion_time.is_none())?;
    let reasons = [
        SourceCorrupt,
        SourceDenied,
        SourceInvalid,
        SourceNotFound,
        TargetNotRecoverable,
        TargetInGap,
        AmbiguousHistory,
        RiskNotAccepted,
        BackupSuspect,
    ];
    reasons.contains(&failure.reason).then(|| failure.message.clone())
}

fn is_problem(condition: &Condition) -> bool {
    use ConditionType as Type;
    match condition.kind {
        _ if condition.reason == ConditionReason::AuthWithoutTLS => true,
        _ if condition.reason == ConditionReason::SharedCertificateIsUser => true,
        _ if condition.reason == ConditionReason::DefaultsNotApplied => true,
        _ if condition.reason == ConditionReason::MembersTooOld => true,
        _ if matches!(
            condition.reason,
            ConditionReason::AwaitingPromotion | ConditionReason::AuthPending
        ) =>
        {
            false
        }
        Type::Ready => condition.reason == ConditionReason::StaleView,
        Type::Recovery => condition.reason == ConditionReason::RestoreRefused,
        Type::Available | Type::Progressing => false,
        Type::WayBackAvailable => {
            matches!(condition.reason, ConditionReason::WayBackLost | ConditionReason::MirrorStalled)
        }
        Type::PlacementSafe
        | Type::FeatureLevelReady
        | Type::AuthReady
        | Type::TenantsReady
        | Type::TLSReady
        | Type::DataImported
        | Type::ConnectionSecretsReady => condition.status == ConditionStatus::False,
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
    let target = target(cluster);
    match status.next_step.as_ref().map(|step| (step.action, &step.message)) {
        Some((NextAction::ConfirmRecovery, message)) if copied_volumes(cluster).is_none() => {
            return Some(format!(
                "Review the recovery plan: `kubectl kvorum recover {target}`. Without the plugin: {message}"
            ));
        }
        // The plugin has commands for these.
        Some((NextAction::ConfirmRecovery | NextAction::Confirm, _)) | None => {}
        Some((_, message)) => return Some(message.clone()),
    }
    if status
        .recovery
        .as_ref()
        .and_then(|recovery| recovery.plan.as_ref())
        .is_some_and(|plan| plan.begun.is_none())
    {
        let step = match copied_volumes(cluster) {
            Some(_) => "Review the plan that makes this copy an independent cluster",
            None => "Review the recovery plan",
        };
        return Some(format!("{step}: `kubectl kvorum recover {target}`"));
    }
    if cluster.spec.paused {
        return Some("Set spec.paused to false to resume repairs and updates.".to_owned());
    }
    if let Some(pending) = &status.pending_confirmation {
        let message = pending.message.trim_end_matches('.');
        return Some(match message.contains("kubectl kvorum confirm") {
            true => pending.message.clone(),
            false => format!("{message}. To confirm: `kubectl kvorum confirm {target}`"),
        });
    }
    if status.manual_action.is_some() {
        return status.manual_action;
    }
    if let Some(message) = user_error(cluster).map(str::to_owned).or_else(|| import_error(&status)) {
        return Some(message);
    }
    crate::switch::describe_next_step(cluster)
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
    fn each_blocked_change_is_shown_once() {
        let change =
            |field: &str, because: Option<&str>| json!({ "field": field, "wanted": "1", "because": because });
        let summary = summarize(json!({
            "pendingChanges": [change("zone", Some("typo")), change("image", None), change("tenants", Some("kept"))],
            "nextStep": { "action": "FixLeaderZone", "message": "cannot apply zone: typo", "runbook": "" },
        }));
        assert_eq!(summary.action.as_deref(), Some("cannot apply zone: typo"));
        assert_eq!(summary.warnings, ["cannot apply tenants: kept"]);
    }

    #[test]
    fn a_pending_confirmation_is_the_next_step() {
        let pending = json!({ "token": "a", "reason": "NewerBackupExists", "message": "A backup is newer" });
        let summary = summarize(json!({ "manualAction": "annotate it", "pendingConfirmation": pending }));
        let expected = "A backup is newer. To confirm: `kubectl kvorum confirm db -n prod`";
        assert_eq!(summary.action.as_deref(), Some(expected));
    }

    #[test]
    fn a_refused_restore_warns_and_a_copy_names_its_plan() {
        let condition = |kind: &str, reason: &str| {
            let time = crate::fixture::NOW;
            json!({ "type": kind, "status": "False", "reason": reason, "message": "Why", "lastTransitionTime": time })
        };
        assert_eq!(
            summarize(json!({ "conditions": [condition("Recovery", "RestoreRefused")] })).warnings,
            ["Why"]
        );
        let mut status = json!(crate::fixture::without_quorum().status);
        status["conditions"] = json!([condition("Ready", "CopiedVolumes")]);
        assert!(
            summarize(status).action.unwrap().contains("an independent cluster: `kubectl kvorum recover db")
        );
    }

    fn schedule_warnings(spec: Value, status: Value) -> Vec<String> {
        let mut schedule =
            json!({ "metadata": { "name": "nightly", "namespace": "prod" }, "spec": spec, "status": status });
        schedule["spec"]["clusterName"] = json!("db");
        (schedule["spec"]["schedule"], schedule["spec"]["store"]) = (json!("@daily"), json!({}));
        let mut summary = Summary::default();
        summary.add_backups(&[serde_json::from_value(schedule).unwrap()], &[]);
        summary.warnings
    }

    #[test]
    fn archiving_warns_unless_it_is_confirmed() {
        let status = |status: &str| {
            let time = crate::fixture::NOW;
            json!({ "conditions": [
                { "type": "Archiving", "status": status, "reason": "Any", "message": "Why", "lastTransitionTime": time },
            ] })
        };
        let warnings = |status| schedule_warnings(json!({ "archive": {} }), status).join("\n");
        assert_eq!(warnings(status("True")), "");
        assert_eq!(warnings(status("False")), "Schedule nightly: Why");
        assert_eq!(warnings(status("Unknown")), "Schedule nightly: Archiving is not confirmed. Why");
        assert!(warnings(Value::Null).contains("not confirmed"));
        assert!(schedule_warnings(json!({}), Value::Null).is_empty());
    }

    #[test]
    fn a_suspended_schedule_and_a_failed_drill_warn_but_hibernation_does_not() {
        for (kind, status, reason, warns) in [
            ("Ready", "True", "Suspended", true),
            ("Ready", "False", "ClusterHibernated", false),
            ("RestoreVerified", "False", "DigestMismatch", true),
            ("RestoreVerified", "True", "DrillPassed", false),
        ] {
            let time = crate::fixture::NOW;
            let condition = json!({ "type": kind, "status": status, "reason": reason, "message": "Why", "lastTransitionTime": time });
            let warnings = schedule_warnings(json!({}), json!({ "conditions": [condition] }));
            assert_eq!(warnings, Vec::from_iter(warns.then_some("Schedule nightly: Why")), "{reason}");
        }
    }

    #[test]
    fn a_drill_is_overdue_even_if_the_operator_does_not_say_so() {
        let spec = json!({ "clusterName": "db", "schedule": "@daily", "store": {}, "drill": {} });
        let status = json!({ "drill": { "deadline": "2026-03-01T11:00:00Z" } });
        let schedule = json!({ "metadata": { "name": "nightly" }, "spec": spec, "status": status });
        let mut summary = Summary::default();
        summary.add_backups(&[serde_json::from_value(schedule).unwrap()], &[]);
        summary.check_drill_deadlines("2026-03-01T10:00:00Z".parse().unwrap());
        assert!(summary.warnings.is_empty());
        summary.check_drill_deadlines(crate::fixture::NOW.parse().unwrap());
        assert_eq!(summary.warnings, ["Schedule nightly: No restore drill passed by 2026-03-01T11:00:00Z"]);
    }

    #[test]
    fn only_an_unsafe_placement_warns() {
        for (status, expected) in [("False", vec!["db-0 and db-1 share a node"]), ("True", Vec::new())] {
            let placement = json!({
                "type": "PlacementSafe", "status": status, "reason": "Settled",
                "message": "db-0 and db-1 share a node", "lastTransitionTime": crate::fixture::NOW,
            });
            assert_eq!(summarize(json!({ "conditions": [placement] })).warnings, expected);
        }
    }

    #[test]
    fn the_command_to_acknowledge_a_history_keeps_the_earlier_ones() {
        let time = crate::fixture::NOW;
        let history = json!({ "id": "b", "revision": 9, "time": time, "snapshotBytes": 1 });
        let status = json!({ "unrelatedHistories": { "count": 1, "newest": [history], "updateTime": time } });
        let warnings = schedule_warnings(json!({ "acknowledgedHistories": ["a"] }), status.clone());
        let command =
            r#"kvbs nightly -n prod --type=merge -p '{"spec":{"acknowledgedHistories":["a","b"]}}'"#;
        assert!(warnings[0].ends_with(&format!("{command} --field-manager=kvorum-plugin`")), "{warnings:?}");
        assert!(schedule_warnings(json!({ "acknowledgedHistories": ["b"] }), status).is_empty());
    }

    #[test]
    fn neither_a_suspect_nor_an_adopted_backup_passes_for_a_recent_one() {
        let backup = |name: &str, mut status: Value| {
            (status["phase"], status["backupId"]) = (json!("Succeeded"), json!(name));
            let spec = json!({ "clusterName": "db", "store": {} });
            serde_json::from_value(
                json!({ "metadata": { "name": name, "namespace": "prod" }, "spec": spec, "status": status }),
            )
            .unwrap()
        };
        let at = |hour: u8| format!("2026-03-01T0{hour}:00:00Z");
        let mut summary = Summary::default();
        let backups = [
            backup("good", json!({ "completionTime": at(2) })),
            backup("doubted", json!({ "completionTime": at(3), "suspect": "CORRUPT" })),
            backup("old", json!({ "completionTime": at(4), "snapshotTime": at(1), "adopted": true })),
        ];
        summary.add_backups(&[], &backups);
        assert_eq!(summary.backups.unwrap().last_name.as_deref(), Some("good"));
        assert_eq!(
            summary.warnings,
            ["The last backup is suspect; see `kubectl describe kvb doubted -n prod`"]
        );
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
        for (reason, expected) in [
            ("SourceNotFound", Some("fix it")),
            ("AmbiguousHistory", Some("fix it")),
            ("SourceUnavailable", None),
        ] {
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
