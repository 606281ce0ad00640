//! Runs a `KvorumBackup`: one Pod per attempt, with exponential backoff and an overall timeout.
//!
//! A Pod's name contains the attempt number, and all attempts use the same name in the store. Repeating any step
//! after an operator restart therefore cannot produce a second backup.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::{BackupFailure, BackupPhase, ConditionStatus, KvorumBackup, KvorumBackupStatus};
use kvorum_core::transfer::{FailureReason, SaveResult};
use serde::Deserialize;

use super::{
    Cause, ClusterState, adoption, check_store, condition, creation_time, encryption, is_expected_wait, pod,
    retention, timestamped, unrelated_status, whole_seconds,
};
use crate::condition::Event;
use crate::helper::JobState;
use crate::job::policy::BACKUP;
use crate::job::{self, Request, Run};
use crate::reported::{BackupReason, EventReason};

pub(super) const SUCCEEDED: &str = "Succeeded";
pub(super) const PRUNED: &str = "Pruned";
pub(super) const SUSPECT: &str = BackupReason::BackupSuspect.name();
const NOT_ENCRYPTED: &str = BackupReason::NotEncrypted.name();
const STARTING: &str = BackupReason::Starting.name();
const RUNNING: &str = BackupReason::Running.name();

/// How long the Pod of a failed backup is kept for its log.
const FAILED_POD_TTL: SignedDuration = SignedDuration::from_hours(1);

const ACTIVE_INTERVAL: Duration = Duration::from_secs(5);
const FINISHED_INTERVAL: Duration = Duration::from_secs(600);

pub struct ObservedBackup<'a> {
    pub backup: &'a KvorumBackup,
    /// The Pods that the backup owns.
    pub pods: &'a [Pod],
    pub desired_hash: Option<&'a str>,
    /// Why no Pod can be created.
    pub blocker: Option<&'a Cause>,
    /// Why a snapshot that is taken now is suspect. The operator sees all members, and `kvorumctl` only one.
    pub suspicion: Option<&'a str>,
    pub now: Timestamp,
}

#[derive(Debug, Default)]
pub struct BackupPlan {
    pub status: KvorumBackupStatus,
    pub create_pod: bool,
    /// To delete after the status is written, because they hold the result until then.
    pub delete_pods: Vec<String>,
    /// The new value of [`adoption::BACKUP_ID`]. To write after the status, or the backup would adopt itself.
    pub record_id: Option<String>,
    pub events: Vec<Event>,
    pub requeue_after: Duration,
}

/// The result of `kvorumctl backup save`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Saved {
    #[serde(flatten)]
    result: SaveResult,
    #[serde(default)]
    encrypted: bool,
    #[serde(default)]
    digest_key_changed: bool,
}

/// Returns the backup's name in the store. The name of a manual backup's resource may be reused later.
pub fn backup_id(backup: &KvorumBackup) -> String {
    match (adoption::pending_id(backup), &backup.spec.schedule_name) {
        (Some(id), _) => id.to_owned(),
        (None, Some(_)) => backup.name_any(),
        (None, None) => timestamped(&backup.name_any(), creation_time(backup)),
    }
}

/// Returns the name of the current attempt's Pod.
pub fn pod_name(backup: &KvorumBackup) -> String {
    let attempt = backup.status.as_ref().map_or(0, |status| status.failed_attempts).saturating_add(1);
    format!("{}-{:.5}-{attempt}", backup.name_any(), backup.uid().unwrap_or_default())
}

/// Returns why the cluster keeps the backup from starting. An adoption does not wait for it, because the cluster may be
/// waiting to be restored from this backup.
pub fn blocker<'a>(backup: &KvorumBackup, cluster: &'a ClusterState) -> Option<&'a Cause> {
    cluster.blocker().filter(|_| adoption::pending_id(backup).is_none())
}

pub fn is_finished(status: &KvorumBackupStatus) -> bool {
    matches!(status.phase, Some(BackupPhase::Succeeded | BackupPhase::Failed))
}

/// Returns what holds up an unfinished backup.
pub(super) fn delay_cause(status: &KvorumBackupStatus) -> Option<Cause> {
    let succeeded = condition::find(&status.conditions, SUCCEEDED)?;
    (![STARTING, RUNNING].contains(&succeeded.reason.as_str())).then(|| succeeded.into())
}

/// Returns the failure that a suspect backup means for its schedule.
pub(super) fn suspect_failure(status: &KvorumBackupStatus) -> Option<BackupFailure> {
    let Cause { reason, message } = suspect_cause(status.backup_id.as_ref()?, status.suspect.as_ref()?);
    Some(BackupFailure { time: status.completion_time.clone()?, reason, message })
}

fn suspect_cause(id: &str, why: &str) -> Cause {
    let message = format!(
        "Backup {id} is stored, but its data may be wrong: {why}. Repair the cluster and take another"
    );
    Cause::new(SUSPECT, message)
}

