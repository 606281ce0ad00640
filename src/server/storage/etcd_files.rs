//! Finds etcd's own files in a data directory.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use super::data_dir::wal_path;
use super::fs::{Disk, Fs};

pub(super) const DATABASE: &str = "member/snap/db";

/// etcd's database and WAL. etcd cannot open the database while this value exists.
pub struct EtcdFiles {
    pub database: PathBuf,
    pub wal_dir: PathBuf,
    /// Oldest first.
    pub segments: Vec<PathBuf>,
    _lock: File,
}

impl EtcdFiles {
    /// Returns `None` if there is no database. Fails if etcd is running on it.
    pub fn find(root: &Path, wal_dir: Option<&Path>) -> io::Result<Option<Self>> {
        let database = root.join(DATABASE);
        if !database.exists() {
            return Ok(None);
        }
        let _lock = lock(&database)?;
        let wal_dir = wal_path(root, wal_dir);
        let segments = segment_names(&wal_dir)?.iter().map(|name| wal_dir.join(name)).collect();
        Ok(Some(Self { database, wal_dir, segments, _lock }))
    }
}

/// Returns the sorted names of etcd's WAL segments. Kvorum's end in `.log`.
pub(super) fn segment_names(wal_dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Disk::default().list(wal_dir)?;
    names.retain(|name| name.ends_with(".wal"));
    names.sort();
    Ok(names)
}

/// Takes an exclusive `flock` on a file or directory, as bbolt does on its database.
pub(super) fn lock(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(io::Error::other(format!("{} is locked by another process; stop it first", path.display())))
        }
        Err(TryLockError::Error(error)) => Err(error),
    }
}
