//! The names and JSON documents in a store.
//!
//! ```text
//! backups/NAME/OWNER-RANDOM.kvb.zst    a packed backup; each attempt has its own object
//! backups/NAME/OWNER-RANDOM.db.zst     the same as an etcd snapshot
//! backups/NAME/OWNER-RANDOM.*.zst.age  either one, encrypted
//! backups/NAME/manifest.json           written last, and makes the backup exist
//! archive/CHAIN/chain.json             written first, and replaced once it has a history
//! archive/CHAIN/HISTORY.history        that history, if the store refused the replacement
//! archive/CHAIN/AFTER-LAST-TIME.zst    a segment
//! archive/CHAIN/REV-REV-TIME-TIME.gap  a period in which an archiver was behind
//! archive/CHAIN/REVISION-STATE.auth    a version of the access rules that an archiver saw
//! histories/NAME.json                  the histories of backups and chains that do not name theirs
//! histories/HISTORY.role.json          whether a history is a replacement or a copy
//! succession/ENTRY                     how a history is related to another; see `entry`
//! rules/HISTORY/NAME.zst               users, roles and tenant limits; see `rules`
//! drills/KEYID                         a key with which a drill has decrypted a backup
//! policy/require-encryption            makes writers refuse to store plaintext
//! ```

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use jiff::Timestamp;
use kvorum_core::transfer::{BackupInfo, FailureReason as Reason, Gap, KeyDigest, check_name};
use kvorum_snapshot::AuthImage;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::ancestry::Leaderships;
use super::jumps::Jump;
use super::role::Role;
use crate::encryption::Identities;
use crate::error::Result;

pub(crate) const BACKUPS: &str = "backups";
pub(crate) const ARCHIVE: &str = "archive";
pub(crate) const HISTORIES: &str = "histories";
pub(crate) const DRILLS: &str = "drills";
pub(crate) const POLICY: &str = "policy";
pub(crate) const REQUIRE_ENCRYPTION: &str = "policy/require-encryption";
pub(crate) const MANIFEST_FILE: &str = "manifest.json";
pub(crate) const CHAIN_FILE: &str = "chain.json";
/// A larger object is not one of our documents. Earlier releases have the same limit.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 1 << 20;
const SNAPSHOT_SUFFIX: &str = ".db.zst";
const PACKED_SUFFIX: &str = ".kvb.zst";
const HISTORY_MARKER_SUFFIX: &str = ".history";
pub(super) const AGE_SUFFIX: &str = ".age";
const FORMAT_VERSION: u64 = 1;
/// The version of the documents of encrypted objects. Kvorum 0.2 and 0.3 neither read nor delete those.
const ENCRYPTED_FORMAT_VERSION: u64 = 2;
/// The version of a packed backup's manifest, and of a chain that may have one as its base. Kvorum 0.7 neither reads nor
/// deletes those.
const PACKED_FORMAT_VERSION: u64 = 3;
/// Begins the unique part of a snapshot's file name if a timeline's tag follows.
const TAG_PREFIX: &str = "0003";

/// What a cluster says about its identity. Two histories can share it, if a cluster has no incarnation or its volumes
/// were copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Timeline {
    pub cluster_id: String,
    /// Quorum-loss recovery keeps the cluster ID but may reuse revisions. Empty for etcd.
    pub epoch: String,
    /// The random history ID in `/kvorum/state`. Empty for etcd and below feature level 2.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub incarnation: String,
}

impl Timeline {
    /// Returns whether both can be the same cluster, perhaps before and after an upgrade.
    pub(crate) fn may_equal(&self, other: &Timeline) -> bool {
        (&self.cluster_id, &self.epoch) == (&other.cluster_id, &other.epoch)
            && (self.incarnation == other.incarnation
                || self.incarnation.is_empty()
                || other.incarnation.is_empty())
    }

    fn tag(&self) -> String {
        derive_id(&[&self.cluster_id, &self.epoch, &self.incarnation])[..6].to_owned()
    }
}

