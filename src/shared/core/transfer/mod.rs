//! The interface between the operator and the `kvorumctl` commands that move data: store URLs, results and status.
//!
//! The two may come from different releases, so readers ignore unknown fields and accept unknown reasons.

mod backup;
pub mod check;
pub mod config_file;
pub mod guide;
pub mod migration;
pub mod next_step;
mod risk;
mod store;
pub mod switch;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use backup::{AccessNote, Doubt, DrillResult, KeyDigest, OpenRole};
pub use backup::{
    ArchiveStatus, BackupInfo, Gap, HistorySummary, PruneResult, RestoreResult, SaveResult,
    UnrelatedHistories, Window,
};
pub use risk::{ACCEPT_VARIABLE, Accepted, Risk};
pub use store::{Provider, StoreUrl, check_endpoint, check_name, check_object_path};

/// The route that `--status-listen` serves.
pub const STATUS_PATH: &str = "/status";

/// Tells a writer the `NAMESPACE/NAME` of the cluster that it backs up.
pub const OWNER_VARIABLE: &str = "KVORUM_OWNER";

/// Tells a restore which backups are the target's own: `NAMESPACE/NAME`, and for a restore in place `,CLUSTER_ID`.
pub const SUCCESSOR_VARIABLE: &str = "KVORUM_SUCCEEDS";

/// Tells a writer or a restore the UID of the namespace `kube-system`, which identifies the Kubernetes cluster.
pub const SITE_VARIABLE: &str = "KVORUM_SITE";

/// Is `true` for a restore whose manifest has `ifAvailable`. It may be applied twice, so its `--replace` can be revoked.
pub const IF_AVAILABLE_VARIABLE: &str = "KVORUM_IF_AVAILABLE";

/// Tells a restore when the cluster had passed no more than `--above-revision`, if that is later than its last backup.
pub const FLOOR_TIME_VARIABLE: &str = "KVORUM_ABOVE_REVISION_TIME";

/// Tells a save the schedule's `acknowledgedHistories`, separated by commas.
pub const ACKNOWLEDGED_VARIABLE: &str = "KVORUM_ACKNOWLEDGED";

/// Tells a save the user's answer to an [`OpenRole`]: `replace-TOKEN` or `copy-TOKEN`.
pub const DECLARE_VARIABLE: &str = "KVORUM_DECLARE";

/// Is `etcd` for a writer whose resource asks for that format.
pub const FORMAT_VARIABLE: &str = "KVORUM_BACKUP_FORMAT";

/// Keeps a result within the 4 kB of a termination message, even if JSON escapes every character.
const MESSAGE_BYTES_MAX: usize = 1000;

/// The contents of `--result-file`: `{"succeeded": {...}}` or `{"failed": {"reason": ..., "message": ...}}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Outcome<T> {
    Succeeded(T),
    Failed(TransferError),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct TransferError {
    pub reason: FailureReason,
    pub message: String,
    /// The space quota that is too small for the data, if that is the cause.
    #[serde(rename = "quotaBytes", default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Alternative flags, each of which lets the refused command go on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub answers: Vec<String>,
}

impl TransferError {
    /// Shortens the message to one bounded line.
    pub fn new(reason: FailureReason, message: impl fmt::Display) -> Self {
        let message = bounded_line(&message.to_string(), MESSAGE_BYTES_MAX);
        Self { reason, message, quota_bytes: None, answers: Vec::new() }
    }

    /// Adds a flag that lets the command go on, such as `--history=ID`.
    #[must_use]
    pub fn answered_by(mut self, flag: impl Into<String>) -> Self {
        self.answers.push(flag.into());
        self
    }
}

fn bounded_line(text: &str, bytes_max: usize) -> String {
    let mut line = text.replace(char::is_control, " ");
    if line.len() > bytes_max {
        line.truncate(line.floor_char_boundary(bytes_max));
        line.push_str("...");
    }
    line
}

