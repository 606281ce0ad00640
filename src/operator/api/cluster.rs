//! `KvorumCluster`: the desired state.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bootstrap::Bootstrap;
use super::compaction::{RETENTION_PATTERN, minimum_rule, revision_rule, tenants_rule};
use super::network::{HeadlessServiceSettings, NetworkPolicySettings, ServiceSettings};
use super::pod::PodSettings;
use super::status::KvorumClusterStatus;

/// Maximum cluster size. More members slow down writes and add little fault tolerance.
pub const REPLICAS_MAX: i32 = 9;

/// Maximum length of a cluster name. Names derived from it must fit in a 63-character DNS label.
pub const NAME_CHARACTERS_MAX: usize = 40;

// CEL messages use format() for numbers. The API server cannot bound the length of string(),
// so it would reject the CRD as too costly.

/// Desired state of the cluster. A rolling update restarts members one at a time, the leader last.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "kvorum.dev",
    version = "v1alpha1",
    kind = "KvorumCluster",
    namespaced,
    shortname = "kvc",
    category = "kvorum",
    doc = "An etcd-compatible key-value cluster managed by the Kvorum operator.",
    derive = "PartialEq",
    status = "KvorumClusterStatus",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status", description = "Whether the cluster is healthy and matches its spec"),
    printcolumn(name = "Members", type_ = "string", json_path = ".status.readyMembers", description = "Healthy, in-sync voters out of the desired number"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader", description = "Current Raft leader"),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version", description = "etcd API version that all members report"),
    printcolumn(name = "Kvorum", type_ = "string", json_path = ".status.kvorumVersion", description = "Oldest Kvorum release among the members"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Summary of the cluster state"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason", description = "Reason of the Ready condition"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Doing", type_ = "string", json_path = ".status.operation.step", description = "The step in progress", priority = 1),
    printcolumn(name = "Cluster-ID", type_ = "string", json_path = ".status.clusterId", description = "Cluster ID in hexadecimal", priority = 1),
    validation = Rule::new("!has(self.spec.featureLevel) || self.spec.featureLevel > 0 || !(has(self.spec.bootstrap.restore) || has(self.spec.bootstrap.migrate))")
        .message("spec.featureLevel is 0: a restore or migration needs level 1; remove the field")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.spec.featureLevel) || self.spec.featureLevel > 1 || !has(self.spec.bootstrap.migrate) || !(has(self.spec.bootstrap.migrate.forward) && self.spec.bootstrap.migrate.forward || has(self.spec.bootstrap.migrate.fence) && self.spec.bootstrap.migrate.fence || has(self.spec.bootstrap.migrate.standby) && self.spec.bootstrap.migrate.standby)")
        .message("spec.featureLevel is below 2: spec.bootstrap.migrate.forward, fence and standby need level 2; remove the field")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.spec.auth) || !has(self.spec.auth.users) || has(self.spec.tls) && self.spec.tls.requireClientCertificate || self.spec.auth.users.all(user, !has(user.authentication) || user.authentication == 'Password')")
        .message(Message::Expression("'spec.auth.users lists the Certificate user %s: set spec.tls, with requireClientCertificate true'.format([self.spec.auth.users.filter(user, has(user.authentication) && user.authentication != 'Password')[0].name])".into()))
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.spec.tenants) || has(self.spec.auth)")
        .message("spec.tenants needs spec.auth, because a tenant is a role: set auth: {}, or remove spec.tenants")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("!has(self.spec.storage.medium) || self.spec.recovery.policy == 'AcceptLoss'")
        .message("spec.storage.medium needs spec.recovery.policy AcceptLoss, because the data ends with the Pods: set that policy, or remove spec.storage.medium")
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new(tenants_rule())
        .message(Message::Expression("'spec.autoCompaction.retention is %s: spec.tenants needs compaction to free history; set a retention, such as 5m in mode Periodic'.format([self.spec.autoCompaction.retention])".into()))
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("self.metadata.name.size() <= 40")
        .message(Message::Expression("'metadata.name is %s, %d characters: must be at most 40 because Pod and Service names derive from it'.format([self.metadata.name, self.metadata.name.size()])".into()))
        .reason(Reason::FieldValueInvalid),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message(Message::Expression("'metadata.name is ' + self.metadata.name + ': must be a DNS label (lowercase letters, digits and dashes, starting with a letter)'".into()))
        .reason(Reason::FieldValueInvalid),
)]
#[serde(rename_all = "camelCase")]
pub struct KvorumClusterSpec {
    /// Number of voting members. Prefer an odd number: four members tolerate no more failures than three.
    /// Defaults to 3. Changing it adds or removes members one at a time, without a rolling update.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 1, max = 9))]
    pub replicas: i32,

