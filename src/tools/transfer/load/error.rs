//! Classifies the failures of an import.

use kvorum_client::{Error, ErrorKind};
use kvorum_core::reason::ReasonCode;
use kvorum_core::transfer::{FailureReason, TransferError};
use kvorum_snapshot::FileError;

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Snapshot(#[from] FileError),
    #[error("the target cluster is already promoted; import into a new cluster")]
    Promoted,
    #[error("another process restarted the import; run only one importer per cluster")]
    Fenced,
    #[error("the target cluster denied access: {0}; check --credential-file or --user")]
    Denied(String),
    #[error(
        "the target cluster holds a copy of a protected source, and admits only the source credentials that the \
         follower began with; use those, or copy the data again with `kvorumctl migrate follow --restart`"
    )]
    Sealed,
    #[error("the target cluster is unavailable: {0}")]
    Unavailable(String),
    /// An earlier request has not been applied.
    #[error("the target cluster refused the import: {0}")]
    OutOfOrder(String),
    #[error("the target cluster refused the import: {0}")]
    Refused(String),
    #[error("the target cluster refused the import: {0}")]
    Compacted(String),
    /// The data exceeds the cluster's quota, memory or disk.
    #[error("the target cluster refused the import: {0}")]
    NoSpace(String),
}

impl From<Error> for LoadError {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        match (error.reason(), error.kind()) {
            (Some(ReasonCode::StandbyPromoted), _) => Self::Promoted,
            (Some(ReasonCode::StandbyFenced), _) => Self::Fenced,
            (Some(ReasonCode::StandbyOutOfOrder), _) => Self::OutOfOrder(text),
            (Some(ReasonCode::StandbyNoSpace), _) => Self::NoSpace(text),
            (Some(ReasonCode::StandbySealed), _) => Self::Sealed,
            (_, ErrorKind::Compacted) => Self::Compacted(text),
            (_, ErrorKind::Unimplemented) => {
                Self::Refused("it has no standby service; --endpoints must name Kvorum members".into())
            }
            (_, ErrorKind::WrongPassword) => Self::Denied(format!(
                "{text}; if the password has changed at the source, a standby needs the old password until \
                 `kvorumctl migrate follow` has copied the change, and the new one after that"
            )),
            (_, kind) if error.is_denied() || kind == ErrorKind::InvalidToken => Self::Denied(text),
            _ if error.may_retry_read() => Self::Unavailable(text),
            _ => Self::Refused(text),
        }
    }
}

impl From<LoadError> for TransferError {
    fn from(error: LoadError) -> Self {
        let reason = match &error {
            LoadError::Snapshot(FileError { error, .. }) => match error {
                kvorum_snapshot::Error::Io(_) => FailureReason::LocalIoError,
                kvorum_snapshot::Error::UnsupportedVersion(_) => FailureReason::UnsupportedVersion,
                _ => FailureReason::BackupCorrupt,
            },
            LoadError::Denied(_) | LoadError::Sealed => FailureReason::ClusterAccessDenied,
            LoadError::Unavailable(_) => FailureReason::ClusterUnavailable,
            _ => FailureReason::ImportRefused,
        };
        reason.error(error)
    }
}
