//! `KvorumCluster`: what the operator answers. Nothing in it moves with the load of clients:
//! positions, sizes and lags are metrics, so that a busy cluster writes no status.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

/// What the cluster is, as the operator last saw it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KvorumClusterStatus {
    /// The generation of the spec that this status speaks of; -1 before the operator first looked.
    #[serde(default)]
    pub observed_generation: i64,

    /// One word for where the cluster stands, for people; programs read the conditions. One of
    /// Pending, Forming, Running, Changing, Degraded, Unavailable, Refused, Halted, Paused, Hibernated, Deleting.
    #[serde(default, deserialize_with = "known_one", skip_serializing_if = "Option::is_none")]
    pub phase: Option<Phase>,

    /// Identity of the cluster in hex. Once it is set the cluster is formed, for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub cluster_id: Option<String>,

    /// Which life of the cluster this is: its recoveries so far, and the plan of the last one. Absent
    /// for a cluster that was never recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub epoch: Option<String>,

    /// How far the first members are on their way to a cluster; absent once it is formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding: Option<Founding>,

    /// The members, in the order of their ordinals.
    #[serde(default, deserialize_with = "known", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub members: Vec<MemberStatus>,

    /// The name of the member that leads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub leader: Option<String>,

    /// The version that the members run; empty while they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub version: Option<String>,

    /// The oldest release of Kvorum that all members have run together. No roll goes back behind it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub kvorum_version: Option<String>,

    /// The image of the members while `spec.image` names none: the one that the operator had when the cluster was formed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub image: Option<String>,

    /// Voting members that the cluster has now; what `kubectl scale` and autoscalers read.
    #[serde(default)]
    pub replicas: i32,

    /// Voting members in health and in step, of those wanted, such as `2/3`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub ready_members: Option<String>,

    /// The label selector of the members' Pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,

    /// The ordinal that the next new member gets; names are never used again.
    #[serde(default)]
    pub next_ordinal: i32,

    /// What is asked for in the spec and is not yet everywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub pending_changes: Vec<PendingChange>,

    /// What the operator is about now; absent when there is nothing to do.
    #[serde(default, deserialize_with = "known_one", skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,

    /// The last operations, the newest first; the one in progress has no end yet.
    #[serde(default, deserialize_with = "known", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 10))]
    pub history: Vec<OperationRecord>,

    /// In timing mode Auto, what the operator has set; absent while the spec's own values hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timing: Option<TimingStatus>,

    /// The members that failed and were replaced last, the newest at the end. Their disks are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub replaced: Vec<Replaced>,

    /// What a recovery is decided on, the one in progress, and those that were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,

    /// Disks of members that were replaced, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub quarantined: Vec<Quarantined>,

    /// Ready, Available, Progressing, Degraded, MembershipDrift, QuorumLost, Recovery and DataLost.
    #[serde(default, deserialize_with = "known", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 24))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// Those that this release knows. One that a later release has written is left out: the others, and all other clusters in
/// the same list, have to be read all the same.
fn known<'de, D: Deserializer<'de>, T: DeserializeOwned>(told: D) -> Result<Vec<T>, D::Error> {
    let all = Vec::<serde_json::Value>::deserialize(told)?;
    Ok(all.into_iter().filter_map(|one| serde_json::from_value(one).ok()).collect())
}

fn known_one<'de, D: Deserializer<'de>, T: DeserializeOwned>(told: D) -> Result<Option<T>, D::Error> {
    let one = serde_json::Value::deserialize(told)?;
    Ok(serde_json::from_value(one).ok())
}

/// Heartbeat and election as the operator set them by the round trips between the members.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct TimingStatus {
    /// Milliseconds.
    pub heartbeat_interval_ms: i32,

    /// Milliseconds.
    pub election_timeout_ms: i32,

    /// When they were decided on; they stay for a day at least.
    pub decided_at: Time,
}

/// The formation of a cluster, written down before anything is done by it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Founding {
    /// How often it was begun. With a discovery service of the operator's own, a disk that is lost on the
    /// way begins it again with a new token.
    #[serde(default)]
    pub attempt: i32,

    /// The discovery token in use, or the domain of the DNS records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1280))]
    pub by: Option<String>,

    /// The disks that were given leave to found the cluster. A disk that is wiped afterwards is another
    /// one, and founds nothing by itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub leave: Vec<Leave>,
}

