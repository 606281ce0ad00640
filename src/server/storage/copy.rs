//! The backup that a recovery makes inside a data directory before it changes that directory.
//!
//! `DATA-DIR/before-NAME` is a complete data directory, including the WAL from `--wal-dir`. It gets that name only
//! when it is durable. A new backup replaces the older ones, unless they may hold data that the directory has lost
//! since. A directory that a user has created or renamed is never removed.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::document::{read_all, write_synced};
use super::volume::Volume;

const PREFIX: &str = "before-";
const UNFINISHED: &str = "copying";
const DISCARDED: &str = "copying.old";
/// A file in each backup that holds the backup's name, so that a renamed one is recognized.
const MARK: &str = "copied-as";

/// Files take whole blocks.
const BLOCK_BYTES: u64 = 4096;

/// The data directory to back up.
#[derive(Clone, Copy)]
pub struct Original<'a> {
    pub data: &'a Path,
    /// The WAL directory, inside `data` or elsewhere.
    pub wal: &'a Path,
    /// Keep older backups beside a new one.
    pub keeps_older: bool,
}

impl<'a> Original<'a> {
    pub fn on(self, volume: &'a dyn Volume) -> Backups<'a> {
        Backups { volume, original: self }
    }
}

/// The backups of an [`Original`].
pub struct Backups<'a> {
    volume: &'a dyn Volume,
    original: Original<'a>,
}

