//! `spec.recovery.restore`: replaces the data of an existing cluster with a backup.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::restore::RISK_PATTERN;
use super::store::NAME_PATTERN;
use super::{BackupStore, LogPosition, RecordedMembership, SourceReference};

/// A request to restore in place. Exactly one of `backup`, `schedule`, `store` and `directory` is set.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("[has(self.backup), has(self.schedule), has(self.store), has(self.directory)].filter(set, set).size() == 1")
    .message("spec.recovery.restore must set exactly one of backup, schedule, store and directory"),
    validation = Rule::new("[has(self.backup), has(self.backupId), has(self.toRevision), has(self.toTime)].filter(set, set).size() <= 1")
    .message(Message::Expression("'spec.recovery.restore sets' + (has(self.backup) ? ' backup' : '') + (has(self.backupId) ? ' backupId' : '') + (has(self.toRevision) ? ' toRevision' : '') + (has(self.toTime) ? ' toTime' : '') + ': each selects the state to restore; keep one'".into())),
    validation = Rule::new("!has(self.history) || !(has(self.backup) || has(self.backupId))")
    .message(Message::Expression("'spec.recovery.restore.history is ' + self.history + ': backup and backupId already select the data; remove it'".into())))]
pub struct InPlaceRestore {
    /// KvorumBackup to restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<SourceReference>,

    /// KvorumBackupSchedule whose data to restore. Restores its latest recoverable state by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<SourceReference>,

    /// Bucket or PVC to restore from. Restores the latest recoverable state by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<BackupStore>,

    /// Absolute path of a backup store on this machine. Only for `kvorum-operator local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self.startsWith('/')")
        .message(Message::Expression("'spec.recovery.restore.directory is ' + self + ': must be an absolute path'".into())))]
    pub directory: Option<String>,

    /// Secret whose key `identity` holds the private key of an encrypted backup, as `age-keygen` writes it. Defaults to
    /// the `encryption.identitySecret` of the source's store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub identity_secret: Option<String>,

    /// ID of the history to restore, as `kvorumctl backup list` shows it. Required if several unrelated
    /// histories contain the target. Quote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9a-f]{16}$')")
        .message(Message::Expression("'spec.recovery.restore.history is ' + self + ': must be 16 lowercase hexadecimal digits, as kvorumctl backup list shows them'".into())))]
    pub history: Option<String>,

    /// Whether this cluster replaces the one that was backed up, or is a copy of it. Defaults to `Replacement` if a
    /// cluster with this namespace and name in this Kubernetes cluster wrote the backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<crate::RestoreRole>,

    /// Risks that must not stop the restore. `OldAccess` uses the base backup's users and roles in place of the
    /// newest. `LostAccessChanges` goes on although their last changes are in no backup. `OpenAccess` leaves
    /// authentication disabled. `LostLimits` goes on without tenant limits. `WithheldObjects` skips objects that the store
    /// denies or keeps in an archive tier. `spec.auth` implies `OpenAccess`, because the operator applies it again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 32), regex(pattern = RISK_PATTERN)))]
    pub accept: Vec<String>,

    /// ID of the full backup to restore, as `kvorumctl backup list` shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new("!self.startsWith('-')")
        .message(Message::Expression("'spec.recovery.restore.backupId is ' + self + ': must not start with a dash'".into())))]
    pub backup_id: Option<String>,

    /// Last revision to restore. It must be inside the store's recoverable window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 9_007_199_254_740_991_i64))]
    pub to_revision: Option<i64>,

    /// Point in time to restore, in RFC 3339 format, such as `2026-03-01T09:30:00Z`. It must be inside the
    /// store's recoverable window, and outside its gaps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("format" = "date-time"))]
    pub to_time: Option<String>,

    /// Renumbers revisions of more than 14 digits, which some clients round. Fencing
    /// tokens fall, and every client must restart. It counts only if it is set before you confirm. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lower_revisions: bool,

    /// Starts the restore. Copy `status.inPlaceRestore.confirmation` here. Each value works once, so it is safe
    /// to leave in Git. Removing it before the new members serve cancels the restore, but an older value does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub confirm: Option<String>,
}

impl InPlaceRestore {
    /// Returns whether it has no source. Only the operator requests that, for an empty start.
    pub fn is_empty(&self) -> bool {
        self.backup.is_none() && self.schedule.is_none() && self.store.is_none() && self.directory.is_none()
    }

