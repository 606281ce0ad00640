//! A whole copy of a data folder, made within it before something is done to it that cannot be undone.
//!
//! `DATA-DIR/before-NAME` is a data folder itself, with the log inside wherever the original's lies. There is one
//! at a time: a newer one takes the place of the older, unless that may hold what the folder has lost since. What people
//! have put there themselves is nobody's to remove, whatever its name.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::fs::{Disk, Fs};

const PREFIX: &str = "before-";
const UNFINISHED: &str = "copying";
/// A file in each copy that was made here, which holds the copy's name: whoever renames one keeps it.
const MARK: &str = "copied-as";

/// Files take whole blocks.
const BLOCK_BYTES: u64 = 4096;

/// What is copied.
#[derive(Clone, Copy)]
pub struct Original<'a> {
    pub data: &'a Path,
    /// Folder of the log, within `data` or elsewhere.
    pub wal: &'a Path,
    /// Older copies stay beside a newer one: what they were made for did not end.
    pub keeps_older: bool,
}

impl Original<'_> {
    /// Copies all of it, durably, or leaves nothing; returns where the copy is.
    ///
    /// # Errors
    /// When something cannot be read or written, for want of room above all.
    pub fn copy(&self, name: &str) -> io::Result<PathBuf> {
        // Where that is not enough, the error is that of the file which does not fit.
        self.make_room_for(1)?;
        self.write_copy(name)
    }

    /// The same where as much room is left afterwards as the original takes; `None` where there is less.
    ///
    /// # Errors
    /// As [`Original::copy`].
    pub fn copy_if_there_is_room(&self, name: &str) -> io::Result<Option<PathBuf>> {
        if self.make_room_for(2)? { self.write_copy(name).map(Some) } else { Ok(None) }
    }

    fn write_copy(&self, name: &str) -> io::Result<PathBuf> {
        let (unfinished, name) = (self.data.join(UNFINISHED), format!("{PREFIX}{name}"));
        let copied = self.copy_to(&unfinished, &name);
        if let Err(error) = copied {
            // What is there of it is worth nothing; the error that is told is the first one.
            let _ = remove_if_there(&unfinished);
            return Err(error);
        }
        let place = self.data.join(name);
        remove_if_there(&place)?;
        fs::rename(&unfinished, &place)?;
        sync(self.data)?;
        if !self.keeps_older {
            self.drop_copies(|older| older != place)?;
        }
        Ok(place)
    }

    /// Whether there is room for so many copies, be it without the older ones: they go with the next one anyhow, and
    /// before it where that makes the room.
    fn make_room_for(&self, copies: u64) -> io::Result<bool> {
        // What a crash has left of one counts as taken.
        remove_if_there(&self.data.join(UNFINISHED))?;
        let original =
            self.folders().iter().map(|(folder, _)| size_bytes(folder)).sum::<io::Result<u64>>()?;
        let (needed, free) = (copies * original, Disk::default().space(self.data)?.free);
        if free >= needed || self.keeps_older {
            return Ok(free >= needed);
        }
        let older = self.copies()?;
        let held = older.iter().map(|copy| size_bytes(copy)).sum::<io::Result<u64>>()?;
        let is_enough = free.saturating_add(held) >= needed;
        if is_enough {
            older.iter().try_for_each(fs::remove_dir_all)?;
        }
        Ok(is_enough)
    }

    /// Lets go of a copy that was made so long ago.
    ///
    /// # Errors
    /// When the folder cannot be looked at, or the copy not be removed.
    pub fn drop_copy_after(&self, age: Duration) -> io::Result<()> {
        let is_old = |copy: &Path| {
            let made = fs::metadata(copy).and_then(|folder| folder.modified());
            made.is_ok_and(|made| made.elapsed().is_ok_and(|since| since > age))
        };
        self.drop_copies(is_old)
    }

    /// Returns whether the data directory contains a copy.
    pub fn has_copy(&self) -> bool {
        self.copies().is_ok_and(|copies| !copies.is_empty())
    }

    fn drop_copies(&self, is_due: impl Fn(&Path) -> bool) -> io::Result<()> {
        self.copies()?.into_iter().filter(|copy| is_due(copy)).try_for_each(fs::remove_dir_all)
    }

    /// What is copied, and where to within the copy.
    fn folders(&self) -> Vec<(PathBuf, &'static str)> {
        let member = self.data.join("member");
        let wal = (!self.wal.starts_with(&member)).then(|| (self.wal.to_owned(), "member/wal"));
        [(member, "member")].into_iter().chain(wal).collect()
    }

    fn copy_to(&self, target: &Path, name: &str) -> io::Result<()> {
        fs::create_dir(target)?;
        fs::write(target.join(MARK), name)?;
        sync(&target.join(MARK))?;
        self.folders().iter().try_for_each(|(from, to)| copy_folder(from, &target.join(to)))?;
        sync(target)
    }

    fn copies(&self) -> io::Result<Vec<PathBuf>> {
        let mut copies = Vec::new();
        for entry in fs::read_dir(self.data)? {
            let entry = entry?;
            let copied_as = fs::read_to_string(entry.path().join(MARK));
            if copied_as.is_ok_and(|name| entry.file_name() == *name) {
                copies.push(entry.path());
            }
        }
        Ok(copies)
    }
}

fn remove_if_there(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    fs::set_permissions(to, fs::metadata(from)?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), &target)?;
            sync(&target)?;
        }
    }
    sync(to)
}

fn size_bytes(folder: &Path) -> io::Result<u64> {
    let mut sum = 0;
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        sum += match entry.file_type()?.is_dir() {
            true => size_bytes(&entry.path())?,
            false => entry.metadata()?.len().next_multiple_of(BLOCK_BYTES),
        };
    }
    Ok(sum)
}

fn sync(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert!(original.copy_if_there_is_room("aa").unwrap().is_some());
        write(&wal.path().join("1.log"), "longer log");
        let cautious = Original { keeps_older: true, ..original };
        assert!(cautious.copy("bb").unwrap().exists() && data.path().join("before-aa").exists());
        let place = original.copy("bb").unwrap();
        assert_eq!(place, data.path().join("before-bb"));
        let read = |name: &str| fs::read_to_string(place.join("member").join(name)).unwrap();
        assert_eq!([read("identity.json"), read("snap/1"), read("wal/1.log")], ["me", "state", "longer log"]);
        let mut left: Vec<_> =
            fs::read_dir(data.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["before-bb", "before-upgrade", "member"]);
        original.drop_copy_after(Duration::from_secs(3600)).unwrap();
        assert!(place.exists());
        original.drop_copy_after(Duration::ZERO).unwrap();
        assert!(!place.exists());
    }

    #[test]
    fn a_log_beside_the_members_folder_is_copied_too() {
        let data = tempfile::tempdir().unwrap();
        write(&data.path().join("member/identity.json"), "me");
        write(&data.path().join("wal/1.log"), "log");
        let wal = data.path().join("wal");
        let place = Original { data: data.path(), wal: &wal, keeps_older: false }.copy("aa").unwrap();
        assert_eq!(fs::read_to_string(place.join("member/wal/1.log")).unwrap(), "log");
    }

    #[test]
    fn what_cannot_be_copied_leaves_nothing_and_the_older_copy() {
        let data = tempfile::tempdir().unwrap();
        write(&data.path().join("member/identity.json"), "me");
        write(&data.path().join("before-aa/member/identity.json"), "me, once");
        let original = Original { data: data.path(), wal: Path::new("/nowhere"), keeps_older: false };
        assert_eq!(original.copy("bb").unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(data.path().join("before-aa").exists() && !data.path().join("copying").exists());
    }
}