    /// Container image of the members. Defaults to the operator's server image at the time the cluster was
    /// created (`status.image`), so upgrading the operator does not restart members. Changing it triggers a
    /// rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Highest feature level the cluster may enable: 0 is Kvorum 0.1, 1 is 0.2, 2 is 0.3, 3 is 0.4, 4 is 0.5, and 5 is 0.8.
    /// If unset, the level rises as soon as all members support it. Set it to the current level before an
    /// upgrade to keep rollback possible. A raised level cannot be lowered. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 5))]
    pub feature_level: Option<i32>,

    /// Raft heartbeat interval and election timeout. Tune them to the latency between members.
    #[serde(default)]
    pub timing: Timing,

    /// Zones in which the leader should run. By default, any member may lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<crate::LeaderSettings>,

    /// Number of applied entries after which a member saves a checkpoint and truncates its Raft log. Lower
    /// values shorten startup but write more to disk. Defaults to 10000. Changing it triggers a rolling
    /// update.
    #[serde(default = "default_snapshot_count")]
    #[schemars(range(min = 1, max = 100_000_000))]
    pub snapshot_count: i64,

    /// Automatic compaction of key history. Disabled by default.
    #[serde(default)]
    pub auto_compaction: AutoCompaction,

    /// Periodic comparison of the members' data hashes. A member that differs from the majority is
    /// quarantined and replaced like any failed member.
    #[serde(default)]
    pub corruption_check: CorruptionCheck,

    /// Storage of the members. By default, each has one PVC.
    #[serde(default)]
    pub storage: Storage,

    /// Automatic replacement of failed members. The new member gets a new name and PVC. The old PVC is
    /// quarantined (see `storage.retention.quarantineHours`).
    #[serde(default)]
    pub replacement: Replacement,

    /// Disaster recovery after permanent quorum loss. The operator rebuilds the cluster from one surviving
    /// member. It waits for unreachable members that could still restore quorum.
    #[serde(default)]
    pub recovery: Recovery,

    /// Who may add, remove, promote and update members. `Managed` (default) allows only the operator, which
    /// is required for a `Lossless` recovery verdict. `Open` allows any client, as etcd does; the operator
    /// leaves members it did not create alone. Changing it triggers a rolling update.
    #[serde(default)]
    pub membership: MembershipMode,

    /// Authentication, users and roles. `auth: {}` enables it with a generated root password in the Secret
    /// `NAME-root`. Disabled by default. To turn it off, remove it and list it in `disable`, which deletes the
    /// users and roles that it declared. Turning it on or off triggers a rolling update, unless the cluster has
    /// TLS or was restored or migrated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<crate::AuthSpec>,

    /// Space quotas for roles, so that one full tenant does not stop the others. Needs `auth` and `autoCompaction`.
    /// Disabled by default. Changing it does not restart Pods, and removing it deletes no keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenants: Option<crate::TenantsSpec>,

    /// Makes each member record writes and administrative calls on its standard output, as JSON and without
    /// values or secrets. Defaults to false. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub audit_log: bool,

