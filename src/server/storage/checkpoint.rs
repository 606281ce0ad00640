//! Checkpoints: the whole replicated state at one position of the log, one file each.
//!
//! ```text
//! "KVCKPT\0\1"  8 bytes
//! meta length   u32 little endian, then the meta (raft's: log position and membership)
//! body          what `apply` wrote
//! CRC-32C       u32 little endian over everything before it
//! ```
//!
//! A file under its final name is whole and synced; a `.tmp` file is left over from a
//! crash and removed at open. Names sort by position: `TERM-INDEX.checkpoint`, 16 hex digits each.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::fs::{Disk, File, Fs, Space};
use super::limits::{LEFT_FOR_THE_LOG_MAX, UNSYNCED_MAX};
use super::segments::Segments;
use super::version::{UnsupportedVersion, newer_version};

pub(crate) const MAGIC: &[u8; 8] = b"KVCKPT\0\x01";
const SUFFIX: &str = ".checkpoint";
const BUFFER_BYTES: usize = 1 << 20;
/// A meta holds a membership; anything near this size is not one.
pub(crate) const META_BYTES_MAX: u32 = 16 << 20;

/// The log position that a checkpoint stands for (openraft's raw index).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub term: u64,
    pub index: u64,
}

/// The folder of checkpoints; cheap to clone.
#[derive(Clone)]
pub struct Checkpoints {
    pub(crate) folder: PathBuf,
    pub(crate) fs: Arc<dyn Fs>,
    keep: usize,
}

/// One complete checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckpointFile {
    pub position: Position,
    pub meta: Bytes,
    pub path: PathBuf,
    pub size_bytes: u64,
}

impl Checkpoints {
    /// Opens the folder and clears what a crash left half written. `keep` is how many complete ones
    /// stay (etcd's `--max-snapshots`; 0 keeps all).
    pub fn open(folder: &Path, keep: usize) -> io::Result<Self> {
        Self::open_on(Arc::new(Disk::default()), folder, keep)
    }

    pub fn open_on(fs: Arc<dyn Fs>, folder: &Path, keep: usize) -> io::Result<Self> {
        fs.create_folder(folder)?;
        for name in fs.list(folder)? {
            if name.ends_with(".tmp") {
                fs.remove(&folder.join(name))?;
            }
        }
        Ok(Self { folder: folder.to_owned(), fs, keep })
    }

    /// Opens the directory without creating it or removing temporary files.
    pub fn read_only(folder: &Path) -> Self {
        Self::existing_on(Arc::new(Disk::default()), folder)
    }

    /// Like [`Checkpoints::read_only`], on another file system.
    pub fn existing_on(fs: Arc<dyn Fs>, folder: &Path) -> Self {
        Self { folder: folder.to_owned(), fs, keep: 0 }
    }

