//! A file system that opens files only for reading. It works on a read-only mount, and cannot change a directory.

use std::fs::{self, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::fs::{Disk, File, Fs, open_read_only};
use super::layout::{DATABASE, LOCK_FILE, Layout, refuse_interrupted_undo};

/// The real file system without its write operations.
#[derive(Clone, Copy, Debug)]
pub struct ReadOnly;

fn refuse<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Fs for ReadOnly {
    fn list(&self, folder: &Path) -> io::Result<Vec<String>> {
        Disk::default().list(folder)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        open_read_only(path)
    }

    fn create_folder(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn create(&self, _: &Path) -> io::Result<Arc<dyn File>> {
        refuse()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        refuse()
    }

    fn sync_folder(&self, _: &Path) -> io::Result<()> {
        refuse()
    }
}

/// Keeps a member from starting on a data directory while other processes read it.
pub struct ReadLock {
    /// `None` for a copy that lacks the lock file. A running member always has one.
    _file: Option<fs::File>,
}

impl ReadLock {
    /// Fails if a member runs on the directory, or if it holds etcd's files. Creates no file.
    pub fn take(layout: &Layout) -> io::Result<ReadLock> {
        refuse_interrupted_undo(&layout.root)?;
        let database = layout.root.join(DATABASE);
        if database.exists() {
            return Err(io::Error::other(format!(
                "it holds etcd's files; use {} as the snapshot, and restore it with --skip-hash-check",
                database.display()
            )));
        }
        let file = match fs::File::open(layout.root.join(LOCK_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(ReadLock { _file: None }),
            file => file?,
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(ReadLock { _file: Some(file) }),
            Err(TryLockError::WouldBlock) => Err(io::Error::other(
                "a member is running on it; stop the member, or save a snapshot from its endpoint",
            )),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}
