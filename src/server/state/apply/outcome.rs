//! What applying one command answers.

use kvorum_core::membership::{Alarm, Member};
use kvorum_core::types::{LeaseId, Revision};

use crate::auth::AuthError;
use crate::import::Import;
use crate::mvcc::{self, PlannedDelete, PutResult, TxnResult};
use crate::standby;

/// The answer of the replicated state; the same on every member, but that what a write read may be left out where
/// nobody waits for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Put(PutResult),
    DeleteRange(PlannedDelete),
    Txn(TxnResult),
    /// The store's revision when the compaction was decided.
    Compact {
        revision: Revision,
    },
    /// The alarms that this command raised or cleared.
    Alarms(Vec<Alarm>),
    /// The member list after a change of membership.
    Members(Vec<Member>),
    /// Nothing to tell but that it was applied.
    Applied,
    LeaseGranted {
        id: LeaseId,
        ttl: i64,
        revision: Revision,
    },
    LeaseRevoked {
        id: LeaseId,
        revision: Revision,
    },
    /// The import after a step.
    Standby {
        import: Box<Import>,
        /// The step has started a session or changed the phase or the mode.
        is_transition: bool,
    },
    /// A write was applied, but what it read exceeds the limit of the member that proposed it.
    ResponseTooLarge {
        revision: Revision,
    },
    /// A write was applied, but a value for its response is damaged on the member that proposed it.
    ResponseUnreadable {
        revision: Revision,
    },
}

/// Why a command changed nothing. Answered to the client; the same on every member.
/// The texts and codes that clients see are `rpc::wire::status`'s matter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("required revision has been compacted")]
    Compacted,
    #[error("required revision is a future revision")]
    FutureRevision,
    #[error("key not found")]
    KeyNotFound,
    #[error("requested lease not found")]
    LeaseNotFound,
    #[error("lease already exists")]
    LeaseExists,
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    #[error("database space exceeded")]
    NoSpace,
    #[error("corrupt cluster")]
    Corrupt,
    /// This very proposal was applied before; whoever proposed it has its answer.
    #[error("proposal was already applied")]
    AlreadyApplied,
    /// This member could not read a value. Other members may have applied the command, so this one must stop.
    #[error("cannot read a value from this member's disk")]
    Storage,
    #[error(transparent)]
    Membership(#[from] kvorum_core::membership::Refusal),
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error(transparent)]
    Standby(#[from] standby::Refusal),
    #[error(transparent)]
    Tenant(#[from] crate::tenant::Refusal),
}

impl From<mvcc::Error> for Rejection {
    fn from(error: mvcc::Error) -> Self {
        match error {
            mvcc::Error::Compacted => Rejection::Compacted,
            mvcc::Error::FutureRevision => Rejection::FutureRevision,
            mvcc::Error::Storage => Rejection::Storage,
        }
    }
}

impl From<mvcc::WriteError> for Rejection {
    fn from(error: mvcc::WriteError) -> Self {
        match error {
            mvcc::WriteError::Read(error) => error.into(),
            mvcc::WriteError::KeyNotFound => Rejection::KeyNotFound,
            mvcc::WriteError::LeaseNotFound => Rejection::LeaseNotFound,
        }
    }
}