    /// Returns the newest intact checkpoint that `check` does not refuse with `InvalidData`.
    pub fn newest_passing(
        &self,
        check: impl Fn(&CheckpointFile) -> io::Result<()>,
    ) -> io::Result<Option<CheckpointFile>> {
        for position in self.positions()?.into_iter().rev() {
            match self.inspect(&self.path(position), position).and_then(|file| check(&file).map(|()| file)) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {}
                intact => return intact.map(Some),
            }
        }
        Ok(None)
    }

    /// Opens the segments that the checkpoints refer to. `segment_bytes` overrides the size of new ones.
    pub fn open_segments(&self, segment_bytes: Option<u64>) -> io::Result<Segments> {
        Segments::open(Arc::clone(&self.fs), &self.folder, segment_bytes)
    }

    /// Makes the newest checkpoint durable if a process was killed right after it renamed the file.
    pub fn sync(&self) -> io::Result<()> {
        self.fs.sync_folder(&self.folder)
    }

    /// Removes the checkpoints that are newer than `kept`, or all.
    pub fn drop_newer(&self, kept: Option<Position>) -> io::Result<()> {
        let age = |position: &Position| (position.index, position.term);
        let positions = self.positions()?.into_iter();
        let newer = positions.filter(|position| kept.as_ref().is_none_or(|kept| age(position) > age(kept)));
        for position in newer.collect::<Vec<_>>() {
            self.fs.remove(&self.path(position))?;
            self.fs.sync_folder(&self.folder)?;
        }
        Ok(())
    }

    /// Verifies a checkpoint's checksum on the disk. Damage is `InvalidData`, and a missing file `NotFound`.
    pub fn scrub(&self, file: &CheckpointFile) -> io::Result<()> {
        let mut all = Summed::new(self.fs.open_uncached(&file.path)?, &file.path)?;
        if all.left + 4 != file.size_bytes {
            return Err(broken(&file.path, "the size of the file has changed"));
        }
        io::copy(&mut all, &mut io::sink()).map(drop).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => error,
            _ => broken(&file.path, &error.to_string()),
        })
    }

    /// Returns the position and the first `bytes_max` of each checkpoint, newest first. Nothing is verified.
    pub fn read_fronts(&self, bytes_max: usize) -> io::Result<Vec<(Position, Bytes)>> {
        let read = |position| {
            let mut front = vec![0; bytes_max];
            let count = self.fs.open(&self.path(position)).and_then(|file| file.read_at(&mut front, 0));
            (position, Bytes::copy_from_slice(&front[..count.unwrap_or(0)]))
        };
        Ok(self.positions()?.into_iter().rev().map(read).collect())
    }

    /// The newest checkpoint; it is checked whole before it is trusted. One that fails is an error,
    /// never skipped: the log behind it may be gone.
    pub fn latest(&self) -> io::Result<Option<CheckpointFile>> {
        match self.positions()?.last() {
            Some(position) => self.inspect(&self.path(*position), *position).map(Some),
            None => Ok(None),
        }
    }

    /// Begins a checkpoint; nothing is there until [`CheckpointWriter::finish`].
    pub fn create(&self, position: Position, meta: &[u8]) -> io::Result<CheckpointWriter> {
        let mut writer = self.begin(position, "tmp")?;
        writer.sum_at_end = true;
        writer.write_all(MAGIC)?;
        let length = u32::try_from(meta.len()).map_err(io::Error::other)?;
        writer.write_all(&length.to_le_bytes())?;
        writer.write_all(meta)?;
        Ok(writer)
    }

    /// Begins to take in a checkpoint as it lies on another member's disk, byte for byte.
    /// It is checked whole at [`CheckpointWriter::finish`].
    pub fn receive(&self, position: Position) -> io::Result<CheckpointWriter> {
        self.begin(position, "received.tmp")
    }

    /// The body of a checkpoint. Reading to the end checks the sum; a mismatch is `InvalidData`.
    pub fn read(&self, file: &CheckpointFile) -> io::Result<impl Read + use<>> {
        let body_start = MAGIC.len() as u64 + 4 + file.meta.len() as u64;
        let mut all = Summed::open(&*self.fs, &file.path)?;
        all.skip(body_start)?;
        Ok(io::BufReader::with_capacity(BUFFER_BYTES, all))
    }

    /// The file as it is, for sending it to another member.
    pub fn read_raw(&self, file: &CheckpointFile) -> io::Result<impl Read + use<>> {
        let raw = Whole { file: self.fs.open(&file.path)?, offset: 0 };
        Ok(io::BufReader::with_capacity(BUFFER_BYTES, raw))
    }

    fn begin(&self, position: Position, suffix: &str) -> io::Result<CheckpointWriter> {
        // The same one may come a second time while the first is still being made durable.
        let temporary =
            self.folder.join(format!("{}.{:08x}.{suffix}", name(position), self.fs.nonce() >> 32));
        let file = self.fs.create(&temporary)?;
        let home = self.clone();
        let buffer = Vec::with_capacity(BUFFER_BYTES);
        Ok(CheckpointWriter {
            home,
            position,
            temporary,
            file,
            buffer,
            offset: 0,
            synced: 0,
            sum: 0,
            sum_at_end: false,
        })
    }

    fn path(&self, position: Position) -> PathBuf {
        self.folder.join(format!("{}{SUFFIX}", name(position)))
    }

    fn positions(&self) -> io::Result<Vec<Position>> {
        let mut positions: Vec<Position> =
            self.fs.list(&self.folder)?.iter().filter_map(|n| parse(n)).collect();
        positions.sort_by_key(|position| (position.index, position.term));
        Ok(positions)
    }

    /// Reads all of it; damage is `InvalidData`.
    fn inspect(&self, path: &Path, position: Position) -> io::Result<CheckpointFile> {
        self.check(path, position).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => broken(path, "the file is truncated"),
            _ => error,
        })
    }

    fn check(&self, path: &Path, position: Position) -> io::Result<CheckpointFile> {
        let size_bytes = self.fs.open(path)?.size_bytes()?;
        let mut all = Summed::open(&*self.fs, path)?;
        let mut head = [0; 12];
        all.read_exact(&mut head)?;
        let length = u32::from_le_bytes([head[8], head[9], head[10], head[11]]);
        if let Some(version) = newer_version(&head, MAGIC) {
            // A flipped version bit fails the checksum here.
            io::copy(&mut all, &mut io::sink())?;
            let what = format!("checkpoint {} has format version {version}", path.display());
            return Err(UnsupportedVersion(what).into());
        }
        if &head[..8] != MAGIC || length > META_BYTES_MAX {
            return Err(broken(path, "the header is invalid"));
        }
        let mut meta = vec![0; length as usize];
        all.read_exact(&mut meta)?;
        io::copy(&mut all, &mut io::sink())?;
        Ok(CheckpointFile { position, meta: meta.into(), path: path.to_owned(), size_bytes })
    }

    /// Sees to it that another one of this size fits on the disk: the oldest go for it, and the newest stays.
    ///
    /// # Errors
    /// `StorageFull` when there is no room even so.
    pub fn make_room(&self, size_bytes: u64) -> io::Result<()> {
        let mut older = self.positions()?;
        older.pop();
        let mut older = older.into_iter();
        loop {
            let Space { total, free, .. } = self.fs.space(&self.folder)?;
            let needed = size_bytes + LEFT_FOR_THE_LOG_MAX.min(total / 10);
            if free >= needed {
                return Ok(());
            }
            let Some(oldest) = older.next() else {
                let text = format!("a checkpoint needs {needed} bytes on the disk, and {free} are free");
                return Err(io::Error::new(io::ErrorKind::StorageFull, text));
            };
            self.fs.remove(&self.path(oldest))?;
            self.fs.sync_folder(&self.folder)?;
        }
    }

    /// Whether the disk is more than three quarters full, or does not say.
    pub fn is_short(&self) -> bool {
        self.fs.space(&self.folder).map_or(true, |space| space.free < space.total / 4)
    }

    /// For one that comes from another member, of a size that nobody knows before: only the newest stays.
    ///
    /// # Errors
    /// When the folder cannot be read or written.
    pub fn drop_older(&self) -> io::Result<()> {
        self.prune(1)
    }

    /// As many as `keep` stay; 0 keeps all.
    fn prune(&self, keep: usize) -> io::Result<()> {
        let positions = self.positions()?;
        if keep == 0 || positions.len() <= keep {
            return Ok(());
        }
        for position in &positions[..positions.len() - keep] {
            self.fs.remove(&self.path(*position))?;
        }
        self.fs.sync_folder(&self.folder)
    }
}

