//! Why a snapshot cannot be read.

use std::io;
use std::path::{Path, PathBuf};

use kvorum_state::mvcc;

use crate::schema::STORAGE_VERSION;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("cannot store the values: {0}")]
    Spill(io::Error),
    #[error(
        "invalid database: not an etcd snapshot; if the file is compressed or an archive, such as .gz or .tar, unpack \
         it first, and otherwise create one with etcdctl snapshot save"
    )]
    NotASnapshot,
    #[error(
        "this is a packed backup and not an etcd snapshot; convert it with `kvorumctl backup fetch --snapshot=FILE --output=snapshot.db`"
    )]
    Packed,
    #[error("snapshot is truncated: it has {found} of at least {expected} bytes; copy or save it again")]
    Truncated { found: u64, expected: u64 },
    #[error("snapshot file integrity check failed: {0}; use another snapshot")]
    Damaged(String),
    #[error(
        "snapshot missing hash but --skip-hash-check=false; it is truncated, or was copied from a data \
         directory and needs that flag"
    )]
    ChecksumMissing,
    #[error("expected sha256 {expected}, got {found}; the snapshot is damaged, so copy or save it again")]
    ChecksumMismatch { expected: String, found: String },
    #[error(
        "snapshot has storage version {0:?}, but this release reads up to {STORAGE_VERSION}; downgrade etcd \
         and save it again"
    )]
    UnsupportedVersion(String),
    #[error("--bump-revision {bump} is too large; the limit for this snapshot is {max}")]
    BumpTooLarge { bump: u64, max: i64 },
    #[error("the WAL is damaged at byte {offset}: {reason}")]
    WalDamaged { offset: u64, reason: &'static str },
    #[error("mvcc: {0}")]
    Revision(mvcc::Error),
}

/// An [`Error`] and the file that caused it.
#[derive(Debug, thiserror::Error)]
#[error("{error} (file {})", path.display())]
pub struct FileError {
    pub path: PathBuf,
    pub error: Error,
}

impl Error {
    pub(crate) fn in_file(self, path: &Path) -> FileError {
        FileError { path: path.to_owned(), error: self }
    }
}
