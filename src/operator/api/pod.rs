//! `spec.pod`: settings for the member Pods.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, Container, EnvVar, LocalObjectReference, PodSecurityContext, ResourceRequirements,
    SecurityContext, Toleration, TopologySpreadConstraint, Volume, VolumeMount,
};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Settings for the member Pods.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PodSettings {
    /// CPU and memory requests and limits of each member. Write half a CPU as `500m` or `"0.5"`, because
    /// unquoted fractions are rejected. A lower memory limit waits until the key index fits it.
    /// Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<ResourceRequirements>,

    /// Labels that a node must have to run a member. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub node_selector: BTreeMap<String, String>,

    /// Node taints that the Pods tolerate. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,

    /// Scheduling affinity of the Pods. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,

    /// How to spread the Pods. Defaults to a best-effort spread across nodes and zones. Changing it triggers
    /// a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,

    /// PriorityClass of the Pods. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,

    /// Extra Pod labels. The operator's labels take precedence. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,

    /// Extra Pod annotations. The operator's annotations take precedence. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,

    /// ServiceAccount of the Pods. Its token is never mounted. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,

    /// Secrets for pulling the image. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub image_pull_secrets: Vec<LocalObjectReference>,

    /// Extra environment variables for the server. Variables for flags that the operator sets, such as
    /// `ETCD_SNAPSHOT_COUNT`, are rejected. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("!self.exists(variable, variable.name == 'ETCD_FORCE_NEW_CLUSTER')")
        .message(Message::Expression("'spec.pod.env sets ETCD_FORCE_NEW_CLUSTER: each member would start its own cluster; remove it and use spec.recovery after quorum loss'".into()))
        .reason(Reason::FieldValueInvalid))]
    pub env: Vec<EnvVar>,

    /// Extra server arguments, appended after the operator's. Flags for a member's identity, addresses or
    /// data location, such as `--data-dir`, are rejected. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 1024)))]
    #[x_kube(validation = Rule::new("!self.exists(argument, argument.matches('^--?force-new-cluster(=|$)'))")
        .message(Message::Expression("'spec.pod.extraArgs contains --force-new-cluster: each member would start its own cluster; remove it and use spec.recovery after quorum loss'".into()))
        .reason(Reason::FieldValueInvalid))]
    pub extra_args: Vec<String>,

    /// Security context of all Pods of the cluster. If unset, the user, group and `fsGroup` are 65532. If
    /// set, the operator adds no IDs, so `{}` lets OpenShift assign them. `runAsNonRoot` defaults to true and
    /// `seccompProfile` to `RuntimeDefault`. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodSecurityContext>,

    /// Security context of the containers that do not have their own. Omitted fields keep their defaults: no
    /// privilege escalation, no capabilities and a read-only root file system. Changing it triggers a rolling
    /// update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container_security_context: Option<SecurityContext>,

    /// Containers that run to completion before the sidecars and the server start. Changing it triggers a
    /// rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub init_containers: Vec<Container>,

    /// Containers that run beside the server, as Kubernetes sidecar containers: they start before it and stop
    /// after it. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub sidecars: Vec<Container>,

    /// Extra volumes. The names `data` (the member's PVC) and `kvorum-*` are reserved. Changing it triggers a
    /// rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub volumes: Vec<Volume>,

    /// Extra mounts in the server's container, outside `/var/lib/kvorum` and `/etc/kvorum`. Changing it
    /// triggers a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub volume_mounts: Vec<VolumeMount>,
}

impl PodSettings {
    /// Whether nothing was set.
    pub fn is_default(&self) -> bool {
        *self == PodSettings::default()
    }
}