/// A checkpoint being written; dropped unfinished, it never was.
pub struct CheckpointWriter {
    home: Checkpoints,
    position: Position,
    temporary: PathBuf,
    file: Arc<dyn File>,
    buffer: Vec<u8>,
    offset: u64,
    /// What lies before it is durable.
    synced: u64,
    sum: u32,
    sum_at_end: bool,
}

impl Write for CheckpointWriter {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.sum = crc32c::crc32c_append(self.sum, data);
        self.buffer.extend_from_slice(data);
        if self.buffer.len() >= BUFFER_BYTES {
            self.spill()?;
        }
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.spill()
    }
}

impl CheckpointWriter {
    /// Makes it durable under its final name and drops the oldest ones beyond `keep`.
    pub fn finish(self) -> io::Result<CheckpointFile> {
        self.finish_checked(|_| Ok(()))
    }

    /// Like [`Self::finish`], but first passes the temporary file to `check`, and discards the file if that fails.
    pub fn finish_checked(
        mut self,
        check: impl FnOnce(&CheckpointFile) -> io::Result<()>,
    ) -> io::Result<CheckpointFile> {
        if self.sum_at_end {
            let sum = self.sum.to_le_bytes();
            self.write_all(&sum)?;
        }
        self.spill()?;
        self.file.sync_data()?;
        let checked = self.home.inspect(&self.temporary, self.position)?;
        check(&checked)?;
        let path = self.home.path(self.position);
        self.home.fs.rename(&self.temporary, &path)?;
        // Callers take `StorageFull` to mean that no checkpoint was written.
        self.home.sync().and_then(|()| self.home.prune(self.home.keep)).map_err(io::Error::other)?;
        Ok(CheckpointFile { path, ..checked })
    }