    /// How the initial members discover each other, and where the initial data comes from. Set one discovery
    /// method; defaults to `static`. The method is immutable, and not used once `status.clusterId` is set.
    #[serde(default)]
    #[x_kube(validation = Rule::new("has(self.discovery) == has(oldSelf.discovery) && has(self.srv) == has(oldSelf.srv) && (!has(self.discovery) || self.discovery == oldSelf.discovery) && (!has(self.srv) || self.srv == oldSelf.srv)")
        .message(Message::Expression("'spec.bootstrap is %s: the field is immutable; revert it to %s'.format([self, oldSelf].map(way, has(way.srv) ? (has(way.srv.domain) ? 'srv.domain ' + way.srv.domain : 'srv.own') : has(way.discovery) ? (has(way.discovery.url) ? 'discovery.url ' + way.discovery.url : has(way.discovery.etcd) ? 'discovery.etcd ' + way.discovery.etcd.token + ' at ' + way.discovery.etcd.endpoints.join(',') : 'discovery.service') : 'static'))".into()))
        .reason(Reason::FieldValueForbidden))]
    pub bootstrap: Bootstrap,

    /// TLS for peers and clients. `tls: {}` uses mutual TLS with certificates from the operator's own CAs. A new
    /// cluster gets that by default (see `status.defaultTls`). To turn it off, remove it and list it in `disable`.
    /// Turning it on or off triggers a rolling update, in which each member restarts twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<crate::TlsSpec>,

    /// Protections to turn off: `tls`, `auth` and `networkPolicy`. Omitting one of these sections never turns it
    /// off. A listed section must not be set. `disable: [tls]` also creates a new cluster without TLS. Changing it
    /// triggers a rolling update only if turning the section off does.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 3))]
    pub disable: Vec<crate::Protection>,

    /// Secrets with endpoints, certificates and passwords under the key names that a client expects. The
    /// operator keeps them current. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub connection_secrets: Vec<crate::ConnectionSecret>,

    /// Settings for the member Pods. Without Kubernetes, only `env` and `extraArgs` apply. Changing anything
    /// but labels and annotations triggers a rolling update.
    #[serde(default, skip_serializing_if = "PodSettings::is_default")]
    pub pod: PodSettings,

    /// Settings for the client Service, `NAME-client`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceSettings>,

    /// Settings for the headless Service, `NAME-members`, which gives each member its DNS name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headless_service: Option<HeadlessServiceSettings>,

    /// Creates a NetworkPolicy that admits only members to the peer port. The other ports also admit the
    /// operator, its backup and restore Pods, and the listed sources. Disabled by default. To turn it off, remove it
    /// and list it in `disable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_policy: Option<NetworkPolicySettings>,

    /// Stops the operator from making changes. Members keep serving. Defaults to false. Changing it does not
    /// restart Pods.
    #[serde(default)]
    pub paused: bool,

    /// Stops all members, the leader last, and keeps their PVCs. Set it back to false to start them again.
    /// Defaults to false.
    /// This is a full shutdown, not a rolling update.
    #[serde(default)]
    pub hibernate: bool,

    /// Makes the API server reject deletion of this cluster and of its PVCs. Requires the admission policies from the
    /// operator chart. Disabled by default. Once it is true, only an explicit false lifts it. Changing it does not
    /// restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,
}

/// Raft timing, passed as `--heartbeat-interval` and `--election-timeout`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.electionTimeoutMs >= 5 * self.heartbeatIntervalMs")
    .message(Message::Expression("'spec.timing.electionTimeoutMs is %d: must be at least five times spec.timing.heartbeatIntervalMs, which is %d, so %d or more'.format([self.electionTimeoutMs, self.heartbeatIntervalMs, 5 * self.heartbeatIntervalMs])".into()))
    .reason(Reason::FieldValueInvalid)
    .field_path(".electionTimeoutMs"))]
pub struct Timing {
    /// `Fixed` (default) uses `heartbeatIntervalMs` and `electionTimeoutMs`. `Auto` starts with them, then
    /// adjusts them if they are too short for the measured round-trip time or twice as long as needed.
    /// Adjustments happen at most once a day, require all members to be healthy, and never go below 100 and
    /// 1000 ms. They appear in `status.timing` and override the spec until you return to `Fixed`. A rolling
    /// update follows only if the effective values change.
    #[serde(default)]
    pub mode: TimingMode,

    /// Interval between leader heartbeats, in milliseconds. Use about the longest round-trip time between
    /// members. Defaults to 100. Changing it triggers a rolling update.
    #[serde(default = "default_heartbeat_interval_ms")]
    #[schemars(range(min = 1, max = 10_000))]
    pub heartbeat_interval_ms: i32,

    /// Time without a heartbeat before a follower starts an election, in milliseconds. Use about ten times
    /// the round-trip time, and at least five heartbeat intervals. Defaults to 1000. Changing it triggers a
    /// rolling update.
    #[serde(default = "default_election_timeout_ms")]
    #[schemars(range(min = 5, max = 50_000))]
    pub election_timeout_ms: i32,
}

/// Source of the Raft timing values.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimingMode {
    /// Use the values in the spec.
    #[default]
    Fixed,
    /// Derive the values from measured round-trip times.
    Auto,
}

/// Automatic compaction of key history.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new(revision_rule())
    .message(Message::Expression("'spec.autoCompaction.retention is %s: with mode Revision it must be a number of revisions, such as 10000'.format([self.retention])".into()))
    .reason(Reason::FieldValueInvalid)
    .field_path(".retention"))]
