//! Why the key space refuses a request.

use std::io;

/// Why the key space refuses a read or a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("required revision has been compacted")]
    Compacted,
    #[error("required revision is a future revision")]
    FutureRevision,
    /// A value is corrupt or unreadable on this member, which will repair it or stop.
    #[error("cannot read a value from this member's disk")]
    Storage,
}

/// The segments keep the cause of a failed read.
impl From<io::Error> for Error {
    fn from(_: io::Error) -> Self {
        Error::Storage
    }
}

/// Why a write is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WriteError {
    #[error(transparent)]
    Read(#[from] Error),
    /// `ignore_value` or `ignore_lease` on a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    #[error("requested lease not found")]
    LeaseNotFound,
}