pub fn plan(observed: &ObservedBackup) -> BackupPlan {
    let now = whole_seconds(observed.now);
    let mut plan =
        BackupPlan { status: observed.backup.status.clone().unwrap_or_default(), ..Default::default() };
    plan.status.observed_generation = observed.backup.metadata.generation.unwrap_or_default();
    if !is_finished(&plan.status) {
        plan.advance(observed, now);
    }
    for condition in &mut plan.status.conditions {
        condition.observed_generation = Some(plan.status.observed_generation);
    }
    let live_pods = observed.pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none());
    let unneeded = live_pods.filter(|pod| !needs_pod(&plan.status, pod, observed.now));
    plan.delete_pods = unneeded.map(ResourceExt::name_any).collect();
    plan.record_id = adoption::id_to_record(observed.backup, &plan.status);
    plan.requeue_after = if is_finished(&plan.status) { FINISHED_INTERVAL } else { ACTIVE_INTERVAL };
    plan
}

/// The Pod of the current attempt stays until the backup has finished, and then only for the log of a failure.
fn needs_pod(status: &KvorumBackupStatus, pod: &Pod, now: Timestamp) -> bool {
    let shows_failure = |end: &Time| {
        matches!(pod::pod_state(pod), JobState::Failed(_)) && now.duration_since(end.0) < FAILED_POD_TTL
    };
    status.pod_name == pod.metadata.name && status.completion_time.as_ref().is_none_or(shows_failure)
}

impl BackupPlan {
    fn advance(&mut self, observed: &ObservedBackup, now: Timestamp) {
        let spec = &observed.backup.spec;
        let start = self.status.start_time.get_or_insert(Time(now)).0;
        if let Err(message) = check_store("spec.store", &spec.store) {
            return self.fail(BackupPhase::Failed, &Cause::new(BackupReason::InvalidSpec, message), now);
        }
        if let Err(cause) = self.follow_attempt(observed, now) {
            self.record_failure(observed.backup, cause, now);
        }
        // The timeout covers all attempts, and the waits between them.
        if !is_finished(&self.status)
            && now.duration_since(start).as_secs() >= i64::from(spec.timeout_seconds)
        {
            let last = condition::find(&self.status.conditions, SUCCEEDED).map_or("", |last| &last.message);
            let message =
                format!("The backup exceeded spec.timeoutSeconds ({}): {last}", spec.timeout_seconds);
            self.create_pod = false;
            self.fail(BackupPhase::Failed, &Cause::new(BackupReason::TimedOut, message), now);
        }
    }

    /// Returns the cause if the attempt has failed.
    fn follow_attempt(&mut self, observed: &ObservedBackup, now: Timestamp) -> Result<(), Cause> {
        let (name, adopts) = (pod_name(observed.backup), adoption::pending_id(observed.backup).is_some());
        let suspicion = observed.suspicion.filter(|_| !adopts).map(str::to_owned);
        let job = observed.pods.iter().find(|pod| pod.name_any() == name).map(pod::job);
        if job.is_some() {
            self.status.pod_name = Some(name.clone());
            self.status.suspect = self.status.suspect.take().or(suspicion.clone());
        }
        let pod = format!("Pod {name}");
        match BACKUP.supervise(job.as_ref(), Request::new(&pod, observed.desired_hash), now).run {
            Run::Absent => self.start(observed, name, suspicion, now),
            // Replacing a Pod that never ran does not use up an attempt.
            Run::Outdated => {
                self.status.pod_name = None;
                self.report_starting(&name, now);
            }
            Run::Stopping if self.status.phase != Some(BackupPhase::Running) => {}
            // On a lost node, the Pod would stay Running forever.
            Run::Stopping => {
                return Err(Cause::new(
                    FailureReason::Interrupted.to_string(),
                    format!("{pod} was deleted or evicted"),
                ));
            }
            Run::Starting(None) => self.report_starting(&name, now),
            Run::Starting(Some(cause)) => self.report(BackupPhase::Pending, &cause.clone().into(), now),
            Run::Running => {
                let work = if adopts {
                    "verifying the stored backup"
                } else {
                    "uploading and verifying the snapshot"
                };
                self.report(BackupPhase::Running, &Cause::new(RUNNING, format!("{pod} is {work}")), now);
            }
            Run::Succeeded(result) => {
                self.succeed(observed.backup, job::result(result, &pod, "spec.pod.image")?, now)?;
            }
            Run::Failed(cause) => return Err(encryption::explain_for_backup(cause.into(), observed.backup)),
        }
        Ok(())
    }

    fn start(&mut self, observed: &ObservedBackup, name: String, suspicion: Option<String>, now: Timestamp) {
        let retries = self.status.failed_attempts.saturating_sub(1);
        if self.status.last_failure.as_ref().is_some_and(|last| !BACKUP.is_due(retries, last.time.0, now)) {
            return;
        }
        if let Some(blocker) = observed.blocker {
            return self.report(BackupPhase::Pending, blocker, now);
        }
        self.report_starting(&name, now);
        (self.create_pod, self.status.suspect, self.status.pod_name) = (true, suspicion, Some(name));
    }

