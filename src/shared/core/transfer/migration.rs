//! The status that `kvorumctl migrate` reports.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationPhase {
    /// No data has been copied yet.
    #[default]
    Pending,
    /// The follower is saving a snapshot of the source.
    Downloading,
    /// The follower is sending the snapshot to the target.
    Loading,
    /// The target is read-only and receives the changes of the source.
    Following,
    Promoted,
    /// A phase of a newer release.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MigrationStatus {
    pub phase: MigrationPhase,
    /// In hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_cluster_id: Option<String>,
    /// The revision of the target.
    pub revision: i64,
    /// The newest known revision of the source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_revision: Option<i64>,
    /// Absent if the source is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_revisions: Option<i64>,
    /// The target has every write that is older than this. It grows while the source is unreachable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<u64>,
    /// The progress of the current download or load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress_percent: Option<u8>,
    /// The number of snapshots that this follower process has loaded.
    pub snapshots: u32,
    /// The failure that the follower is retrying.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Absent in a read-only migration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switch: Option<super::switch::SwitchStatus>,
    /// This follower waits, because another one acts.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_spare: bool,
    /// The result of `migrate check`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check: Option<super::check::Report>,
    /// What the user should do next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_step: Option<String>,
}
