//! `KvorumBackupSchedule`: periodic backups and continuous archiving.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{
    BackupFailure, BackupRetention, BackupRisk, KvorumBackupSpec, default_backoff_limit,
    default_timeout_seconds,
};
use crate::drill::{DrillSettings, DrillStatus};
use crate::history::UnrelatedHistories;
use crate::store::{BackupStore, HelperPodSettings};

/// When and where to back up a cluster. Backups of one schedule never overlap.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "kvorum.dev",
    version = "v1alpha1",
    kind = "KvorumBackupSchedule",
    namespaced,
    shortname = "kvbs",
    category = "kvorum",
    doc = "Periodic backups and continuous archiving of a KvorumCluster. Deleting this resource does not delete stored backups.",
    derive = "PartialEq",
    status = "KvorumBackupScheduleStatus",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterName"),
    printcolumn(name = "Schedule", type_ = "string", json_path = ".spec.schedule"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Archiving", type_ = "string", json_path = ".status.conditions[?(@.type=='Archiving')].status"),
    printcolumn(name = "Last-Success", type_ = "date", json_path = ".status.lastSuccessfulTime"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Verified", type_ = "string", json_path = ".status.conditions[?(@.type=='RestoreVerified')].status", priority = 1),
    printcolumn(name = "Next", type_ = "string", json_path = ".status.nextScheduleTime", priority = 1),
    printcolumn(name = "Recoverable-From", type_ = "string", json_path = ".status.recoverableWindow.firstTime", priority = 1),
    validation = Rule::new("self.metadata.name.size() <= 63")
        .message("metadata.name must be at most 63 characters because it is used as a label value"),
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.store.encryption) || self.store.encryption.type != 'Age' || has(self.store.encryption.recipients)")
    .message("spec.store.encryption.type is Age: list at least one public key in spec.store.encryption.recipients"),
    validation = Rule::new("!has(self.drill) || !has(self.store.encryption) || self.store.encryption.type != 'Age' || has(self.store.encryption.identitySecret)")
    .message("spec.drill needs the private key: set spec.store.encryption.identitySecret, or remove spec.drill"))]
pub struct KvorumBackupScheduleSpec {
    /// Name of the KvorumCluster in the same namespace. Immutable.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("spec.clusterName is immutable; create another KvorumBackupSchedule"))]
    pub cluster_name: String,

