//! A member's data directory, and the lock that keeps a second process out of it.

use std::fs::{self, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::document::write_synced;
use super::etcd_archive;
use super::etcd_files;
use super::fs::Disk;
use super::staging::{CONVERSION_FILE, STAGING, Staging};
use super::volume::{Volume, VolumeLock};

pub(super) const LOCK_FILE: &str = "lock";
pub(super) const ETCD_GUARD_FILE: &str = "proxy";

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

    /// Creates the lock file and the guard against etcd again if they were deleted. Returns the new lock, if any.
    pub fn restore_guards(&self, volume: &dyn Volume) -> io::Result<Option<VolumeLock>> {
        guard_against_etcd(volume, &self.root)?;
        let lock = self.root.join(LOCK_FILE);
        Ok((!volume.exists(&lock)).then(|| volume.try_lock(&lock, true)).transpose()?)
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
         restore that file into an empty directory with kvorumctl snapshot restore (docs/backups/restore.md)"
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
        etcd_archive::refuse_interrupted_undo(root)
            .map_err(|source| OpenError::Io { folder: root.to_owned(), source })?;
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

pub(super) fn wal_path(root: &Path, wal_dir: Option<&Path>) -> PathBuf {
    wal_dir.map_or_else(|| root.join("member/wal"), Path::to_owned)
}

/// etcd would find none of its own files here and overwrite the WAL directory. It exits first if its data
/// directory contains both `member` and `proxy`.
pub(super) fn guard_against_etcd(volume: &dyn Volume, root: &Path) -> io::Result<()> {
    let guard = root.join(ETCD_GUARD_FILE);
    if volume.exists(&guard) {
        return Ok(());
    }
    let text = "This is a Kvorum data directory. This file keeps etcd from starting on it.\n\
                Do not move etcd's original files back by hand: they lack every write since the conversion.\n\
                Run kvorumctl convert undo, which checks that there was none.\n";
    write_synced(volume, &guard, text.as_bytes())?;
    volume.sync_folder(root)
}

/// A folder with etcd's own files in it must not be mistaken for an empty one: the member would
/// come up without its data.
fn refuse_foreign(volume: &dyn Volume, root: &Path, wal: &Path) -> Result<(), OpenError> {
    let foreign = |found: &str| OpenError::Foreign { folder: root.to_owned(), found: found.to_owned() };
    if volume.exists(&root.join(etcd_files::DATABASE)) {
        return Err(foreign(etcd_files::DATABASE));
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
