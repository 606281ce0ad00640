//! `status.facts` of a `KvorumCluster`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What earlier reconciles have found, and a later one cannot always observe again.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Facts {
    /// The members have a quorum, and wait for no restore or migration.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub serving: bool,

    /// The UID of the resource under which members were bootstrapped or had a quorum. An export has another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub established_uid: Option<String>,

    /// Since when the operator has had nothing to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_since: Option<Time>,

    /// All members have stopped for `spec.hibernate`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hibernated: bool,

    /// A rolling update is halted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub update_halted: bool,

    /// The Pod of a member cannot start.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub start_failing: bool,

    /// Since when an initial member has refused to bootstrap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_since: Option<Time>,

    /// Members hold different data, and no majority agrees.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub data_disputed: bool,

    /// All members require TLS, and no change of that is in progress.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_enforced: bool,

    /// The cluster may have tenants that the operator has set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tenants_managed: bool,

    /// The data has tenants that the spec has never declared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tenants_inherited: bool,

    /// The members that run Kvorum 0.4 or older.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    pub old_members: Vec<String>,
}
