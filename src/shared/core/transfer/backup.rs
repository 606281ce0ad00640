//! Results and status of the `kvorumctl backup` commands.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::{Accepted, TransferError, bounded_line};

/// A verified backup. These fields are also stored in its manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupInfo {
    pub name: String,
    /// The schedule whose retention applies. A manual backup has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// In hexadecimal.
    pub cluster_id: String,
    /// Empty for etcd.
    pub epoch: String,
    pub revision: i64,
    /// When the snapshot was taken.
    pub time: Timestamp,
    /// The compressed size.
    pub size_bytes: u64,
    /// The uncompressed size. A restore of etcd's format needs it as scratch space.
    pub snapshot_bytes: u64,
    /// In hexadecimal: the hash of a packed or encrypted object, or else the checksum at the end of the etcd snapshot.
    pub sha256: String,
    /// The ID of the history that the backup belongs to. Empty in manifests of Kvorum 0.2.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub history: String,
    /// Why the data may be wrong. A suspect backup is restored only by name, and retention does not count it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspect: Option<String>,
}

/// The newest point of one history in a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HistorySummary {
    /// 16 hexadecimal digits.
    pub id: String,
    pub revision: i64,
    pub time: Timestamp,
    /// The uncompressed size of its newest backup.
    pub snapshot_bytes: u64,
}

/// The histories in a store that the cluster does not continue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct UnrelatedHistories {
    /// Newest first, and at most [`Self::LISTED_MAX`].
    pub listed: Vec<HistorySummary>,
    pub count: usize,
    /// Set while a restore of this cluster would have to ask which of two histories is production.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_role: Option<OpenRole>,
}

/// A history whose role the user must declare.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OpenRole {
    pub history: String,
    /// The history that is production's if `history` is a copy.
    pub original: String,
    pub doubt: Doubt,
    /// Identifies this question in [`super::DECLARE_VARIABLE`], so that an answer counts once. Kvorum 0.7 reports none.
    pub token: String,
}

/// Why the role of a history is open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    /// It saves to the other history's schedule, without its data.
    Schedule,
    /// The other history has replaced it.
    Replaced,
    /// It has the other history's data, and may be a copy or the replacement.
    #[default]
    #[serde(other)]
    Source,
}

impl OpenRole {
    /// Says what is open.
    pub fn cause(&self) -> String {
        let Self { history, original, .. } = self;
        match self.doubt {
            Doubt::Source => {
                format!("history {history} may be a copy of history {original} or its replacement")
            }
            Doubt::Schedule => {
                format!("history {history} shares a schedule with history {original}, but lacks its data")
            }
            Doubt::Replaced => {
                format!("history {history} was replaced by history {original}, but has been saved since")
            }
        }
    }

    /// Says what is open, and how to settle it. `store_flags` begins with a space.
    pub fn describe(&self, store_flags: &str) -> String {
        let Self { history, original, .. } = self;
        if self.doubt == Doubt::Schedule {
            return format!(
                "{}. If the cluster has lost its data, restore history {original}. If it is meant to be without that data, \
                 repeat the save once with --acknowledge={original}, which keeps the old backups. To let retention delete \
                 them, run `kvorumctl backup declare {history} --replace{store_flags}`",
                self.cause()
            );
        }
        format!(
            "{}, so a restore may have to ask which one is production. If {history} is production, run `kvorumctl backup \
             declare {history} --replace{store_flags}`. Otherwise run that with --copy in place of --replace",
            self.cause()
        )
    }
}

impl UnrelatedHistories {
    /// Keeps a result within the 4 kB of a termination message.
    pub const LISTED_MAX: usize = 5;
}

/// A period whose times cannot be mapped to revisions. Both ends are exclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Gap {
    pub start_time: Timestamp,
    pub end_time: Timestamp,
    /// The cluster's revision at the start.
    pub start_revision: i64,
    /// The last revision that may have been written in the period.
    pub end_revision: i64,
}

/// The result of `backup save`. The backup is stored, even if the retention has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SaveResult {
    pub backup: BackupInfo,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pruned: Option<PruneResult>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prune_error: Option<TransferError>,
    /// Absent if the store could not be listed, and in results of Kvorum 0.2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrelated: Option<UnrelatedHistories>,
    /// The backup existed before this run, which only verified it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopted: bool,
}