    fn spill(&mut self) -> io::Result<()> {
        self.file.write_at(&self.buffer, self.offset)?;
        self.offset += self.buffer.len() as u64;
        self.buffer.clear();
        if self.offset - self.synced >= UNSYNCED_MAX {
            self.file.sync_data()?;
            self.synced = self.offset;
        }
        Ok(())
    }
}

impl Drop for CheckpointWriter {
    fn drop(&mut self) {
        // A finished one has another name by now; what cannot be removed goes when the folder is opened next.
        let _ = self.home.fs.remove(&self.temporary);
    }
}

/// Reads everything but the trailing sum, and compares it at the end.
struct Summed {
    path: PathBuf,
    whole: io::BufReader<Whole>,
    left: u64,
    sum: u32,
}

struct Whole {
    file: Arc<dyn File>,
    offset: u64,
}

impl Read for Whole {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buffer, self.offset)?;
        self.offset += count as u64;
        Ok(count)
    }
}

impl Summed {
    fn open(fs: &dyn Fs, path: &Path) -> io::Result<Self> {
        Self::new(fs.open(path)?, path)
    }

    fn new(file: Arc<dyn File>, path: &Path) -> io::Result<Self> {
        let size = file.size_bytes()?;
        let left = size.checked_sub(4).ok_or_else(|| broken(path, "the file is truncated"))?;
        let whole = io::BufReader::with_capacity(BUFFER_BYTES, Whole { file, offset: 0 });
        Ok(Self { path: path.to_owned(), whole, left, sum: 0 })
    }

    fn skip(&mut self, count: u64) -> io::Result<()> {
        io::copy(&mut self.take(count), &mut io::sink())?;
        Ok(())
    }

    fn compare(&mut self) -> io::Result<()> {
        let mut stored = [0; 4];
        self.whole.read_exact(&mut stored)?;
        if u32::from_le_bytes(stored) == self.sum {
            Ok(())
        } else {
            Err(broken(&self.path, "checksum mismatch"))
        }
    }
}

impl Read for Summed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left == 0 || buffer.is_empty() {
            return Ok(0);
        }
        let wanted = buffer.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let count = self.whole.read(&mut buffer[..wanted]).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => broken(&self.path, &error.to_string()),
            _ => error,
        })?;
        if count == 0 {
            return Err(broken(&self.path, "the file is truncated"));
        }
        self.sum = crc32c::crc32c_append(self.sum, &buffer[..count]);
        self.left -= count as u64;
        if self.left == 0 {
            self.compare()?;
        }
        Ok(count)
    }
}

fn name(position: Position) -> String {
    format!("{:016x}-{:016x}", position.term, position.index)
}

fn parse(name: &str) -> Option<Position> {
    let (term, index) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    Some(Position { term: number(term)?, index: number(index)? })
}

