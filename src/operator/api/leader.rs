//! `spec.leader` and its status.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Placement of the Raft leader.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LeaderSettings {
    /// Zones in which the leader should run, best first, as in the node label `topology.kubernetes.io/zone`. The
    /// operator transfers the leadership only after the cluster has been ready for a minute. Changing it does not
    /// restart Pods.
    #[schemars(length(min = 1, max = 9), inner(length(min = 1, max = 63)))]
    pub preferred_zones: Vec<String>,
}

/// The last transfer of the leadership to a preferred zone.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LeaderMove {
    /// When the operator requested it.
    pub time: Time,

    /// Seconds until the next transfer is allowed. It doubles while the leadership keeps leaving the zone.
    pub delay_seconds: i32,
}
