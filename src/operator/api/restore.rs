//! The sources of a new cluster's data: `spec.bootstrap.restore`, `spec.bootstrap.migrate` and their status.

#![expect(unreachable_pub, reason = "the schema derive repeats each type inside a function")]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BackupStore, Bootstrap, ConditionReason};

/// A DNS subdomain.
const NAME_PATTERN: &str = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";

pub(crate) const RISK_PATTERN: &str = "^(OldAccess|LostAccessChanges|OpenAccess|LostLimits|WithheldObjects)$";

/// The backup to restore. Exactly one of `backup`, `schedule`, `store` and `directory` is set.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("[has(self.backup), has(self.schedule), has(self.store), has(self.directory)].filter(set, set).size() == 1")
    .message("spec.bootstrap.restore must set exactly one of backup, schedule, store and directory"),
    validation = Rule::new("[has(self.backup), has(self.backupId), has(self.snapshot), has(self.toRevision), has(self.toTime)].filter(set, set).size() <= 1")
    .message(Message::Expression("'spec.bootstrap.restore sets' + (has(self.backup) ? ' backup' : '') + (has(self.backupId) ? ' backupId' : '') + (has(self.snapshot) ? ' snapshot' : '') + (has(self.toRevision) ? ' toRevision' : '') + (has(self.toTime) ? ' toTime' : '') + ': each selects the state to restore; keep one'".into())),
    validation = Rule::new("!has(self.history) || !(has(self.backup) || has(self.backupId) || has(self.snapshot))")
    .message(Message::Expression("'spec.bootstrap.restore.history is ' + self.history + ': backup, backupId and snapshot already select the data; remove it'".into())),
    validation = Rule::new("has(self.snapshot) || !has(self.skipHashCheck) || !self.skipHashCheck")
    .message("spec.bootstrap.restore.skipHashCheck is true: it applies only to a snapshot; remove it"))]
pub struct RestoreBootstrap {
    /// KvorumBackup to restore. The restore waits until it has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<SourceReference>,

    /// KvorumBackupSchedule whose data to restore. Restores its latest recoverable state by default.
    /// `history`, `backupId` and `snapshot` can name anything in its store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<SourceReference>,

    /// Bucket or PVC to restore from. It needs no backup resource, and is only read. Restores the latest
    /// recoverable state by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<BackupStore>,

    /// Absolute path of a backup store on this machine. Only for `kvorum-operator local`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self.startsWith('/')")
        .message(Message::Expression("'spec.bootstrap.restore.directory is ' + self + ': must be an absolute path'".into())))]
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
        .message(Message::Expression("'spec.bootstrap.restore.history is ' + self + ': must be 16 lowercase hexadecimal digits, as kvorumctl backup list shows them'".into())))]
    pub history: Option<String>,

    /// ID of the full backup to restore, as `kvorumctl backup list` shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub backup_id: Option<String>,

    /// Path of an etcd snapshot relative to the store, such as `etcd/snapshot.db`. Use it for files that
    /// `etcdctl snapshot save` or another tool wrote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("!self.matches('(^|/)[.]{0,2}(/|$)')")
        .message(Message::Expression("'spec.bootstrap.restore.snapshot is ' + self + ': must be a path inside the store, such as etcd/snapshot.db'".into())))]
    pub snapshot: Option<String>,

    /// Last revision to restore. It must be inside the store's recoverable window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 9_007_199_254_740_991_i64))]
    pub to_revision: Option<i64>,

    /// Point in time to restore, in RFC 3339 format, such as `2026-03-01T09:30:00Z`. It must be inside the
    /// store's recoverable window, and outside its gaps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64), extend("format" = "date-time"))]
    pub to_time: Option<String>,

    /// Number of revisions to skip beyond the highest one in the store. History is then compacted, so that
    /// watchers list again. 0 keeps the revision and the history. Defaults to 1000000000, which also skips
    /// beyond a revision derived from the clock, so that two restores repeat no revision below an average of
    /// 40,000 writes a second.
    #[serde(default = "default_bump_revision")]
    #[schemars(range(min = 0, max = 1_000_000_000_000_i64))]
    pub bump_revision: i64,

    /// Accepts a `snapshot` without a checksum, such as a copy of etcd's `member/snap/db`. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_hash_check: bool,

    /// Whether this cluster replaces the one that was backed up, or is a copy of it. If both back up to one store, later
    /// restores choose a `Replacement` and skip a `Copy`. Without a role, they ask which one to choose. Defaults to
    /// `Replacement` if a cluster with this namespace and name in this Kubernetes cluster wrote the backups. If it is
    /// still open after the restore, set it with `kubectl kvorum declare`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<RestoreRole>,

    /// Risks that must not stop the restore. `OldAccess` uses the base backup's users and roles in place of the
    /// newest. `LostAccessChanges` goes on although their last changes are in no backup. `OpenAccess` leaves
    /// authentication disabled. `LostLimits` goes on without tenant limits. `WithheldObjects` skips objects that the store
    /// denies or keeps in an archive tier. `spec.auth` implies `OpenAccess`, because the operator applies it again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 32), regex(pattern = RISK_PATTERN)))]
    pub accept: Vec<String>,

    /// Starts the cluster empty if the store is readable and has no backup, so that one manifest serves both the first
    /// day and the day after a loss. The section then has no effect on a cluster that has data. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_available: bool,
}

