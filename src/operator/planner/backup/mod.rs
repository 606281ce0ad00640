//! Decisions for `KvorumBackup` and `KvorumBackupSchedule`.
//!
//! A schedule creates backups as a CronJob creates Jobs ([`schedule`]), and keeps one archiver Pod running
//! ([`archive`]). A backup runs one Pod per attempt ([`attempt`]). Only those Pods access the store. There are no
//! finalizers, so deleting a resource cannot delete stored data. [`unrelated`] warns about other clusters' data in
//! the store, [`adoption`] reconnects a backup that lost its status, and [`drill`] tests restores. [`encryption`] keeps
//! plaintext out of an encrypted store, and [`reader`] runs the Pods through which the plugin reads one.

pub mod adoption;
pub mod archive;
pub mod attempt;
mod condition;
mod cron;
pub mod drill;
pub mod encryption;
pub mod pod;
pub mod reader;
pub mod retention;
pub mod schedule;
#[cfg(test)]
mod tests;
pub mod unrelated;

use crate::hold::Hold;
use crate::reported::BackupReason;
use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::Resource;
use kvorum_api::{
    BackupStore, ConditionReason, ConditionStatus, ConditionType, KvorumCluster, StoredHistory,
    UnrelatedHistories,
};
use kvorum_core::transfer::{self, StoreUrl, check_endpoint};
use kvorum_core::types::Release;

pub use crate::condition::Cause;

/// Where a Pod mounts the PVC of a store.
pub const STORE_MOUNT: &str = "/var/lib/kvorum-backups";

/// The first release that serves snapshots.
const FIRST_RELEASE: Release = Release { major: 0, minor: 2 };

/// The cluster is bootstrapping, or restarting for a rolling update.
const CLUSTER_STARTING: &str = BackupReason::ClusterStarting.name();
const CLUSTER_IMPORTING: &str = BackupReason::ClusterImporting.name();
/// The cluster waits for the user to say which data it starts with.
const CLUSTER_WAITING: &str = BackupReason::ClusterWaiting.name();
pub const CLUSTER_HIBERNATED: &str = BackupReason::ClusterHibernated.name();

/// Returns the store's URL as seen from a Pod.
pub fn store_url(store: &BackupStore) -> String {
    match &store.persistent_volume_claim {
        Some(volume) => format!("file://{STORE_MOUNT}/{}", volume.path.as_deref().unwrap_or_default()),
        None => store.url.clone().unwrap_or_default(),
    }
}

/// Checks a store that is written to, with the parser that `kvorumctl` uses. `field` is the store's path in the resource.
pub fn check_store(field: &str, store: &BackupStore) -> Result<(), String> {
    store_url(store).parse::<StoreUrl>().map_err(|problem| format!("{field}.url: {problem}"))?;
    let endpoint = store.endpoint.as_deref().map_or(Ok(()), check_endpoint);
    endpoint.map_err(|problem| format!("{field}.endpoint: {problem}"))?;
    // An older CRD drops the recipients from a stored resource, and keeps the type.
    if store.age().is_some_and(|age| age.recipients.is_empty()) {
        return Err(format!(
            "{field}.encryption.type is Age, but there are no recipients; install the current CRDs, and apply the \
             resource again"
        ));
    }
    Ok(())
}

/// Whether a cluster can be backed up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterState {
    Serving,
    /// The cluster serves, but its members may hold wrong data. Contains the explanation. A backup is still taken,
    /// because it may be all that is left, but it is suspect and prunes nothing.
    Suspect(String),
    /// The cluster is expected to recover, so a running archiver stays.
    Unavailable(Cause),
    /// The cluster cannot be backed up until the user acts.
    Stopped(Cause),
}