impl SaveResult {
    /// Returns the open role of the saved cluster itself.
    pub fn undeclared(&self) -> Option<&OpenRole> {
        self.unrelated.as_ref()?.open_role.as_ref().filter(|role| role.history == self.backup.history)
    }
}

/// The result of `backup prune`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PruneResult {
    pub kept_backups: u64,
    pub deleted_backups: u64,
    pub deleted_segments: u64,
    /// The time of the oldest backup that the schedule keeps of its current history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_kept: Option<Timestamp>,
}

/// A range in which every revision can be restored, and every time outside a [`Gap`]. Both ends are inclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Window {
    pub start_revision: i64,
    pub start_time: Timestamp,
    pub end_revision: i64,
    pub end_time: Timestamp,
}

/// The status of `backup archive`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ArchiveStatus {
    /// The newest window. Absent until the first base backup is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
    /// The ID of the chain that is being written.
    pub chain: String,
    /// Why archiving is failing. The archiver keeps retrying.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<TransferError>,
    /// The newest gaps in `window`, oldest first. At most [`Self::GAPS_MAX`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    /// The ID of the history that is being archived. Empty until the chain has a base backup.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub history: String,
    /// Absent until the history is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unrelated: Option<UnrelatedHistories>,
}

impl ArchiveStatus {
    pub const GAPS_MAX: usize = 10;
}

/// The result of `backup restore`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RestoreResult {
    /// The name of the base backup or the path of the snapshot.
    pub source: String,
    /// The source's revision that was restored, before the bump.
    pub restored_revision: i64,
    /// The cluster's revision after the bump.
    pub revision: i64,
    /// When the last restored revision was archived or backed up, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// An earlier run completed the restore, so this one changed nothing.
    pub already_restored: bool,
    /// The ID of the history that was restored. Empty for a plain snapshot.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub history: String,
    /// Set if the cluster has other access rules than the restored point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessNote>,
    /// What to check before clients use the cluster, such as access rules that may be out of date.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// How the access rules of a restored cluster differ from those of its restored point.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AccessNote {
    /// `summary` and `differences` as one bounded line.
    pub message: String,
    /// The value of `--accept` that restores the point's own rules. Empty if none does.
    pub accept: String,
    /// Where the rules come from.
    #[serde(skip)]
    pub summary: String,
    /// One for each user or role. These could overflow a termination message.
    #[serde(skip)]
    pub differences: Vec<String>,
}

impl AccessNote {
    const BYTES_MAX: usize = 400;

    pub fn new(summary: &str, differences: Vec<String>, accept: &Accepted) -> Self {
        let separator = if differences.is_empty() { "" } else { ": " };
        let message =
            bounded_line(&format!("{summary}{separator}{}", differences.join(", ")), Self::BYTES_MAX);
        Self { message, accept: accept.to_string(), summary: summary.to_owned(), differences }
    }
}

impl RestoreResult {
    /// These keep a result within the 4 kB of a termination message.
    pub(super) const WARNINGS_MAX: usize = 3;
    const WARNING_BYTES_MAX: usize = 400;

    /// Adds warnings, each as one bounded line. The most important must come first, because the last may be dropped.
    #[must_use]
    pub fn with_warnings(mut self, warnings: impl IntoIterator<Item = String>) -> Self {
        self.warnings.extend(warnings.into_iter().map(|text| bounded_line(&text, Self::WARNING_BYTES_MAX)));
        self.warnings.truncate(Self::WARNINGS_MAX);
        self
    }
}

/// A digest of the live keys at one revision, with their values, revisions, versions and lease IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyDigest {
    pub keys: u64,
    /// In hexadecimal.
    pub sha256: String,
}

/// The result of `backup drill`. It exists only if the restored keys equal the cluster's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DrillResult {
    pub history: String,
    /// The name of the base backup.
    pub backup: String,
    /// The revision that was restored and compared.
    pub revision: i64,
    /// The last time at which the store shows the cluster at that revision.
    pub time: Timestamp,
    /// The cluster's revision when the point was chosen.
    pub cluster_revision: i64,
    pub digest: KeyDigest,
    /// The cluster had compacted the revision, so its digest from the time of the backup was used.
    pub recorded_reference: bool,
    /// The number of archive segments that were replayed or checked.
    pub segments: u64,
    /// The time to list the store, start the member and restore into it.
    pub restore_milliseconds: u64,
    /// Why a real restore of the latest point would refuse until the user has answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub question: Option<String>,
}