/// Leave to found the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Leave {
    /// The member whose disk it is.
    #[schemars(length(min = 1, max = 253))]
    pub member: String,

    /// The disk, by the name that the member shows.
    #[schemars(length(max = 64))]
    pub disk: String,
}

/// One word for where a cluster stands.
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
}

/// One member of the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// The member's name; its Pod and its disk are named alike.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// The member's identity in hex, once it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub id: Option<String>,

    /// `Voter`, `Learner`, or `Unlisted` for one that is not in the list of members (yet, or any
    /// more).
    pub role: MemberRole,

    /// Whether it leads.
    #[serde(default)]
    pub leader: bool,

    /// `Healthy`: it serves, having heard from a majority. `Unhealthy`: it does not, and says so
    /// or is known to be down. `Unknown`: it does not answer.
    pub health: MemberHealth,

    /// `InStep`, `CatchingUp`, `Starting`, `Stopping`, or `Stopped`.
    pub state: MemberState,

    /// The version it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub version: Option<String>,

    /// The node it runs on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub node: Option<String>,

    /// Since when a leader has had no contact with it; absent while it has, while nobody leads, and while the
    /// member could not come: it waits for a node, or ends again and again with settings that nobody serves with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Time>,

    /// Since when it has not been seen to serve; absent while it does, and while the cluster hibernates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unhealthy_since: Option<Time>,

    /// Its disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub claim: Option<String>,
}

/// What a member is in the list of members.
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
    Unknown,
}

/// How far a member is.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    InStep,
    CatchingUp,
    Starting,
    Stopping,
    Stopped,
}

/// What is asked for and has not reached every member.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct PendingChange {
    /// The field, such as `spec.timing.electionTimeoutMs`, or the annotation.
    #[schemars(length(max = 253))]
    pub field: String,

    /// What it should be, as JSON.
    #[schemars(length(max = 1024))]
    pub wanted: String,

    /// The members that do not have it yet.
    #[serde(default)]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    pub members: Vec<String>,

    /// Why it does not reach them, where it will not without help; absent while it is on its way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub because: Option<String>,
}

/// A member that failed and was replaced.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Replaced {
    /// Its name, which its disk bears as well.
    #[schemars(length(max = 253))]
    pub member: String,

    /// Why, in words.
    #[schemars(length(max = 1024))]
    pub because: String,

    /// When it was taken off the list of members.
    pub at: Time,

    /// It had no vote yet. `spec.replacement.maxPerHour` counts such members apart from the others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub learner: bool,
}

/// What a recovery is decided on, the one in progress, and those that were.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// The members as the cluster listed them last while a majority served.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<RecordedMembership>,

    /// Since when the servers of all members are known to refuse changes of the membership by anybody
    /// but the operator; absent while somebody else may change it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_since: Option<Time>,

    /// Since when no majority serves; absent while one does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,

    /// The plan, from the time it can be made until the cluster serves again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<RecoveryPlan>,

    /// Where the source of the last recovery stood. No later recovery goes back behind it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_position: Option<LogPosition>,

    /// The last recoveries, the newest at the end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub history: Vec<Recovered>,
}

/// The members as the cluster listed them.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RecordedMembership {
    /// The entry of the log with which they last changed.
    pub index: i64,

    /// Those that vote.
    #[schemars(length(max = 64))]
    pub voters: Vec<RecordedMember>,

    /// Those that do not vote yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub learners: Vec<RecordedMember>,

    /// The operator has begun a change of it and not yet seen it end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changing: bool,

    /// Before this was listed the servers had begun to refuse changes by anybody but the operator, and
    /// nothing has ended that since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub managed: bool,

    /// The ordinal that the next new member was to get: who knows of later ones is newer than this.
    #[serde(default)]
    pub next_ordinal: i32,

    /// Members run without syncing what they write, or may do so.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsynced: bool,
}

/// A member by its name and its identity in hex.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
pub struct RecordedMember {
    /// Empty for one that never started and that the operator did not make.
    #[schemars(length(max = 253))]
    pub name: String,

    #[schemars(length(max = 16))]
    pub id: String,

    /// What its disk is on: a copy put in its place is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub volume: Option<String>,
}

/// An entry of the log.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
pub struct LogPosition {
    pub term: i64,
    pub index: i64,
}

