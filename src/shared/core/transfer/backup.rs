//! Results and status of the `kvorumctl backup` commands.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::TransferError;

/// A verified backup. These fields are also stored in its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupInfo {
    pub name: String,
    /// The schedule whose retention applies. A manual backup has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// In hexadecimal.
    pub cluster_id: String,
    /// Empty for etcd.
    pub epoch: String,
    pub revision: i64,
    /// When the snapshot was taken.
    pub time: Timestamp,
    /// The compressed size.
    pub size_bytes: u64,
    /// The uncompressed size, which a restore needs as scratch space.
    pub snapshot_bytes: u64,
    /// The checksum at the end of the etcd snapshot, in hexadecimal.
    pub sha256: String,
}

/// The result of `backup save`. Failed retention does not fail the backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SaveResult {
    pub backup: BackupInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pruned: Option<PruneResult>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prune_error: Option<TransferError>,
}

/// The result of `backup prune`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PruneResult {
    pub kept_backups: u64,
    pub deleted_backups: u64,
    pub deleted_segments: u64,
    /// The schedule's backups before this time are deleted, and all others are kept.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_kept: Option<Timestamp>,
}

/// A range in which every revision and time can be restored. Both ends are inclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    pub start_revision: i64,
    pub start_time: Timestamp,
    pub end_revision: i64,
    pub end_time: Timestamp,
}

/// The status of `backup archive`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ArchiveStatus {
    /// The newest window. Absent until the first base backup is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
    /// The ID of the chain that is being written.
    pub chain: String,
    /// Why archiving is failing. The archiver keeps retrying.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<TransferError>,
}

/// The result of `backup restore`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RestoreResult {
    /// The name of the base backup or the path of the snapshot.
    pub source: String,
    /// The source's revision that was restored, before the bump.
    pub restored_revision: i64,
    /// The cluster's revision after the bump.
    pub revision: i64,
    /// When the last restored revision was archived or backed up, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// An earlier run completed the restore, so this one changed nothing.
    pub already_restored: bool,
}
