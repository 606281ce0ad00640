//! `KvorumCluster`: the observed state. Values that change with client load (log positions, exact sizes,
//! lag) are metrics instead, so a busy cluster causes no status writes.
//!
//! A status from a later operator must parse after a rollback. Unknown enum values fall back to a
//! conservative one, or their entry is skipped until the next reconcile rewrites it.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

use super::Condition;

/// Most recently observed state of the cluster. Only the operator writes it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KvorumClusterStatus {
    /// Generation of the spec that this status describes; -1 before the first reconcile.
    #[serde(default)]
    pub observed_generation: i64,

    /// Summary of the cluster state, for display. Use the conditions in automation.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,

    /// Users and roles that the operator manages, and their Secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<crate::AuthStatus>,

    /// Secret with the service credentials of the operator and of backups. Set if the cluster has `tls` or
    /// `auth`, or was restored or migrated. Delete the Secret to rotate them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub credentials_secret: Option<String>,

    /// Cluster ID in hexadecimal. Set when bootstrap completes. A restore in place changes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub cluster_id: Option<String>,

    /// Recovery epoch: the number of recoveries and the ID of the last plan. Absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub epoch: Option<String>,

    /// Bootstrap progress. Absent once bootstrap completes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding: Option<Founding>,

    /// State of `spec.recovery.restore`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub in_place_restore: Option<crate::InPlaceRestoreStatus>,

    /// Value of the annotation `kvorum.dev/restart`, once every member has restarted for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub restarted_for: Option<String>,

    /// Highest revision seen, rounded down to a multiple of 100 million. A restore in place continues above it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision_floor: Option<i64>,

    /// The last loss that `spec.recovery.policy: AcceptLoss` has ended.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub last_loss: Option<crate::AcceptedLoss>,

    /// When `spec.replacement.rebalance` next tries to move a member, after a new Pod found no node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance_retry_time: Option<Time>,

    /// Progress of `spec.bootstrap.restore`, or of the data transfer of a restore in place.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub restore: Option<crate::ImportStatus>,

    /// Progress of `spec.bootstrap.migrate`.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub migration: Option<crate::MigrationStatus>,

    /// Members, sorted by ordinal.
    #[serde(default, deserialize_with = "skip_unknown", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<MemberStatus>,

    /// URLs for clients: that of the client Service, or those of the voters without Kubernetes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 512)))]
    pub endpoints: Vec<String>,

    /// The Secret that has all that an application needs to connect, as Service Binding expects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binding: Option<crate::ServiceBinding>,

    /// The TLS that the cluster uses because its spec has no `tls`. It is chosen when the cluster is created.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub default_tls: Option<crate::DefaultTls>,

    /// The client Secret and the certificates in use. Absent without TLS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<crate::TlsStatus>,

    /// The connection Secrets that the operator has filled. One that is removed from the spec stays listed
    /// until it is deleted or emptied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub connection_secrets: Vec<crate::ConnectionSecretStatus>,

    /// Name of the Raft leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub leader: Option<String>,

    /// etcd API version that the members report. Absent while they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub version: Option<String>,

    /// Oldest Kvorum release among the members. Rollback is limited by `featureLevel`, not by this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub kvorum_version: Option<String>,

    /// Feature level of the cluster. Level 1 needs Kvorum 0.2 or later, 2 needs 0.3, 3 needs 0.4, 4 needs 0.5, and 5
    /// needs 0.8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<i32>,

    /// Image used while `spec.image` is unset: the operator's default when the cluster was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub image: Option<String>,

    /// The last `spec.storage.size` that all bound PVCs reached. You can revert the size down to this value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20))]
    pub provisioned_size: Option<String>,

    /// Data size and space quota of the fullest member. Updated when the size has changed by 1% of the quota;
    /// the metrics have exact values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<StorageStatus>,

    /// Largest key index and lowest memory limit of the voters. Updated when the index has changed by 10%, and absent
    /// below 1 MiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<crate::MemoryStatus>,

    /// State of `spec.storage.autoGrow`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_grow: Option<crate::AutoGrowStatus>,

    /// Current number of voting members, as reported by the scale subresource.
    #[serde(default)]
    pub replicas: i32,

    /// Healthy, in-sync voters out of the desired number, such as `2/3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub ready_members: Option<String>,

    /// Label selector of the member Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,

    /// Ordinal of the next new member. Member names are never reused.
    #[serde(default)]
    pub next_ordinal: i32,

    /// Requested changes that have not reached every member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub pending_changes: Vec<PendingChange>,

    /// Operation in progress. Absent when the operator is idle.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,

    /// True if `status.operation.step` is a wait rather than an action. Absent otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waiting: bool,

    /// What you must do before the operator can continue. Absent if the operator is not waiting for you.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub manual_action: Option<String>,

    /// What you should do next. It also covers problems that do not stop the operator, such as a limit that is nearly
    /// reached. Absent if there is nothing to do.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub next_step: Option<crate::NextStep>,

    /// Use of the tightest of the space quota, the disk and the memory. Absent below 1%.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub capacity: Option<crate::CapacityStatus>,

    /// The last transfer of the leadership for `spec.leader.preferredZones`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_move: Option<crate::LeaderMove>,

    /// A decision that the operator leaves to you. Absent if there is none.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub pending_confirmation: Option<PendingConfirmation>,

    /// The annotation `kvorum.dev/confirm-empty-cluster`, if the cluster has had a quorum since it was set. It counts
    /// again once you have removed it and set it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spent_confirmation: Option<SpentConfirmation>,

    /// Those of `auth`, `tls` and `networkPolicy` that the spec has, or had and that are not turned off yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), inner(length(max = 63)))]
    pub protections: Vec<String>,

    /// Protections that were turned off in the running cluster in the last seven days.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub disabled_protections: Vec<DisabledProtection>,

    /// Tenants that `spec.tenants` has declared. The operator removes only these when the spec omits them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2048), inner(length(max = 256)))]
    pub declared_tenants: Vec<String>,

    /// Recent operations, newest first.
    #[serde(default, deserialize_with = "skip_unknown", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10))]
    pub history: Vec<OperationRecord>,

    /// Raft timing chosen in `Auto` mode. Absent while the values in the spec apply.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<TimingStatus>,

    /// Recently replaced members, newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub replaced: Vec<Replaced>,

    /// Disaster recovery state and history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<crate::RecoveryStatus>,

    /// Retained PVCs of replaced members, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub quarantined: Vec<Quarantined>,

    /// What the operator remembers for its own decisions. Use the conditions in automation.
    #[serde(default, deserialize_with = "none_if_unknown", skip_serializing_if = "Option::is_none")]
    pub facts: Option<crate::Facts>,

    /// Standard Kubernetes conditions.
    #[serde(default, deserialize_with = "skip_unknown", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 24))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// A step that waits for your confirmation.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct PendingConfirmation {
    /// Single-use value for the annotation `kvorum.dev/confirm`.
    #[schemars(length(max = 64))]
    pub token: String,

    /// Machine-readable reason in CamelCase.
    #[schemars(with = "String", length(max = 1024))]
    pub reason: crate::ConditionReason,

    /// What you would confirm, and the alternatives.
    #[schemars(length(max = 1024))]
    pub message: String,
}

