//! Backup metrics. The gauges derive from the resources' status, so they survive an operator restart.

use std::collections::HashMap;
use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{Resource, ResourceExt};
use kvorum_api::{DrillStatus, KvorumBackup, KvorumBackupSchedule};
use kvorum_core::transfer::ArchiveStatus;
use kvorum_planner::backup::archive::ARCHIVING;
use kvorum_planner::backup::unrelated::count_open;
use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::{GaugeVec, IntCounterVec, IntGaugeVec, Opts};

use crate::controller::metrics::{counters, gauges};

/// Kind, namespace and name.
type ResourceKey = (String, String, String);

#[derive(Clone)]
pub(in crate::controller) struct BackupMetrics {
    samples: Arc<Mutex<HashMap<ResourceKey, Sample>>>,
    failures: IntCounterVec,
    last_success: IntGaugeVec,
    conditions: IntGaugeVec,
    archive_lag: IntGaugeVec,
    window_start: IntGaugeVec,
    unacknowledged_histories: IntGaugeVec,
    flush_interval: IntGaugeVec,
    drill_success: IntGaugeVec,
    drill_deadline: IntGaugeVec,
    drill_duration: GaugeVec,
}

/// What one resource contributes.
#[derive(Default)]
struct Sample {
    cluster: String,
    /// Empty for a manual backup.
    schedule: String,
    last_success: Option<Time>,
    conditions: Vec<Condition>,
    lag_seconds: Option<i64>,
    window_start: Option<Time>,
    unacknowledged_histories: Option<i64>,
    flush_seconds: Option<i32>,
    drill: Option<Box<DrillStatus>>,
}

impl BackupMetrics {
    pub(in crate::controller) fn new() -> prometheus::Result<Self> {
        let labels = &["namespace", "name", "schedule"];
        Ok(Self {
            samples: Arc::default(),
            failures: counters(
                "kvorum_backup_failures_total",
                "Failed backup attempts",
                &["namespace", "name"],
            )?,
            last_success: gauges(
                "kvorum_backup_last_success_timestamp_seconds",
                "When a backup last succeeded without being suspect; 0 if none has",
                labels,
            )?,
            conditions: gauges(
                "kvorum_backup_schedule_condition",
                "Schedule conditions; 1 for the current status of each",
                &["namespace", "name", "schedule", "condition", "status", "reason"],
            )?,
            archive_lag: gauges(
                "kvorum_archive_lag_seconds",
                "Age of the newest recoverable point. If the archiver reports none, the time since archiving stopped",
                labels,
            )?,
            window_start: gauges(
                "kvorum_archive_window_start_timestamp_seconds",
                "Start of the recoverable window",
                labels,
            )?,
            unacknowledged_histories: gauges(
                "kvorum_backup_unacknowledged_histories",
                "Histories in the store that are neither declared nor in spec.acknowledgedHistories. Absent until the store is checked",
                labels,
            )?,
            flush_interval: gauges(
                "kvorum_archive_flush_interval_seconds",
                "Configured time between the archiver's uploads, by which a healthy archive may lag",
                labels,
            )?,
            drill_success: gauges(
                "kvorum_backup_drill_last_success_timestamp_seconds",
                "When a restore drill last passed; 0 if none has",
                labels,
            )?,
            drill_deadline: gauges(
                "kvorum_backup_drill_deadline_timestamp_seconds",
                "When the next restore drill is overdue. Absent while drills are suspended",
                labels,
            )?,
            drill_duration: GaugeVec::new(
                Opts::new(
                    "kvorum_backup_drill_restore_duration_seconds",
                    "Time that the restore took in the last drill that passed",
                ),
                labels,
            )?,
        })
    }

    pub(in crate::controller) fn collectors(&self) -> Vec<Box<dyn Collector>> {
        let mut collectors: Vec<Box<dyn Collector>> =
            vec![Box::new(self.failures.clone()), Box::new(self.drill_duration.clone())];
        for gauge in self.gauges() {
            collectors.push(Box::new(gauge.clone()));
        }
        collectors
    }

    fn gauges(&self) -> [&IntGaugeVec; 8] {
        [
            &self.last_success,
            &self.conditions,
            &self.archive_lag,
            &self.window_start,
            &self.unacknowledged_histories,
            &self.flush_interval,
            &self.drill_success,
            &self.drill_deadline,
        ]
    }