/// What a restored cluster is to the cluster that was backed up.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreRole {
    Replacement,
    Copy,
}

/// A resource in the cluster's namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
pub struct SourceReference {
    /// Name of the resource.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub name: String,
}

/// The etcd cluster to migrate from. It is written to only with `forward`, `fence` or a `step`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.tls) || self.endpoints.all(endpoint, endpoint.startsWith('https:'))")
    .message("spec.bootstrap.migrate.tls is set, but an endpoint uses http; use https or remove tls"))]
pub struct MigrateBootstrap {
    /// Client URLs of the source, such as `https://etcd-0.etcd:2379`.
    #[schemars(length(min = 1, max = 16), inner(length(min = 1, max = 300)))]
    #[x_kube(validation = Rule::new("self.all(endpoint, endpoint.matches('^https?://[^/?#@, ]+:[0-9]+$'))")
        .message("spec.bootstrap.migrate.endpoints: each must be http[s]://HOST:PORT, without credentials or a path"))]
    pub endpoints: Vec<String>,

    /// Certificates for `https` endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<SourceTls>,

    /// Secret with the `username` and `password` of a source user that has the `root` role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub credentials_secret: Option<String>,

    /// Passes client requests to the source until the promotion, so that clients can move one by one and need
    /// not stop. Implies `fence`. Changing it, or the source while it is set, triggers a rolling update. Keep it
    /// until `status.migration.switch.mode` is `Finished`, because the way back needs it too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forward: bool,

    /// Makes the promotion lock the source with a CORRUPT alarm, so that no acknowledged write is left behind.
    /// The source's `/health` and `/readyz` fail from then on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fence: bool,

    /// Also copies the source's users, roles and lease TTLs, so that the step `Failover` needs nothing from it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standby: bool,

    /// Findings that must not stop a step, such as `WritableSource`, which allows a promotion without `fence`. A refusal
    /// names its finding. A name also covers an unknown result of its check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 17), inner(length(max = 32), regex(pattern = FINDING_PATTERN)))]
    pub accept: Vec<String>,

    /// What `promotionToken` requests. Defaults to the promotion. Changing it alone has no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<crate::MigrationStep>,

    /// Requests the promotion, or `step`: copy `status.migration.promotionToken` here. A promotion needs
    /// `fence`, `forward`, or `WritableSource` in `accept`. A token allows one attempt, so a refused request never succeeds later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub promotion_token: Option<String>,
}

impl MigrateBootstrap {
    /// The name in `accept` that allows a promotion without a fence.
    pub const WRITABLE_SOURCE: &str = "WritableSource";

    /// Returns whether a promotion locks the source.
    pub fn locks_source(&self) -> bool {
        self.fence || self.forward
    }

    /// Returns whether the spec says what becomes of the source at a promotion.
    pub fn decides_source(&self) -> bool {
        self.locks_source() || self.accept.iter().any(|name| name == Self::WRITABLE_SOURCE)
    }
}

const FINDING_PATTERN: &str = "^(Version|Unreachable|Alarm|LowerLimits|HigherLimits|Quota|OpenAccess|WeakerTransport|\
    Users|WriteRate|DirectWrites|DirectLeases|DirectWatches|Compaction|V2Data|Endpoints|WritableSource)$";

/// TLS settings for the source of a migration.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SourceTls {
    /// Secret whose `ca.crt` verifies the source. Defaults to the public root certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub ca_secret: Option<String>,

    /// Secret with a client certificate in `tls.crt` and `tls.key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME_PATTERN))]
    pub cert_secret: Option<String>,

    /// Name to verify in the source's certificate. Defaults to the endpoint's host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub server_name: Option<String>,
}