    /// Cron expression with five fields, such as `30 2 * * *`, or `@hourly`, `@daily`, `@midnight`, `@weekly`,
    /// `@monthly`, `@yearly` or `@annually`.
    #[schemars(length(min = 1, max = 256))]
    #[x_kube(validation = Rule::new("self.matches('^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|([-0-9*,/]+ +){2}([-0-9A-Za-z*,/?#]+ +){2}[-0-9A-Za-z*,/?#]+)$')")
        .message(Message::Expression("'spec.schedule is ' + self + ': must have five fields (minute, hour, day, month, weekday) or be @hourly, @daily, @midnight, @weekly, @monthly, @yearly or @annually'".into())))]
    pub schedule: String,

    /// IANA time zone of `schedule`, such as `Europe/Berlin`. Defaults to `UTC`.
    #[serde(default = "default_time_zone")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: String,

    /// Stops new backups and drills from starting. Those in progress and archiving continue. Defaults to false.
    #[serde(default)]
    pub suspend: bool,

    /// Takes a backup at once if the schedule is new, if `store` changes, or if you change the settings of a
    /// backup that failed. Defaults to true.
    #[serde(default = "default_immediate")]
    pub immediate: bool,

    /// Skips a backup that cannot start within this many seconds of its scheduled time. By default, the most
    /// recent missed backup starts as soon as possible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10))]
    pub starting_deadline_seconds: Option<i32>,

    /// Where to store the backups and the archive. After a change, the old store is left as it is.
    pub store: BackupStore,

    /// Format of new backups. `Auto`, the default, stores packed backups from feature level 5. `Etcd` stores etcd snapshots,
    /// which cost more CPU and memory, but which `zstd -d` unpacks without `kvorumctl`. A change restarts the archiver.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<crate::BackupFormat>,

    /// Deletes older backups and archived changes from the store after each verified backup. By default
    /// nothing is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<BackupRetention>,

    /// IDs of unrelated histories that you expect in the store, from `status.unrelatedHistories`. Any other one
    /// keeps a new cluster from starting empty, and makes the condition `HistoriesKnown` false. A restore passes over them. Quote each ID.
    /// This field deletes nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(max = 16), regex(pattern = r"^[0-9a-f]{16}$")))]
    pub acknowledged_histories: Vec<String>,

    /// Archives every change, for point-in-time recovery. Set it to `{}` to enable it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveSettings>,

    /// Restores the latest point periodically into a throwaway member, and compares its keys with the cluster's.
    /// Set it to `{}` to enable it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<DrillSettings>,

    /// Makes the API server reject deletion of this schedule. Defaults to the cluster's
    /// `spec.deletionProtection`, once the schedule has stored a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion_protection: Option<bool>,

    /// Protections to turn off: `encryption`. Omitting `store.encryption` never turns it off.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1))]
    pub disable: Vec<crate::ScheduleProtection>,

    /// Number of succeeded KvorumBackup resources to keep. It does not affect stored backups. Defaults to 10.
    #[serde(default = "default_successful_history_limit")]
    #[schemars(range(min = 1, max = 1000))]
    pub successful_history_limit: i32,

    /// Number of failed KvorumBackup resources to keep. Defaults to 3.
    #[serde(default = "default_failed_history_limit")]
    #[schemars(range(min = 1, max = 1000))]
    pub failed_history_limit: i32,

    /// Number of retries of each backup and drill. Defaults to 3.
    #[serde(default = "default_backoff_limit")]
    #[schemars(range(min = 0, max = 20))]
    pub backoff_limit: i32,

    /// Time limit of each backup in seconds, including waits and retries. Defaults to 3600.
    #[serde(default = "default_timeout_seconds")]
    #[schemars(range(min = 10, max = 86_400))]
    pub timeout_seconds: i32,

    /// Settings for the backup, archiver and drill Pods. A change restarts the archiver.
    #[serde(default, skip_serializing_if = "HelperPodSettings::is_default")]
    pub pod: HelperPodSettings,
}

impl KvorumBackupScheduleSpec {
    /// Returns the spec of a manual backup with this schedule's settings. Retention does not apply to it.
    pub fn backup_spec(&self) -> KvorumBackupSpec {
        let allows_plaintext = self.disable.contains(&crate::ScheduleProtection::Encryption);
        KvorumBackupSpec {
            cluster_name: self.cluster_name.clone(),
            store: self.store.clone(),
            format: self.format,
            schedule_name: None,
            retention: None,
            accept: Vec::from_iter(allows_plaintext.then_some(BackupRisk::Plaintext)),
            backoff_limit: self.backoff_limit,
            timeout_seconds: self.timeout_seconds,
            pod: self.pod.clone(),
        }
    }
}

/// Settings for continuous archiving.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveSettings {
    /// Longest time that a change waits before it is uploaded, in seconds. Lower values lose fewer writes in
    /// a disaster, but create more objects. Defaults to 5.
    #[serde(default = "default_flush_interval_seconds")]
    #[schemars(range(min = 1, max = 3600))]
    pub flush_interval_seconds: i32,
}

