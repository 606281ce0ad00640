//! The histories in a store, as backups and schedules report them.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The histories in a store that the cluster does not continue.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct UnrelatedHistories {
    /// Number of unrelated histories, including those that `newest` omits.
    pub count: i64,

    /// The newest of them, newest first. `kvorumctl backup list` shows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub newest: Vec<StoredHistory>,

    /// When the operator last changed this report.
    pub update_time: Time,
}

/// The newest point of one history.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StoredHistory {
    /// ID of the history: 16 hexadecimal digits.
    pub id: String,

    /// Newest stored revision.
    pub revision: i64,

    /// Time of the newest stored point.
    pub time: Time,

    /// Uncompressed size of the newest backup, in bytes.
    pub snapshot_bytes: i64,
}
