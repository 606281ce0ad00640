//! Runs a schedule's restore drills, one Pod at a time, and reports them in the condition `RestoreVerified`.
//!
//! | The first that applies | Condition |
//! |---|---|
//! | The last drill failed, or no Pod can be created | False, with that reason |
//! | The schedule is suspended, or the cluster is hibernated or importing | Unknown |
//! | No drill has passed by `status.drill.deadline` | False, `DrillOverdue` |
//! | A drill has passed | True, `DrillPassed` |
//! | Otherwise | Unknown, `FirstDrill` |
//!
//! Only the Pod that the status names has a result. Any other is deleted, because it may be about an earlier store.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::ConditionStatus::{self, False, True, Unknown};
use kvorum_api::{
    BackupFailure, DrillAttempt, DrillSettings, DrillStatus, DrillSuccess, KvorumBackupSchedule,
    KvorumBackupScheduleSpec, KvorumBackupStatus, KvorumCluster,
};
use kvorum_core::transfer::{DrillResult, FailureReason};
use serde::Deserialize;

use super::cron::ZonedCron;
use super::schedule::{ObservedSchedule, SUSPENDED, SchedulePlan};
use super::{
    CLUSTER_HIBERNATED, CLUSTER_IMPORTING, Cause, ClusterState, archive, check_store, encryption, pod,
    store_url, timestamped, whole_seconds,
};
use crate::helper::{HelperReason, short_hash};
use crate::job::policy::DRILL;
use crate::job::{self, Request, Run};
use crate::pod_status;
use crate::reported::BackupReason;

pub const RESTORE_VERIFIED: &str = "RestoreVerified";

/// The schedule's annotation that starts a drill whenever its value changes.
pub const DRILL_REQUEST: &str = "kvorum.dev/drill-request";

/// The value of the label `app.kubernetes.io/component` on a drill's Pod.
pub const COMPONENT: &str = "drill";

const REQUEST_CHARACTERS_MAX: usize = 253;

const FIXED_BY_A_BACKUP: &[&str] =
    &["BackupNotFound", "BackupStale", "BackupSuspect", "ReferenceUnavailable"];

#[derive(Default)]
pub struct ObservedDrill<'a> {
    pub cluster: Option<&'a KvorumCluster>,
    /// The drill Pods that the schedule owns.
    pub pods: &'a [Pod],
    pub desired_hash: Option<&'a str>,
    /// Why a Pod could not be created.
    pub rejection: Option<Cause>,
}

/// A Pod to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillStart {
    pub pod_name: String,
    /// Without an archive, the revision of the last backup. The drill fails if the store has less.
    pub min_revision: Option<i64>,
}

/// The result of `kvorumctl backup drill`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Drilled {
    #[serde(flatten)]
    result: DrillResult,
    /// The IDs of the base backup's recipients whose private key the drill had.
    #[serde(default)]
    decrypted_with: Vec<String>,
}

pub fn is_drill_pod(pod: &Pod) -> bool {
    pod.labels().get("app.kubernetes.io/component").is_some_and(|component| component == COMPONENT)
}

/// Returns how long a drill waits for the archive, which is the lag at which archiving counts as failing.
pub fn archive_wait_seconds(spec: &KvorumBackupScheduleSpec) -> Option<i64> {
    spec.archive.as_ref().map(|archive| archive::lag_seconds_max(archive.flush_interval_seconds))
}

/// `backup` is the newest good one in the schedule's current store.
pub(super) fn plan(
    observed: &ObservedSchedule,
    backup: Option<&KvorumBackupStatus>,
    plan: &mut SchedulePlan,
    now: Timestamp,
) {
    if let Some(settings) = &observed.schedule.spec.drill {
        let status = current_status(observed, backup, plan);
        let drill = Drill { observed, schedule: observed.schedule, settings, backup, status, now };
        drill.run(plan);
    } else {
        plan.status.conditions.retain(|condition| condition.type_ != RESTORE_VERIFIED);
        plan.status.drill = None;
    }
    let active = plan.status.drill.as_ref().and_then(active_attempt).map(|attempt| attempt.pod_name.clone());
    let names = live(observed.drill.pods).map(ResourceExt::name_any);
    plan.delete_pods.extend(names.filter(|name| Some(name) != active.as_ref()));
}

