//! Finds etcd's own files in a data directory.

use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::fs::{Disk, Fs};
use super::layout::{DATABASE, refuse_interrupted_undo, wal_path};

/// A running etcd keeps its next segment preallocated under one of these names. It deletes the file when it closes
/// the WAL.
pub(super) const NEXT_SEGMENTS: [&str; 2] = ["0.tmp", "1.tmp"];

/// etcd's database and WAL. etcd cannot open the database while this value exists.
pub struct EtcdFiles {
    pub database: PathBuf,
    pub wal_dir: PathBuf,
    /// Oldest first.
    pub segments: Vec<PathBuf>,
    /// Whether etcd closed the WAL when it last ran. If this is false, see [`Self::closed_by_runs_after`].
    pub is_closed: bool,
    locked_database: File,
}

impl EtcdFiles {
    /// Returns `None` if there is no database. Fails if etcd is running on it.
    pub fn find(root: &Path, wal_dir: Option<&Path>) -> io::Result<Option<Self>> {
        Self::open(root, wal_dir, lock)
    }

    /// Like [`Self::find`], but etcd may be running and changing the files.
    pub fn find_unlocked(root: &Path, wal_dir: Option<&Path>) -> io::Result<Option<Self>> {
        // A directory that the caller may not read is not an empty one.
        root.join(DATABASE).try_exists()?;
        Self::open(root, wal_dir, |path| File::open(path))
    }

    fn open(
        root: &Path,
        wal_dir: Option<&Path>,
        open: fn(&Path) -> io::Result<File>,
    ) -> io::Result<Option<Self>> {
        refuse_interrupted_undo(root)?;
        let database = root.join(DATABASE);
        if !database.exists() {
            return Ok(None);
        }
        let locked_database = open(&database)?;
        let wal_dir = wal_path(root, wal_dir);
        let segments = segment_names(&wal_dir)?.iter().map(|name| wal_dir.join(name)).collect();
        let is_closed = !Disk::default().list(&wal_dir)?.iter().any(|name| NEXT_SEGMENTS.contains(&&**name));
        Ok(Some(Self { database, wal_dir, segments, is_closed, locked_database }))
    }

    /// Returns the time when the last segment began, if any run that started later has closed the WAL.
    ///
    /// Each run uses `0.tmp` until it begins a segment, so it leaves the `1.tmp` of a killed run in place.
    pub fn closed_by_runs_after(&self) -> Option<SystemTime> {
        let [first, second] = NEXT_SEGMENTS.map(|name| self.wal_dir.join(name));
        let [.., previous, _] = &self.segments[..] else { return None };
        let modified = |path: &Path| path.metadata().ok()?.modified().ok();
        // Preallocating an existing file may keep its time, but the previous segment ended at the same moment.
        let time = modified(&second)?.max(modified(previous)?);
        // File times lag the clock by a tick, and a copy may have cut them to whole seconds.
        let is_coarse = time.duration_since(UNIX_EPOCH).ok()?.subsec_nanos() == 0;
        let margin = Duration::from_millis(if is_coarse { 2000 } else { 20 });
        time.checked_add(margin).filter(|_| matches!(first.try_exists(), Ok(false)))
    }

    /// Reads a part of the database, even after the file has moved to the archive.
    pub fn read_database(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.locked_database.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

/// Returns the sorted names of etcd's WAL segments. Kvorum's end in `.log`.
pub(super) fn segment_names(wal_dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Disk::default().list(wal_dir)?;
    names.retain(|name| name.ends_with(".wal"));
    names.sort();
    Ok(names)
}

/// Returns the names of etcd's segments, and of the preallocated one that shows an unclean shutdown.
pub(super) fn wal_file_names(wal_dir: &Path) -> io::Result<Vec<String>> {
    let unused = NEXT_SEGMENTS.into_iter().filter(|name| wal_dir.join(name).exists()).map(str::to_owned);
    Ok(unused.chain(segment_names(wal_dir)?).collect())
}

/// Takes an exclusive `flock` on a file or directory, as bbolt does on its database.
pub(super) fn lock(path: &Path) -> io::Result<File> {
    let file = crate::volume::open_for_lock(path, false)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(io::Error::other(format!("{} is locked by another process; stop it first", path.display())))
        }
        Err(TryLockError::Error(error)) => Err(error),
    }
}