/// How the cluster is to begin anew. Nothing is done before it stands here.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryPlan {
    /// Its name: what the annotation `kvorum.dev/confirm-recovery` has to say. Another plan has
    /// another name.
    #[schemars(length(max = 40))]
    pub id: String,

    /// The life of the cluster that begins with it.
    #[schemars(length(max = 64))]
    pub epoch: String,

    /// The member that the cluster begins anew with.
    #[schemars(length(max = 253))]
    pub source: String,

    /// `Lossless`: nothing that was acknowledged can be missing. `LossPossible`: something may.
    pub verdict: RecoveryVerdict,

    /// Why something may be missing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 1024)))]
    pub why: Vec<String>,

    /// The members whose disks are left, with what these hold.
    #[schemars(length(max = 64))]
    pub survivors: Vec<RecoverySurvivor>,

    /// The voters whose disks are lost or not known of.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    pub absent: Vec<String>,

    /// What the cluster will not have, although a disk that is left has it. The disks are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 1024)))]
    pub given_up: Vec<String>,

    /// Leave to begin anew, for the source's disk as it is, once.
    #[schemars(length(max = 253))]
    pub token: String,

    /// Absent while it may still be called off: since then it is carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun: Option<Time>,
}

/// Whether something that was acknowledged can be missing after a recovery.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryVerdict {
    Lossless,
    /// Also what a later release calls by another word.
    #[serde(other)]
    LossPossible,
}

/// A disk that is left, and what it holds.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoverySurvivor {
    #[schemars(length(max = 253))]
    pub member: String,

    /// The last entry of its log.
    pub last: LogPosition,

    /// The last entry that it knows to be committed.
    pub committed: LogPosition,

    /// `ok`, or what is wrong with it.
    #[schemars(length(max = 1024))]
    pub checksum: String,
}

/// A recovery that was begun.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Recovered {
    #[schemars(length(max = 40))]
    pub plan: String,

    #[schemars(length(max = 253))]
    pub source: String,

    pub verdict: RecoveryVerdict,

    /// Nobody was asked.
    #[serde(default)]
    pub automatic: bool,

    /// When the cluster began anew.
    pub at: Time,

    /// When it was whole again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub whole_at: Option<Time>,
}

/// The disk of a member that was replaced.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Quarantined {
    /// The disk, named as its member was.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,

    /// What it holds, in words.
    #[schemars(length(max = 1024))]
    pub holds: String,

    /// Since when its member counts as failed.
    pub since: Time,

    /// When it goes; earlier when there are more than `storage.retention.quarantineMax`.
    pub until: Time,
}

/// What the operator is about.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// `Form`, `ScaleOut`, `ScaleIn`, `Roll`, `Restore` (of a member that was gone), `Maintain`,
    /// `Replace` (of a member that has failed or is to move), `Recover` (of the cluster, a majority of
    /// its disks being lost), `Hibernate`, `Wake`, or `Delete`.
    pub kind: OperationKind,

    /// The member that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub member: Option<String>,

    /// The step in progress, in words.
    #[schemars(length(max = 1024))]
    pub step: String,

    /// Why that step, in words.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub reason: String,

    /// What the step waits for, in words; absent when nothing holds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub waiting_on: Option<String>,

    /// When this kind of operation began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
}

/// An operation that was begun, and when it ended.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct OperationRecord {
    pub kind: OperationKind,

    /// The member that it began with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub member: Option<String>,

    /// Why it was begun, in words.
    #[schemars(length(max = 1024))]
    pub reason: String,

    pub began: Time,

    /// When there was nothing left to do of it, or something else began; absent while it goes on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<Time>,

    /// How long it took, in seconds.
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

/// One aspect of the cluster's state, in the shape of `metav1.Condition`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// `Ready` (all is as the spec says), `Available` (a majority serves), `Progressing` (the
    /// operator changes something), `Degraded` (something needs attention), `MembershipDrift` (the
    /// cluster has members that the operator did not make), `QuorumLost` (no majority serves),
    /// `Recovery` (the cluster is brought back after so many disks were lost that no majority can
    /// come together), or `DataLost` (no disk is left).
    #[serde(rename = "type")]
    pub kind: ConditionType,

    /// Whether it holds; `Unknown` when the operator's view is too old to say.
    pub status: ConditionStatus,

    /// Why, in one word of a closed list.
    pub reason: ConditionReason,

    /// Why, in words.
    #[schemars(length(max = 4096))]
    pub message: String,

    /// When `status` last changed.
    pub last_transition_time: Time,

    /// The generation of the spec that this speaks of.
    #[serde(default)]
    pub observed_generation: i64,
}

