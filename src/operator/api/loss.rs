//! The status of `spec.recovery.policy: AcceptLoss`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A loss that the operator has ended by itself.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct AcceptedLoss {
    /// Number of such losses so far, including this one.
    pub count: i64,

    /// When the cluster served again.
    pub time: Time,

    /// Where its data came from.
    pub source: LossSource,

    /// Last revision that was kept. Absent after an empty start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,

    /// The member or the backup, with the point that was restored.
    #[schemars(length(max = 1024))]
    pub message: String,
}

/// What a cluster has continued from after a loss.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossSource {
    Survivor,
    Backup,
    Empty,
}

/// What the operator has read of one schedule's store, or of one KvorumBackup, during a quorum loss.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CheckedSource {
    /// Identifies the source and its settings.
    #[schemars(length(max = 64))]
    pub key: String,

    /// When it was read.
    pub time: Time,

    /// The cluster's latest data in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point: Option<HistoryPoint>,

    /// Size of that data, as it counts against the space quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,

    /// Why it cannot be restored. Without this and `point`, the store is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub problem: Option<String>,

    /// It is readable, and has only data that is not the lost cluster's latest.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub foreign: bool,

    /// How often it has been read again.
    #[serde(default)]
    pub retries: i32,
}

/// A revision in a history of backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct HistoryPoint {
    /// ID of the history.
    #[schemars(length(max = 64))]
    pub history: String,

    /// The revision.
    pub revision: i64,
}
