//! `status.capacity` and `status.memory`: the limits at which the cluster would refuse puts.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Use of the tightest limit on the fullest member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CapacityStatus {
    /// `Quota` is the space quota, `Disk` the usable space of the volume, and `Memory` the key index's share of the
    /// memory limit.
    pub limit: CapacityLimit,

    /// Size of the limit, in bytes.
    pub limit_bytes: i64,

    /// Percentage of the limit in use.
    pub used_percent: i32,

    /// Percentage of the limit that history takes, which a compaction frees. Live keys take the rest of `usedPercent`.
    pub history_percent: i32,

    /// `Growing` if a limit is less than a year away at the rate of the last ten minutes, `Steady` if none is, and
    /// `Unknown` in the members' first minute.
    pub trend: CapacityTrend,

    /// When the first limit is reached at that rate. Set if `trend` is `Growing`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_time: Option<Time>,
}

/// A limit at which the cluster refuses puts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CapacityLimit {
    Quota,
    Disk,
    Memory,
}

/// Whether the data is approaching a limit.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CapacityTrend {
    Unknown,
    Steady,
    Growing,
}

/// Approximate size of the key index, and the memory limit that the voters run with.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MemoryStatus {
    /// Size of the key index, in bytes.
    pub index_bytes: i64,

    /// Size at which the index stops puts, in bytes.
    pub index_limit_bytes: i64,

    /// Memory limit, in bytes. Absent if the spec sets none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_bytes: Option<i64>,
}
