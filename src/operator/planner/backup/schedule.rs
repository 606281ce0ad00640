//! Decides when a schedule creates and deletes `KvorumBackup` resources.
//!
//! A scheduled time stays due until a backup starts after it. Runs that were missed during an outage, a
//! suspension or a slow backup therefore collapse into one. A failed backup is created again after a growing delay,
//! until one succeeds or the next is due.

use std::cmp::Reverse;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{Resource, ResourceExt};
use kvorum_api::{
    BackupPhase, BackupStore, ConditionStatus, KvorumBackup, KvorumBackupSchedule,
    KvorumBackupScheduleStatus, KvorumBackupSpec, KvorumBackupStatus,
};

use super::archive::{self, ObservedArchiver};
use super::attempt::{PRUNED, delay_cause, is_finished, suspect_failure};
use super::cron::ZonedCron;
use super::drill::{self, DrillStart, ObservedDrill};
use super::reader::{self, ObservedReaders, ReaderStart};
use super::{
    CLUSTER_HIBERNATED, Cause, ClusterState, adoption, blocked_status, check_store, condition, creation_time,
    encryption, is_expected_wait, is_same_location, retention, timestamped, unrelated, whole_seconds,
};
use crate::condition::Event;
use crate::reported::{BackupReason, EventReason};

/// The label with the name of the schedule that created a backup.
pub const SCHEDULE_LABEL: &str = "kvorum.dev/schedule";

/// The annotation with the generation of the schedule that created a backup.
const SCHEDULE_GENERATION: &str = "kvorum.dev/schedule-generation";

pub const SUSPENDED: &str = BackupReason::Suspended.name();

/// How often the cached cluster and the archiver are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

const RETRY_DELAY_MIN: SignedDuration = SignedDuration::from_secs(30);
const RETRY_DELAY_MAX: SignedDuration = SignedDuration::from_mins(30);

pub struct ObservedSchedule<'a> {
    pub schedule: &'a KvorumBackupSchedule,
    pub cluster: &'a ClusterState,
    /// The backups that the schedule owns.
    pub backups: &'a [KvorumBackup],
    /// Why the API server rejected a new backup.
    pub rejection: Option<Cause>,
    pub archiver: ObservedArchiver<'a>,
    pub drill: ObservedDrill<'a>,
    pub readers: ObservedReaders<'a>,
    pub now: Timestamp,
}

#[derive(Debug, Default)]
pub struct SchedulePlan {
    pub status: KvorumBackupScheduleStatus,
    pub create_backup: Option<KvorumBackup>,
    pub delete_backups: Vec<String>,
    pub create_archiver: bool,
    /// The archivers whose nodes a new one must avoid.
    pub lost_archivers: Vec<String>,
    pub start_drill: Option<DrillStart>,
    pub start_readers: Vec<ReaderStart>,
    pub delete_pods: Vec<String>,
    /// To remove from the schedule after the status is written.
    pub remove_annotations: Vec<String>,
    pub events: Vec<Event>,
    pub requeue_after: Duration,
}

