//! Decisions for `KvorumBackup` and `KvorumBackupSchedule`.
//!
//! A schedule creates backups as a CronJob creates Jobs ([`schedule`]), and keeps one archiver Pod running
//! ([`archive`]). A backup runs one Pod per attempt ([`attempt`]). Only those Pods access the store. There are no
//! finalizers, so deleting a resource cannot delete stored data.

pub mod archive;
pub mod attempt;
mod condition;
mod cron;
pub mod pod;
pub mod schedule;
#[cfg(test)]
mod tests;

use jiff::Timestamp;
use kube::Resource;
use kvorum_api::{BackupStore, ConditionStatus, ConditionType, KvorumCluster};
use kvorum_core::transfer::{StoreUrl, check_endpoint};
use kvorum_core::types::Release;

pub use condition::Cause;

/// Where a Pod mounts the PVC of a store.
pub const STORE_MOUNT: &str = "/var/lib/kvorum-backups";

/// The first release that serves snapshots.
const FIRST_RELEASE: Release = Release { major: 0, minor: 2 };

/// Returns the store's URL as seen from a Pod.
pub fn store_url(store: &BackupStore) -> String {
    match &store.persistent_volume_claim {
        Some(volume) => format!("file://{STORE_MOUNT}/{}", volume.path.as_deref().unwrap_or_default()),
        None => store.url.clone().unwrap_or_default(),
    }
}

/// Checks the store with the parser that `kvorumctl` uses. `field` is the store's path in the resource.
pub fn check_store(field: &str, store: &BackupStore) -> Result<(), String> {
    store_url(store).parse::<StoreUrl>().map_err(|problem| format!("{field}.url: {problem}"))?;
    let endpoint = store.endpoint.as_deref().map_or(Ok(()), check_endpoint);
    endpoint.map_err(|problem| format!("{field}.endpoint: {problem}"))
}

/// Whether a cluster can be backed up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClusterState {
    Serving,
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
                "ClusterNotFound",
                "does not exist in this namespace; check spec.clusterName",
            ));
        };
        if cluster.spec.hibernate {
            return Self::Stopped(cause(
                "ClusterHibernated",
                "is hibernated; set its spec.hibernate to false",
            ));
        }
        let status = cluster.status.as_ref();
        let release = status.and_then(|status| status.kvorum_version.as_ref()?.parse::<Release>().ok());
        if let Some(release) = release.filter(|release| *release < FIRST_RELEASE) {
            let text = format!(
                "runs Kvorum {release}, which has no snapshots; upgrade its spec.image to {FIRST_RELEASE} or later"
            );
            return Self::Stopped(cause("ClusterTooOld", &text));
        }
        let is_true = |kind| {
            let mut conditions = status.into_iter().flat_map(|status| &status.conditions);
            conditions.any(|condition| condition.kind == kind && condition.status == ConditionStatus::True)
        };
        if is_true(ConditionType::Available) {
            Self::Serving
        } else if cluster.spec.bootstrap.imports_data() && !is_true(ConditionType::DataImported) {
            Self::Unavailable(cause("ClusterImporting", "has not completed its restore or migration"))
        } else {
            Self::Unavailable(cause("ClusterUnavailable", "is not available; see its conditions"))
        }
    }

    /// Returns why no new Pod can start.
    pub fn blocker(&self) -> Option<&Cause> {
        match self {
            Self::Serving => None,
            Self::Unavailable(cause) | Self::Stopped(cause) => Some(cause),
        }
    }
}

fn creation_time(resource: &impl Resource) -> Timestamp {
    resource.meta().creation_timestamp.as_ref().map(|time| time.0).unwrap_or_default()
}

/// Rounds down to the precision of Kubernetes timestamps, so that a status equals its stored form.
fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

/// Appends a UTC time to a name. The results sort chronologically.
fn timestamped(name: &str, time: Timestamp) -> String {
    format!("{name}-{}", time.strftime("%Y%m%d-%H%M%S"))
}