    pub(super) fn observe_backup(&self, backup: &KvorumBackup) {
        let sample = Sample {
            cluster: backup.spec.cluster_name.clone(),
            schedule: backup.spec.schedule_name.clone().unwrap_or_default(),
            last_success: backup.status.as_ref().and_then(|status| status.success_time().cloned()),
            ..Sample::default()
        };
        self.insert(backup, sample);
    }

    pub(super) fn observe_schedule(
        &self,
        schedule: &KvorumBackupSchedule,
        archive: Option<&ArchiveStatus>,
        now: Timestamp,
    ) {
        let status = schedule.status.clone().unwrap_or_default();
        // Without a report from the archiver, the lag counts from when archiving stopped.
        let archiving = status.conditions.iter().find(|condition| condition.type_ == ARCHIVING);
        let stopped = archiving.filter(|condition| condition.status != "True");
        let reported = archive.and_then(|archive| Some(archive.window?.end_time));
        let end = reported.or(stopped.map(|condition| condition.last_transition_time.0));
        let sample = Sample {
            cluster: schedule.spec.cluster_name.clone(),
            schedule: schedule.name_any(),
            last_success: status.last_successful_time,
            conditions: status.conditions,
            lag_seconds: end.map(|end| now.duration_since(end).as_secs().max(0)),
            window_start: status.recoverable_window.map(|window| window.first_time),
            unacknowledged_histories: status
                .unrelated_histories
                .map(|report| count_open(&report, &schedule.spec.acknowledged_histories)),
            flush_seconds: schedule.spec.archive.as_ref().map(|archive| archive.flush_interval_seconds),
            drill: status.drill.map(Box::new),
        };
        self.insert(schedule, sample);
    }

    fn insert<K: Resource<DynamicType = ()>>(&self, resource: &K, sample: Sample) {
        let namespace = resource.namespace().unwrap_or_default();
        // The series must exist before the first failure, or `increase()` misses it.
        self.failures.with_label_values(&[&namespace, &sample.cluster]).inc_by(0);
        self.samples.lock().insert((K::kind(&()).into_owned(), namespace, resource.name_any()), sample);
    }

    pub(super) fn count_failure(&self, namespace: &str, cluster: &str) {
        self.failures.with_label_values(&[namespace, cluster]).inc();
    }

    pub(super) fn forget(&self, kind: &str, namespace: &str, name: &str) {
        let mut samples = self.samples.lock();
        let Some(removed) = samples.remove(&(kind.to_owned(), namespace.to_owned(), name.to_owned())) else {
            return;
        };
        if !samples.iter().any(|(key, sample)| key.1 == namespace && sample.cluster == removed.cluster) {
            // The only error is that the series does not exist.
            let _ = self.failures.remove_label_values(&[namespace, &removed.cluster]);
        }
    }

    /// Rebuilds the gauges for a scrape.
    pub(in crate::controller) fn refresh(&self) {
        self.gauges().into_iter().for_each(IntGaugeVec::reset);
        self.drill_duration.reset();
        for ((_, namespace, _), sample) in &*self.samples.lock() {
            let labels = [namespace, &sample.cluster, &sample.schedule];
            let newest = self.last_success.with_label_values(&labels);
            newest.set(newest.get().max(sample.last_success.as_ref().map_or(0, |time| time.0.as_second())));
            for Condition { type_, status, reason, .. } in &sample.conditions {
                self.conditions.with_label_values(&[labels, [type_, status, reason]].concat()).set(1);
            }
            if let Some(lag) = sample.lag_seconds {
                self.archive_lag.with_label_values(&labels).set(lag);
            }
            if let Some(count) = sample.unacknowledged_histories {
                self.unacknowledged_histories.with_label_values(&labels).set(count);
            }
            if let Some(start) = &sample.window_start {
                self.window_start.with_label_values(&labels).set(start.0.as_second());
            }
            if let Some(seconds) = sample.flush_seconds {
                self.flush_interval.with_label_values(&labels).set(seconds.into());
            }
            if let Some(drill) = &sample.drill {
                self.set_drill(&labels, drill);
            }
        }
    }

    fn set_drill(&self, labels: &[&String], drill: &DrillStatus) {
        let success = drill.last_success.as_ref();
        let passed = success.map_or(0, |success| success.completion_time.0.as_second());
        self.drill_success.with_label_values(labels).set(passed);
        if let Some(success) = success {
            self.drill_duration.with_label_values(labels).set(success.restore_milliseconds as f64 / 1000.0);
        }
        if let Some(deadline) = &drill.deadline {
            self.drill_deadline.with_label_values(labels).set(deadline.0.as_second());
        }
    }
}
