//! Replaces or creates a data directory's `member` directory, so that a crash never exposes a partial one.
//!
//! 1. The caller fills `member.restoring`, and writes `identity.json` last.
//! 2. etcd's `member`, if there is one, moves to `etcd-original/member`.
//! 3. etcd's segments in a separate WAL directory move to `etcd-original` in that directory.
//! 4. `member.restoring` is renamed to `member`.
//!
//! After a crash before step 2, the import starts over. After a later one, [`Staging::resume`] finishes it.
//! The conversion of a cluster keeps a filled directory through restarts, until all members have one.

use std::fs::TryLockError;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::ballast::BALLAST_FILE;
use super::etcd_archive::{archive_name, archive_wal, count_archives, guard_against_etcd};
use super::fs::Disk;
use super::layout::{CONVERSION_FILE, ETCD_GUARD_FILE, LOCK_FILE, STAGING};
use super::segments::Segments;
use super::volume::{Volume, VolumeLock, rename, rename_on};

/// A `member` directory under construction. Dropping it before a commit removes what it created.
pub struct Staging {
    volume: Arc<dyn Volume>,
    root: PathBuf,
    /// How many directories were created, from `root` upwards.
    created: usize,
    is_kept: bool,
    _lock: VolumeLock,
}

impl Staging {
    /// Returns whether `root` is missing, or contains only an interrupted restore and the files that a stopped
    /// member leaves beside its `member` directory.
    pub fn is_vacant(root: &Path) -> bool {
        Self::is_vacant_on(&Disk::default(), root)
    }

    pub fn is_vacant_on(volume: &dyn Volume, root: &Path) -> bool {
        let is_ignored = |name: &String| match name.as_str() {
            STAGING | "lost+found" => true,
            LOCK_FILE => lock(volume, &root.join(name)).is_ok(),
            ETCD_GUARD_FILE | BALLAST_FILE => volume.is_file(&root.join(name)),
            _ => false,
        };
        volume.list(root).is_ok_and(|names| names.iter().all(is_ignored))
    }

    /// Creates an empty staging directory in `root`, in place of any earlier one.
    pub fn create(root: &Path) -> io::Result<Self> {
        Self::create_on(Arc::new(Disk::default()), root)
    }

    pub fn create_on(volume: Arc<dyn Volume>, root: &Path) -> io::Result<Self> {
        let created = root.ancestors().take_while(|directory| !volume.exists(directory)).count();
        volume.create_folder(root)?;
        let _lock = lock(&*volume, root)?;
        let staging = Self { volume, root: root.to_owned(), created, is_kept: false, _lock };
        staging.discard()?;
        staging.volume.create_folder(&staging.snap())?;
        Ok(staging)
    }

    /// Removes the staging directory. The two files that declare it complete go first.
    fn discard(&self) -> io::Result<()> {
        let (volume, directory) = (&self.volume, self.root.join(STAGING));
        if !volume.exists(&directory) {
            return Ok(());
        }
        for record in [self.conversion(), self.identity()].iter().filter(|record| volume.exists(record)) {
            volume.remove(record)?;
            volume.sync_folder(&directory)?;
        }
        volume.remove_tree(&directory)
    }

    /// Leaves the directory in place for [`Staging::reopen`].
    pub fn keep(mut self) {
        self.is_kept = true;
    }

    /// Opens the directory that [`Staging::keep`] left. Dropping the result leaves it in place again.
    pub fn reopen(root: &Path) -> io::Result<Self> {
        let volume = Arc::new(Disk::default());
        Ok(Self { _lock: lock(&*volume, root)?, volume, root: root.to_owned(), created: 0, is_kept: true })
    }

    pub fn conversion(&self) -> PathBuf {
        self.root.join(STAGING).join(CONVERSION_FILE)
    }

    /// The place for a copy of another member's database. Remove the file before the commit.
    pub fn download(&self) -> PathBuf {
        self.root.join(STAGING).join("download.db")
    }

    pub fn snap(&self) -> PathBuf {
        self.root.join(STAGING).join("snap")
    }

    /// Opens the segments that receive the restored values.
    pub fn open_segments(&self) -> io::Result<Segments> {
        Segments::open(self.volume.clone(), &self.snap(), None)
    }

    pub fn identity(&self) -> PathBuf {
        self.root.join(STAGING).join("identity.json")
    }

    /// Publishes the staged directory. Fails if a member has appeared in the meantime.
    pub fn commit(mut self) -> io::Result<()> {
        publish(&*self.volume, &self.root)?;
        self.is_kept = true;
        Ok(())
    }

    /// Keeps etcd from starting directly on the archive that [`Staging::replace_etcd`] will fill.
    pub fn guard_archive(&self) -> io::Result<()> {
        guard_against_etcd(&*self.volume, &self.create_archive()?)
    }

