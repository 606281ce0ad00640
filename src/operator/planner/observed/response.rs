//! What a member returns for a status request.

use kvorum_core::feature::{FeatureLevel, MemberLevels};
use kvorum_core::reason::ReasonCode;
use kvorum_core::recovery::{Epoch, Position};
use kvorum_core::types::{ClusterId, LogIndex, MemberId};
use kvorum_core::verdict::{Cause, Verdict};

/// A member's response to a status request.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// It runs as a member of a cluster.
    Running(RunningStatus),
    /// It runs but does not serve, because its data is lost or corrupt.
    Unusable {
        fault: DataFault,
        detail: String,
        /// The end of the readable part of its log. `None` if the data belongs to no cluster.
        position: Option<Box<Position>>,
    },
    /// Its data needs this later release. It has not changed the data.
    TooOld { needs: String },
    /// It is bootstrapping or joining, and has never belonged to a cluster.
    Uninitialized(Uninitialized),
    /// It runs in inspect-only mode.
    Held {
        position: Box<Position>,
        /// Its message, if it entered that mode because it refused to start.
        refused: Option<String>,
    },
}

/// The status of a running member.
#[derive(Clone, Debug, PartialEq)]
pub struct RunningStatus {
    pub cluster: ClusterId,
    pub member: MemberId,
    pub learner: bool,
    /// The leader, which may be the member itself.
    pub leader: Option<MemberId>,
    /// It has just served a linearizable request. Learners serve none, so a learner is healthy if it has a leader.
    pub healthy: bool,
    pub version: String,
    /// The index of its last log entry.
    pub last: LogIndex,
    pub applied: LogIndex,
    /// The revision of its store.
    pub revision: i64,
    /// The NOSPACE alarm is active, so the cluster rejects puts.
    pub no_space: bool,
    /// Size of the keys and their history, which counts against the space quota.
    pub used_bytes: i64,
    /// The space quota. Zero or negative if it is unknown or disabled.
    pub quota_bytes: i64,
    /// The CORRUPT alarm is active, so the cluster rejects writes.
    pub corrupt: bool,
    /// The position of its log. It is queried only while the member has no leader.
    pub position: Option<Box<Position>>,
    /// Its recovery epoch, if known.
    pub epoch: Option<Epoch>,
    /// The cluster's feature level as this member has applied it, if known.
    pub feature_level: Option<FeatureLevel>,
    /// The member's own levels, if known.
    pub levels: Option<MemberLevels>,
    /// Its data lists it at an `https` peer URL or, without a leader, all the peers that it cannot reach.
    pub has_https_peer_urls: bool,
    /// The member list from a linearizable read.
    pub list: Option<MemberList>,
}

/// The status of a member whose data directory has never belonged to a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uninitialized {
    /// The ID of its data directory. `None` until it knows its peers.
    pub directory_id: Option<String>,
    pub stage: BootstrapStage,
    /// Its message about what it waits for, or why it cannot continue.
    pub reason: String,
    /// The machine-readable form of `reason`.
    pub reason_code: Option<ReasonCode>,
}

/// The progress of a member that bootstraps or joins a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootstrapStage {
    /// It does not know its peers yet.
    Searching,
    /// It is contacting its peers.
    Meeting,
    /// It has reached all peers, and waits for a bootstrap grant.
    AwaitsGrant,
    /// It cannot continue.
    Refused,
}

/// What is wrong with the data on an existing volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataFault {
    /// The data directory is empty, or is not the one that the member's peers know.
    Lost,
    /// The data failed a checksum or a comparison.
    Corrupt,
    /// The data directory is a copy, and the member has seen its original running. The data itself is intact.
    Copied,
    /// The data directory is intact, and holds committed writes that the cluster has lost.
    Diverged,
}

impl RunningStatus {
    /// Returns whether a running member with this verdict counts as healthy.
    pub fn is_healthy(verdict: Verdict, is_learner: bool, is_leader: bool) -> bool {
        // A learner is there to catch up. A leader with a full volume leads only because no other voter can.
        let excused: &[Cause] = match is_learner {
            true => &[Cause::CatchingUp, Cause::ReplicationStalled],
            false if is_leader => &[Cause::VolumeFull, Cause::MemoryFull],
            false => &[],
        };
        excused.iter().fold(verdict, |verdict, cause| verdict.with(*cause, false)).may_serve()
    }
}

/// The cluster's member list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberList {
    pub members: Vec<Listed>,
    /// The log index of its last change. The servers reject a request that was planned on an older list.
    pub seen: Option<LogIndex>,
}

/// An entry of the member list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub id: MemberId,
    /// Empty until the member has started for the first time.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub learner: bool,
}

impl Listed {
    /// Returns whether the member has ever started.
    pub fn started(&self) -> bool {
        !self.name.is_empty()
    }

    /// Returns whether it counts towards the quorum size, although it has not received its data.
    pub(crate) fn is_vote_pending(&self) -> bool {
        !self.learner && !self.started()
    }

    /// Returns its name, or its ID if it has no name yet.
    pub fn display_name(&self) -> String {
        if self.started() { self.name.clone() } else { self.id.to_string() }
    }
}