    /// Returns whether both requests name the same source and the same point in it.
    pub fn selects_same_data(&self, other: &Self) -> bool {
        let selection = |request: &Self| Self {
            identity_secret: None,
            role: None,
            accept: Vec::new(),
            lower_revisions: false,
            confirm: None,
            ..request.clone()
        };
        selection(self) == selection(other)
    }
}

/// The state of `spec.recovery.restore`.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct InPlaceRestoreStatus {
    /// Single-use value for `spec.recovery.restore.confirm`. It changes if you change the source or the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub confirmation: Option<String>,

    /// The restore in progress. `status.restore` shows the transfer of its data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<CurrentRestore>,

    /// The most recent restore that has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<LastRestore>,

    /// Ordinal of the first member of the last successful restore. Earlier PVCs hold replaced data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_ordinal: Option<i32>,

    /// The point that the last successful restore has loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<crate::HistoryPoint>,
}

/// A restore in place that has been confirmed.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CurrentRestore {
    /// The confirmation that started it. Empty if the cause is `Loss`.
    #[schemars(length(max = 64))]
    pub confirmation: String,

    /// `User` for `spec.recovery.restore`, and `Loss` for `spec.recovery.policy: AcceptLoss`.
    #[serde(default)]
    pub cause: RestoreCause,

    /// `Verifying` reads the backup while the old members still serve. `Stopping` stops them. `Restoring` loads
    /// new members. `Reverting` deletes the new members after a cancellation.
    pub phase: InPlacePhase,

    /// When it was confirmed.
    pub start_time: Time,

    /// Last revision of the verified data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified_revision: Option<i64>,

    /// History of the verified data. The new members load it even if another history has reached the store since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub verified_history: Option<String>,

    /// Size of the verified data, as it counts against the space quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified_bytes: Option<i64>,

    /// The confirmed `spec.recovery.restore`. It applies while the spec has an older request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "any_object")]
    pub request: Option<InPlaceRestore>,

    /// When the old members start again if the new ones have not bootstrapped. Absent if the old ones had no quorum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revert_time: Option<Time>,

    /// Why the operator returns to the old members by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub failure: Option<String>,

    /// The cluster that a cancellation returns to. Set once its members have stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced: Option<ReplacedCluster>,
}

/// The spec has validated the value, so its schema and rules are not repeated.
fn any_object(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// Who has requested a restore in place.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreCause {
    #[default]
    User,
    Loss,
}

/// Stage of a restore in place.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum InPlacePhase {
    Verifying,
    Stopping,
    Restoring,
    Reverting,
}

/// The status fields of a cluster that a restore in place has stopped.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ReplacedCluster {
    /// Its members have lower ordinals than this one.
    pub next_ordinal: i32,

    /// Its `status.clusterId`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub cluster_id: Option<String>,

    /// Its `status.epoch`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub epoch: Option<String>,

    /// Its `status.recovery.membership`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<RecordedMembership>,

    /// Its `status.recovery.lastPosition`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_position: Option<LogPosition>,
}

/// A restore in place that has ended.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct LastRestore {
    /// The confirmation that started it.
    #[schemars(length(max = 64))]
    pub confirmation: String,

    /// After `Refused` or `Canceled`, the cluster has its old data.
    pub result: InPlaceResult,

    /// The restored revision and time, or the cause of the refusal.
    #[schemars(length(max = 1024))]
    pub message: String,

    /// When it ended.
    pub completion_time: Time,
}

/// Outcome of a restore in place.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum InPlaceResult {
    Succeeded,
    Refused,
    Canceled,
}

/// How a recovery plan compares with the newest backup or archived revision.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BackupComparison {
    /// Which of the two loses less. `Unknown` if the survivor does not report its revision, or if the backups
    /// cannot be listed.
    pub newer: NewerSource,

    /// Revision that the plan would recover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub survivor_revision: Option<i64>,

    /// Newest revision in a backup or archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_revision: Option<i64>,

    /// The difference, and what to do.
    #[schemars(length(max = 1024))]
    pub message: String,
}

/// The source with the later revision. The survivor wins a tie.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewerSource {
    Survivor,
    Backup,
    #[serde(other)]
    Unknown,
}