/// A history from which another one took its data.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Ancestor {
    pub history: String,
    /// The last revision that both have in common.
    pub revision: i64,
    /// The ancestor's last revision when the other branched off. If it has a later one, it lived on.
    pub seen_revision: i64,
    /// When the other branched off. If the ancestor stored anything later, it lived on. Absent in Kvorum 0.3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen_time: Option<Timestamp>,
    /// Set if the other history may have had writes of its own before `seen_time`. It had none before this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub equal_until: Option<Timestamp>,
    /// The other history was migrated or converted from this one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub migrated: bool,
    /// The other history began on a volume of this one, at another peer URL or in another Kubernetes cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cloned: bool,
}

impl Ancestor {
    /// Returns the last time for which the ancestor answers.
    pub(crate) fn fork_time(&self) -> Option<Timestamp> {
        self.equal_until.or(self.seen_time)
    }
}

/// Identifies a cluster's access rules: whether auth is enabled, and its users, passwords, roles and permissions.
///
/// Later rules of one history are greater, because every change except enabling auth raises the auth revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct AuthVersion {
    pub revision: u64,
    pub enabled: bool,
}

impl AuthVersion {
    /// The rules of a cluster in which they have never changed.
    pub(crate) const INITIAL: Self = Self { revision: 1, enabled: false };

    pub(crate) fn new(revision: u64, enabled: bool) -> Self {
        Self { revision: revision.max(Self::INITIAL.revision), enabled }
    }

    pub(crate) fn of(auth: &AuthImage) -> Self {
        Self::new(auth.revision, auth.enabled)
    }

    /// The object is empty, so that a listing shows the versions.
    pub(crate) fn path(self, chain: &str) -> String {
        format!("{ARCHIVE}/{chain}/{}", self.file())
    }

    fn file(self) -> String {
        format!("{}-{}.auth", self.revision, self.state())
    }

    pub(super) fn state(self) -> &'static str {
        if self.enabled { "enabled" } else { "disabled" }
    }

    pub(crate) fn parse(file: &str) -> Option<Self> {
        let (revision, state) = file.strip_suffix(".auth")?.split_once('-')?;
        Some(Self::new(revision.parse().ok()?, state == "enabled")).filter(|version| version.file() == file)
    }
}

/// Some of a snapshot's puts, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Samples {
    /// Every put up to this revision is among them.
    pub complete_through: i64,
    pub records: Vec<Sample>,
}

