//! The contents of `member/identity.json` and `owner.json`. Their JSON names are released and must not change.
//!
//! A directory moves forward through its stages, and Raft runs only in the last:
//!
//! ```text
//! empty -> [discovering ->] founding -> member
//! empty -> joining -> member
//! restore or conversion -> restored -> member
//! ```
//!
//! A directory that is still `founding` may also be invited to join a running cluster, under a new ID.

use std::fmt;
use std::str::FromStr;

use kvorum_core::host_url::HostUrl;
use kvorum_core::membership::Member;
use kvorum_core::recovery::{Epoch, Token};
use kvorum_core::types::{ClusterId, MemberId, Release};
use kvorum_state::apply::Image;
use serde::{Deserialize, Serialize};

use crate::directory::ids;
use crate::flags::initial_cluster::InitialCluster;

/// The identity that Raft starts with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub me: MemberId,
    pub cluster: ClusterId,
    /// Changes with each recovery or restore.
    pub epoch: Epoch,
    /// The initial members, the same on each of them. `None` for a member that joined or was restored.
    pub founders: Option<Vec<Member>>,
}

/// The random ID of a data directory. A wiped directory gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct DirectoryId(pub u64);

/// The oldest release that can read a new data directory. Raft raises the stored value before it writes anything
/// of a higher feature level.
const READABLE_SINCE: Release = Release { major: 0, minor: 1 };

const SNAPSHOT_EPOCH_PREFIX: &str = "snapshot";

/// Returns the fingerprint of the snapshot, if a restore began this epoch.
pub(crate) fn snapshot_of(epoch: &Epoch) -> Option<&str> {
    epoch.plan()?.as_str().strip_prefix(SNAPSHOT_EPOCH_PREFIX)
}

/// The only part of `identity.json` that is read before this release is known to understand the rest.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RequiredRelease {
    #[serde(default, with = "hex")]
    readable_since: Release,
}

impl RequiredRelease {
    /// Returns the release that the data needs, if this one is older.
    pub(crate) fn needed(self) -> Option<Release> {
        Some(self.readable_since).filter(|since| Release::own() < *since)
    }
}

/// `member/identity.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct IdentityFile {
    #[serde(with = "hex")]
    pub me: MemberId,
    #[serde(with = "hex")]
    pub cluster: ClusterId,
    /// Changes with each recovery or restore.
    #[serde(default)]
    pub epoch: Epoch,
    pub name: String,
    #[serde(with = "hex")]
    pub nonce: DirectoryId,
    /// The oldest release that can read this directory.
    #[serde(default, with = "hex")]
    pub readable_since: Release,
    #[serde(flatten)]
    pub stage: Stage,
    /// A recovery that has begun and is not finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<PendingRecovery>,
    /// The highest term of the etcd cluster that this member was converted from, until the WAL has a vote in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub etcd_term: Option<u64>,
    /// `--force-new-cluster` has taken effect, and every start since has had the flag.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forced: bool,
    /// The directory has been used with `--kvorum-standby`, or has entered a waiting standby. Kvorum 0.5 ignores this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_standby: bool,
    /// Why this directory must not be served: it differs from the other members' data, or it is a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<String>,
    /// The data is intact, but the directory is a copy. The reason is in `withdrawn`, so that earlier releases, which
    /// ignore this field, refuse the directory too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_copy: bool,
    /// The directory holds committed writes that its cluster has lost. It is marked as a copy too, so that Kvorum 0.4 and
    /// a recovery treat it as intact data that proves nothing about the cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_diverged: bool,
    /// The data directory of every peer that this member has met. A record is never removed.
    pub seen: Vec<PeerRecord>,
    /// See [`kvorum_raft::Lineage`]. Kvorum 0.2 ignores it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lineage: Vec<DirectoryOwner>,
}

/// The parameters of a recovery. They are stored first, so that repeating it gives the same result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PendingRecovery {
    pub token: Token,
    /// The term of the new entries.
    pub term: u64,
}

/// What all initial members store when the cluster is created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitialState {
    pub founders: Vec<Member>,
    /// Their data directories. Any other directory is rejected for these member IDs.
    pub disks: Vec<PeerRecord>,
}

/// How far the member is on its way into the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "stage", rename_all = "camelCase")]
pub(crate) enum Stage {
    /// Registers at a discovery service under this token; the cluster is not known yet.
    Discovering { token: String },
    /// Waits until all members of the plan have met.
    #[serde(rename = "founding")]
    Bootstrapping { plan: BootstrapPlan },
    /// Listed by a running cluster, and waiting for a majority to record this directory.
    Joining,
    /// Restored from a snapshot, and waiting for a majority of these initial members.
    Restored { members: Vec<Member> },
    /// Belongs to the cluster.
    Member { founders: Option<Vec<Member>> },
}