impl ClusterState {
    pub fn of(name: &str, cluster: Option<&KvorumCluster>) -> Self {
        let cause = |reason: &str, text: &str| Cause::new(reason, format!("KvorumCluster {name} {text}"));
        let Some(cluster) = cluster.filter(|cluster| cluster.metadata.deletion_timestamp.is_none()) else {
            return Self::Stopped(cause(
                BackupReason::ClusterNotFound.name(),
                "does not exist in this namespace; check spec.clusterName",
            ));
        };
        // Members without PVCs keep running.
        let mut changes = cluster.status.iter().flat_map(|status| &status.pending_changes);
        if cluster.spec.hibernate && !changes.any(|change| change.field == "spec.hibernate") {
            return Self::Stopped(cause(
                CLUSTER_HIBERNATED,
                "is hibernated; set its spec.hibernate to false",
            ));
        }
        let status = cluster.status.as_ref();
        if let Some(release) = release(cluster).filter(|release| *release < FIRST_RELEASE) {
            let text = format!(
                "runs Kvorum {release}, which has no snapshots; upgrade it as its condition FeatureLevelReady says"
            );
            return Self::Stopped(cause(BackupReason::ClusterTooOld.name(), &text));
        }
        let find = |kind| status?.conditions.iter().find(|condition| condition.kind == kind);
        let is_true = |kind| find(kind).is_some_and(|condition| condition.status == ConditionStatus::True);
        let is_starting = find(ConditionType::Available).is_none_or(|available| {
            matches!(available.reason, ConditionReason::NotFormed | ConditionReason::Rolling)
        });
        let has = |kind, reason| is_true(kind) && find(kind).is_some_and(|found| found.reason == reason);
        // A cluster that forwards to the source of a migration is available, but has no data of its own yet.
        let is_importing = cluster.spec.bootstrap.migrate.is_some()
            && status
                .and_then(|status| status.migration.as_ref())
                .is_some_and(|migration| migration.import.completion_time.is_none())
            && !is_true(ConditionType::DataImported);
        let bootstrap = &cluster.spec.bootstrap;
        let is_optional = bootstrap.restore.as_ref().is_some_and(|restore| restore.if_available);
        let must_import =
            bootstrap.imports_data() && (!is_optional || find(ConditionType::DataImported).is_some());
        if is_true(ConditionType::Available) && !is_importing {
            if has(ConditionType::DataDiffers, ConditionReason::NoMajority) {
                Self::Suspect(format!("the members of KvorumCluster {name} hold different data"))
            } else if has(ConditionType::Degraded, ConditionReason::CorruptAlarm) {
                Self::Suspect(format!("KvorumCluster {name} has the CORRUPT alarm"))
            } else {
                Self::Serving
            }
        } else if Hold::ABOUT_FIRST_DATA.iter().any(|reason| has(ConditionType::Degraded, *reason)) {
            Self::Unavailable(cause(CLUSTER_WAITING, "has not started; see its status.nextStep"))
        } else if must_import && !is_true(ConditionType::DataImported) {
            Self::Unavailable(cause(CLUSTER_IMPORTING, "has not completed its restore or migration"))
        } else if is_starting && !is_true(ConditionType::Degraded) {
            Self::Unavailable(cause(CLUSTER_STARTING, "is starting; backups begin when it is available"))
        } else {
            Self::Unavailable(cause(
                BackupReason::ClusterUnavailable.name(),
                "is not available; see its conditions",
            ))
        }
    }

    /// Returns why no new Pod can start.
    pub fn blocker(&self) -> Option<&Cause> {
        match self {
            Self::Serving | Self::Suspect(_) => None,
            Self::Unavailable(cause) | Self::Stopped(cause) => Some(cause),
        }
    }

    /// Returns why a backup that is taken now is suspect.
    pub fn suspicion(&self) -> Option<&str> {
        match self {
            Self::Suspect(why) => Some(why),
            _ => None,
        }
    }
}

/// Returns the oldest release among the members.
fn release(cluster: &KvorumCluster) -> Option<Release> {
    cluster.status.as_ref()?.kvorum_version.as_ref()?.parse().ok()
}

/// Returns whether two stores hold the same data, regardless of their credentials.
fn is_same_location(a: &BackupStore, b: &BackupStore) -> bool {
    a.url == b.url && a.endpoint == b.endpoint && a.persistent_volume_claim == b.persistent_volume_claim
}

/// Returns whether `cause` is a normal stage of a cluster's life, which warrants no Warning.
fn is_expected_wait(cause: &Cause) -> bool {
    [CLUSTER_STARTING, CLUSTER_IMPORTING, CLUSTER_WAITING].contains(&cause.reason.as_str())
}

/// Returns the status of a schedule's condition while `cause` blocks it.
fn blocked_status(cause: &Cause) -> ConditionStatus {
    if cause.reason == CLUSTER_STARTING { ConditionStatus::Unknown } else { ConditionStatus::False }
}

fn creation_time(resource: &impl Resource) -> Timestamp {
    resource.meta().creation_timestamp.as_ref().map(|time| time.0).unwrap_or_default()
}

/// Rounds down to the precision of Kubernetes timestamps, so that a status equals its stored form.
pub(crate) fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

/// Like [`whole_seconds`], but rounds up.
fn next_whole_second(time: Timestamp) -> Timestamp {
    whole_seconds(time.checked_add(SignedDuration::from_nanos(999_999_999)).unwrap_or(time))
}

/// Appends a UTC time to a name. The results sort chronologically.
fn timestamped(name: &str, time: Timestamp) -> String {
    format!("{name}-{}", time.strftime("%Y%m%d-%H%M%S"))
}

/// Converts a report of `kvorumctl`.
fn unrelated_status(report: &transfer::UnrelatedHistories, now: Timestamp) -> UnrelatedHistories {
    let convert = |history: &transfer::HistorySummary| StoredHistory {
        id: history.id.clone(),
        revision: history.revision,
        time: Time(whole_seconds(history.time)),
        snapshot_bytes: to_i64(history.snapshot_bytes),
    };
    let newest = report.listed.iter().map(convert).collect();
    let open_role = report.open_role.clone().map(|transfer::OpenRole { history, original, doubt, token }| {
        let doubt = match doubt {
            transfer::Doubt::Source => kvorum_api::RoleDoubt::Source,
            transfer::Doubt::Schedule => kvorum_api::RoleDoubt::Schedule,
            transfer::Doubt::Replaced => kvorum_api::RoleDoubt::Replaced,
        };
        kvorum_api::OpenRole { history, original, doubt, token }
    });
    UnrelatedHistories { count: to_i64(report.count), newest, open_role, update_time: Time(now) }
}

fn to_i64(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}