/// Why a transfer failed. `Display` gives a valid condition reason. `make generate` copies the comments to the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureReason {
    /// A setting is invalid.
    /// Action: Fix the setting that the message names. If a drill "cannot decrypt", add the backup's private key to
    /// [`identitySecret`](docs/backups/encryption.md#prove-that-the-key-works).
    InvalidArgument,
    /// The retries ran out, or the store's certificate is not trusted.
    /// Action: Check the service, `store.endpoint`, `store.region`, `store.caSecret` and egress policies. On a slow
    /// link, raise `store.timeoutSeconds`.
    StoreUnavailable,
    /// The store's credentials are missing, wrong or expired, or lack a permission.
    /// Action: Fix the credentials or the bucket's policy. With workload identity, [bind the
    /// ServiceAccount](docs/backups/stores.md#requirements-and-permissions). The archiver [picks up a changed
    /// Secret](docs/backups/stores.md#rotate-credentials).
    StoreAccessDenied,
    /// The bucket, container or directory does not exist.
    /// Action: Create it, or fix the store's URL.
    StoreNotFound,
    /// The volume or the bucket's quota is full.
    /// Action: Expand the volume or the quota, or shorten `retention`. The next backup applies it and tries again.
    StoreFull,
    /// The store considers the request invalid or does not implement it, so repeating it cannot help. The message has its error code.
    /// Action: Check that the store meets [the requirements](docs/backups/stores.md#requirements-and-permissions).
    StoreRejected,
    /// The store has no such backup.
    /// Action: Check the name with `kvorumctl backup list`. Delete a `KvorumBackup` that tried to
    /// [adopt](docs/kubernetes/platforms.md#velero-and-exported-manifests) a deleted backup. A drill runs again after
    /// the schedule's next backup, but if the cluster was recreated, first check [that it has your
    /// data](docs/backups/archive.md#unrelated-histories).
    BackupNotFound,
    /// The backup's name is taken.
    /// Action: If two clusters share a prefix, give each its own. If the `KvorumBackup` was recreated without its
    /// annotation `kvorum.dev/backup-id`, delete it. With `kvorumctl`, choose another name.
    BackupExists,
    /// The stored data is damaged or incomplete.
    /// Action: If a new backup fails, check the store and any proxy in front of it. If a drill fails, [replace the
    /// damaged data](docs/fix/backups.md#replace-damaged-data). If a restore fails, select an earlier backup.
    BackupCorrupt,
    /// A newer release wrote the data.
    /// Action: Run that release, as `kvorumctl`, in the cluster or in `pod.image`.
    UnsupportedVersion,
    /// The store does not cover the revision or time.
    /// Action: Choose a revision or time in a window that `kvorumctl backup list` shows.
    TargetOutsideWindow,
    /// The time is in a gap of the archive, which therefore cannot map it to a revision.
    /// Action: Choose a time on either side of the gap, or a revision.
    TargetInGap,
    /// Unrelated histories qualify, or an original and its possible copy, and none was selected.
    /// Action: [Declare which cluster is the copy](docs/backups/restore.md#replacements-and-copies). For a restore, you
    /// can also [select a history](docs/backups/restore.md#select-a-history).
    AmbiguousHistory,
    /// The data was read under the CORRUPT alarm.
    /// Action: [Repair the cluster](docs/fix/damaged-data.md), and take another backup. For a restore, name a good
    /// backup or the [suspect](docs/backups/back-up.md#suspect-backups) one.
    BackupSuspect,
    /// The cluster is unavailable.
    /// Action: [Repair the cluster](docs/fix/README.md). If it is Ready, check the endpoints, and that your
    /// NetworkPolicies let the Pod reach it.
    ClusterUnavailable,
    /// The cluster rejects the credentials.
    /// Action: Fix the credentials. Under the operator, check the cluster's conditions `AuthReady` and `TLSReady`, and
    /// enable authentication with `spec.auth`, not by hand.
    ClusterAccessDenied,
    /// The cluster holds other data or has no space, or another import took over.
    /// Action: Do what the message says. Usually you need a new, empty cluster whose [limits fit the
    /// data](docs/operate/sizing.md).
    ImportRefused,
    /// The source of a migration cannot be read.
    /// Action: Check the source's endpoints, its certificate and the network.
    SourceUnavailable,
    /// The source of a migration rejects the credentials.
    /// Action: Use a user with the role `root`, and a certificate that the source trusts.
    SourceDenied,
    /// The source is no longer the cluster that was copied.
    /// Action: Check the source's endpoints, or discard the copy with `kvorumctl migrate follow --restart`.
    SourceChanged,
    /// The copy was not promoted, and stays read-only.
    /// Action: Fix what the message names, and promote again.
    PromotionRefused,
    /// The state of the clusters does not allow this step of a switch. Nothing was changed.
    /// Action: Fix what the message names, and repeat the step.
    SwitchRefused,
    /// A switch or a return was started and undone. The same cluster serves the clients as before.
    /// Action: Repeat the command, with a longer `--timeout` or `step.timeoutSeconds` if necessary.
    SwitchAborted,
    /// The target did not report whether it was promoted, so the source stays locked.
    /// Action: Bring Kvorum back. Then repeat the command, or [unlock the source](docs/fix/switch.md) with
    /// `migrate unlock`. Do not disarm the source's alarm.
    OutcomeUnknown,
    /// The command can lose data, and needs the flag that its message names. Nothing was changed.
    /// Action: Read the risk in the message, and add that flag if you accept it.
    ConfirmationRequired,
    /// A local file cannot be read or written.
    /// Action: Check the path and its free space. A drill's Pod, and one that checks a backup of etcd, needs ephemeral
    /// storage for the uncompressed snapshot.
    LocalIoError,
    /// The command was stopped, or its Pod was deleted or evicted.
    /// Action: Repeat the command. If a Pod keeps failing in this way, read its events.
    Interrupted,
    /// The latest point in the store is older than a drill expects.
    /// Action: Check the schedule's conditions `Archiving` and `Ready`. If they are true, look for a lifecycle rule or
    /// a job that deletes objects.
    BackupStale,
    /// A drill restored other keys than the cluster had.
    /// Action: [Check the members, and keep the evidence](docs/fix/backups.md#the-digests-differ).
    DigestMismatch,
    /// A drill has no digest from the cluster to compare with.
    /// Action: If the CORRUPT alarm is active, [repair the
    /// cluster](docs/fix/damaged-data.md#the-corrupt-alarm-is-active). If the revision was compacted, take a backup.
    /// The operator runs the drill again after the schedule's next backup. A drill of etcd needs 3.7 or later.
    ReferenceUnavailable,
    /// The member into which a drill restores did not start, or ran out of memory or disk.
    /// Action: If the data "does not fit" the cluster's quota or memory limit, a real restore would fail too, so raise
    /// that limit or delete keys. If only the drill lacks memory or disk, raise `spec.drill.resources`, or choose nodes
    /// with more ephemeral storage in `spec.pod`.
    DrillMemberFailed,
    /// A reason from a later release.
    /// Action: Read the message, and upgrade the program that reports this reason.
    #[serde(other)]
    Unknown,
}

