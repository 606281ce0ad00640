//! `KvorumBackup`: a request for one backup, and its result.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::history::UnrelatedHistories;
use crate::store::{BackupStore, HelperPodSettings};

/// What to back up, and where to store it.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "kvorum.dev",
    version = "v1alpha1",
    kind = "KvorumBackup",
    namespaced,
    shortname = "kvb",
    category = "kvorum",
    doc = "One verified backup of a KvorumCluster. Deleting this resource does not delete the stored backup.",
    derive = "PartialEq",
    status = "KvorumBackupStatus",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Succeeded')].reason"),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.sizeBytes"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Backup-ID", type_ = "string", json_path = ".status.backupId", priority = 1),
    printcolumn(name = "History", type_ = "string", json_path = ".status.history", priority = 1),
    validation = Rule::new("self.metadata.name.size() <= 200")
        .message("metadata.name must be at most 200 characters because Pod names derive from it"),
    validation = Rule::new("self.spec.store == oldSelf.spec.store")
        .message("spec.store is immutable; create another KvorumBackup")
        .field_path(".spec.store"),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.retention) || has(self.scheduleName)")
    .message("spec.retention requires spec.scheduleName; set retention on a KvorumBackupSchedule instead"),
    validation = Rule::new("!has(self.store.encryption) || self.store.encryption.type != 'Age' || has(self.store.encryption.recipients)")
    .message("spec.store.encryption.type is Age: list at least one public key in spec.store.encryption.recipients"))]
pub struct KvorumBackupSpec {
    /// Name of the KvorumCluster in the same namespace. Immutable.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("spec.clusterName is immutable; create another KvorumBackup"))]
    pub cluster_name: String,

    /// Where to store the backup. Immutable.
    pub store: BackupStore,

    /// Format of the stored backup. `Auto`, the default, stores a packed backup from feature level 5. `Etcd` stores an etcd
    /// snapshot, which costs more CPU and memory, but which `zstd -d` unpacks without `kvorumctl`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<BackupFormat>,

    /// Schedule whose retention may delete the stored backup. Set by the schedule. A backup without it is
    /// never deleted from the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = r"^[a-z0-9][-a-z0-9.]*$"))]
    pub schedule_name: Option<String>,

    /// Retention to apply to the backups of `scheduleName` after this one is verified. Set by the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<BackupRetention>,

    /// Refusals to override. `Plaintext` stores the backup without `Age` encryption although the previous backup has it.
    /// A schedule sets this while its `spec.disable` lists `encryption`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1))]
    pub accept: Vec<BackupRisk>,

    /// Number of retries after a failed attempt. The delay starts at 10 seconds and doubles, up to 320
    /// seconds. Defaults to 3.
    #[serde(default = "default_backoff_limit")]
    #[schemars(range(min = 0, max = 20))]
    pub backoff_limit: i32,

    /// Seconds from `status.startTime` until an unfinished backup fails, including waits and retries.
    /// Defaults to 3600.
    #[serde(default = "default_timeout_seconds")]
    #[schemars(range(min = 10, max = 86_400))]
    pub timeout_seconds: i32,

    /// Settings for the backup Pod. A change replaces a Pod that has not started yet.
    #[serde(default, skip_serializing_if = "HelperPodSettings::is_default")]
    pub pod: HelperPodSettings,
}

impl KvorumBackupSpec {
    /// Returns a spec with defaults for all optional fields.
    pub fn new(cluster_name: impl Into<String>, store: BackupStore) -> Self {
        Self {
            cluster_name: cluster_name.into(),
            store,
            format: None,
            schedule_name: None,
            retention: None,
            accept: Vec::new(),
            backoff_limit: default_backoff_limit(),
            timeout_seconds: default_timeout_seconds(),
            pod: HelperPodSettings::default(),
        }
    }
}

#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupFormat {
    Auto,
    Etcd,
}

/// A reason for which a backup is refused unless its `spec.accept` lists it.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupRisk {
    Plaintext,
}

/// Which stored backups of a history to keep. A backup is kept if either rule keeps it, and the newest is always kept.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.keepLast) || has(self.maxAge)")
    .message("spec.retention is empty: set keepLast or maxAge, or remove it to keep all backups"))]
pub struct BackupRetention {
    /// Number of most recent backups to keep, regardless of `maxAge`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    pub keep_last: Option<i32>,

    /// Period to keep restorable, regardless of `keepLast`, in minutes, hours or days: `90m`, `36h` or `30d`.
    /// `1m` to `24m` could be meant as months, so they delete nothing, and a schedule rejects them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^[1-9][0-9]{0,4}[mhd]$')")
        .message(Message::Expression("'spec.retention.maxAge is ' + self + ': must be 1 to 99999 minutes, hours or days, such as 36h or 30d'".into())))]
    pub max_age: Option<String>,
}

/// Progress and result of the backup. Only the operator writes it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KvorumBackupStatus {
    /// Generation of the spec that this status describes; -1 before the first reconcile.
    #[serde(default)]
    pub observed_generation: i64,

    /// Summary of the progress. `Succeeded` and `Failed` are final.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<BackupPhase>,

    /// Name of the backup in the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_id: Option<String>,

    /// When the snapshot was taken.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_time: Option<Time>,

    /// Revision of the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,

    /// Size of the compressed snapshot, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_bytes: Option<i64>,

    /// ID of the cluster, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,

    /// ID of the history that the backup belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,

    /// Why the data may be wrong, such as a CORRUPT alarm. A suspect backup does not count as the last
    /// successful one, and deletes no older backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspect: Option<String>,

    /// True if the stored backup is encrypted with age. It was then verified by the hash of its ciphertext, and not
    /// decrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,

    /// True if this resource took no snapshot, but verified the stored backup that its annotation
    /// `kvorum.dev/backup-id` names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopted: bool,

    /// Histories in the store that the cluster did not continue at the time of the backup. Absent if the
    /// store was not checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrelated_histories: Option<UnrelatedHistories>,

    /// Snapshot time of the schedule's oldest backup of this history that remained in the store after retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_retained_time: Option<Time>,

    /// When the operator first processed this resource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,

    /// When the backup succeeded or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,

    /// Number of attempts that have failed.
    #[serde(default)]
    pub failed_attempts: i32,

    /// The most recent failed attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<BackupFailure>,

    /// Pod of the latest attempt. If the backup fails, an exited Pod is kept for an hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_name: Option<String>,

    /// `Succeeded` is `Unknown` until the backup finishes, and explains any wait. `Pruned` reports the result
    /// of `spec.retention`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

impl KvorumBackupStatus {
    /// Returns when the backup succeeded, unless it is suspect. An adopted backup is as old as its snapshot.
    #[doc(hidden)]
    pub fn success_time(&self) -> Option<&Time> {
        let time = if self.adopted { &self.snapshot_time } else { &self.completion_time };
        time.as_ref().filter(|_| self.phase == Some(BackupPhase::Succeeded) && self.suspect.is_none())
    }
}

/// Progress of a backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupPhase {
    Pending,
    Running,
    Succeeded,
    Failed,
}

/// A failed attempt.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct BackupFailure {
    /// When the operator observed the failure.
    pub time: Time,

    /// Machine-readable reason in CamelCase.
    pub reason: String,

    /// Human-readable explanation.
    pub message: String,
}

pub(crate) fn default_backoff_limit() -> i32 {
    3
}

pub(crate) fn default_timeout_seconds() -> i32 {
    3600
}