/// The conditions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionType {
    Ready,
    Available,
    Progressing,
    Degraded,
    MembershipDrift,
    QuorumLost,
    Recovery,
    DataLost,
    /// Members hold different data at one revision.
    DataDiffers,
    /// Clocks of members differ by more than a second.
    ClockSkew,
    /// Heartbeat or election are too short for the round trips between the members.
    TimingMismatch,
    /// `spec.replicas` is an even number.
    EvenSize,
}

/// Whether a condition holds.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    True,
    False,
    Unknown,
}

/// Why a condition is what it is. The list is closed; docs/concepts.md explains each.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConditionReason {
    /// All members serve and are what the spec says.
    AsSpecified,
    /// A majority of the voters serves.
    QuorumHealthy,
    /// Fewer than a majority of the voters serve.
    QuorumLost,
    /// The cluster has not formed yet.
    NotFormed,
    /// The first members start together.
    Forming,
    /// Members are being added.
    ScalingOut,
    /// Members are being removed.
    ScalingIn,
    /// Members are restarted one at a time with new settings.
    Rolling,
    /// The first member with new settings does not come back, and no other is restarted.
    Halted,
    /// A member came back with an older release than the cluster has run.
    DowngradeRefused,
    /// A member came back with a release that is too far ahead of the others'.
    VersionSkew,
    /// A member that was gone is being started again on its disk.
    RestoringMember,
    /// A member that has failed, or is to move, gives way to a new one.
    Replacing,
    /// Objects around the members are brought up to date.
    Maintaining,
    /// A step waits until it is safe.
    WaitingForSafety,
    /// Nothing is in progress.
    Settled,
    /// A member does not serve.
    MemberUnhealthy,
    /// A disk of the cluster is missing.
    DiskMissing,
    /// The space quota is used up, and all members refuse writes.
    NoSpace,
    /// The cluster has members that the operator did not make.
    MembershipDrift,
    /// The spec cannot be carried out as it stands.
    InvalidSpec,
    /// Disks of an earlier cluster are there and do not make up all of it.
    ForeignDisks,
    /// The discovery service does not know the token.
    DiscoveryTokenUnknown,
    /// Others have used the discovery token up.
    DiscoveryTokenUsed,
    /// The discovery token is for another number of members.
    DiscoverySizeWrong,
    /// The discovery service was away for too long.
    DiscoveryAway,
    /// The DNS records do not list the members.
    RecordsIncomplete,
    /// Two of the first members have one name.
    DuplicateName,
    /// A disk was lost while the cluster formed, and nothing tells whether it held data.
    FoundingDiskLost,
    /// The first members cannot come to a cluster for another reason.
    FoundingRefused,
    /// Too few disks are left of a cluster that was formed.
    DataLost,
    /// The operator leaves the cluster alone because the spec says so.
    Paused,
    /// The members are being stopped because the spec says so.
    Hibernating,
    /// No member runs because the spec says so.
    Hibernated,
    /// The members start again on their disks after they were stopped because the spec said so.
    Waking,
    /// The resource is being deleted.
    Deleting,
    /// The operator could not look for a while, or no member answers it.
    StaleView,
    /// No majority serves, and it is not long since.
    Suspected,
    /// Members that may have good disks are started again.
    Reviving,
    /// Nobody knows what became of members that could make up a majority with those that are left.
    AwaitingUnknown,
    /// The members that are left are made to hold still, so that their positions can be compared.
    Holding,
    /// A plan stands in the status and waits for a person.
    AwaitingConfirmation,
    /// A plan stands in the status, and the spec leaves it to people.
    ManualOnly,
    /// There is no plan that would be right.
    RecoveryRefused,
    /// Old members have to be known not to take part any more.
    Fencing,
    /// One member begins the cluster anew.
    Rebuilding,
    /// The cluster serves again, and new members join it.
    Regrowing,
    /// A member's data cannot be read as they were written, or are not what a majority holds.
    MemberCorrupt,
    /// Members hold different data, and no majority tells who is right.
    NoMajority,
    /// No two members' clocks are known to show different times.
    ClocksAgree,
    /// Clocks of members show different times.
    ClocksDiffer,
    /// Heartbeat and election are not known to be too short for the network.
    TimingFits,
    /// The heartbeat interval is shorter than a round trip.
    HeartbeatTooShort,
    /// The election timeout is shorter than ten round trips.
    ElectionTooShort,
    /// With one member less as many failures would be survived.
    EvenSize,
}