pub fn plan(observed: &ObservedSchedule) -> SchedulePlan {
    let (schedule, spec, now) = (observed.schedule, &observed.schedule.spec, whole_seconds(observed.now));
    let mut plan = SchedulePlan { status: schedule.status.clone().unwrap_or_default(), ..Default::default() };
    plan.status.observed_generation = schedule.metadata.generation.unwrap_or_default();
    let history = History::new(observed.backups);
    history.summarize(&mut plan.status);
    plan.delete_backups = history.expired(schedule);
    plan.status.retry_time = None;
    plan.status.retries = plan.status.retries.filter(|_| plan.status.last_failure.is_some());

    let cron = check_store("spec.store", &spec.store)
        .and_then(|()| ZonedCron::parse(&spec.schedule, &spec.time_zone));
    let is_hibernated = observed.cluster.blocker().is_some_and(|cause| cause.reason == CLUSTER_HIBERNATED);
    let next = cron.as_ref().ok().filter(|_| !spec.suspend && !is_hibernated).and_then(|cron| cron.next(now));
    plan.status.next_schedule_time = next.map(Time);
    let until_next = next.map(|next| next.duration_since(observed.now).unsigned_abs());
    plan.requeue_after = until_next.map_or(POLL_INTERVAL, |wait| wait.min(POLL_INTERVAL));

    let newest = history.in_phase(BackupPhase::Succeeded).next();
    let omission = encryption::find_omission(schedule, newest.map(|(_, status)| status));
    let blocker = omission.as_ref().or(observed.cluster.blocker()).or(observed.rejection.as_ref());
    let problem = match (cron, blocker) {
        (Err(message), _) => Some(Cause::new(BackupReason::InvalidSpec, message)),
        _ if spec.suspend => Some(Cause::new(SUSPENDED, "spec.suspend is true, so no backup starts")),
        (_, Some(blocker)) => Some(blocker.clone()),
        (Ok(cron), None) => {
            plan.start_if_due(schedule, &cron, &history, now);
            history.problem(&plan.status).or_else(|| retention::refusal(spec.retention.as_ref()?))
        }
    };
    let (ready, cause) = match (problem, &plan.status.active_backup) {
        // The schedule does what its spec says. Helm and Flux would wait forever for one that is not Ready.
        (Some(cause), _) if cause.reason == SUSPENDED => (ConditionStatus::True, cause),
        (Some(problem), _) => (blocked_status(&problem), problem),
        (None, Some(name)) if plan.status.last_successful_time.is_none() => (
            ConditionStatus::Unknown,
            Cause::new(BackupReason::FirstBackup, format!("Waiting for KvorumBackup {name}")),
        ),
        (None, _) => (ConditionStatus::True, Cause::new(BackupReason::Scheduled, "Backups are scheduled")),
    };
    plan.report("Ready", ready, &cause, now);
    archive::plan(observed, omission.as_ref(), &mut plan, now);
    let archived = archive::current_status(observed).and_then(|status| status.unrelated.as_ref());
    unrelated::plan(schedule, history.newest_in(&spec.store), archived, &mut plan, now);
    drill::plan(observed, history.newest_good_in(&spec.store), &mut plan, now);
    let drilled = condition::find(&plan.status.conditions, drill::RESTORE_VERIFIED).cloned();
    if let Some((result, cause)) = encryption::review(&spec.store, drilled.as_ref(), &mut plan.status) {
        plan.report(encryption::DECRYPTION_VERIFIED, result, &cause, now);
    }
    reader::plan(observed, &mut plan, now);
    plan
}

impl SchedulePlan {
    fn start_if_due(
        &mut self,
        schedule: &KvorumBackupSchedule,
        cron: &ZonedCron,
        history: &History,
        now: Timestamp,
    ) {
        if let Some(active) = history.active() {
            // Otherwise a typo in the store would block the corrected schedule until the timeout.
            if phase(active) != BackupPhase::Running && is_outdated(active, schedule) {
                self.delete_backups.push(active.name_any());
                self.start(schedule, now, now);
            }
            return;
        }
        let newest = history.newest_first.first().copied();
        let last_run = self.status.last_schedule_time.as_ref().map(|time| time.0);
        let was_changed = newest.is_some_and(|newest| {
            is_outdated(newest, schedule)
                && (phase(newest) == BackupPhase::Failed || newest.spec.store != schedule.spec.store)
        });
        if schedule.spec.immediate && (last_run.is_none() || was_changed) {
            return self.start(schedule, now, now);
        }
        let since = last_run.unwrap_or_else(|| creation_time(schedule));
        let Some(due) = cron.latest(now).filter(|due| *due > since) else {
            return self.retry_if_failed(schedule, now);
        };
        self.status.last_schedule_time = Some(Time(now));
        let name = timestamped(&schedule.name_any(), due);
        match schedule.spec.starting_deadline_seconds {
            _ if newest.is_some_and(|newest| newest.name_any() == name) => {}
            Some(deadline) if now.duration_since(due).as_secs() > i64::from(deadline) => {
                let message = format!(
                    "Skipped the backup due at {due}: spec.startingDeadlineSeconds ({deadline}) has passed"
                );
                self.events.push(Cause::new(EventReason::MissedSchedule, message).event(true));
            }
            _ => self.start(schedule, due, now),
        }
    }

    /// A suspect backup is stored, and another would be no better.
    fn retry_if_failed(&mut self, schedule: &KvorumBackupSchedule, now: Timestamp) {
        let Some(failure) =
            self.status.last_failure.as_ref().filter(|failure| failure.reason != super::attempt::SUSPECT)
        else {
            return;
        };
        let retries = self.status.retries.unwrap_or(0);
        // The last start counts too, because the cache may not have its resource yet.
        let since =
            self.status.last_schedule_time.as_ref().map_or(failure.time.0, |time| time.0.max(failure.time.0));
        let due = since + (RETRY_DELAY_MIN * (1 << retries.clamp(0, 16))).min(RETRY_DELAY_MAX);
        if now < due {
            self.status.retry_time = Some(Time(due));
        } else {
            self.start(schedule, now, now);
            self.status.retries = Some(retries.saturating_add(1));
        }
    }