/// A confirmation that no longer counts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct SpentConfirmation {
    /// The value of the annotation.
    #[schemars(length(max = 1024))]
    pub value: String,

    /// Whether the annotation has been removed or changed since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
}

/// A protection that was turned off.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct DisabledProtection {
    /// The section of the spec: `auth`, `tls` or `networkPolicy`.
    #[schemars(length(max = 63))]
    pub name: String,

    /// When it was turned off.
    pub time: Time,

    /// Whether a restore has turned it on again, although the spec does not have it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restored: bool,
}

/// Approximate use of the space quota.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct StorageStatus {
    /// Size of the keys and their history, in bytes.
    pub used_bytes: i64,

    /// Space quota, in bytes.
    pub quota_bytes: i64,

    /// Percentage of the quota in use, rounded down.
    pub used_percent: i32,
}

/// Deserializes a list, skipping entries that this release cannot parse.
fn skip_unknown<'de, D: Deserializer<'de>, T: DeserializeOwned>(input: D) -> Result<Vec<T>, D::Error> {
    let entries = Vec::<serde_json::Value>::deserialize(input)?;
    Ok(entries.into_iter().filter_map(|entry| serde_json::from_value(entry).ok()).collect())
}

fn none_if_unknown<'de, D: Deserializer<'de>, T: DeserializeOwned>(input: D) -> Result<Option<T>, D::Error> {
    Ok(serde_json::from_value(serde_json::Value::deserialize(input)?).ok())
}

/// Keeps a member whose state is unknown, because the planner counts the voters in the status.
fn starting_if_unknown<'de, D: Deserializer<'de>>(input: D) -> Result<MemberState, D::Error> {
    Ok(none_if_unknown(input)?.unwrap_or(MemberState::Starting))
}

/// Raft timing that the operator derived from round-trip times.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct TimingStatus {
    /// Heartbeat interval, in milliseconds.
    pub heartbeat_interval_ms: i32,

    /// Election timeout, in milliseconds.
    pub election_timeout_ms: i32,

    /// When the values were chosen. They apply for at least a day.
    pub decided_at: Time,
}

/// Bootstrap progress, recorded before the operator acts on it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Founding {
    /// Bootstrap attempt number. With operator-managed discovery, losing a volume during bootstrap starts a
    /// new attempt with a new token.
    #[serde(default)]
    pub attempt: i32,

    /// Discovery token or DNS domain in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1280))]
    pub by: Option<String>,

    /// Bootstrap grants. A wiped volume gets a new ID, so it cannot bootstrap an empty cluster by accident.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub leave: Vec<Leave>,
}

/// A bootstrap grant for one data directory.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Leave {
    /// Name of the member.
    #[schemars(length(min = 1, max = 253))]
    pub member: String,

    /// ID of the member's data directory.
    #[schemars(length(max = 64))]
    pub disk: String,
}

