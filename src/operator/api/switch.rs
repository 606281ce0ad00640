//! The steps and the status of a migration without a stop: forwarding, the fence, the way back and failover.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A step of a migration, with the confirmations that it needs.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MigrationStep {
    /// `Promote` makes this cluster the primary. `Mirror` then unlocks the source and keeps it current. `Return`
    /// makes the source the primary again. `Finish` ends the way back and leaves the source locked. `Failover`
    /// promotes while the source is lost. `Unlock` aborts an unfinished promotion. `Check` changes nothing, and
    /// reports in `status.migration.report`.
    pub action: MigrationAction,

    /// For `Promote` with a fence, and for `Return`: how long writes may wait before the step is aborted.
    /// Defaults to 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 60))]
    pub timeout_seconds: Option<i32>,

    /// For `Mirror`: confirms that only this cluster and its follower can reach the source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub clients_cut_off: bool,

    /// For `Return`: confirms the loss of the changes to users and roles since the promotion.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_auth_changes: bool,

    /// For `Failover`: confirms the loss of all writes after this revision. Must equal
    /// `status.migration.revision`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 9_007_199_254_740_991_i64))]
    pub accept_loss_after_revision: Option<i64>,

    /// For `Failover` without `standby` or `forward`: confirms that the source's users and roles are lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub without_auth: bool,

    /// For `Finish` after an emergency return: locks the source and serves clients again. It confirms the loss of the
    /// source's writes since then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reclaim: bool,
}

/// What a step of a migration does.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MigrationAction {
    #[default]
    Promote,
    Mirror,
    Return,
    Finish,
    Failover,
    Unlock,
    Check,
}

impl MigrationAction {
    pub(crate) fn is_promote(&self) -> bool {
        *self == Self::Promote
    }
}

/// The result of the step `Check`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[doc(hidden)]
pub struct MigrationCheck {
    /// What would go wrong in a switch, apart from the findings in `spec.bootstrap.migrate.accept`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub findings: Vec<MigrationFinding>,

    /// Hazards that the check cannot see.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 1024)))]
    pub unseen: Vec<String>,
}

/// One finding of the step `Check`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[doc(hidden)]
pub struct MigrationFinding {
    /// Its name in `spec.bootstrap.migrate.accept`.
    #[schemars(length(max = 64))]
    pub name: String,

    /// What would go wrong, and the fix.
    #[schemars(length(max = 1024))]
    pub message: String,

    /// Whether the check could not observe what it needs. Such a finding stops the same steps as a failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unknown: bool,
}

/// The state of forwarding, the fence and the way back. Its figures are updated at most every 5 seconds.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SwitchStatus {
    /// The source is the primary in `Idle` and `Forwarding`. This cluster is the primary in `Locked`,
    /// `Mirroring`, `Draining` and `Finished`. Writes wait briefly in `Fencing`, `Switching` and `Holding`.
    pub mode: SwitchMode,

    /// Member ID of the CORRUPT alarm that locks the source, or is about to. In hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub fence: Option<String>,

    /// Whether this cluster is promoted and has seen the fence at the source.
    #[serde(default)]
    pub source_locked: bool,

    /// Whether this cluster was promoted without its source, and may lack acknowledged writes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub failed_over: bool,

    /// Whether users or roles have changed since the promotion. The source does not get these changes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auth_changed: bool,

    /// Whether an emergency return has made the source the primary. This cluster then refuses clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abandoned: bool,

    /// Whether the step `Return` has made the source the primary again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returned: bool,

    /// This cluster has every write that the source acknowledged before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub synced_time: Option<Time>,

    /// How long no client has written to the source directly. Absent while that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds_without_direct_writes: Option<i64>,

    /// Number of revisions that the source lacks on the way back. Absent while it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror_lag_revisions: Option<i64>,

    /// Why the last attempt was aborted, or why the way back ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub message: Option<String>,
}

/// Which cluster serves the clients, and what is in progress.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SwitchMode {
    #[default]
    Idle,
    Forwarding,
    Fencing,
    Switching,
    Locked,
    Mirroring,
    Draining,
    Holding,
    Finished,
}

impl SwitchMode {
    /// Returns whether this cluster is promoted, and the source can still become the primary again.
    pub fn has_way_back(self) -> bool {
        matches!(self, Self::Locked | Self::Mirroring | Self::Draining | Self::Holding)
    }
}
