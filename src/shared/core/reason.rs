//! Machine-readable reasons, so that no program has to match message text.

use serde::{Deserialize, Serialize};

/// The gRPC metadata key under which an error carries its [`ReasonCode`].
pub const REASON_HEADER: &str = "kvorum-reason";

/// Why a member does not serve (`reasonCode` in `/kvorum/state`), or why it refused a membership change
/// ([`REASON_HEADER`]). The names are stable. Kvorum 0.1 sends no codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ReasonCode {
    /// The discovery token has no size.
    DiscoveryTokenUnknown,
    /// Other members have filled the discovery token.
    DiscoveryTokenUsed,
    /// The discovery token's size is invalid or is not the expected one.
    DiscoverySizeWrong,
    DiscoveryUnreachable,
    /// The discovery service rejected the credentials.
    DiscoveryDenied,
    /// Another data directory has registered this member at the discovery service.
    DiscoveryDuplicateId,
    /// The SRV records are missing or do not list every member.
    RecordsIncomplete,
    DuplicateName,
    /// The flags contradict each other or the cluster.
    InvalidConfiguration,
    /// A later release wrote the data directory.
    DataTooNew,
    /// The member cannot read or trust its data.
    DataCorrupt,
    /// The member has started before on a data directory that is now gone.
    DataLost,

    /// The member to remove or promote does not exist.
    MemberNotFound,
    MemberIdExists,
    PeerUrlsExist,
    NotEnoughStarted,
    UnhealthyCluster,
    NotLearner,
    LearnerNotReady,
    TooManyLearners,
    /// The membership changed after the caller read it.
    MembershipChanged,
    /// Only the operator may change the membership.
    MembershipManaged,

    /// A code from a later release.
    #[serde(other)]
    Unknown,
}