#[x_kube(validation = Rule::new(minimum_rule())
    .message(Message::Expression("'spec.autoCompaction.minRetention is %s: must have the unit of spec.autoCompaction.retention and be at most that, which is %s'.format([self.minRetention, self.retention])".into()))
    .reason(Reason::FieldValueInvalid)
    .field_path(".minRetention"))]
pub struct AutoCompaction {
    /// `Periodic` (default) retains history for a duration. `Revision` retains a number of revisions.
    /// Changing it triggers a rolling update.
    #[serde(default)]
    pub mode: AutoCompactionMode,

    /// History to retain. For `Periodic`, a duration such as `30m`, `8h` or `7d`, or a number of hours. For
    /// `Revision`, a number of revisions. Defaults to `0`, which keeps all history until `minRetention` applies.
    /// Changing it triggers a rolling update.
    #[serde(default = "default_retention", deserialize_with = "crate::compaction::read")]
    #[schemars(length(min = 1, max = 32), regex(pattern = RETENTION_PATTERN))]
    pub retention: String,

    /// Members compact early when history fills 75% of the quota, the disk or the memory, and keep at least this
    /// much. It has the format of `retention`, and must not exceed it. `0` disables early compaction. If unset,
    /// members of Kvorum 0.8 keep five minutes, in both modes. Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 32), regex(pattern = RETENTION_PATTERN))]
    #[serde(deserialize_with = "crate::compaction::read_optional")]
    pub min_retention: Option<String>,
}

/// Unit of `spec.autoCompaction.retention`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AutoCompactionMode {
    #[default]
    Periodic,
    Revision,
}

/// Periodic comparison of the members' data hashes at one revision.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CorruptionCheck {
    /// Interval between checks, in seconds. Each check reads all data on every member. 0 disables it.
    /// Defaults to 14400 (4 hours). Changing it triggers a rolling update.
    #[serde(default = "default_corruption_check_seconds")]
    #[schemars(range(min = 0, max = 604_800))]
    pub interval_seconds: i32,
}

/// Storage of the members.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Keeps each member's data in its Pod instead of a PVC: `EmptyDir` on the node's disk, or `Memory`. Needs
    /// `recovery.policy: AcceptLoss`, and is ignored while the cluster has a PVC. Unset by default. Changing or
    /// removing it replaces the members one at a time, as does every rolling update while it is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub medium: Option<StorageMedium>,

    /// Size of each PVC, as a quantity such as `8Gi`. Defaults to `5Gi`. Must be at least `64Mi` and at least
    /// `status.provisionedSize`, unless `allowShrink` is set.
    /// An increase expands existing PVCs if the StorageClass allows it, and otherwise
    /// applies only to new members. Expanding a volume smaller than 4.5Gi triggers a rolling update, which
    /// raises the space quota.
    #[serde(default = "default_storage_size")]
    #[schemars(
        length(min = 1, max = 20),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(k|M|G|T|P|E|Ki|Mi|Gi|Ti|Pi|Ei)?$")
    )]
    pub size: String,

    /// StorageClass of the PVCs. Defaults to the Kubernetes default class. Setting another class replaces the
    /// members one at a time, instead of a rolling update. Unsetting it affects only new members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,

    /// Space quota for keys and their history, as a quantity from `1Mi` to half of `size`. The
    /// `QuotaPressure` condition warns at 80%, and the cluster rejects puts at 100%. Defaults to a value
    /// derived from `size`: 2Gi for 5Gi. A lower quota waits until the data takes less than 70% of it.
    /// Changing it triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 20),
        regex(pattern = r"^[0-9]+(\.[0-9]+)?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi)?$")
    )]
    pub quota: Option<String>,

    /// Doubles the PVCs and the space quota when the data reaches 70% of the quota, up to `maxSize`, and disarms
    /// the NOSPACE alarm once there is space. Disabled by default. Each growth triggers a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<crate::AutoGrow>,

    /// Allows a `size` below that of the PVCs. The operator then replaces the members one at a time, if the data takes
    /// less than 70% of the new quota. It cannot be combined with `autoGrow`. Defaults to false. Changing it does not
    /// restart Pods.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_shrink: bool,

    /// Extra labels of the members' PVCs. The operator's labels take precedence. Changing it does not restart
    /// Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub labels: BTreeMap<String, String>,

    /// Extra annotations of the members' PVCs. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub annotations: BTreeMap<String, String>,

    /// Retention of PVCs that are no longer in use.
    #[serde(default)]
    pub retention: Retention,
}

