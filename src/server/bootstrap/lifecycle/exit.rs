//! How a member's process ends.

use std::io;

use kvorum_raft as raft;
use kvorum_state::engine::is_disk_full;
use kvorum_storage::{self as storage, wal};

/// How a run ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// A stop was requested.
    Stopped,
    /// The member was removed from its cluster.
    Removed,
}

/// Why a server cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Port(io::Error),
    #[error("cannot load the TLS files: {0}")]
    Tls(#[from] kvorum_tls::Error),
    #[error(transparent)]
    DataDir(#[from] storage::OpenError),
    #[error(transparent)]
    Log(#[from] wal::Error),
    #[error("compaction thread: {0}")]
    Thread(io::Error),
    #[error("checkpoints: {0}")]
    Checkpoints(io::Error),
    #[error(transparent)]
    Bootstrap(#[from] crate::error::Error),
    #[error(transparent)]
    Raft(#[from] raft::StartError),
    /// etcd's text.
    #[error("{0}")]
    Inconsistent(String),
    #[error("cannot bootstrap the cluster: {0}")]
    Founding(raft::Error),
    #[error(transparent)]
    Fault(#[from] raft::Fault),
}

impl Error {
    pub(super) fn is_disk_full(&self) -> bool {
        matches!(self, Error::Log(wal::Error::Io { source, .. }) if is_disk_full(source))
    }

    pub(super) fn is_damaged_checkpoint(&self) -> bool {
        matches!(self, Error::Raft(raft::StartError::Checkpoint(error)) if error.kind() == io::ErrorKind::InvalidData)
    }

    /// Returns whether the data is corrupt or too new. Unlike an I/O error, a restart cannot fix that.
    pub(super) fn is_unreadable_data(&self) -> bool {
        match self {
            Error::Log(error) => {
                matches!(error, wal::Error::Corrupt { .. } | wal::Error::UnsupportedVersion(_))
            }
            Error::Raft(raft::StartError::Checkpoint(error) | raft::StartError::Log(error)) => {
                error.kind() == io::ErrorKind::InvalidData
                    || storage::UnsupportedVersion::find(error).is_some()
            }
            _ => false,
        }
    }
}
