//! Machine-readable reasons, so that no program has to match message text.

use std::fmt;

use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

/// The gRPC metadata key under which an error carries its [`ReasonCode`].
pub const REASON_HEADER: &str = "kvorum-reason";
/// The gRPC metadata key by which a client says that it sends a request again after [`ReasonCode::Drained`].
pub const WILL_RETRY_HEADER: &str = "kvorum-will-retry";

/// Why a member does not serve (`reasonCode` in `/kvorum/state`), or why it refused a request
/// ([`REASON_HEADER`]). The names are stable. Kvorum 0.1 sends no codes. `make generate` copies the comments to the manual.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReasonCode {
    /// The discovery token has no size.
    DiscoveryTokenUnknown,
    /// Other members have filled the discovery token.
    DiscoveryTokenUsed,
    /// The discovery token's size is invalid or is not the expected one.
    DiscoverySizeWrong,
    /// The discovery service cannot be reached.
    DiscoveryUnreachable,
    /// The discovery service rejected the credentials.
    DiscoveryDenied,
    /// Another data directory has registered this member at the discovery service.
    DiscoveryDuplicateId,
    /// The SRV records are missing or do not list every member.
    RecordsIncomplete,
    /// Two members have the same name.
    DuplicateName,
    /// The flags contradict each other or the cluster.
    InvalidConfiguration,
    /// A later release wrote the data directory.
    DataTooNew,
    /// The member cannot read or trust its data: it is damaged, incomplete, or belongs to another member.
    DataCorrupt,
    /// The peers reject this empty data directory: the member has started before on another one, or the cluster
    /// does not list it.
    DataLost,
    /// The initial members were not restored from the same snapshot.
    SnapshotMismatch,
    /// The data directory is a copy: its member was seen running at its registered address.
    DataCopied,
    /// The data directory holds committed writes that its cluster has lost.
    DataDiverged,

    /// The member that the request names does not exist.
    MemberNotFound,
    /// Another member has that ID.
    MemberIdExists,
    /// Another member has that peer URL.
    PeerUrlsExist,
    /// Too few voters have started for a quorum after the change.
    NotEnoughStarted,
    /// Too few voters are connected for a quorum after the change.
    UnhealthyCluster,
    /// The member to promote is a voter.
    NotLearner,
    /// The member to promote is not in sync, or is too small for the data.
    LearnerNotReady,
    /// The cluster has `--max-learners` learners.
    TooManyLearners,
    /// The membership changed after the caller read it.
    MembershipChanged,
    /// Only the operator may change the membership.
    MembershipManaged,
    /// The member does not know the service credential of the request.
    CredentialRejected,
    /// The member has not caught up with the cluster since it started. The request had no effect.
    CatchingUp,
    /// The member's volume is full, so it has stepped aside. The request had no effect.
    SteppedAside,
    /// The member has stalled while a quorum continues. The request had no effect.
    Stalled,
    /// The member is about to be removed, and the request has the metadata `kvorum-will-retry`. The request had no effect.
    Drained,
    /// The member has no room for the request now, but another member may have. The request had no effect.
    Overloaded,
    /// The request needs a damaged value that the member is repairing, and had no effect. Retry, or use another member.
    Repairing,
    /// The member requires authentication, which is not enabled yet. The request had no effect, so retry it.
    AuthPending,
    /// Authentication cannot be disabled, because the member requires it.
    AuthRequired,

    /// The cluster refuses this client request until it is promoted.
    Standby,
    /// An import cannot begin, because the cluster holds its own data.
    StandbyNotEmpty,
    /// The import has ended with a promotion.
    StandbyPromoted,
    /// The session is not the current import's.
    StandbyFenced,
    /// The import's phase does not allow the request.
    StandbyWrongPhase,
    /// The request does not continue where the import stands.
    StandbyOutOfOrder,
    /// The imported data is malformed or contradicts earlier data.
    StandbyInvalid,
    /// The imported data exceeds the quota, a disk or a memory limit.
    StandbyNoSpace,
    /// The member cannot pass the request to the source of the migration. The request had no effect.
    ForwardingUnavailable,
    /// The cluster holds a copy of a protected source, and the caller has not shown that it may use it.
    StandbySealed,

    /// The write does not fit a limit of its tenant. It had no effect, and raised no alarm.
    TenantQuotaExceeded,
    /// A tenant's name, prefix or quota is invalid, its prefix overlaps another, or the cluster already has 1,000 tenants.
    TenantInvalid,
    /// The tenant does not exist.
    TenantNotFound,

    /// A code from a later release.
    #[serde(other)]
    Unknown,
}

impl ReasonCode {
    /// Returns the code with this name, or [`ReasonCode::Unknown`] if this release has none.
    pub fn from_name(name: &str) -> Self {
        Self::deserialize(StrDeserializer::<Error>::new(name)).unwrap_or(Self::Unknown)
    }
}

impl fmt::Display for ReasonCode {
    /// Writes the name used in JSON and in gRPC metadata.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_unknown_names_are_accepted() {
        assert_eq!(ReasonCode::MemberNotFound.to_string(), "MemberNotFound");
        assert_eq!(ReasonCode::from_name("MemberNotFound"), ReasonCode::MemberNotFound);
        assert_eq!(ReasonCode::from_name("FromALaterRelease"), ReasonCode::Unknown);
    }
}
