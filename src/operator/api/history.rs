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

    /// A history whose role is undeclared. Until it has one, a restore may have to ask which history to choose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open_role: Option<OpenRole>,

    /// When the operator last changed this report.
    pub update_time: Time,
}

/// Two histories of which either may be production.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct OpenRole {
    /// ID of the history to declare with `kubectl kvorum declare`.
    pub history: String,

    /// ID of the history that it replaces or copies.
    pub original: String,

    /// `Source` if it has the original's data, `Schedule` if it only shares a schedule with it, and `Replaced` if the
    /// original has replaced it.
    #[serde(default)]
    pub doubt: RoleDoubt,

    /// A KvorumBackup with the annotation `kvorum.dev/confirm: replace-TOKEN` or `copy-TOKEN` declares the role. Each
    /// token counts once. Absent if the cluster runs Kvorum 0.7.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
}

/// Why the role of a history is open.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RoleDoubt {
    #[default]
    Source,
    Schedule,
    Replaced,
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
