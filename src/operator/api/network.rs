//! Settings for the Services and the NetworkPolicy.

use std::collections::BTreeMap;

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings for the client Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ServiceSettings {
    /// Type of the Service. Defaults to `ClusterIP`. Changing it does not restart Pods.
    #[serde(rename = "type", default)]
    pub kind: ServiceType,

    /// Extra labels of the Service. The operator's labels take precedence. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,

    /// Extra annotations of the Service. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,

    /// Port on each node, for `NodePort` and `LoadBalancer`. Defaults to a free one. Changing it does not
    /// restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub node_port: Option<i32>,

    /// For `NodePort` and `LoadBalancer`. `Local` preserves client addresses. Defaults to `Cluster`. Changing
    /// it does not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,

    /// IP families of the Service and its aliases. Defaults to `SingleStack`. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,

    /// Load balancer implementation. Kubernetes accepts a change only together with `type`. Changing it does
    /// not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub load_balancer_class: Option<String>,

    /// CIDR ranges that may use the load balancer. Defaults to all. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 64)))]
    pub load_balancer_source_ranges: Vec<String>,

    /// Additional `ClusterIP` Services for clients that expect a fixed name. The server certificate covers them.
    /// An existing Service of the same name is left alone and reported. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub aliases: Vec<ServiceAlias>,
}

/// Another name for the client Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ServiceAlias {
    /// Name of the Service, in the cluster's namespace.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,

    /// Port of the Service. Defaults to 2379.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65_535))]
    pub port: Option<i32>,

    /// Makes the Service headless, with a StatefulSet's DNS names: `PREFIX-0.NAME` and so on, one for each
    /// replica. Each resolves to a current voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 61))]
    pub member_prefix: Option<String>,
}

/// How the client Service is exposed.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceType {
    #[default]
    ClusterIP,
    NodePort,
    LoadBalancer,
}

/// Whether a node forwards external traffic to members on other nodes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficPolicy {
    Cluster,
    Local,
}

/// Whether a Service has both an IPv4 and an IPv6 address.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamilyPolicy {
    SingleStack,
    PreferDualStack,
    RequireDualStack,
}

/// Settings for the headless Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HeadlessServiceSettings {
    /// IP families of the Service. Defaults to `SingleStack`. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip_family_policy: Option<IpFamilyPolicy>,

    /// Extra labels of the Service. The operator's labels take precedence. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,

    /// Extra annotations of the Service. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,
}

/// Sources that may connect to the members, besides the members, the operator and its helper Pods.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct NetworkPolicySettings {
    /// Sources that may use the client port and the metrics port. Defaults to none. Changing it does not
    /// restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub clients: Vec<NetworkPolicyPeer>,

    /// Sources that may use only the metrics port, such as Prometheus. Defaults to none. Changing it does not
    /// restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub metrics: Vec<NetworkPolicyPeer>,
}