impl Stage {
    /// Returns the name in the JSON.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Stage::Discovering { .. } => "discovering",
            Stage::Bootstrapping { .. } => "founding",
            Stage::Joining => "joining",
            Stage::Restored { .. } => "restored",
            Stage::Member { .. } => "member",
        }
    }
}

/// A peer and its data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PeerRecord {
    #[serde(with = "hex")]
    pub member: MemberId,
    #[serde(with = "hex")]
    pub nonce: DirectoryId,
    pub name: String,
    /// The peer's earlier directories, which are never accepted again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<DirectoryId>,
    /// Whether this directory replaced another after all members had met.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_late: bool,
    /// Counts changes of name, so that a round notices a name that changed and changed back.
    #[serde(default)]
    pub renames: u32,
}

impl PeerRecord {
    /// Returns the record of a first handshake.
    pub(crate) fn first(member: MemberId, nonce: DirectoryId, name: &str) -> PeerRecord {
        PeerRecord { member, nonce, name: name.to_owned(), replaced: Vec::new(), is_late: false, renames: 0 }
    }
}

/// A member and its data directory. The copy in the WAL directory shows if one of the two was wiped or swapped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DirectoryOwner {
    #[serde(with = "hex")]
    pub member: MemberId,
    #[serde(with = "hex")]
    pub nonce: DirectoryId,
}

/// The initial members of a new cluster. Names are not part of it, because each member supplies its own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BootstrapPlan {
    pub token: String,
    /// Sorted by ID.
    pub members: Vec<InitialMember>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct InitialMember {
    #[serde(with = "hex")]
    pub id: MemberId,
    pub peer_urls: Vec<HostUrl>,
}

impl BootstrapPlan {
    pub(crate) fn new(cluster: &InitialCluster, token: &str) -> BootstrapPlan {
        let mut members: Vec<InitialMember> = cluster
            .iter()
            .map(|(_, urls)| InitialMember { id: ids::member_id(urls, token), peer_urls: urls.to_vec() })
            .collect();
        members.sort_by_key(|member| member.id);
        BootstrapPlan { token: token.to_owned(), members }
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        ids::cluster_id(self.members.iter().map(|member| member.id))
    }

    /// Returns all members except `me`.
    pub(crate) fn others(&self, me: MemberId) -> impl Iterator<Item = &InitialMember> {
        self.members.iter().filter(move |member| member.id != me)
    }
}

impl fmt::Display for BootstrapPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let urls: Vec<&str> =
            self.members.iter().flat_map(|member| &member.peer_urls).map(HostUrl::as_str).collect();
        write!(f, "token {:?} and {} members at {}", self.token, self.members.len(), urls.join(","))
    }
}

impl IdentityFile {
    /// Returns the identity of an empty directory that registers at a discovery service.
    pub(crate) fn discovering(token: String, me: MemberId, name: String, nonce: DirectoryId) -> IdentityFile {
        IdentityFile::unstarted(Stage::Discovering { token }, ClusterId(0), me, name, nonce)
    }

    /// Returns the identity of an empty directory that bootstraps a cluster.
    pub(crate) fn founding(
        plan: BootstrapPlan,
        me: MemberId,
        name: String,
        nonce: DirectoryId,
    ) -> IdentityFile {
        let cluster = plan.cluster();
        IdentityFile::unstarted(Stage::Bootstrapping { plan }, cluster, me, name, nonce)
    }

    /// Returns the identity of an empty directory that joins a running cluster.
    pub(crate) fn joining(
        cluster: ClusterId,
        epoch: Epoch,
        me: MemberId,
        name: String,
        nonce: DirectoryId,
    ) -> IdentityFile {
        IdentityFile { epoch, ..IdentityFile::unstarted(Stage::Joining, cluster, me, name, nonce) }
    }

    /// Returns the identity of a member that was restored from the snapshot with this fingerprint.
    pub(crate) fn restored(
        cluster: ClusterId,
        me: MemberId,
        members: Vec<Member>,
        fingerprint: u64,
        nonce: DirectoryId,
    ) -> IdentityFile {
        let name =
            members.iter().find(|member| member.id == me).map(|own| own.name.clone()).unwrap_or_default();
        let plan = format!("{SNAPSHOT_EPOCH_PREFIX}{fingerprint:016x}");
        IdentityFile {
            epoch: Epoch::default().next(plan.parse().expect("24 letters and digits are a plan ID")),
            readable_since: Image::FEATURE_LEVEL.first_release().expect("this release supports the level"),
            lineage: vec![DirectoryOwner { member: me, nonce }],
            ..IdentityFile::unstarted(Stage::Restored { members }, cluster, me, name, nonce)
        }
    }