/// Discards results that are about another store, cluster or history.
fn current_status(
    observed: &ObservedSchedule,
    backup: Option<&KvorumBackupStatus>,
    plan: &SchedulePlan,
) -> DrillStatus {
    let store = &observed.schedule.spec.store;
    let claim = store.persistent_volume_claim.as_ref().map(|volume| &volume.claim_name);
    let uid = observed.drill.cluster.and_then(ResourceExt::uid);
    let target = serde_json::json!([store_url(store), store.endpoint, claim, uid]).to_string();
    let target_hash = short_hash(&target);
    let archived = plan.status.recoverable_window.as_ref().and_then(|window| window.history.clone());
    let history = archived.or_else(|| backup?.history.clone());
    let is_same = |old: &DrillStatus| {
        old.target_hash == target_hash
            && (old.history.is_none() || history.is_none() || old.history == history)
    };
    let old = plan.status.drill.clone().filter(is_same).unwrap_or_default();
    DrillStatus { target_hash, history: history.or(old.history), ..old }
}

fn live(pods: &[Pod]) -> impl Iterator<Item = &Pod> {
    pods.iter().filter(|pod| !pod_status::is_terminating(pod))
}

fn active_attempt(status: &DrillStatus) -> Option<&DrillAttempt> {
    status.attempt.as_ref().filter(|attempt| !attempt.finished)
}

struct Drill<'a> {
    observed: &'a ObservedSchedule<'a>,
    schedule: &'a KvorumBackupSchedule,
    settings: &'a DrillSettings,
    backup: Option<&'a KvorumBackupStatus>,
    status: DrillStatus,
    now: Timestamp,
}

/// What keeps a drill from having a result.
enum Obstacle {
    /// No drill is expected, so none becomes overdue.
    Pause(Cause),
    /// The user must act.
    Problem(Cause),
    /// It may end by itself. Contains what the drill waits for.
    Wait(String),
}

