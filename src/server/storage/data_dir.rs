//! A member's data directory, and the lock that keeps a second process out of it.

use std::fs::{self, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::etcd_archive::guard_against_etcd;
use super::etcd_files;
use super::fs::Disk;
use super::layout::{DATABASE, ETCD_GUARD_FILE, LOCK_FILE, Layout, refuse_interrupted_undo};
use super::staging::Staging;
use super::volume::{Volume, VolumeLock};

/// A data directory that this process has locked. Dropping the value releases the lock.
#[derive(Debug)]
pub struct DataDir {
    layout: Layout,
    wal: PathBuf,
    _lock: VolumeLock,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(
        "data-dir {folder}: locked by another process, such as a running member; stop it, or name another directory"
    )]
    Held { folder: PathBuf },
    #[error(
        "data-dir {folder}: contains etcd data ({found}). Run etcdctl snapshot save against etcd, and \
         restore that file into an empty directory with kvorumctl snapshot restore (docs/hosts/snapshots.md)"
    )]
    Foreign { folder: PathBuf, found: String },
    #[error("data-dir {folder}: {source}")]
    Io { folder: PathBuf, source: io::Error },
    #[error("data-dir {folder}: cannot import etcd data: {reason}")]
    Import { folder: PathBuf, reason: String },
}

impl DataDir {
    /// Opens or creates the directory. `wal_dir` is etcd's `--wal-dir`.
    pub fn open(root: &Path, wal_dir: Option<&Path>) -> Result<Self, OpenError> {
        refuse_interrupted_undo(root).map_err(|source| OpenError::Io { folder: root.to_owned(), source })?;
        Self::open_on(&Disk::default(), root, wal_dir)
    }

    /// Like [`DataDir::open`], on a volume where no conversion from etcd is being undone.
    pub fn open_on(volume: &dyn Volume, root: &Path, wal_dir: Option<&Path>) -> Result<Self, OpenError> {
        let io_error = |source| OpenError::Io { folder: root.to_owned(), source };
        let layout = Layout::new(root, wal_dir);
        let wal = layout.wal();
        Staging::resume(volume, root, wal_dir).map_err(io_error)?;
        refuse_foreign(volume, root, &wal)?;
        if !volume.exists(&layout.identity()) && volume.is_file(&root.join(ETCD_GUARD_FILE)) {
            tracing::warn!(
                data_dir = %root.display(),
                "the member directory was removed or never completed, so this member starts without data; if you \
                 meant to restore a snapshot, stop the member, delete the data directory and restore again"
            );
        }
        for directory in [&layout.snap(), &wal] {
            volume.create_folder(directory).map_err(io_error)?;
        }
        match volume.try_lock(&root.join(LOCK_FILE), true) {
            Ok(lock) => {
                if let Err(error) = guard_against_etcd(volume, root) {
                    tracing::warn!(%error, "cannot protect the data directory from etcd");
                }
                Ok(Self { layout, wal, _lock: lock })
            }
            Err(TryLockError::WouldBlock) => Err(OpenError::Held { folder: root.to_owned() }),
            Err(TryLockError::Error(source)) => Err(io_error(source)),
        }
    }

    /// Fails if another process holds the directory.
    pub fn check_unlocked(root: &Path) -> io::Result<()> {
        let lock = root.join(LOCK_FILE);
        if lock.exists() { etcd_files::lock(&lock).map(drop) } else { Ok(()) }
    }

    /// Returns etcd's warning if the mode of the directory is not 0700.
    pub fn permission_warning(&self) -> Option<String> {
        let mode = fs::metadata(self.root()).ok()?.permissions().mode() & 0o777;
        let letter = |(bit, letter): (usize, char)| if mode & (0o400 >> bit) == 0 { '-' } else { letter };
        let letters: String = "rwxrwxrwx".char_indices().map(letter).collect();
        (mode != 0o700).then(|| {
            format!(
                "directory {:?} exist, but the permission is \"d{letters}\". The recommended permission is \
                 \"-rwx------\" to prevent possible unprivileged access to the data",
                self.root()
            )
        })
    }

    pub fn root(&self) -> &Path {
        &self.layout.root
    }

    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Folder of the log's segments.
    pub fn wal(&self) -> &Path {
        &self.wal
    }

    /// Folder of the checkpoints.
    pub fn snap(&self) -> PathBuf {
        self.layout.snap()
    }

    /// Where `bootstrap` keeps who this member is.
    pub fn identity(&self) -> PathBuf {
        self.layout.identity()
    }

    /// Folder for small documents of other rooms.
    pub fn member(&self) -> PathBuf {
        self.root().join("member")
    }
}

impl Layout {
    /// Creates the lock file and the guard against etcd again if they were deleted. Returns the new lock, if any.
    pub fn restore_guards(&self, volume: &dyn Volume) -> io::Result<Option<VolumeLock>> {
        guard_against_etcd(volume, &self.root)?;
        let lock = self.root.join(LOCK_FILE);
        Ok((!volume.exists(&lock)).then(|| volume.try_lock(&lock, true)).transpose()?)
    }
}

/// A folder with etcd's own files in it must not be mistaken for an empty one: the member would
/// come up without its data.
fn refuse_foreign(volume: &dyn Volume, root: &Path, wal: &Path) -> Result<(), OpenError> {
    let foreign = |found: &str| OpenError::Foreign { folder: root.to_owned(), found: found.to_owned() };
    if volume.exists(&root.join(DATABASE)) {
        return Err(foreign(DATABASE));
    }
    let names = volume.list(wal).map_err(|source| OpenError::Io { folder: wal.to_owned(), source })?;
    match names.iter().filter(|name| name.ends_with(".wal")).min() {
        Some(name) => Err(foreign(name)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_directory_is_private_and_a_wider_mode_is_reported() {
        let parent = tempfile::tempdir().unwrap();
        let data = DataDir::open(&parent.path().join("data"), None).unwrap();
        assert_eq!(data.permission_warning(), None);
        fs::set_permissions(data.root(), fs::Permissions::from_mode(0o750)).unwrap();
        assert!(data.permission_warning().unwrap().contains("the permission is \"drwxr-x---\""));
    }

    #[test]
    fn the_second_holder_is_refused_until_the_first_lets_go() {
        let folder = tempfile::tempdir().unwrap();
        let first = DataDir::open(folder.path(), None).unwrap();
        assert!(matches!(DataDir::open(folder.path(), None), Err(OpenError::Held { .. })));
        drop(first);
        DataDir::open(folder.path(), None).unwrap();
    }

    #[test]
    fn etcds_own_files_are_not_taken_for_an_empty_disk() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(folder.path().join("member/snap")).unwrap();
        std::fs::write(folder.path().join("member/snap/db"), "x").unwrap();
        assert!(matches!(DataDir::open(folder.path(), None), Err(OpenError::Foreign { .. })));
    }
}