/// Where a member without a PVC keeps its data.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum StorageMedium {
    EmptyDir,
    Memory,
}

/// Retention of PVCs that are no longer in use.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// What happens to the PVCs when you delete the cluster. `Retain` (default) keeps them, and a new cluster
    /// with the same name adopts them. `Delete` deletes them. Changing it does not restart Pods.
    #[serde(default)]
    pub on_delete: RetentionPolicy,

    /// What happens to a member's PVC on scale-in. `Retain` (default) keeps it but never reuses it. `Delete`
    /// deletes it. Changing it does not restart Pods.
    #[serde(default)]
    pub on_scale_in: RetentionPolicy,

    /// Hours to keep the PVC of a replaced or migrated member (see `status.quarantined`). None is deleted
    /// while a member is unhealthy. Defaults to 168 (7 days). Changing it does not restart Pods.
    #[serde(default = "default_quarantine_hours")]
    #[schemars(range(min = 1, max = 8_760))]
    pub quarantine_hours: i32,

    /// Maximum number of quarantined PVCs. The oldest is deleted first. Defaults to 8. Changing it does not
    /// restart Pods.
    #[serde(default = "default_quarantine_max")]
    #[schemars(range(min = 1, max = 32))]
    pub quarantine_max: i32,
}

/// Whether to keep or delete a PVC.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetentionPolicy {
    #[default]
    Retain,
    Delete,
}

/// Automatic replacement of failed members.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Replacement {
    /// Whether to replace failed members automatically. Defaults to true. Changing it does not restart Pods.
    #[serde(default = "default_replacement_enabled")]
    pub enabled: bool,

    /// Seconds without contact with the leader before a member counts as failed. A member gets at least 20 s per
    /// GB of data, so that it can start. A member with a missing or corrupt volume fails immediately. Defaults to
    /// 300. Changing it does not restart Pods.
    #[serde(default = "default_unhealthy_after_seconds")]
    #[schemars(range(min = 10, max = 86_400))]
    pub unhealthy_after_seconds: i32,

    /// Maximum number of replacements in any hour, to contain a recurring fault. Learners are counted
    /// separately. Defaults to 3. Changing it does not restart Pods.
    #[serde(default = "default_max_per_hour")]
    #[schemars(range(min = 1, max = 16))]
    pub max_per_hour: i32,

    /// What to do when a member with a node-local volume is drained. `Wait` (default) waits for the node,
    /// unless the member is a learner. `Migrate` replaces the member on another node. Cordoning alone moves
    /// no member. Changing it does not restart Pods.
    #[serde(default)]
    pub on_drain: OnDrain,

    /// Whether to move a member if the loss of one node or zone would cost the quorum, and a suitable node is
    /// free (see the `PlacementSafe` condition). The new member joins before the old one is removed. If unset, it
    /// is on once all members run Kvorum 0.8, unless `enabled` is false or `pod.topologySpreadConstraints` is set.
    /// Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<bool>,
}

/// What to do when a member's node is drained.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnDrain {
    #[default]
    Wait,
    Migrate,
}

/// Disaster recovery after permanent quorum loss.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.source) || !has(self.treatAsLost) || !(self.source in self.treatAsLost)")
    .message(Message::Expression("'spec.recovery.source is ' + self.source + ': must not also be listed in spec.recovery.treatAsLost'".into()))
    .reason(Reason::FieldValueInvalid)
    .field_path(".source"))]
pub struct Recovery {
    /// `Automatic` (default) recovers without approval if no acknowledged write can be lost, and otherwise
    /// behaves like `Confirm`. `Confirm` waits until you set the annotation `kvorum.dev/confirm-recovery` to
    /// `status.recovery.plan.id`. `Manual` only reports the plan. `AcceptLoss` never asks: it continues from the newer
    /// of a survivor and the cluster's backups, or empty if there is neither. Changing it does not restart Pods.
    #[serde(default)]
    pub policy: RecoveryPolicy,

    /// Seconds without quorum before the operator evaluates recovery. Defaults to 10. Changing it does not
    /// restart Pods.
    #[serde(default = "default_detection_window_seconds")]
    #[schemars(range(min = 1, max = 86_400))]
    pub detection_window_seconds: i32,

    /// Names of unreachable members that you know will not return. Recovery stops them if possible and keeps
    /// their PVCs. Empty by default. Changing it does not trigger a rolling update.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 9), inner(length(min = 1, max = 63)))]
    pub treat_as_lost: Vec<String>,

