//! `status.recovery` of a `KvorumCluster`.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Disaster recovery state and history.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// Last membership observed while the cluster had quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<RecordedMembership>,

    /// Time since which all members accept membership changes only from the operator. Absent otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_since: Option<Time>,

    /// When quorum was lost. Absent while the cluster has quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,

    /// Current recovery plan. Removed when the cluster serves again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<RecoveryPlan>,

    /// The backups that `AcceptLoss` has read during this quorum loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub sources: Option<Vec<crate::CheckedSource>>,

    /// Log position of the last recovery's source. Later recoveries never start from an earlier position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_position: Option<LogPosition>,

    /// Recent recoveries, newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub history: Vec<Recovered>,
}

/// Membership as reported by the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct RecordedMembership {
    /// Log index of the last membership change.
    pub index: i64,

    /// Voting members.
    #[schemars(length(max = 64))]
    pub voters: Vec<RecordedMember>,

    /// Non-voting members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub learners: Vec<RecordedMember>,

    /// Whether the operator started a membership change that it has not seen complete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changing: bool,

    /// Whether only the operator could have changed the membership since this record was taken.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub managed: bool,

    /// Next member ordinal at the time of this record. Used to detect a stale record.
    #[serde(default)]
    pub next_ordinal: i32,

    /// Whether members may be running without fsync.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unsynced: bool,
}

/// A member in the recorded membership.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
pub struct RecordedMember {
    /// Name of the member. Empty if it never started and the operator did not create it.
    #[schemars(length(max = 253))]
    pub name: String,

    /// Member ID in hexadecimal.
    #[schemars(length(max = 16))]
    pub id: String,

    /// Identity of the backing volume. Used to detect a volume that was replaced by a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub volume: Option<String>,
}

/// Position of a Raft log entry.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
pub struct LogPosition {
    /// Raft term.
    pub term: i64,
    /// Raft log index.
    pub index: i64,
}

/// A plan to rebuild the cluster, recorded before the operator acts on it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryPlan {
    /// Plan ID. Set the annotation `kvorum.dev/confirm-recovery` to it to approve this exact plan.
    #[schemars(length(max = 40))]
    pub id: String,

    /// Epoch that this recovery starts.
    #[schemars(length(max = 64))]
    pub epoch: String,

    /// Member to rebuild the cluster from.
    #[schemars(length(max = 253))]
    pub source: String,

    /// Revision of that member, if it reports one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,

    /// `Lossless`: all acknowledged writes survive. `LossPossible`: some may be lost.
    pub verdict: RecoveryVerdict,

    /// Reasons why writes may be lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 1024)))]
    pub why: Vec<String>,

    /// Members with surviving volumes, and their log positions.
    #[schemars(length(max = 64))]
    pub survivors: Vec<RecoverySurvivor>,

    /// Voters whose volumes are lost or unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 253)))]
    pub absent: Vec<String>,

    /// Data on surviving volumes that the recovery discards. The PVCs are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 1024)))]
    pub given_up: Vec<String>,

    /// Comparison of the source with the cluster's backups. Absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<crate::BackupComparison>,

    /// Single-use recovery token, valid only for the current state of the source's data directory.
    #[schemars(length(max = 253))]
    pub token: String,

    /// When execution started. Until then, the plan can still be canceled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun: Option<Time>,
}

/// Whether a recovery can lose acknowledged writes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryVerdict {
    Lossless,
    /// Unknown verdicts from later releases are also read as this.
    #[serde(other)]
    LossPossible,
}

/// A surviving volume and its log position.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoverySurvivor {
    /// Name of the member.
    #[schemars(length(max = 253))]
    pub member: String,

    /// Last entry in the member's log.
    pub last: LogPosition,

    /// Last entry that the member knows is committed.
    pub committed: LogPosition,

    /// Result of the integrity check: `ok`, or a description of the corruption.
    #[schemars(length(max = 1024))]
    pub checksum: String,
}

/// A started or completed recovery.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Recovered {
    /// ID of the plan.
    #[schemars(length(max = 40))]
    pub plan: String,

    /// Member that the cluster was rebuilt from.
    #[schemars(length(max = 253))]
    pub source: String,

    /// Whether acknowledged writes may have been lost.
    pub verdict: RecoveryVerdict,

    /// Whether the recovery ran without manual approval.
    #[serde(default)]
    pub automatic: bool,

    /// When the cluster was rebuilt.
    pub at: Time,

    /// When the cluster was fully recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub whole_at: Option<Time>,
}