fn broken(path: &Path, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("checkpoint {}: {what}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs_forgetful::Forgetful;

    fn write(checkpoints: &Checkpoints, index: u64, body: &[u8]) -> CheckpointFile {
        let mut writer = checkpoints.create(Position { term: 2, index }, b"meta").unwrap();
        writer.write_all(body).unwrap();
        writer.finish().unwrap()
    }

    #[test]
    fn the_newest_comes_back_whole_and_old_ones_go() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::open(folder.path(), 2).unwrap();
        assert_eq!(checkpoints.latest().unwrap(), None);
        let body: Vec<u8> = (0..3_000_000_u32).map(|n| n as u8).collect();
        for index in [7, 8, 300] {
            write(&checkpoints, index, &body);
        }
        let latest = checkpoints.latest().unwrap().unwrap();
        assert_eq!((latest.position.index, latest.meta.as_ref()), (300, b"meta".as_ref()));
        let mut read = Vec::new();
        checkpoints.read(&latest).unwrap().read_to_end(&mut read).unwrap();
        assert!(read == body);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 2);
    }

    #[test]
    fn the_oldest_go_where_the_next_one_would_not_fit() {
        let disk = Forgetful::default();
        // A tenth stays free.
        disk.hold(4500);
        let checkpoints = Checkpoints::open_on(Arc::new(disk), Path::new("snap"), 5).unwrap();
        for index in [1, 2, 3] {
            write(&checkpoints, index, &[0; 1000]);
        }
        let left =
            || checkpoints.positions().unwrap().iter().map(|position| position.index).collect::<Vec<_>>();
        for (size, kept) in [(500, vec![1, 2, 3]), (1500, vec![2, 3]), (2500, vec![3])] {
            checkpoints.make_room(size).unwrap();
            assert_eq!(left(), kept);
        }
        let full = checkpoints.make_room(3500).unwrap_err();
        assert_eq!((full.kind(), left()), (io::ErrorKind::StorageFull, vec![3]));
    }

    #[test]
    fn one_that_was_never_finished_is_not_there() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::open(folder.path(), 2).unwrap();
        let mut writer = checkpoints.create(Position { term: 1, index: 1 }, b"meta").unwrap();
        writer.write_all(b"half").unwrap();
        writer.flush().unwrap();
        // As in a crash.
        std::mem::forget(writer);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
        drop(checkpoints.create(Position { term: 1, index: 2 }, b"meta").unwrap());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
        let again = Checkpoints::open(folder.path(), 2).unwrap();
        assert_eq!(again.latest().unwrap(), None);
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_flipped_bit_is_found_and_named() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::open(folder.path(), 2).unwrap();
        let file = write(&checkpoints, 9, b"body body body");
        let mut bytes = std::fs::read(&file.path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(&file.path, bytes).unwrap();
        let error = checkpoints.latest().unwrap_err();
        assert!(error.to_string().contains("checksum mismatch"), "{error}");
    }

    #[test]
    fn behind_one_that_is_damaged_the_newest_whole_one_is_found_and_kept() {
        let folder = tempfile::tempdir().unwrap();
        let checkpoints = Checkpoints::open(folder.path(), 5).unwrap();
        let (_, whole, newest) = (
            write(&checkpoints, 3, b"one"),
            write(&checkpoints, 7, b"two"),
            write(&checkpoints, 9, b"three"),
        );
        std::fs::write(&newest.path, &std::fs::read(&newest.path).unwrap()[..9]).unwrap();
        assert_eq!(
            Checkpoints::read_only(folder.path()).latest().unwrap_err().kind(),
            io::ErrorKind::InvalidData
        );
        assert_eq!(
            Checkpoints::read_only(folder.path()).newest_passing(|_| Ok(())).unwrap(),
            Some(whole.clone())
        );
        Checkpoints::read_only(folder.path()).drop_newer(Some(whole.position)).unwrap();
        assert_eq!(checkpoints.latest().unwrap(), Some(whole));
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 2);
        Checkpoints::read_only(folder.path()).drop_newer(None).unwrap();
        assert_eq!(Checkpoints::read_only(folder.path()).newest_passing(|_| Ok(())).unwrap(), None);
    }

    #[test]
    fn another_members_file_is_taken_in_only_when_whole() {
        let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let source = Checkpoints::open(there.path(), 2).unwrap();
        let file = write(&source, 5, b"state of the source");
        let mut raw = Vec::new();
        source.read_raw(&file).unwrap().read_to_end(&mut raw).unwrap();

        let target = Checkpoints::open(here.path(), 2).unwrap();
        let mut cut = target.receive(file.position).unwrap();
        cut.write_all(&raw[..raw.len() - 3]).unwrap();
        assert!(cut.finish().is_err());
        assert_eq!(target.latest().unwrap(), None);

        let mut whole = target.receive(file.position).unwrap();
        whole.write_all(&raw).unwrap();
        whole.flush().unwrap();
        // The connection broke, and the leader begins again.
        let _again = target.receive(file.position).unwrap();
        assert_eq!(whole.finish().unwrap().meta, file.meta);
        let mut body = Vec::new();
        target.read(&target.latest().unwrap().unwrap()).unwrap().read_to_end(&mut body).unwrap();
        assert_eq!(body, b"state of the source");
    }
}