/// Summary of the cluster state.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Pending,
    Forming,
    Running,
    Changing,
    Degraded,
    Unavailable,
    Refused,
    Halted,
    Paused,
    Hibernated,
    Deleting,
    Restoring,
    Migrating,
}

/// Observed state of one member.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Name of the member, its Pod and its PVC.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// Member ID in hexadecimal, once assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub id: Option<String>,

    /// Raft role. `Unlisted` means the member has not been added yet or was removed.
    pub role: MemberRole,

    /// Whether the member is the leader.
    #[serde(default)]
    pub leader: bool,

    /// `Healthy`: serving and in contact with a quorum. `Unhealthy`: reports that it cannot serve, or is
    /// known to be down. `Unknown`: not responding.
    pub health: MemberHealth,

    /// Lifecycle state. `InStep` means in sync with the leader.
    #[serde(deserialize_with = "starting_if_unknown")]
    pub state: MemberState,

    /// etcd API version that the member reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub version: Option<String>,

    /// Node that runs the Pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub node: Option<String>,

    /// When the leader lost contact with the member. Absent if there is no leader, or if the member is
    /// waiting for a node or crash-looping with settings that no healthy member uses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Time>,

    /// When the member stopped serving. Absent while it is healthy or the cluster is hibernated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unhealthy_since: Option<Time>,

    /// Name of the member's PVC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub claim: Option<String>,

    /// True if the member was added as a voter but has not received its data. It raises the quorum size, but
    /// may be unable to vote. Absent otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub vote_pending: bool,

    /// True while the member's volume is full, and the others continue. The member returns by itself when there is
    /// free space. Absent otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stepped_aside: bool,

    /// Damage that the member has found in its files and is repairing from its peers. Absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub damage: Option<String>,

    /// Number of repairs since the member's last start. Absent if there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repairs: Option<i64>,

    /// Damage that the last of those repairs removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub last_repaired: Option<String>,
}

/// Raft role of a member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemberRole {
    Voter,
    Learner,
    Unlisted,
}

/// Whether a member serves.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberHealth {
    Healthy,
    Unhealthy,
    #[serde(other)]
    Unknown,
}

/// Lifecycle state of a member.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    InStep,
    CatchingUp,
    Starting,
    Stopping,
    Stopped,
}

/// A requested change that has not reached every member.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PendingChange {
    /// Changed field or annotation, such as `spec.timing.electionTimeoutMs`.
    #[schemars(length(max = 253))]
    pub field: String,

    /// Desired value, as JSON.
    #[schemars(length(max = 1024))]
    pub wanted: String,

    /// Members that do not have the change yet.
    #[serde(default)]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    pub members: Vec<String>,

    /// Why the change is blocked. Absent while it is progressing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub because: Option<String>,
}

impl PendingChange {
    /// Returns the message for a change that is blocked.
    #[doc(hidden)]
    pub fn describe_blocked(&self) -> Option<String> {
        Some(format!("cannot apply {}: {}", self.field, self.because.as_ref()?))
    }
}

/// A member that failed and was replaced.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Replaced {
    /// Name of the member and its PVC.
    #[schemars(length(max = 253))]
    pub member: String,

    /// Why the member was replaced.
    #[schemars(length(max = 1024))]
    pub because: String,

    /// When the member was removed.
    pub at: Time,

    /// Whether it was a learner. `spec.replacement.maxPerHour` counts learners separately.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learner: bool,
}

/// The retained PVC of a replaced member.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Quarantined {
    /// Name of the PVC and its former member.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// Description of the contents.
    #[schemars(length(max = 1024))]
    pub holds: String,

    /// When the member was declared failed.
    pub since: Time,

    /// When the PVC will be deleted, unless `spec.storage.retention.quarantineMax` is exceeded first.
    pub until: Time,
}

/// An operation in progress.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// Type of operation. `Form` is bootstrap, `Roll` is a rolling update, `Restore` recreates a member's
    /// Pod, `Maintain` updates owned resources, and `Recover` is disaster recovery.
    pub kind: OperationKind,

    /// Affected member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub member: Option<String>,

    /// Current step.
    #[schemars(length(max = 1024))]
    pub step: String,

    /// Why the step is needed.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub reason: String,

    /// What the step is waiting for. Absent if it is not blocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub waiting_on: Option<String>,

    /// When the operation started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
}

/// A current or past operation.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct OperationRecord {
    /// Type of operation, as in `status.operation.kind`.
    pub kind: OperationKind,

    /// First affected member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub member: Option<String>,

    /// Why the operation started.
    #[schemars(length(max = 1024))]
    pub reason: String,

    /// When the operation started.
    pub began: Time,

    /// When the operation completed or was superseded. Absent while it is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Time>,

    /// Duration, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seconds: Option<i64>,
}

/// The kinds of operation.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationKind {
    Form,
    ScaleOut,
    ScaleIn,
    Roll,
    Restore,
    Replace,
    Recover,
    Maintain,
    Hibernate,
    Wake,
    Delete,
}
