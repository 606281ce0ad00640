//! The names and paths in a data directory. The crate's header shows what each holds.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

pub(super) const LOCK_FILE: &str = "lock";
pub(super) const ETCD_GUARD_FILE: &str = "proxy";
pub(super) const STAGING: &str = "member.restoring";
pub(super) const CONVERSION_FILE: &str = "conversion.json";
pub(super) const UNDONE: &str = "member.undone";
pub(super) const DATABASE: &str = "member/snap/db";

/// The paths in a data directory, whether or not they exist.
#[derive(Clone, Debug)]
pub struct Layout {
    pub root: PathBuf,
    /// `--wal-dir`.
    pub wal_dir: Option<PathBuf>,
}

impl Layout {
    pub fn new(root: &Path, wal_dir: Option<&Path>) -> Self {
        Self { root: root.to_owned(), wal_dir: wal_dir.map(Path::to_owned) }
    }

    pub fn wal(&self) -> PathBuf {
        wal_path(&self.root, self.wal_dir.as_deref())
    }

    pub fn snap(&self) -> PathBuf {
        self.root.join("member/snap")
    }

    pub fn identity(&self) -> PathBuf {
        self.root.join("member/identity.json")
    }

    /// The record of the conversion from etcd that created this member.
    pub fn conversion(&self) -> PathBuf {
        self.root.join("member").join(CONVERSION_FILE)
    }

    /// The same record, while etcd's files are still in place.
    pub fn staged_conversion(&self) -> PathBuf {
        self.root.join(STAGING).join(CONVERSION_FILE)
    }
}

pub(super) fn wal_path(root: &Path, wal_dir: Option<&Path>) -> PathBuf {
    wal_dir.map_or_else(|| root.join("member/wal"), Path::to_owned)
}

/// Without its `member` directory, the server would start as a new member.
pub(super) fn refuse_interrupted_undo(root: &Path) -> io::Result<()> {
    if root.join(UNDONE).exists() {
        let message = "the return to etcd was interrupted; run kvorumctl convert undo again";
        return Err(io::Error::new(ErrorKind::InvalidData, message));
    }
    Ok(())
}
