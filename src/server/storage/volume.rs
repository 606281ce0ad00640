//! The seam to a whole data directory: [`Fs`], plus subdirectories and locks.
//!
//! Bootstrap, restore and recovery use nothing else, so a simulation can cut the power at each of their writes.

use std::fmt::Debug;
use std::fs::{self, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::fs::{Disk, Fs};
use super::read_only::ReadOnly;

/// An exclusive lock, which ends when this value is dropped.
pub type VolumeLock = Box<dyn Debug + Send + Sync>;

/// What [`Volume::stat`] reports about a file or directory.
#[derive(Clone, Copy, Debug)]
pub struct Stat {
    pub is_directory: bool,
    pub size_bytes: u64,
    /// The time since its last change, or zero if that is unknown.
    pub age: Duration,
}

/// A file system with subdirectories. Its [`Fs::rename`] also moves a directory.
pub trait Volume: Fs {
    fn stat(&self, path: &Path) -> io::Result<Stat>;

    /// Copies a file durably, or creates an empty directory. The copy has the permissions of `from`.
    fn copy_entry(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a directory with its contents. A crash may leave any part of them.
    fn remove_tree(&self, directory: &Path) -> io::Result<()>;

    /// Removes a directory if it is empty.
    fn remove_empty(&self, directory: &Path) -> io::Result<()>;

    /// Locks a file or directory. With `create`, it is a file that may not exist yet.
    fn try_lock(&self, path: &Path, create: bool) -> Result<VolumeLock, TryLockError>;

    /// Returns a view for reading, which also works on a read-only mount.
    fn read_only(&self) -> Arc<dyn Fs>;

    fn exists(&self, path: &Path) -> bool {
        self.stat(path).is_ok()
    }

    fn is_file(&self, path: &Path) -> bool {
        self.stat(path).is_ok_and(|stat| !stat.is_directory)
    }
}

/// NFS grants an exclusive lock only on a file that is open for writing. A directory or a read-only file is opened for
/// reading instead.
pub(super) fn open_for_lock(path: &Path, create: bool) -> io::Result<fs::File> {
    match fs::OpenOptions::new().read(true).write(true).create(create).truncate(false).open(path) {
        Err(_) if !create => fs::File::open(path),
        result => result,
    }
}

pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    rename_on(&Disk::default(), from, to)
}

pub(super) fn rename_on(fs: &dyn Fs, from: &Path, to: &Path) -> io::Result<()> {
    fs.rename(from, to).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot move {} to {}: {error}", from.display(), to.display()))
    })
}

impl Volume for Disk {
    fn stat(&self, path: &Path) -> io::Result<Stat> {
        let metadata = fs::metadata(path)?;
        let age = metadata.modified().ok().and_then(|time| time.elapsed().ok()).unwrap_or_default();
        Ok(Stat { is_directory: metadata.is_dir(), size_bytes: metadata.len(), age })
    }

    fn copy_entry(&self, from: &Path, to: &Path) -> io::Result<()> {
        let metadata = fs::metadata(from)?;
        if metadata.is_dir() {
            fs::create_dir_all(to)?;
            return fs::set_permissions(to, metadata.permissions());
        }
        fs::copy(from, to)?;
        fs::File::open(to)?.sync_all()
    }

    fn remove_tree(&self, directory: &Path) -> io::Result<()> {
        fs::remove_dir_all(directory)
    }

    fn remove_empty(&self, directory: &Path) -> io::Result<()> {
        fs::remove_dir(directory)
    }

    fn try_lock(&self, path: &Path, create: bool) -> Result<VolumeLock, TryLockError> {
        let file = open_for_lock(path, create).map_err(TryLockError::Error)?;
        file.try_lock()?;
        Ok(Box::new(file))
    }

    fn read_only(&self) -> Arc<dyn Fs> {
        Arc::new(ReadOnly)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_locked_through_a_writable_descriptor_and_keeps_its_data() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("db");
        assert_eq!(open_for_lock(&path, false).unwrap_err().kind(), io::ErrorKind::NotFound);
        fs::write(&path, "data").unwrap();
        open_for_lock(&path, false).unwrap().set_len(2).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"da");
        open_for_lock(directory.path(), false).unwrap().try_lock().unwrap();
    }
}