    fn start(&mut self, schedule: &KvorumBackupSchedule, due: Timestamp, now: Timestamp) {
        let backup = new_backup(schedule, due);
        let name = backup.name_any();
        self.create_backup = Some(backup);
        self.status.retries = None;
        self.events.push(
            Cause::new(EventReason::BackupCreated, format!("Created KvorumBackup {name}")).event(false),
        );
        self.status.active_backup = Some(name);
        self.status.last_schedule_time = Some(Time(now));
    }

    pub(super) fn report(&mut self, kind: &str, result: ConditionStatus, cause: &Cause, now: Timestamp) {
        let generation = self.status.observed_generation;
        let changed = condition::set(&mut self.status.conditions, kind, result, cause, generation, now);
        let is_expected = cause.reason == CLUSTER_HIBERNATED || is_expected_wait(cause);
        let event = cause.event(result == ConditionStatus::False && !is_expected);
        if changed && result != ConditionStatus::Unknown && !self.events.contains(&event) {
            self.events.push(event);
        }
    }
}

/// Returns the schedule's backup of that time.
pub fn new_backup(schedule: &KvorumBackupSchedule, due: Timestamp) -> KvorumBackup {
    let mut backup = KvorumBackup::new(&timestamped(&schedule.name_any(), due), backup_spec(schedule));
    backup.metadata.namespace = schedule.namespace();
    backup.owner_references_mut().extend(schedule.controller_owner_ref(&()));
    backup.labels_mut().insert(SCHEDULE_LABEL.to_owned(), schedule.name_any());
    let generation = schedule.metadata.generation.unwrap_or_default();
    backup.annotations_mut().insert(SCHEDULE_GENERATION.to_owned(), generation.to_string());
    backup
}

fn backup_spec(schedule: &KvorumBackupSchedule) -> KvorumBackupSpec {
    KvorumBackupSpec {
        schedule_name: Some(schedule.name_any()),
        retention: schedule.spec.retention.clone(),
        ..schedule.spec.backup_spec()
    }
}

/// Also compares generations, so that a mutating webhook cannot cause endless replacements.
fn is_outdated(backup: &KvorumBackup, schedule: &KvorumBackupSchedule) -> bool {
    let generation = backup.annotations().get(SCHEDULE_GENERATION).and_then(|text| text.parse::<i64>().ok());
    generation != schedule.metadata.generation && backup.spec != backup_spec(schedule)
}

fn phase(backup: &KvorumBackup) -> BackupPhase {
    backup.status.as_ref().and_then(|status| status.phase).unwrap_or(BackupPhase::Pending)
}

/// The backups that one schedule has run. An adoption is not a run, because its data is older than its resource.
struct History<'a> {
    newest_first: Vec<&'a KvorumBackup>,
}

impl<'a> History<'a> {
    fn new(backups: &'a [KvorumBackup]) -> Self {
        let live = backups.iter().filter(|backup| backup.metadata.deletion_timestamp.is_none());
        let mut newest_first: Vec<_> = live.filter(|backup| !adoption::is_adoption(backup)).collect();
        newest_first.sort_by_key(|backup| Reverse((creation_time(*backup), &backup.metadata.name)));
        Self { newest_first }
    }