impl FailureReason {
    /// Returns whether the same command may succeed later without any other change.
    pub fn is_transient(self) -> bool {
        matches!(
            self,
            Self::StoreUnavailable | Self::ClusterUnavailable | Self::SourceUnavailable | Self::Interrupted
        )
    }

    pub fn error(self, message: impl fmt::Display) -> TransferError {
        TransferError::new(self, message)
    }
}

impl fmt::Display for FailureReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_fit_in_a_termination_message() {
        for text in ["\"", "\u{1}", "€"] {
            let name = "n".repeat(253);
            let backup = BackupInfo { name: name.clone(), schedule: Some(name), ..Default::default() };
            let time = jiff::Timestamp::MAX;
            let history =
                HistorySummary { id: "f".repeat(16), revision: i64::MAX, time, snapshot_bytes: u64::MAX };
            let listed = vec![history; UnrelatedHistories::LISTED_MAX];
            let open_role = {
                let id = || "f".repeat(16);
                Some(OpenRole { history: id(), original: id(), doubt: Doubt::Schedule, token: id() })
            };
            let unrelated = Some(UnrelatedHistories { listed, count: 1000, open_role });
            let prune_error = Some(FailureReason::StoreUnavailable.error(text.repeat(5000)));
            let outcome =
                Outcome::Succeeded(SaveResult { backup, prune_error, unrelated, ..Default::default() });
            // The rest is for the backup's checksum, IDs and numbers.
            assert!(serde_json::to_vec(&outcome).unwrap().len() < 4096 - 400);

            let restored = RestoreResult { source: "n".repeat(1024), ..Default::default() };
            let restored = restored.with_warnings(vec![text.repeat(5000); 10]);
            assert_eq!(restored.warnings.len(), RestoreResult::WARNINGS_MAX);
            assert!(serde_json::to_vec(&Outcome::Succeeded(&restored)).unwrap().len() < 4096 - 400);

            // Only a restore from a store lists users, and its source is a backup's name.
            let access =
                Some(AccessNote::new("", vec![text.repeat(5000)], &Accepted::from_iter(Risk::OF_RESTORE)));
            let restored = RestoreResult { source: "n".repeat(253), access, ..restored };
            assert!(serde_json::to_vec(&Outcome::Succeeded(restored)).unwrap().len() < 4096 - 400);
        }
    }

    #[test]
    fn a_reason_from_a_newer_release_keeps_its_message() {
        let outcome = serde_json::from_str(r#"{"failed":{"reason":"New","message":"text","more":1}}"#);
        assert_eq!(outcome.ok(), Some(Outcome::<()>::Failed(FailureReason::Unknown.error("text"))));
    }
}