    /// Member to rebuild the cluster from. Its log must contain every entry that the other survivors know is
    /// committed. Defaults to the survivor with the longest log. Changing it does not restart Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub source: Option<String>,

    /// Maximum number of automatic recoveries in any hour. Further recoveries need approval, as with
    /// `Confirm`. `AcceptLoss` has no limit. Defaults to 1. Changing it does not restart Pods.
    #[serde(default = "default_max_automatic_per_hour")]
    #[schemars(range(min = 0, max = 16))]
    pub max_automatic_per_hour: i32,

    /// Replaces all data with a backup, and keeps the name, Services, certificates and declared credentials.
    /// Nothing happens until you set `confirm`. This is a full shutdown, not a rolling update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<crate::InPlaceRestore>,
}

/// Who may change the membership.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MembershipMode {
    #[default]
    Managed,
    Open,
}

/// Whether a recovery needs approval.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RecoveryPolicy {
    #[default]
    Automatic,
    Confirm,
    Manual,
    AcceptLoss,
}

fn default_replicas() -> i32 {
    3
}
fn default_snapshot_count() -> i64 {
    10_000
}
fn default_heartbeat_interval_ms() -> i32 {
    100
}
fn default_election_timeout_ms() -> i32 {
    1_000
}
fn default_retention() -> String {
    "0".to_owned()
}
fn default_replacement_enabled() -> bool {
    true
}
fn default_unhealthy_after_seconds() -> i32 {
    300
}
fn default_max_per_hour() -> i32 {
    3
}
fn default_detection_window_seconds() -> i32 {
    10
}
fn default_max_automatic_per_hour() -> i32 {
    1
}
fn default_quarantine_hours() -> i32 {
    168
}
fn default_quarantine_max() -> i32 {
    8
}
fn default_corruption_check_seconds() -> i32 {
    14_400
}
fn default_storage_size() -> String {
    "5Gi".to_owned()
}

// By hand, from the functions that the schema's defaults come from: a derived Default would put
// zeros and empty strings into the defaults of the parents.
impl Default for KvorumClusterSpec {
    fn default() -> Self {
        Self {
            replicas: default_replicas(),
            image: None,
            feature_level: None,
            timing: Timing::default(),
            leader: None,
            snapshot_count: default_snapshot_count(),
            auto_compaction: AutoCompaction::default(),
            corruption_check: CorruptionCheck::default(),
            storage: Storage::default(),
            replacement: Replacement::default(),
            recovery: Recovery::default(),
            membership: MembershipMode::default(),
            bootstrap: Bootstrap::default(),
            pod: PodSettings::default(),
            service: None,
            headless_service: None,
            network_policy: None,
            auth: None,
            tenants: None,
            audit_log: false,
            tls: None,
            disable: Vec::new(),
            connection_secrets: Vec::new(),
            paused: false,
            hibernate: false,
            deletion_protection: None,
        }
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            mode: TimingMode::default(),
            heartbeat_interval_ms: default_heartbeat_interval_ms(),
            election_timeout_ms: default_election_timeout_ms(),
        }
    }
}

impl Default for AutoCompaction {
    fn default() -> Self {
        Self { mode: AutoCompactionMode::default(), retention: default_retention(), min_retention: None }
    }
}

impl Default for CorruptionCheck {
    fn default() -> Self {
        Self { interval_seconds: default_corruption_check_seconds() }
    }
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            medium: None,
            size: default_storage_size(),
            class_name: None,
            quota: None,
            auto_grow: None,
            allow_shrink: false,
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            retention: Retention::default(),
        }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self {
            on_delete: RetentionPolicy::default(),
            on_scale_in: RetentionPolicy::default(),
            quarantine_hours: default_quarantine_hours(),
            quarantine_max: default_quarantine_max(),
        }
    }
}

impl Default for Replacement {
    fn default() -> Self {
        Self {
            enabled: default_replacement_enabled(),
            unhealthy_after_seconds: default_unhealthy_after_seconds(),
            max_per_hour: default_max_per_hour(),
            on_drain: OnDrain::default(),
            rebalance: None,
        }
    }
}

impl Default for Recovery {
    fn default() -> Self {
        Self {
            policy: RecoveryPolicy::default(),
            detection_window_seconds: default_detection_window_seconds(),
            treat_as_lost: Vec::new(),
            source: None,
            max_automatic_per_hour: default_max_automatic_per_hour(),
            restore: None,
        }
    }
}