/// One put, without its key and value.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, prost::Message)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Sample {
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(uint32, tag = "2")]
    pub sub_revision: u32,
    /// The digests of the record and of its key.
    #[prost(string, tag = "3")]
    pub digest: String,
    #[prost(string, tag = "4")]
    pub key: String,
    #[prost(int64, tag = "5")]
    pub create_revision: i64,
    #[prost(int64, tag = "6")]
    pub version: i64,
    /// The ID of the key of both digests. Empty if they are plain hashes.
    #[prost(string, tag = "7")]
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub digest_key: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Encryption {
    Age,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Manifest {
    #[serde(flatten)]
    pub info: BackupInfo,
    /// Kvorum 0.2 knew only that the revision of etcd's snapshot is between this and `info.revision`.
    pub min_revision: i64,
    /// The file name of the snapshot.
    pub snapshot: String,
    /// Identifies retries of one request.
    pub request_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub incarnation: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub continues: Vec<Ancestor>,
    /// The histories with the same identity that this one was found not to be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub distinct_from: Vec<String>,
    /// Absent for etcd, below feature level 4, and before Kvorum 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaderships: Option<Leaderships>,
    /// The revisions that the cluster is known to have skipped. Absent before Kvorum 0.7.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jumps: Vec<Jump>,
    /// The `NAMESPACE/NAME` of the KvorumCluster. Absent outside Kubernetes, and before Kvorum 0.7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Identifies the Kubernetes cluster of `owner`. Absent if the operator may not read that, and before Kvorum 0.8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The names of the history's entries in the succession record. Absent before Kvorum 0.8.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub succession: Vec<String>,
    /// The last revision of each other history in the store, read before the snapshot.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub seen: BTreeMap<String, i64>,
    /// The save has also stored a rules object.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_rules: bool,
    /// What the restore of the cluster declared, or `Replacement` if it stands in its source's place. Kvorum 0.7 reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    /// The member's peer URLs, if it was not at its registered ones. It may have run on a cloned volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub away_at: Option<String>,
    /// Absent in manifests of Kvorum 0.2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples: Option<Samples>,
    /// Read from the cluster at the snapshot's revision, for a drill that runs after a compaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_digest: Option<KeyDigest>,
    /// The object is a packed backup instead of an etcd snapshot, and the key digest is a sum.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub packed: bool,
    /// The chain whose archiver took it as the first base.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_base_of: Option<String>,
    /// The cluster has given up the high revisions of its ancestors. See `restore::lower`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub revisions_lowered: bool,
    /// The release that saved the backup. Absent before Kvorum 0.5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_by: Option<String>,
    /// The snapshot's access rules. Absent in manifests of Kvorum 0.3 and earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<AuthVersion>,
    /// An archiver took it only because the access rules, the tenant limits or its recipients had changed.
    /// In 0.4, a restart also did.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub for_auth_change: bool,
    /// It started its history because the samples of an earlier one have another digest key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub digest_key_changed: bool,
    /// If this is set, the samples are keyed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// The public keys that the snapshot is encrypted to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recipients: Vec<String>,
    /// Replaces `key_digest`, which would confirm a guess of all keys. It is an age file in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encrypted_key_digest: Option<String>,
    /// See `tenants`. Absent in Kvorum 0.5 and earlier.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant_limits: Option<String>,
    /// Lets an archiver notice that the limits have changed. It is keyed if the backup is encrypted.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tenant_limits_digest: String,
}

impl Manifest {
    pub(crate) fn is_encrypted(&self) -> bool {
        self.encryption.is_some()
    }

    /// Returns whether `info.sha256` is that of the stored object. Otherwise it is the etcd snapshot's own checksum.
    pub(crate) fn hashes_object(&self) -> bool {
        self.packed || self.is_encrypted()
    }

    /// Refuses a backup that these keys cannot decrypt, without downloading it.
    pub(crate) fn check_decryptable(&self, identities: &Identities) -> Result<()> {
        if !self.is_encrypted() {
            return Ok(());
        }
        identities.check(&format!("backup {}", self.info.name), &self.recipients)
    }

    pub(crate) fn timeline(&self) -> Timeline {
        let (cluster_id, epoch) = (self.info.cluster_id.clone(), self.info.epoch.clone());
        Timeline { cluster_id, epoch, incarnation: self.incarnation.clone() }
    }

    pub(crate) fn path(name: &str) -> String {
        format!("{BACKUPS}/{name}/{MANIFEST_FILE}")
    }

    pub(crate) fn snapshot_path(&self) -> String {
        format!("{BACKUPS}/{}/{}", self.info.name, self.snapshot)
    }

    /// Refuses a manifest that points outside its directory, because retention deletes what it names.
    pub(crate) fn decode(name: &str, bytes: &[u8]) -> Result<Manifest> {
        let path = Self::path(name);
        let manifest: Manifest = decode(&path, bytes)?;
        if manifest.info.name != name || check_name(&manifest.snapshot).is_err() {
            return Err(Reason::BackupCorrupt.error(format!(
                "{path} describes {:?}; a backup's directory must keep its name",
                manifest.snapshot_path()
            )));
        }
        Ok(manifest)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ChainHeader {
    pub schedule: String,
    #[serde(flatten)]
    pub timeline: Timeline,
    pub start_time: Timestamp,
    /// Empty until the chain has a base backup, and in chains of Kvorum 0.2.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub history: String,
    /// Distinguishes the two causes of an empty `history`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_base: bool,
    /// The clock was set back from this time, so an earlier chain claims the same times.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_set_back_from: Option<Timestamp>,
    /// All segments of a chain are encrypted, or none. Their recipients can differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// Its bases may be packed backups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub packed: bool,
}

impl ChainHeader {
    pub(crate) fn path(chain: &str) -> String {
        format!("{ARCHIVE}/{chain}/{CHAIN_FILE}")
    }
}

/// The object is empty, so that a listing shows the history.
pub(crate) fn history_marker_path(chain: &str, history: &str) -> String {
    format!("{ARCHIVE}/{chain}/{history}{HISTORY_MARKER_SUFFIX}")
}

/// Returns the history that a marker's path names.
pub(crate) fn parse_history_marker(path: &str) -> Option<&str> {
    path.rsplit('/').next()?.strip_suffix(HISTORY_MARKER_SUFFIX)
}

/// A segment holds the revisions `after + 1` to `last`. Its writer had received no later one at `time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SegmentName {
    pub after: i64,
    pub last: i64,
    pub time: Timestamp,
}

impl SegmentName {
    /// A heartbeat has no revisions, and only extends the window.
    pub(crate) fn is_heartbeat(&self) -> bool {
        self.after == self.last
    }

    pub(crate) fn path(&self, chain: &str) -> String {
        format!("{ARCHIVE}/{chain}/{}", self.file())
    }

    fn file(&self) -> String {
        format!("{:019}-{:019}-{}.zst", self.after, self.last, self.time.as_microsecond())
    }

    pub(crate) fn parse(file: &str) -> Option<SegmentName> {
        let mut numbers = file.strip_suffix(".zst")?.split('-').map(|number| number.parse().ok());
        let (after, last) = (numbers.next()??, numbers.next()??);
        let name = SegmentName { after, last, time: Timestamp::from_microsecond(numbers.next()??).ok()? };
        (after <= last && name.file() == file).then_some(name)
    }
}

/// A gap's object is empty, so that a listing shows the gaps. A restore finds them in the segments.
pub(crate) fn gap_path(chain: &str, gap: &Gap) -> String {
    format!("{ARCHIVE}/{chain}/{}", gap_file(gap))
}

fn gap_file(gap: &Gap) -> String {
    let (start, end) = (gap.start_time.as_microsecond(), gap.end_time.as_microsecond());
    format!("{:019}-{:019}-{start}-{end}.gap", gap.start_revision, gap.end_revision)
}

pub(crate) fn parse_gap(file: &str) -> Option<Gap> {
    let mut numbers = file.strip_suffix(".gap")?.split('-').map(|number| number.parse().ok());
    let (start_revision, end_revision) = (numbers.next()??, numbers.next()??);
    let mut time = || Timestamp::from_microsecond(numbers.next()??).ok();
    let gap = Gap { start_time: time()?, end_time: time()?, start_revision, end_revision };
    (gap_file(&gap) == file).then_some(gap)
}

/// Fixes inferred histories, because deleting objects can change the inference.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Assignments {
    /// A document overrides those of a lower rank.
    pub rank: u64,
    /// History IDs by the path of a snapshot or a chain header.
    pub histories: BTreeMap<String, String>,
}

/// Returns a unique name that sorts by time.
pub(crate) fn generate_name() -> String {
    format!("{}-{:08x}", Timestamp::now().strftime("%Y%m%d-%H%M%S"), rand::random::<u32>())
}

/// Returns a unique file name that shows its schedule and its timeline, even if there is no readable manifest.
pub(crate) fn generate_snapshot_file(schedule: Option<&str>, timeline: &Timeline, is_packed: bool) -> String {
    let owner = schedule.map_or("manual".to_owned(), owner_tag);
    let suffix = if is_packed { PACKED_SUFFIX } else { SNAPSHOT_SUFFIX };
    format!("{owner}-{TAG_PREFIX}{}{:06x}{suffix}", timeline.tag(), rand::random::<u32>() >> 8)
}

/// Returns the file name of the encrypted form. Kvorum 0.2 and 0.3 do not take it for an abandoned snapshot.
pub(crate) fn encrypted_file(file: &str) -> String {
    format!("{file}{AGE_SUFFIX}")
}

pub(crate) fn is_encrypted_file(file: &str) -> bool {
    file.ends_with(AGE_SUFFIX)
}

fn snapshot_stem(file: &str) -> Option<&str> {
    let file = file.strip_suffix(AGE_SUFFIX).unwrap_or(file);
    file.strip_suffix(SNAPSHOT_SUFFIX).or_else(|| file.strip_suffix(PACKED_SUFFIX))
}

pub(crate) fn is_snapshot(file: &str) -> bool {
    snapshot_stem(file).is_some()
}

/// Returns `None` for a file name of Kvorum 0.2, which has no tag.
pub(crate) fn is_snapshot_from(file: &str, timeline: &Timeline) -> Option<bool> {
    Some(file.split_once('-')?.1.strip_prefix(TAG_PREFIX)?.starts_with(&timeline.tag()))
}

pub(crate) fn is_snapshot_of(file: &str, schedule: &str) -> bool {
    let parts = snapshot_stem(file).and_then(|stem| stem.split_once('-'));
    parts.is_some_and(|(owner, random)| {
        owner == owner_tag(schedule) && u64::from_str_radix(random, 16).is_ok()
    })
}

fn owner_tag(schedule: &str) -> String {
    short_digest(schedule.as_bytes())
}

/// Identifies a public key in envelopes and in the names below [`DRILLS`].
pub(crate) fn key_id(recipient: &str) -> String {
    short_digest(recipient.as_bytes())
}

/// Returns an ID that every process computes alike.
pub(crate) fn derive_id(parts: &[&str]) -> String {
    short_digest(parts.join("\n").as_bytes())
}

/// Returns the first 16 hexadecimal digits of the SHA-256.
pub(crate) fn short_digest(bytes: &[u8]) -> String {
    hex::encode(&digest(&SHA256, bytes).as_ref()[..8])
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Versioned<T> {
    format_version: u64,
    #[serde(flatten)]
    body: T,
}

fn version_of(body: &serde_json::Value) -> u64 {
    match (body.get("packed"), body.get("encryption")) {
        (Some(_), _) => PACKED_FORMAT_VERSION,
        (None, Some(_)) => ENCRYPTED_FORMAT_VERSION,
        (None, None) => FORMAT_VERSION,
    }
}

pub(crate) fn encode(body: &impl Serialize) -> Bytes {
    let format_version = version_of(&serde_json::to_value(body).expect("the document is a struct"));
    let document = Versioned { format_version, body };
    serde_json::to_vec_pretty(&document).expect("the document is a struct").into()
}

pub(crate) fn decode<T: DeserializeOwned>(path: &str, bytes: &[u8]) -> Result<T> {
    let invalid = |error| Reason::BackupCorrupt.error(format!("{path} is not valid: {error}"));
    let Versioned { format_version, body } = serde_json::from_slice(bytes).map_err(invalid)?;
    if format_version != version_of(&body) {
        return Err(Reason::UnsupportedVersion.error(format!(
            "{path} has format version {format_version}, but this release reads {FORMAT_VERSION}, \
             {ENCRYPTED_FORMAT_VERSION} if it is encrypted, and {PACKED_FORMAT_VERSION} if it is packed; upgrade kvorumctl"
        )));
    }
    serde_json::from_value(body).map_err(invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_1_stays_readable() {
        let text = r#"{"formatVersion":1,"name":"a","schedule":"s","clusterId":"c1","epoch":"0","revision":7,
            "time":"2026-01-02T03:04:05Z","sizeBytes":1,"snapshotBytes":2,"sha256":"ab","minRevision":7,
            "snapshot":"043a718774c572bd-00000000000000ff.db.zst","requestId":"r","addedLater":true}"#;
        let manifest = Manifest::decode("a", text.as_bytes()).unwrap();
        assert!(is_snapshot_of(&manifest.snapshot, "s") && !is_snapshot_of(&manifest.snapshot, "t"));
        assert_eq!(Manifest::decode("a", &encode(&manifest)), Ok(manifest));
        let chain = br#"{"formatVersion":1,"schedule":"s","clusterId":"c1","epoch":"0","startTime":"2026-01-02T03:04:05Z"}"#;
        assert_eq!(decode::<ChainHeader>("", chain).unwrap().timeline.cluster_id, "c1");
        assert_eq!(SegmentName::parse("0000000000000000007-0000000000000000009-5.zst").unwrap().last, 9);
        assert_eq!(SegmentName::parse("7-9-5.zst"), None);
        assert_eq!(AuthVersion::parse("4-enabled.auth"), Some(AuthVersion::new(4, true)));
        assert_eq!(AuthVersion::parse("4-other.auth"), None);

        let reason = |name, text: &str| Manifest::decode(name, text.as_bytes()).unwrap_err().reason;
        assert_eq!(reason("copy", text), Reason::BackupCorrupt);
        assert_eq!(reason("a", &text.replace("043a", "../b/")), Reason::BackupCorrupt);
        assert_eq!(reason("a", r#"{"formatVersion":2}"#), Reason::UnsupportedVersion);
    }
}