    fn unfinished(&self) -> impl Iterator<Item = &'a KvorumBackup> {
        self.newest_first.iter().copied().filter(|backup| !backup.status.as_ref().is_some_and(is_finished))
    }

    fn active(&self) -> Option<&'a KvorumBackup> {
        self.unfinished().next()
    }

    fn in_phase(
        &self,
        wanted: BackupPhase,
    ) -> impl Iterator<Item = (&'a KvorumBackup, &'a KvorumBackupStatus)> {
        let matching = self.newest_first.iter().copied().filter(move |backup| phase(backup) == wanted);
        matching.filter_map(|backup| Some((backup, backup.status.as_ref()?)))
    }

    /// Returns the successful backups that are not suspect.
    fn good(&self) -> impl Iterator<Item = (&'a KvorumBackup, &'a KvorumBackupStatus)> {
        self.in_phase(BackupPhase::Succeeded).filter(|(_, status)| status.suspect.is_none())
    }

    fn newest_in(&self, store: &BackupStore) -> Option<&'a KvorumBackupStatus> {
        let mut succeeded = self.in_phase(BackupPhase::Succeeded);
        succeeded.find(|(backup, _)| is_same_location(&backup.spec.store, store)).map(|(_, status)| status)
    }

    fn newest_good_in(&self, store: &BackupStore) -> Option<&'a KvorumBackupStatus> {
        self.good().find(|(backup, _)| is_same_location(&backup.spec.store, store)).map(|(_, status)| status)
    }

    /// Merges the results into the status. They only move forward, so deleting a resource hides no failure.
    fn summarize(&self, status: &mut KvorumBackupScheduleStatus) {
        status.active_backup = self.active().map(ResourceExt::name_any);
        let created = self.newest_first.first().map(|backup| Time(creation_time(*backup)));
        status.last_schedule_time = status.last_schedule_time.take().max(created);
        if let Some((backup, result)) = self.good().next()
            && result.completion_time > status.last_successful_time
        {
            status.last_successful_time.clone_from(&result.completion_time);
            status.last_successful_backup = Some(backup.name_any());
        }
        let results = self.newest_first.iter().filter_map(|backup| backup.status.as_ref());
        let failures =
            results.filter_map(|result| suspect_failure(result).or_else(|| result.last_failure.clone()));
        let newest = failures.chain(status.last_failure.take()).max_by_key(|failure| failure.time.0);
        status.last_failure =
            newest.filter(|failure| Some(&failure.time) > status.last_successful_time.as_ref());
    }

    fn problem(&self, status: &KvorumBackupScheduleStatus) -> Option<Cause> {
        let delay = self.active().and_then(|backup| delay_cause(backup.status.as_ref()?));
        delay.or_else(|| status.last_failure.as_ref().map(Cause::from)).or_else(|| {
            let (_, newest) = self.good().next()?;
            // The spec decides about a short retention, so that a correction shows at once.
            condition::find(&newest.conditions, PRUNED)
                .filter(|pruned| pruned.status == "False" && pruned.reason != retention::SHORT_RETENTION)
                .map(Cause::from)
        })
    }

    /// Returns the resources that exceed a history limit, were replaced, or whose data retention has deleted.
    /// The newest good backup is never among them.
    fn expired(&self, schedule: &KvorumBackupSchedule) -> Vec<String> {
        let limit = |limit: i32| usize::try_from(limit).unwrap_or(0).max(1);
        let failed = self.in_phase(BackupPhase::Failed).skip(limit(schedule.spec.failed_history_limit));
        let mut expired: Vec<_> = failed.map(|(backup, _)| backup).chain(self.unfinished().skip(1)).collect();
        // Suspect backups have their own count, so that they displace no good one.
        let kept = limit(schedule.spec.successful_history_limit);
        let suspect = self.in_phase(BackupPhase::Succeeded).filter(|(_, status)| status.suspect.is_some());
        expired.extend(suspect.skip(kept).chain(self.good().skip(kept)).map(|(backup, _)| backup));
        let pruned = self.pruned();
        let remaining = self.good().take(kept).skip(1).map(|(backup, _)| backup);
        expired.extend(remaining.filter(|backup| pruned.contains(backup)));
        expired.into_iter().map(ResourceExt::name_any).collect()
    }

    /// Returns the backups whose data the newest good backup's retention has deleted.
    ///
    /// Retention covers one history and orders it by revision, but reports only the time of the oldest backup that it
    /// kept. A clock may have been wrong, so a backup must be older by both measures.
    fn pruned(&self) -> Vec<&'a KvorumBackup> {
        let Some((newest, result)) = self.good().next() else { return Vec::new() };
        let related = self.good().filter(|(backup, status)| {
            is_same_location(&backup.spec.store, &newest.spec.store) && status.history == result.history
        });
        let (older, kept): (Vec<_>, Vec<_>) =
            related.partition(|(_, status)| status.snapshot_time < result.oldest_retained_time);
        let Some(lowest_kept) = kept.iter().map(|(_, status)| status.revision).min() else {
            return Vec::new();
        };
        older
            .into_iter()
            .filter(|(_, status)| status.revision <= lowest_kept)
            .map(|(backup, _)| backup)
            .collect()
    }
}
