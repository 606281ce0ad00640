//! The errors of [`crate::Handle`] and [`crate::start()`].

use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::Refusal;
use kvorum_core::space::Limit;
use kvorum_core::verdict::{Cause, Verdict};
use kvorum_state::apply::Rejection;

/// The variants follow etcd's errors of the same names; `rpc::wire::status` gives them their texts and codes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The command was committed, and the state machine rejected it. Every member reaches the same result.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// The reconfiguration rules do not allow the membership change now.
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("no leader")]
    NoLeader,
    /// The leader changed, and this member cannot determine whether the proposal was applied.
    #[error("leader changed")]
    LeaderChanged,
    #[error("not leader")]
    NotLeader,
    #[error("bad leader transferee")]
    BadTransferee,
    #[error("request is too large")]
    TooLarge,
    #[error("too many requests")]
    TooManyRequests,
    #[error("request timed out")]
    Timeout,
    #[error("request timed out, possibly due to previous leader failure")]
    TimeoutLeaderFailure,
    #[error("request timed out, possibly due to connection lost")]
    TimeoutConnectionLost,
    #[error("request timed out, waiting for the applied index took too long")]
    TimeoutWaitApplied,
    #[error("request timed out, leader transfer took too long")]
    TimeoutLeaderTransfer,
    #[error("server stopped")]
    Stopped,
    /// The request had no effect.
    #[error("member has stepped aside because its volume is full; use another member")]
    SteppedAside,
    /// The request had no effect.
    #[error("member has stalled while the others continue; use another member")]
    Stalled,
    /// The request had no effect.
    #[error(
        "the request compares or copies the value of {key:?}, which is damaged on this member; use another member. \
         If none can read it, put or delete the key"
    )]
    DamagedValue { key: String },
    #[error(
        "{what} needs cluster feature level {needed}, but the cluster is at level {current}; upgrade every member \
         and remove --kvorum-max-feature-level or spec.featureLevel"
    )]
    FeatureLevelTooLow { what: &'static str, needed: FeatureLevel, current: FeatureLevel },
    #[error(
        "memory limit reached: keys, history and leases take {used} bytes, and the limit allows {allowed}; raise the \
         memory limit, or delete keys and compact"
    )]
    MemoryExceeded { used: u64, allowed: u64 },
    #[error(
        "deleting {keys} keys at once would exceed the memory limit; delete at most {allowed} keys per request, and \
         compact between requests"
    )]
    DeleteTooLarge { keys: u64, allowed: u64 },
    #[error(
        "memory limit reached: deleted keys take memory until they are compacted; compact and delete again, or raise \
         the memory limit"
    )]
    TooManyTombstones,
    #[error(
        "ignore_value would write {bytes} bytes of values again, but there is space for {allowed}; put fewer keys \
         per transaction"
    )]
    CopyTooLarge { bytes: u64, allowed: u64 },
    #[error(
        "the learner would raise the NOSPACE alarm as a voter: its {limit} is {allowed} bytes, and the data takes \
         {used}; restart it with the --quota-backend-bytes and the memory limit of the voters, and promote it again"
    )]
    LearnerTooSmall { limit: Limit, used: u64, allowed: u64 },
}

/// Why this member cannot continue. Its process must exit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("consensus stopped: {0}")]
pub struct Fault(pub String);

/// Why Raft could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("checkpoint cannot be restored: {0}")]
    Checkpoint(#[source] std::io::Error),
    #[error("log cannot be read: {0}")]
    Log(#[source] std::io::Error),
    #[error("raft thread cannot be started: {0}")]
    Thread(#[source] std::io::Error),
    #[error(
        "heartbeat interval {heartbeat_ms} ms and election timeout {election_ms} ms are incompatible: {reason}"
    )]
    Timing { heartbeat_ms: u64, election_ms: u64, reason: String },
    #[error("raft cannot be started: {0}")]
    Raft(String),
}

impl Error {
    /// # Errors
    /// Fails if a request to a member with this verdict would only time out.
    pub fn check_progress(verdict: Verdict) -> Result<(), Self> {
        match verdict.stall() {
            None => Ok(()),
            Some(_) if verdict.has(Cause::VolumeFull) => Err(Self::SteppedAside),
            Some(_) => Err(Self::Stalled),
        }
    }
}