impl Backups<'_> {
    /// Makes a durable backup and returns its path. Leaves nothing behind if it fails.
    pub fn create(&self, name: &str) -> io::Result<PathBuf> {
        // If the space is too small, the copy fails with the error of the file that does not fit.
        self.make_space_for(1)?;
        self.write(name)
    }

    /// Returns `None` if less free space than the size of the data would remain.
    pub fn create_if_space_allows(&self, name: &str) -> io::Result<Option<PathBuf>> {
        if self.make_space_for(2)? { self.write(name).map(Some) } else { Ok(None) }
    }

    pub fn remove_older_than(&self, age: Duration) -> io::Result<()> {
        self.remove_if(|backup| self.volume.stat(backup).is_ok_and(|stat| stat.age > age))
    }

    pub fn exist(&self) -> bool {
        self.list().is_ok_and(|backups| !backups.is_empty())
    }

    fn write(&self, name: &str) -> io::Result<PathBuf> {
        let data = self.original.data;
        let (unfinished, name) = (data.join(UNFINISHED), format!("{PREFIX}{name}"));
        if let Err(error) = self.copy_to(&unfinished, &name) {
            // The first error is the one to report.
            let _ = self.remove_tree(&unfinished);
            return Err(error);
        }
        let path = data.join(name);
        self.discard(&path)?;
        self.volume.rename(&unfinished, &path)?;
        self.volume.sync_folder(data)?;
        if !self.original.keeps_older {
            self.remove_if(|older| older != path)?;
        }
        Ok(path)
    }

    /// Returns whether `copies` copies fit. Removes the older backups first if that makes the difference.
    fn make_space_for(&self, copies: u64) -> io::Result<bool> {
        [UNFINISHED, DISCARDED]
            .iter()
            .try_for_each(|name| self.remove_tree(&self.original.data.join(name)))?;
        let size = self.sources().iter().map(|(from, _)| self.size_bytes(from)).sum::<io::Result<u64>>()?;
        let (needed, free) = (copies * size, self.volume.space(self.original.data)?.free);
        if free >= needed || self.original.keeps_older {
            return Ok(free >= needed);
        }
        let held = self.list()?.iter().map(|backup| self.size_bytes(backup)).sum::<io::Result<u64>>()?;
        let is_enough = free.saturating_add(held) >= needed;
        if is_enough {
            self.remove_if(|_| true)?;
        }
        Ok(is_enough)
    }

    fn remove_if(&self, is_due: impl Fn(&Path) -> bool) -> io::Result<()> {
        self.list()?.iter().filter(|backup| is_due(backup)).try_for_each(|backup| self.discard(backup))
    }

    /// Removes a backup if it exists. It loses its name first, so that a crash leaves no partial backup.
    fn discard(&self, backup: &Path) -> io::Result<()> {
        let discarded = self.original.data.join(DISCARDED);
        self.remove_tree(&discarded)?;
        if self.volume.exists(backup) {
            self.volume.rename(backup, &discarded)?;
            self.volume.sync_folder(self.original.data)?;
        }
        self.remove_tree(&discarded)
    }

    fn remove_tree(&self, directory: &Path) -> io::Result<()> {
        if self.volume.exists(directory) { self.volume.remove_tree(directory) } else { Ok(()) }
    }

    /// Returns each directory to copy, with its path in the backup.
    fn sources(&self) -> Vec<(PathBuf, &'static str)> {
        let (member, wal) = (self.original.data.join("member"), self.original.wal);
        let wal = (!wal.starts_with(&member)).then(|| (wal.to_owned(), "member/wal"));
        [(member, "member")].into_iter().chain(wal).collect()
    }

    fn copy_to(&self, target: &Path, name: &str) -> io::Result<()> {
        self.volume.create_folder(target)?;
        write_synced(self.volume, &target.join(MARK), name.as_bytes())?;
        self.sources().iter().try_for_each(|(from, to)| self.copy_tree(from, &target.join(to)))?;
        // A WAL from another directory was added after `member` was synced.
        self.volume.sync_folder(&target.join("member"))?;
        self.volume.sync_folder(target)
    }

    fn copy_tree(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.volume.copy_entry(from, to)?;
        if self.volume.is_file(from) {
            return Ok(());
        }
        self.volume
            .list(from)?
            .iter()
            .try_for_each(|name| self.copy_tree(&from.join(name), &to.join(name)))?;
        self.volume.sync_folder(to)
    }

    fn list(&self) -> io::Result<Vec<PathBuf>> {
        let (data, fs) = (self.original.data, self.volume.read_only());
        let is_backup = |name: &String| {
            read_all(&*fs, &data.join(name).join(MARK)).is_ok_and(|mark| mark == name.as_bytes())
        };
        Ok(fs.list(data)?.into_iter().filter(is_backup).map(|name| data.join(name)).collect())
    }

    fn size_bytes(&self, path: &Path) -> io::Result<u64> {
        let stat = self.volume.stat(path)?;
        if !stat.is_directory {
            return Ok(stat.size_bytes.next_multiple_of(BLOCK_BYTES));
        }
        self.volume.list(path)?.iter().map(|name| self.size_bytes(&path.join(name))).sum()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::fs::Disk;

    fn write(path: &Path, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    #[test]
    fn the_copy_is_a_data_folder_of_its_own_and_the_only_one() {
        let (data, wal) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        write(&data.path().join("member/identity.json"), "me");
        write(&data.path().join("member/snap/1"), "state");
        write(&wal.path().join("1.log"), "log");
        write(&data.path().join("copying/half"), "of an attempt before");
        write(&data.path().join("before-upgrade/identity.json"), "me, copied by a person");
        write(&data.path().join("before-upgrade/copied-as"), "before-7f3c");
        let original = Original { data: data.path(), wal: wal.path(), keeps_older: false };
        assert!(original.on(&Disk::default()).create_if_space_allows("aa").unwrap().is_some());
        write(&wal.path().join("1.log"), "longer log");
        let cautious = Original { keeps_older: true, ..original };
        assert!(
            cautious.on(&Disk::default()).create("bb").unwrap().exists()
                && data.path().join("before-aa").exists()
        );
        let place = original.on(&Disk::default()).create("bb").unwrap();
        assert_eq!(place, data.path().join("before-bb"));
        let read = |name: &str| fs::read_to_string(place.join("member").join(name)).unwrap();
        assert_eq!([read("identity.json"), read("snap/1"), read("wal/1.log")], ["me", "state", "longer log"]);
        let mut left: Vec<_> =
            fs::read_dir(data.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["before-bb", "before-upgrade", "member"]);
        original.on(&Disk::default()).remove_older_than(Duration::from_secs(3600)).unwrap();
        assert!(place.exists());
        original.on(&Disk::default()).remove_older_than(Duration::ZERO).unwrap();
        assert!(!place.exists());
    }

    #[test]
    fn a_log_beside_the_members_folder_is_copied_too() {
        let data = tempfile::tempdir().unwrap();
        write(&data.path().join("member/identity.json"), "me");
        write(&data.path().join("wal/1.log"), "log");
        let wal = data.path().join("wal");
        let place = Original { data: data.path(), wal: &wal, keeps_older: false }
            .on(&Disk::default())
            .create("aa")
            .unwrap();
        assert_eq!(fs::read_to_string(place.join("member/wal/1.log")).unwrap(), "log");
    }

    #[test]
    fn what_cannot_be_copied_leaves_nothing_and_the_older_copy() {
        let data = tempfile::tempdir().unwrap();
        write(&data.path().join("member/identity.json"), "me");
        write(&data.path().join("before-aa/member/identity.json"), "me, once");
        let original = Original { data: data.path(), wal: Path::new("/nowhere"), keeps_older: false };
        assert_eq!(original.on(&Disk::default()).create("bb").unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(data.path().join("before-aa").exists() && !data.path().join("copying").exists());
    }
}
