//! `status.restore.storeCheck`: what a new cluster has found in its backup stores.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The search for backups that decides whether a new cluster may start empty.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StoreCheck {
    /// When the check began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,

    /// When a store was last read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_time: Option<Time>,

    /// How often the check was repeated.
    #[serde(default)]
    pub retries: i32,

    /// The stores that were read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub stores: Vec<StoreListing>,

    /// Hash of the source that `hasBackup` describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub source_key: Option<String>,

    /// Whether a source with `ifAvailable` has a backup. Absent while that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_backup: Option<bool>,

    /// True if you have confirmed an empty start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub confirmed: bool,

    /// ID of the cluster whose volumes are quarantined, so that a new one can bootstrap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub discarded_cluster_id: Option<String>,
}

/// The histories in one store.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StoreListing {
    /// Hash of the store's settings.
    #[schemars(length(max = 64))]
    pub key: String,

    /// Name of the KvorumBackupSchedule. Absent for the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub schedule: Option<String>,

    /// IDs of the histories, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 16)))]
    pub histories: Vec<String>,

    /// Those that no other history is known to continue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 16)))]
    pub latest: Vec<String>,

    /// Why the store may have more histories.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub problem: Option<String>,

    /// True while the store is read again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub outdated: bool,
}
