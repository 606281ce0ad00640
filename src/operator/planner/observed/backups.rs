//! The cluster's backup schedules, and the newest state that a restore can reach.

use jiff::Timestamp;
use kvorum_api::BackupStore;

/// The newest backup or archived revision. It is read only while the cluster has no quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Backups {
    /// No resource reports one, or they were not read.
    #[default]
    None,
    /// Contains why they cannot be listed.
    Unreadable(String),
    /// This KvorumBackup may have data, but none is known to have the cluster's.
    Other {
        name: String,
    },
    Newest(RestorePoint),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestorePoint {
    pub source: BackupSource,
    pub revision: i64,
    pub time: Timestamp,
    /// An archiver does not respond, so its archive may have revisions that its status never showed.
    pub may_be_newer: bool,
}

/// The resource that reports a [`RestorePoint`], by name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupSource {
    Archive { schedule: String },
    Backup { name: String },
}

/// A KvorumBackupSchedule of the cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Schedule {
    pub name: String,
    pub store: BackupStore,
    pub has_archive: bool,
    /// `spec.acknowledgedHistories`.
    pub acknowledged: Vec<String>,
    /// No status shows the end of its data, for example because the resources were restored without one.
    pub is_unreported: bool,
    /// Its status or a KvorumBackup shows that it has stored something.
    pub has_reported: bool,
}