/// Most recently observed state of the schedule. Only the operator writes it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct KvorumBackupScheduleStatus {
    /// Generation of the spec that this status describes; -1 before the first reconcile.
    #[serde(default)]
    pub observed_generation: i64,

    /// When a backup was last started or skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_schedule_time: Option<Time>,

    /// When the next backup is due. Absent while the schedule is suspended or invalid, or the cluster is
    /// hibernated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_schedule_time: Option<Time>,

    /// When a backup last succeeded. Suspect and adopted backups do not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_successful_time: Option<Time>,

    /// Name of the KvorumBackup that last succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_successful_backup: Option<String>,

    /// The most recent failure. The next successful backup clears it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<BackupFailure>,

    /// How many times the last due backup has been created again after it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retries: Option<i32>,

    /// When the failed backup is created again, unless the next one is due first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_time: Option<Time>,

    /// Name of the KvorumBackup in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub active_backup: Option<String>,

    /// Newest unbroken range for point-in-time recovery, as last reported by the archiver. Its end is updated
    /// at most every 30 seconds, and only after writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recoverable_window: Option<RecoverableWindow>,

    /// The archiver that last responded to the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archiver: Option<ArchiverStatus>,

    /// Histories in the store that the cluster does not continue, as last reported by a backup or the
    /// archiver. Absent until one of them has checked the store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrelated_histories: Option<UnrelatedHistories>,

    /// The restore drills. Absent without `spec.drill`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drill: Option<DrillStatus>,

    /// The last drill that decrypted a backup with the key of a current recipient. It stays if you remove `spec.drill`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_decryption: Option<Decryption>,

    /// The Pods that read the store for `kubectl kvorum history`, `diff` and `undo`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readers: Vec<ReaderStatus>,

    /// `Ready` is true while backups are scheduled and none is failing or suspect, or while the schedule is
    /// suspended. `Archiving` is true while changes reach the store, and is absent without `spec.archive`.
    /// `HistoriesKnown` is false while the store has an unrelated history that is not in
    /// `spec.acknowledgedHistories`. `RestoreVerified` is true while the last drill has passed and the next is
    /// not overdue, and is absent without `spec.drill`. `DecryptionVerified` is true once a drill has decrypted a
    /// backup, and is absent without `Age` encryption.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}

/// A drill that restored an encrypted backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Decryption {
    /// When the drill passed.
    pub time: Time,

    /// Name of the backup in the store.
    pub backup_id: String,

    /// The recipients whose private key the drill had.
    pub recipients: Vec<String>,
}

/// One request of the plugin to read the store. It holds no key or value.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ReaderStatus {
    /// The request, which is the annotation `reader.kvorum.dev/ID`.
    pub id: String,

    /// Name of the Pod. The operator deletes it when the plugin disconnects.
    pub pod_name: String,

    /// When the operator first saw the request.
    pub start_time: Time,

    /// Whether the plugin can connect.
    #[serde(default)]
    pub running: bool,

    /// Why the Pod has not started yet, if that is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_on: Option<String>,

    /// Why the request has failed. It is not retried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<BackupFailure>,
}

/// An archiver Pod that has responded to the operator.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ArchiverStatus {
    /// Name of the Pod.
    pub pod_name: String,

    /// When it stopped responding. After 15 seconds, the operator replaces it on another node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Time>,
}

/// An inclusive range of restore targets.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct RecoverableWindow {
    /// Oldest revision that you can restore to.
    pub first_revision: i64,

    /// Earliest time that you can restore to.
    pub first_time: Time,

    /// Newest revision that you can restore to.
    pub last_revision: i64,

    /// Latest time that you can restore to.
    pub last_time: Time,

    /// ID of the history that is archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,

    /// The ten newest periods in which you can restore to a revision but not to a time, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<ArchiveGap>,
}

/// A period in which no archiver was following the cluster. The times on both ends can be restored.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveGap {
    /// Last time before the gap, rounded down.
    pub start_time: Time,

    /// First time after the gap, rounded up.
    pub end_time: Time,

    /// Revision of the cluster at the start.
    pub start_revision: i64,

    /// Last revision that may have been written in the gap.
    pub end_revision: i64,
}

fn default_time_zone() -> String {
    "UTC".to_owned()
}

fn default_immediate() -> bool {
    true
}

fn default_successful_history_limit() -> i32 {
    10
}

fn default_failed_history_limit() -> i32 {
    3
}

fn default_flush_interval_seconds() -> i32 {
    5
}