/// Progress of a restore or migration.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct ImportStatus {
    /// Current stage. `Failed` is retried. Only a migration uses `Following` and `Promoting`.
    pub phase: ImportPhase,

    /// Source of the latest attempt. Absent if the volumes already held the data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub source: Option<String>,

    /// Last imported revision, before any bump.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,

    /// When the restored state was backed up or archived. Absent for a snapshot file and for a migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,

    /// ID of the history that was restored. Absent for a snapshot file and for a migration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub history: Option<String>,

    /// Number of consecutive retries with the current source.
    #[serde(default)]
    pub retries: i32,

    /// Why the last attempt failed. Cleared on success and when the source changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<ImportFailure>,

    /// When the first attempt started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,

    /// When the operator first saw the import completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,

    /// Where the users and roles come from, and which of them differ from the base backup's. Absent if none does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub access: Option<String>,

    /// What the restore warned about, such as tenant limits that the backup does not record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub warning: Option<String>,

    /// Comparison of the source with the cluster's own KvorumBackupSchedules. Absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<SourceCheck>,

    /// What a new cluster has found in its backup stores. Absent once it serves clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store_check: Option<Box<crate::StoreCheck>>,
}

/// Looks for data that is newer than the source, before the import starts.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SourceCheck {
    /// Hash of the source and the schedules. The check starts again if it changes.
    #[schemars(length(max = 64))]
    pub key: String,

    /// The latest point of each schedule that was read, and then that of the source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    pub points: Vec<StoredPoint>,

    /// Why the next point cannot be read. The operator retries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub problem: Option<String>,

    /// True if no schedule has newer data, or if you have confirmed the source.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub passed: bool,
}

/// The latest state that a schedule or a source can restore.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct StoredPoint {
    /// Name of the KvorumBackupSchedule. Absent for the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub schedule: Option<String>,

    /// Its revision. Absent if the schedule has no data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,

    /// When it was backed up or archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Time>,

    /// ID of its history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub history: Option<String>,
}

/// Stage of a restore or migration.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ImportPhase {
    #[default]
    Pending,
    Loading,
    Following,
    Promoting,
    Failed,
    Completed,
}

/// A failed attempt to import data.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
pub struct ImportFailure {
    /// Machine-readable reason in CamelCase.
    #[schemars(with = "String", length(max = 1024))]
    pub reason: ConditionReason,

    /// Human-readable explanation.
    #[schemars(length(max = 1024))]
    pub message: String,
}

/// Progress of a migration.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, Default, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct MigrationStatus {
    #[serde(flatten)]
    pub import: ImportStatus,

    /// Endpoints that the data comes from. Replacing all of them in the spec restarts the migration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 300)))]
    pub source_endpoints: Vec<String>,

    /// Latest revision of the source. Absent while it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_revision: Option<i64>,

    /// Number of source revisions that are not imported yet. Absent while it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_revisions: Option<i64>,

    /// When the revisions and the lag last changed. They are updated at most every 5 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress_time: Option<Time>,

    /// Single-use value for `spec.bootstrap.migrate.promotionToken`. Set once the cluster follows the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub promotion_token: Option<String>,

    /// Forwarding, the fence and the way back. Absent until one of them, or `standby`, is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switch: Option<crate::SwitchStatus>,

    /// The most recent request for a promotion or another step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_promotion: Option<PromotionStatus>,

    /// The result of the most recent step, if that was a successful `Check`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<crate::MigrationCheck>,

    /// Earlier values of `spec.bootstrap.migrate.promotionToken`, oldest first. They are ignored if an old manifest
    /// brings them back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64)))]
    pub used_tokens: Vec<String>,
}

/// The outcome of one promotion request.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct PromotionStatus {
    /// Token of the request.
    #[schemars(length(max = 64))]
    pub token: String,

    /// The step that was requested. Absent for a promotion.
    #[serde(default, skip_serializing_if = "crate::MigrationAction::is_promote")]
    pub action: crate::MigrationAction,

    /// After `Refused` or `Interrupted`, the operator does nothing until you make a new request.
    pub result: PromotionResult,

    /// Why the step failed, such as `ConfirmationRequired`, `SwitchRefused` or `SwitchAborted`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub reason: Option<String>,

    /// Human-readable explanation.
    #[schemars(length(max = 1024))]
    pub message: String,
}

/// State of a promotion request.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotionResult {
    Running,
    Succeeded,
    Refused,
    Interrupted,
}

impl Bootstrap {
    /// Returns whether the cluster gets its data from a restore or a migration.
    pub fn imports_data(&self) -> bool {
        self.restore.is_some() || self.migrate.is_some()
    }
}

fn default_bump_revision() -> i64 {
    1_000_000_000
}

impl Default for RestoreBootstrap {
    fn default() -> Self {
        Self {
            backup: None,
            schedule: None,
            store: None,
            directory: None,
            identity_secret: None,
            history: None,
            backup_id: None,
            snapshot: None,
            to_revision: None,
            to_time: None,
            bump_revision: default_bump_revision(),
            skip_hash_check: false,
            role: None,
            accept: Vec::new(),
            if_available: false,
        }
    }
}
