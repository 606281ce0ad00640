//! The errors of opening a log.

use std::io;
use std::path::PathBuf;

use crate::version::UnsupportedVersion;

/// Why a log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("log segment {}: corrupt at offset {offset}: {what}", path.display())]
    Corrupt { path: PathBuf, offset: u64, what: String },
    #[error(transparent)]
    UnsupportedVersion(#[from] UnsupportedVersion),
    #[error("log in {}: {source}", folder.display())]
    Io { folder: PathBuf, source: io::Error },
}

impl From<Error> for io::Error {
    /// Damage is [`io::ErrorKind::InvalidData`]; whatever else went wrong keeps its kind.
    fn from(error: Error) -> io::Error {
        let kind = match &error {
            Error::Corrupt { .. } => io::ErrorKind::InvalidData,
            Error::UnsupportedVersion(newer) => return newer.clone().into(),
            Error::Io { source, .. } => source.kind(),
        };
        io::Error::new(kind, error)
    }
}