    fn unstarted(
        stage: Stage,
        cluster: ClusterId,
        me: MemberId,
        name: String,
        nonce: DirectoryId,
    ) -> IdentityFile {
        let (epoch, seen) = (Epoch::default(), Vec::new());
        IdentityFile {
            me,
            cluster,
            epoch,
            name,
            nonce,
            readable_since: READABLE_SINCE,
            stage,
            seen,
            recovery: None,
            etcd_term: None,
            is_forced: false,
            is_standby: false,
            withdrawn: None,
            is_copy: false,
            has_diverged: false,
            lineage: Vec::new(),
        }
    }

    /// Returns this identity in stage `member`.
    pub(crate) fn as_member(&self, founders: Option<Vec<Member>>) -> IdentityFile {
        IdentityFile { stage: Stage::Member { founders }, ..self.clone() }
    }

    /// Returns this identity in stage `member`, with the records that all initial members share.
    pub(crate) fn formed(&self, formation: &InitialState) -> IdentityFile {
        let seen = formation.disks.iter().filter(|disk| disk.member != self.me).cloned().collect();
        IdentityFile { seen, ..self.as_member(Some(formation.founders.clone())) }
    }

    /// Returns this identity with a new `--name`, or `None` if the name is the same.
    pub(crate) fn renamed(&self, name: &str) -> Option<IdentityFile> {
        (self.name != name).then(|| IdentityFile { name: name.to_owned(), ..self.clone() })
    }

    /// Returns this identity with the mark of a copy, or `None` if it is already marked or quarantined.
    pub(crate) fn marked_as_copy(&self, reason: String) -> Option<IdentityFile> {
        self.withdrawn.is_none().then(|| IdentityFile {
            withdrawn: Some(reason),
            is_copy: true,
            ..self.clone()
        })
    }

    /// Returns why the directory was marked as a copy, if it was.
    pub(crate) fn copy_reason(&self) -> Option<&str> {
        self.withdrawn.as_deref().filter(|_| self.is_copy)
    }

    /// Returns why the data must never be served or recovered from, if it was quarantined.
    pub(crate) fn quarantine_reason(&self) -> Option<&str> {
        self.withdrawn.as_deref().filter(|_| !self.is_copy)
    }

    /// Returns the records of all known directories, including this one.
    pub(crate) fn disks(&self) -> Vec<PeerRecord> {
        let own = PeerRecord::first(self.me, self.nonce, &self.name);
        self.seen.iter().cloned().chain([own]).collect()
    }

    /// Whether the member belongs to a cluster.
    pub(crate) fn has_started(&self) -> bool {
        matches!(self.stage, Stage::Member { .. })
    }

    /// Returns `None` until the member belongs to a cluster.
    pub(crate) fn identity(&self) -> Option<Identity> {
        match &self.stage {
            Stage::Member { founders } => {
                let (epoch, founders) = (self.epoch.clone(), founders.clone());
                Some(Identity { me: self.me, cluster: self.cluster, epoch, founders })
            }
            Stage::Discovering { .. }
            | Stage::Bootstrapping { .. }
            | Stage::Joining
            | Stage::Restored { .. } => None,
        }
    }

    pub(crate) fn owner(&self) -> DirectoryOwner {
        DirectoryOwner { member: self.me, nonce: self.nonce }
    }

    pub(crate) fn seen(&self, member: MemberId) -> Option<&PeerRecord> {
        self.seen.iter().find(|seen| seen.member == member)
    }
}

impl fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

impl From<DirectoryId> for String {
    fn from(nonce: DirectoryId) -> String {
        nonce.to_string()
    }
}

impl TryFrom<String> for DirectoryId {
    type Error = std::num::ParseIntError;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl FromStr for DirectoryId {
    type Err = std::num::ParseIntError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        u64::from_str_radix(text, 16).map(DirectoryId)
    }
}

/// Serializes a value as its text, which for IDs is hex.
pub(crate) mod hex {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(crate) fn serialize<T: Display, S: Serializer>(id: &T, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(id)
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: FromStr,
        T::Err: Display,
        D: Deserializer<'de>,
    {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}