    fn record_failure(&mut self, backup: &KvorumBackup, mut cause: Cause, now: Timestamp) {
        let is_gone = adoption::pending_id(backup).is_some() && cause.reason == "BackupNotFound";
        if is_gone {
            cause.message =
                format!("Cannot adopt the backup that {} names: {}", adoption::BACKUP_ID, cause.message);
        }
        let retries = self.status.failed_attempts < backup.spec.backoff_limit
            && BACKUP.retries(&cause.reason)
            && !is_gone;
        self.status.failed_attempts = self.status.failed_attempts.saturating_add(1);
        self.fail(if retries { BackupPhase::Pending } else { BackupPhase::Failed }, &cause, now);
    }

    fn succeed(&mut self, resource: &KvorumBackup, saved: Saved, now: Timestamp) -> Result<(), Cause> {
        let SaveResult { backup, pruned, prune_error, unrelated, adopted } = saved.result;
        if resource.spec.store.age().is_some() && !saved.encrypted {
            let message = format!(
                "Backup {} is stored without encryption, although spec.store.encryption asks for it; delete it from \
                 the store, and check spec.pod.image",
                backup.name
            );
            return Err(Cause::new(NOT_ENCRYPTED, message));
        }
        if saved.digest_key_changed {
            let message = format!(
                "Secret {} is not the one that earlier backups used, so this backup starts a new history",
                encryption::digest_secret_name(&resource.spec.cluster_name)
            );
            self.events.push(Cause::new(EventReason::DigestKeyChanged, message).event(true));
        }
        self.status.encrypted = saved.encrypted;
        self.status.suspect = backup.suspect.or(self.status.suspect.take());
        let verified = match saved.encrypted {
            true => format!(
                "encrypted backup {} at revision {}, and verified the hash of its ciphertext",
                backup.name, backup.revision
            ),
            false => format!("and verified backup {} at revision {}", backup.name, backup.revision),
        };
        let cause = match &self.status.suspect {
            Some(why) => suspect_cause(&backup.name, why),
            None if adopted => Cause::new(BackupReason::Adopted, format!("Adopted {verified}")),
            None => Cause::new(BackupReason::Verified, format!("Stored {verified}")),
        };
        self.report(BackupPhase::Succeeded, &cause, now);
        let status = &mut self.status;
        status.adopted = adopted;
        status.history = Some(backup.history).filter(|id| !id.is_empty());
        status.unrelated_histories = unrelated.map(|report| unrelated_status(&report, now));
        status.backup_id = Some(backup.name);
        status.cluster_id = Some(backup.cluster_id);
        status.revision = Some(backup.revision);
        status.size_bytes = backup.size_bytes.try_into().ok();
        status.snapshot_time = Some(Time(whole_seconds(backup.time)));
        let (result, cause) = match (prune_error, pruned) {
            (Some(error), _) => {
                let cause =
                    Cause::new(BackupReason::RetentionFailed, format!("Cannot delete old backups: {error}"));
                self.events.push(cause.event(true));
                (ConditionStatus::False, cause)
            }
            (None, Some(pruned)) => {
                status.oldest_retained_time = pruned.oldest_kept.map(whole_seconds).map(Time);
                let message =
                    format!("Backups kept: {}, deleted: {}", pruned.kept_backups, pruned.deleted_backups);
                (ConditionStatus::True, Cause::new(BackupReason::RetentionApplied, message))
            }
            (None, None) => match resource.spec.retention.as_ref().and_then(retention::refusal) {
                Some(cause) if !adopted => (ConditionStatus::False, cause),
                _ => return Ok(()),
            },
        };
        condition::set(&mut status.conditions, PRUNED, result, &cause, status.observed_generation, now);
        Ok(())
    }

    fn fail(&mut self, phase: BackupPhase, cause: &Cause, now: Timestamp) {
        let Cause { reason, message } = cause.clone();
        self.status.last_failure = Some(BackupFailure { time: Time(now), reason, message });
        self.report(phase, cause, now);
    }

    fn report_starting(&mut self, pod: &str, now: Timestamp) {
        self.report(
            BackupPhase::Pending,
            &Cause::new(STARTING, format!("Waiting for Pod {pod} to start")),
            now,
        );
    }

    fn report(&mut self, phase: BackupPhase, cause: &Cause, now: Timestamp) {
        let status = &mut self.status;
        status.phase = Some(phase);
        status.completion_time = is_finished(status).then_some(Time(now));
        let result = match phase {
            BackupPhase::Succeeded => ConditionStatus::True,
            BackupPhase::Failed => ConditionStatus::False,
            BackupPhase::Pending | BackupPhase::Running => ConditionStatus::Unknown,
        };
        let changed =
            condition::set(&mut status.conditions, SUCCEEDED, result, cause, status.observed_generation, now);
        if changed && cause.reason != STARTING {
            let is_blocked = phase == BackupPhase::Pending && !is_expected_wait(cause);
            self.events
                .push(cause.event(is_blocked || phase == BackupPhase::Failed || cause.reason == SUSPECT));
        }
    }
}
