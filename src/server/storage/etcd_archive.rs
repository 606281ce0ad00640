//! The archive of etcd's files in a converted data directory, and the way back from it.
//!
//! 1. Kvorum's `member` is renamed to `member.undone`. From then on the server refuses the directory.
//! 2. In a separate WAL directory, Kvorum's log is deleted and etcd's segments move back.
//! 3. The archived `member` moves back.
//! 4. The file that keeps etcd from starting is deleted, and last `member.undone`.
//!
//! Every step can be repeated after a crash.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use super::ballast::BALLAST_FILE;
use super::document::write_synced;
use super::etcd_files::{lock, wal_file_names};
use super::fs::{Disk, Fs};
use super::layout::{DATABASE, ETCD_GUARD_FILE, LOCK_FILE, Layout, UNDONE};
use super::volume::{Volume, rename};

const ARCHIVE: &str = "etcd-original";

/// etcd's files from the latest conversion of a data directory.
pub struct EtcdArchive {
    /// The archive is laid out as a data directory of etcd.
    pub files: Layout,
    data: Layout,
}

impl EtcdArchive {
    /// Returns the latest archive. Its files may have been deleted.
    pub fn latest(data: &Layout) -> Self {
        let name = archive_name(count_archives(&data.root).max(1));
        let wal_dir = data.wal_dir.as_ref().map(|wal_dir| wal_dir.join(&name));
        Self { files: Layout { root: data.root.join(name), wal_dir }, data: data.clone() }
    }

    /// Returns whether [`EtcdArchive::move_back`] has begun and not ended.
    pub fn is_moving_back(&self) -> bool {
        self.data.root.join(UNDONE).exists()
    }

    /// Deletes the Kvorum member and puts etcd's files in its place. `owner_file` is Kvorum's file in the WAL directory.
    pub fn move_back(&self, owner_file: &str) -> io::Result<()> {
        let (disk, root) = (Disk::default(), &self.data.root);
        let _lock = lock(root)?;
        if !root.join(DATABASE).exists() {
            if !root.join(UNDONE).exists() {
                rename(&root.join("member"), &root.join(UNDONE))?;
                disk.sync_folder(root)?;
            }
            match (&self.files.wal_dir, &self.data.wal_dir) {
                (Some(archive), Some(wal_dir)) => move_wal_back(archive, wal_dir, owner_file)?,
                _ if self.files.wal().exists() => {}
                _ => return Err(io::Error::other("the archive has no WAL; pass the server's --wal-dir")),
            }
            rename(&self.files.root.join("member"), &root.join("member"))?;
            disk.sync_folder(root)?;
        }
        let emptied = root.join(archive_name(count_archives(root) + 1));
        remove(&emptied.join(ETCD_GUARD_FILE))?;
        // The directory stays if the user has put files into it.
        let _ = fs::remove_dir(emptied);
        [ETCD_GUARD_FILE, BALLAST_FILE, LOCK_FILE].iter().try_for_each(|name| remove(&root.join(name)))?;
        disk.sync_folder(root)?;
        remove(&root.join(UNDONE))?;
        disk.sync_folder(root)
    }
}

fn move_wal_back(archive: &Path, wal_dir: &Path, owner_file: &str) -> io::Result<()> {
    let disk = Disk::default();
    for name in disk.list(wal_dir)? {
        if crate::wal::is_own_file(&name) || name == owner_file || name == BALLAST_FILE {
            remove(&wal_dir.join(name))?;
        }
    }
    move_wal(archive, wal_dir)?;
    let _ = fs::remove_dir(archive);
    disk.sync_folder(wal_dir)
}

fn move_wal(from: &Path, to: &Path) -> io::Result<()> {
    let disk = Disk::default();
    for name in wal_file_names(from)? {
        disk.create_folder(to)?;
        rename(&from.join(&name), &to.join(&name))?;
        disk.sync_folder(to)?;
        disk.sync_folder(from)?;
    }
    Ok(())
}

/// Removes a file or a directory, if it exists.
fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Each conversion of the same data directory gets its own archive.
pub(super) fn archive_name(number: usize) -> String {
    if number == 1 { ARCHIVE.to_owned() } else { format!("{ARCHIVE}-{number}") }
}

pub(super) fn count_archives(root: &Path) -> usize {
    (1..).take_while(|number| root.join(archive_name(*number)).join("member").exists()).count()
}

/// The archive is inside the WAL directory, because that may be on another device.
pub(super) fn archive_wal(root: &Path, wal_dir: Option<&Path>) -> io::Result<()> {
    let (Some(wal_dir), number @ 1..) = (wal_dir, count_archives(root)) else { return Ok(()) };
    move_wal(wal_dir, &wal_dir.join(archive_name(number)))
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

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::DataDir;

    fn write(path: PathBuf, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn names(directory: &Path) -> Vec<String> {
        let mut names = Disk::default().list(directory).unwrap();
        names.sort();
        names
    }

    #[test]
    fn an_interrupted_return_blocks_both_servers_and_can_be_repeated() {
        let (root, wal) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (root, wal) = (root.path(), wal.path());
        drop(DataDir::open(root, Some(wal)).unwrap());
        write(root.join("member/identity.json"), "{}");
        write(root.join("etcd-original/member/snap/db"), "older");
        write(root.join("etcd-original-2/member/snap/db"), "newer");
        write(root.join("etcd-original-2").join(ETCD_GUARD_FILE), "");
        for name in
            ["1.log", "owner.json", "etcd-original-2/0.wal", "etcd-original-2/1.wal", "1.wal/obstacle"]
        {
            write(wal.join(name), "");
        }
        let archive = || EtcdArchive::latest(&Layout::new(root, Some(wal)));
        assert!(!archive().is_moving_back());
        archive().move_back("owner.json").unwrap_err();
        assert!(archive().is_moving_back() && root.join(ETCD_GUARD_FILE).exists());
        assert!(DataDir::open(root, Some(wal)).unwrap_err().to_string().contains("convert undo again"));
        let without_wal = EtcdArchive::latest(&Layout::new(root, None)).move_back("owner.json");
        assert!(without_wal.unwrap_err().to_string().contains("--wal-dir"));

        fs::remove_dir_all(wal.join("1.wal")).unwrap();
        archive().move_back("owner.json").unwrap();
        assert_eq!(names(root), ["etcd-original", "member"]);
        assert_eq!(names(wal), ["0.wal", "1.wal"]);
        assert_eq!(fs::read_to_string(root.join(DATABASE)).unwrap(), "newer");
        assert!(!archive().is_moving_back());
    }
}