    fn create_archive(&self) -> io::Result<PathBuf> {
        let archive = self.root.join(archive_name(count_archives(&self.root) + 1));
        self.volume.create_folder(&archive).map(|()| archive)
    }

    /// Publishes the staged directory in place of etcd's files, and returns where those are now.
    pub fn replace_etcd(mut self, wal_dir: Option<&Path>) -> io::Result<PathBuf> {
        let archive = self.create_archive()?;
        rename(&self.root.join("member"), &archive.join("member"))?;
        self.is_kept = true;
        self.volume.sync_folder(&archive)?;
        guard_against_etcd(&*self.volume, &self.root)?;
        archive_wal(&self.root, wal_dir)?;
        publish(&*self.volume, &self.root).map(|()| archive)
    }

    /// Finishes an interrupted commit, if there is one. Fails if the staged directory is incomplete.
    pub(super) fn resume(volume: &dyn Volume, root: &Path, wal_dir: Option<&Path>) -> io::Result<()> {
        if !volume.exists(&root.join(STAGING)) || volume.exists(&root.join("member")) {
            return Ok(());
        }
        let _lock = lock(volume, root)?;
        if !volume.exists(&root.join(STAGING).join("identity.json")) {
            let message = "a snapshot restore was interrupted; run kvorumctl snapshot restore again";
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        if volume.exists(&root.join(archive_name(1))) {
            archive_wal(root, wal_dir)?;
        }
        publish(volume, root)
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // If this fails, the next attempt removes the leftovers.
        if !self.is_kept && self.discard().is_ok() {
            let _ =
                self.root.ancestors().take(self.created).try_for_each(|path| self.volume.remove_empty(path));
        }
    }
}

fn lock(volume: &dyn Volume, path: &Path) -> io::Result<VolumeLock> {
    volume.try_lock(path, false).map_err(|error| match error {
        TryLockError::WouldBlock => {
            io::Error::other(format!("{} is locked by another process; stop it first", path.display()))
        }
        TryLockError::Error(error) => error,
    })
}

fn publish(volume: &dyn Volume, root: &Path) -> io::Result<()> {
    rename_on(volume, &root.join(STAGING), &root.join("member"))?;
    volume.sync_folder(root)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::DataDir;

    fn write(path: PathBuf, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn stage(root: &Path) -> Staging {
        let staging = Staging::create(root).unwrap();
        write(staging.identity(), "{}");
        staging
    }

    #[test]
    fn a_failed_restore_leaves_nothing() {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("new/data");
        let staging = stage(&root);
        assert!(Staging::create(&root).is_err() && DataDir::open(&root, None).is_err());
        drop(staging);
        assert_eq!(fs::read_dir(&parent).unwrap().count(), 0);
    }

    #[test]
    fn a_killed_restore_is_refused_by_the_server_and_can_be_repeated() {
        let root = tempfile::tempdir().unwrap();
        write(root.path().join(STAGING).join("snap/partial"), "");
        assert!(DataDir::open(root.path(), None).unwrap_err().to_string().contains("was interrupted"));
        assert!(Staging::is_vacant(root.path()));
        stage(root.path()).commit().unwrap();
        assert!(!DataDir::open(root.path(), None).unwrap().snap().join("partial").exists());
    }

    #[test]
    fn a_directory_without_its_member_is_vacant_once_the_server_has_stopped() {
        let root = tempfile::tempdir().unwrap();
        let data = DataDir::open(root.path(), None).unwrap();
        write(root.path().join(BALLAST_FILE), "");
        fs::remove_dir_all(data.member()).unwrap();
        assert!(!Staging::is_vacant(root.path()));
        drop(data);
        assert!(Staging::is_vacant(root.path()));
        write(root.path().join("other"), "");
        assert!(!Staging::is_vacant(root.path()));
    }

    #[test]
    fn an_interrupted_commit_is_resumed_and_keeps_earlier_archives() {
        let (root, wal) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (root, wal) = (root.path(), wal.path());
        write(root.join("etcd-original/member/snap/db"), "older");
        write(root.join("member/snap/db"), "newer");
        write(wal.join("0.wal"), "first");
        write(wal.join("1.wal"), "second");
        let obstacle = wal.join("etcd-original-2/1.wal");
        fs::create_dir_all(&obstacle).unwrap();
        stage(root).replace_etcd(Some(wal)).unwrap_err();
        fs::remove_dir(obstacle).unwrap();

        let data = DataDir::open(root, Some(wal)).unwrap();
        let files = [
            data.identity(),
            root.join("etcd-original/member/snap/db"),
            root.join("etcd-original-2/member/snap/db"),
            wal.join("etcd-original-2/0.wal"),
            wal.join("etcd-original-2/1.wal"),
        ];
        assert_eq!(
            files.map(|file| fs::read_to_string(file).unwrap()),
            ["{}", "older", "newer", "first", "second"]
        );
    }
}