impl Drill<'_> {
    fn run(mut self, plan: &mut SchedulePlan) {
        let spec = &self.schedule.spec;
        let running = self.follow_attempt(plan);
        let cron = check_store("spec.store", &spec.store).and_then(|()| {
            ZonedCron::parse_field("spec.drill.schedule", &self.settings.schedule, &spec.time_zone)
        });
        let obstacle = match (&cron, self.pause(plan)) {
            (Err(message), _) => Some(Obstacle::Problem(Cause::new(BackupReason::InvalidSpec, message))),
            (_, Some(cause)) => Some(Obstacle::Pause(cause)),
            (Ok(cron), None) => running.map(Obstacle::Wait).or_else(|| self.start_if_due(cron, plan)),
        };
        self.set_times(cron.ok().filter(|_| !matches!(obstacle, Some(Obstacle::Pause(_)))));
        let (result, cause) = self.condition(obstacle);
        plan.report(RESTORE_VERIFIED, result, &cause, self.now);
        plan.status.drill = Some(self.status);
    }

    fn time_limit(&self) -> SignedDuration {
        let wait = archive_wait_seconds(&self.schedule.spec).unwrap_or(0);
        SignedDuration::from_secs(i64::from(self.settings.timeout_seconds) + wait)
    }

    /// Records the result of the active attempt. Returns its state if it has none yet.
    fn follow_attempt(&mut self, plan: &mut SchedulePlan) -> Option<String> {
        let DrillAttempt { pod_name, start_time, .. } = active_attempt(&self.status)?.clone();
        let job = live(self.observed.drill.pods).find(|pod| pod.name_any() == pod_name).map(pod::job);
        let (name, limit) = (format!("Pod {pod_name}"), self.time_limit());
        let deadline = start_time.0.checked_add(limit).ok();
        let request = Request { deadline, ..Request::new(&name, self.observed.drill.desired_hash) };
        let is_stopped = matches!(self.observed.cluster, ClusterState::Stopped(_));
        let result = match DRILL.supervise(job.as_ref(), request, self.now).run {
            Run::Succeeded(result) => job::result(result, &name, "spec.pod.image").map_err(Cause::from),
            Run::Failed(mut failure) => {
                failure.message = match failure.reason {
                    HelperReason::OomKilled => {
                        format!("{name} ran out of memory; raise the memory in spec.drill.resources")
                    }
                    HelperReason::TimedOut => format!(
                        "no result after {} seconds: {}. If it was running, raise spec.drill.timeoutSeconds",
                        limit.as_secs(),
                        failure.message
                    ),
                    _ => failure.message,
                };
                Err(failure.into())
            }
            // The drill starts again later. Otherwise a typo would block its correction until the timeout.
            run if is_stopped || run == Run::Outdated => {
                self.status.attempt = None;
                return None;
            }
            Run::Starting(Some(cause)) => return Some(cause.message.clone()),
            Run::Starting(None) | Run::Running => return Some(format!("{name} has not finished")),
            _ => Err(Cause::new(
                FailureReason::Interrupted.to_string(),
                format!("{name} was deleted before it had a result"),
            )),
        };
        self.record(result, start_time, plan);
        None
    }

    fn record(&mut self, result: Result<Drilled, Cause>, start_time: Time, plan: &mut SchedulePlan) {
        self.status.attempt.iter_mut().for_each(|attempt| attempt.finished = true);
        match result {
            Ok(Drilled { result, decrypted_with }) => {
                let store = &self.schedule.spec.store;
                if let Some(found) = encryption::decryption(store, &result.backup, &decrypted_with, self.now)
                {
                    plan.status.last_decryption = Some(found);
                }
                let success = to_success(result, start_time, self.now);
                plan.events.push(passed(&success).event(success.question.is_some()));
                (self.status.last_success, self.status.last_failure) = (Some(success), None);
            }
            Err(Cause { reason, message }) => {
                let message = format!("The restore drill failed: {message}");
                plan.events.push(Cause::new(&reason, &message).event(true));
                self.status.last_failure = Some(BackupFailure { time: Time(self.now), reason, message });
            }
        }
    }

    fn pause(&self, plan: &SchedulePlan) -> Option<Cause> {
        let spec = &self.schedule.spec;
        let is_resting =
            |cause: &&Cause| [CLUSTER_HIBERNATED, CLUSTER_IMPORTING].contains(&cause.reason.as_str());
        let awaits_cron =
            !spec.immediate && spec.archive.is_none() && plan.status.last_schedule_time.is_none();
        if spec.suspend {
            Some(Cause::new(SUSPENDED, "spec.suspend is true, so no drill starts"))
        } else if let Some(cause) = self.observed.cluster.blocker().filter(is_resting) {
            Some(cause.clone())
        } else {
            awaits_cron.then(|| {
                Cause::new(BackupReason::FirstDrill, "The first drill follows the first scheduled backup")
            })
        }
    }

    fn start_if_due(&mut self, cron: &ZonedCron, plan: &mut SchedulePlan) -> Option<Obstacle> {
        let (spec, drill) = (&self.schedule.spec, &self.observed.drill);
        let retries = self.due_attempt(cron, plan)?;
        let min_revision = self.backup.and_then(|backup| backup.revision);
        let pod_name = timestamped(&format!("{}-{COMPONENT}", self.schedule.name_any()), self.now);
        let is_name_used = self.status.attempt.as_ref().is_some_and(|last| last.pod_name == pod_name);
        if let Some(blocker) = self.observed.cluster.blocker() {
            return Some(Obstacle::Wait(blocker.message.clone()));
        }
        if let Some(cause) = drill.rejection.clone() {
            return Some(Obstacle::Problem(cause));
        }
        if min_revision.is_none() && plan.status.recoverable_window.is_none() {
            return Some(Obstacle::Wait("The schedule has no backup in its store".to_owned()));
        }
        if is_name_used || live(drill.pods).next().is_some() {
            return Some(Obstacle::Wait("An earlier Pod is being deleted".to_owned()));
        }
        self.status.attempt = Some(DrillAttempt {
            pod_name: pod_name.clone(),
            start_time: Time(self.now),
            finished: false,
            retries,
            spec_hash: drill.desired_hash.unwrap_or_default().to_owned(),
            request: self.request(),
        });
        let state = format!("Pod {pod_name} has not finished");
        plan.start_drill =
            Some(DrillStart { pod_name, min_revision: min_revision.filter(|_| spec.archive.is_none()) });
        Some(Obstacle::Wait(state))
    }

    /// Returns how many retries the attempt counts as, if one is due.
    fn due_attempt(&self, cron: &ZonedCron, plan: &SchedulePlan) -> Option<i32> {
        let Some(last) = &self.status.attempt else { return Some(0) };
        let is_requested = self.request().is_some_and(|request| Some(request) != last.request);
        if is_requested || cron.latest(self.now) > Some(last.start_time.0) {
            return Some(0);
        }
        let has_new_backup = plan.status.last_successful_time.as_ref() > Some(&last.start_time);
        let Some(failure) = self.status.last_failure.as_ref() else {
            let decrypted = plan.status.last_decryption.as_ref();
            return (has_new_backup && encryption::is_unproven(&self.schedule.spec.store, decrypted))
                .then_some(0);
        };
        let reason = failure.reason.as_str();
        let is_changed = self.observed.drill.desired_hash.is_some_and(|hash| hash != last.spec_hash);
        if is_changed || (has_new_backup && FIXED_BY_A_BACKUP.contains(&reason)) {
            return Some(0);
        }
        let may_retry = DRILL.retries(reason) && last.retries < self.schedule.spec.backoff_limit;
        (may_retry && DRILL.is_due(last.retries, failure.time.0, self.now)).then_some(last.retries + 1)
    }

    fn request(&self) -> Option<String> {
        Some(self.schedule.annotations().get(DRILL_REQUEST)?.chars().take(REQUEST_CHARACTERS_MAX).collect())
    }

    /// `cron` is `None` while no drill is expected.
    fn set_times(&mut self, cron: Option<ZonedCron>) {
        let (allowance, status) = (self.time_limit() * 2, &mut self.status);
        let Some(cron) = cron else {
            (status.enabled_time, status.next_time, status.deadline) = (None, None, None);
            return;
        };
        let enabled = status.enabled_time.get_or_insert(Time(self.now)).0;
        let after_success = status.last_success.as_ref().and_then(|success| cron.next(success.start_time.0));
        let due = after_success.map_or(enabled, |due| due.max(enabled));
        status.next_time = cron.next(self.now).map(Time);
        status.deadline = due.checked_add(allowance).ok().map(Time);
    }

    fn condition(&self, obstacle: Option<Obstacle>) -> (ConditionStatus, Cause) {
        let waiting = match (obstacle, &self.status.last_failure) {
            (Some(Obstacle::Problem(cause)), _) => return (False, cause),
            (_, Some(failure)) => return (False, failure.into()),
            (Some(Obstacle::Pause(cause)), None) => return (Unknown, cause),
            (Some(Obstacle::Wait(state)), None) => format!(". {state}"),
            (None, None) => String::new(),
        };
        match (&self.status.deadline, &self.status.last_success) {
            (Some(Time(deadline)), _) if self.now > *deadline => (
                False,
                Cause::new(
                    BackupReason::DrillOverdue,
                    format!("No restore drill passed by {deadline}{waiting}"),
                ),
            ),
            (_, Some(success)) => (True, passed(success)),
            (_, None) => (
                Unknown,
                Cause::new(BackupReason::FirstDrill, format!("No restore drill has passed yet{waiting}")),
            ),
        }
    }
}

fn to_success(result: DrillResult, start_time: Time, now: Timestamp) -> DrillSuccess {
    let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    DrillSuccess {
        start_time,
        completion_time: Time(now),
        backup_id: result.backup,
        revision: result.revision,
        point_time: Time(whole_seconds(result.time)),
        keys: signed(result.digest.keys),
        digest: result.digest.sha256,
        reference: if result.recorded_reference { "Recorded" } else { "Cluster" }.to_owned(),
        segments: signed(result.segments),
        restore_milliseconds: signed(result.restore_milliseconds),
        question: result.question.map(crate::condition::bounded),
    }
}

fn passed(success: &DrillSuccess) -> Cause {
    let DrillSuccess { revision, point_time: Time(time), keys, .. } = success;
    let seconds = success.restore_milliseconds as f64 / 1000.0;
    let mut message = format!(
        "Restored revision {revision} of {time} in {seconds:.1}s, and its {keys} keys match the cluster's"
    );
    message
        .extend(success.question.as_ref().map(|question| format!(". A real restore would ask: {question}")));
    Cause::new(BackupReason::DrillPassed, message)
}
