//! Errors that end a member's startup.

use std::io;
use std::path::{Path, PathBuf};

use kvorum_core::reason::ReasonCode;

/// Why a member cannot create or join a cluster, however long it waits.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The flags contradict each other, the data directory or the cluster. The text is etcd's if etcd has one.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("quorum-loss recovery failed: {0}")]
    Recovery(io::Error),
}

/// The internal form of [`Error`], in which every refusal has a reason code.
#[derive(Debug)]
pub(crate) enum StartError {
    Refused(ReasonCode, String),
    Disk(DiskError),
    Recovery(io::Error),
}

impl StartError {
    pub(crate) fn invalid_config(message: String) -> Self {
        Self::Refused(ReasonCode::InvalidConfiguration, message)
    }
}

impl From<DiskError> for StartError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl From<StartError> for Error {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Refused(_, message) => Self::Refused(message),
            StartError::Disk(error) => Self::Disk(error),
            StartError::Recovery(error) => Self::Recovery(error),
        }
    }
}

/// `identity.json` or `owner.json` cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("{}: {source}", path.display())]
pub struct DiskError {
    path: PathBuf,
    source: io::Error,
}

impl DiskError {
    pub(crate) fn new(path: &Path, source: io::Error) -> DiskError {
        DiskError { path: path.to_owned(), source }
    }

    pub(crate) fn into_io(self) -> io::Error {
        io::Error::new(self.source.kind(), self)
    }
}
