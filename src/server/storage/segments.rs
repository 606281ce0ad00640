//! Segment files: the append-only storage of the revision log.
//!
//! ```text
//! ID.segment = any number of blocks; the ID has 16 hex digits
//! block      = u32 checksum, u32 length of heads, u32 length of values, heads, values
//! checksum   = CRC-32C of: u64 segment ID, u64 offset of the block, both lengths, heads
//! ```
//! Integers are little-endian. The heads hold a checksum for each value, so a value can be read alone and a
//! restart reads no values.
//!
//! A block counts only if a checkpoint lists it, and the checkpoint's version covers this format. A process never
//! appends to a segment that it did not create, so a torn tail needs no repair. A segment is deleted when no
//! [`Extent`] refers to it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::{Buf, Bytes};
use parking_lot::Mutex;

use super::Ballast;
use super::checkpoint::{LEFT_FOR_THE_LOG_MAX, UNSYNCED_MAX};
use super::fs::{Disk, File, Fs, Space};

const SUFFIX: &str = ".segment";
const HEADER_BYTES: u64 = 12;
/// This file exists if a read has failed. The next start then verifies all values.
const SUSPECT: &str = "verify-at-start";

/// The segments in one directory.
pub struct Segments {
    directory: Arc<Directory>,
    segment_bytes: u64,
    files: Mutex<BTreeMap<u64, Arc<Segment>>>,
    /// Locked before `files`.
    writer: Mutex<Writer>,
    bytes: AtomicU64,
}

struct Directory {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    /// The first failed read or sync.
    fault: OnceLock<String>,
    marks_faults: AtomicBool,
}

impl Directory {
    fn new(fs: Arc<dyn Fs>, path: PathBuf) -> Arc<Self> {
        Arc::new(Self { fs, path, fault: OnceLock::new(), marks_faults: AtomicBool::new(false) })
    }

    fn segment_path(&self, id: u64) -> PathBuf {
        self.path.join(format!("{id:016x}{SUFFIX}"))
    }

    fn fail(&self, id: u64, kind: ErrorKind, what: impl std::fmt::Display) -> io::Error {
        let message = format!("segment {}: {what}", self.segment_path(id).display());
        self.record_fault(&message);
        io::Error::new(kind, message)
    }

    /// Writes the mark before any thread sees the fault, because that thread may end the process.
    fn record_fault(&self, message: &str) {
        self.fault.get_or_init(|| {
            if self.marks_faults.load(Ordering::Acquire)
                && let Err(error) = self.set_suspect(true)
            {
                tracing::warn!(%error, "cannot mark the data directory for verification");
            }
            message.to_owned()
        });
    }

    fn set_suspect(&self, is_suspect: bool) -> io::Result<()> {
        let mark = self.path.join(SUSPECT);
        if is_suspect {
            self.fs.create(&mark).map(drop)?
        } else {
            self.fs.remove(&mark)?
        }
        self.fs.sync_folder(&self.path)
    }
}

struct Segment {
    id: u64,
    file: Arc<dyn File>,
    size: AtomicU64,
    directory: Arc<Directory>,
}

impl Segment {
    fn read(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        if offset.saturating_add(len as u64) > self.size.load(Ordering::Acquire) {
            return Err(self.corrupt(offset, "the file is truncated"));
        }
        let mut data = vec![0; len];
        match self.file.read_at(&mut data, offset) {
            Ok(count) if count == len => Ok(data.into()),
            Ok(_) => Err(self.corrupt(offset, "the file is truncated")),
            Err(error) => Err(self.directory.fail(self.id, error.kind(), error)),
        }
    }

    fn corrupt(&self, offset: u64, what: &str) -> io::Error {
        self.directory.fail(self.id, ErrorKind::InvalidData, format_args!("{what} at byte {offset}"))
    }
}

#[derive(Default)]
struct Writer {
    active: Option<Arc<Segment>>,
    unsynced: u64,
    last_id: u64,
}

/// The location of a stored block. It keeps its segment from being deleted.
#[derive(Clone)]
pub struct Extent {
    segment: Arc<Segment>,
    offset: u64,
    heads_len: u32,
    values_len: u32,
}

impl Extent {
    pub fn segment_id(&self) -> u64 {
        self.segment.id
    }

    pub fn segment_bytes(&self) -> u64 {
        self.segment.size.load(Ordering::Acquire)
    }

    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the offset of the next block.
    pub fn end(&self) -> u64 {
        self.values_offset() + u64::from(self.values_len)
    }

    pub fn values_len(&self) -> usize {
        self.values_len as usize
    }

    /// Reads part of the values. The caller verifies them.
    pub fn read_values(&self, start: usize, len: usize) -> io::Result<Bytes> {
        self.segment.read(self.values_offset() + start as u64, len)
    }

    /// Like [`Self::read_values`], but returns `None` instead of waiting for the disk.
    pub fn read_cached_values(&self, start: usize, len: usize) -> Option<Bytes> {
        let mut data = vec![0; len];
        self.segment.file.read_cached_at(&mut data, self.values_offset() + start as u64).then(|| data.into())
    }

    /// Records that the value at `start` is corrupt, and returns the error.
    pub fn report_mismatch(&self, start: usize) -> io::Error {
        self.segment.corrupt(self.values_offset() + start as u64, "checksum mismatch")
    }

    fn values_offset(&self) -> u64 {
        self.offset + HEADER_BYTES + u64::from(self.heads_len)
    }

    fn checksum(&self, heads: &[u8]) -> u32 {
        let (id, offset) = (self.segment.id.to_le_bytes(), self.offset.to_le_bytes());
        [&id[..], &offset, &self.heads_len.to_le_bytes(), &self.values_len.to_le_bytes(), heads]
            .into_iter()
            .fold(0, crc32c::crc32c_append)
    }
}

impl Segments {
    /// Opens the existing segments and changes nothing. A new segment starts after `segment_bytes`, by default
    /// 1/64 of the volume but between 1 and 64 MiB.
    pub(crate) fn open(fs: Arc<dyn Fs>, path: &Path, segment_bytes: Option<u64>) -> io::Result<Self> {
        let segment_bytes = segment_bytes.unwrap_or((fs.space(path)?.total / 64).clamp(1 << 20, 64 << 20));
        let directory = Directory::new(fs, path.to_owned());
        let (mut files, mut bytes) = (BTreeMap::new(), 0);
        for id in directory.fs.list(path)?.iter().filter_map(|name| parse_name(name)) {
            let file = directory.fs.open(&directory.segment_path(id))?;
            let size = file.size_bytes()?;
            bytes += size;
            files.insert(
                id,
                Arc::new(Segment { id, file, size: size.into(), directory: Arc::clone(&directory) }),
            );
        }
        let writer = Writer { last_id: files.keys().copied().max().unwrap_or(0), ..Writer::default() };
        Ok(Self { directory, segment_bytes, files: files.into(), writer: writer.into(), bytes: bytes.into() })
    }

    /// Creates one unlinked segment in the temporary directory, so even a killed process leaves no data there.
    pub fn temporary() -> io::Result<Self> {
        let directory = Directory::new(Arc::new(Disk { unsafe_no_fsync: true }), std::env::temp_dir());
        let id = rand::random();
        let file = directory.fs.create(&directory.segment_path(id))?;
        directory.fs.remove(&directory.segment_path(id))?;
        let segment = Segment { id, file, size: 0.into(), directory: Arc::clone(&directory) };
        let writer = Writer { active: Some(Arc::new(segment)), ..Writer::default() }.into();
        Ok(Self { directory, segment_bytes: u64::MAX, files: Mutex::default(), writer, bytes: 0.into() })
    }

    /// Returns the total size of the files.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the first failed read or sync. The member must stop after one.
    pub fn fault(&self) -> Option<&str> {
        self.directory.fault.get().map(String::as_str)
    }

    /// Records a fault. No segment is synced or deleted afterwards.
    pub fn record_fault(&self, message: &str) {
        self.directory.record_fault(message);
    }

    /// Makes a later fault mark the directory as [suspect](Self::is_suspect).
    pub fn mark_faults(&self) {
        self.directory.marks_faults.store(true, Ordering::Release);
    }

    fn check_fault(&self) -> io::Result<()> {
        self.fault().map_or(Ok(()), |fault| Err(io::Error::other(fault)))
    }

    /// Reads and verifies the heads of a block.
    pub fn read_heads(&self, id: u64, offset: u64) -> io::Result<(Bytes, Extent)> {
        let segment = self.files.lock().get(&id).cloned();
        let segment =
            segment.ok_or_else(|| self.directory.fail(id, ErrorKind::InvalidData, "the file is missing"))?;
        let mut header = segment.read(offset, HEADER_BYTES as usize)?;
        let checksum = header.get_u32_le();
        let extent =
            Extent { segment, offset, heads_len: header.get_u32_le(), values_len: header.get_u32_le() };
        if extent.end() > extent.segment_bytes() {
            return Err(extent.segment.corrupt(offset, "truncated block"));
        }
        let heads = extent.segment.read(offset + HEADER_BYTES, extent.heads_len as usize)?;
        if extent.checksum(&heads) != checksum {
            return Err(extent.segment.corrupt(offset, "checksum mismatch"));
        }
        Ok((heads, extent))
    }

    /// Appends a block. It is durable after [`Self::sync`]. The call may be repeated after `StorageFull`.
    pub fn append(&self, heads: &[u8], values: &[u8]) -> io::Result<Extent> {
        self.check_append((heads.len() + values.len()) as u64)?;
        let mut writer = self.writer.lock();
        let segment = match &writer.active {
            Some(active) if active.size.load(Ordering::Acquire) < self.segment_bytes => Arc::clone(active),
            _ => self.start_segment(&mut writer)?,
        };
        let length = |data: &[u8]| u32::try_from(data.len()).map_err(io::Error::other);
        let offset = segment.size.load(Ordering::Acquire);
        let extent = Extent { segment, offset, heads_len: length(heads)?, values_len: length(values)? };
        let header = [extent.checksum(heads), extent.heads_len, extent.values_len].map(u32::to_le_bytes);
        extent.segment.file.write_at(&[header.as_flattened(), heads].concat(), offset)?;
        extent.segment.file.write_at(values, extent.values_offset())?;
        extent.segment.size.store(extent.end(), Ordering::Release);
        self.bytes.fetch_add(extent.end() - offset, Ordering::Relaxed);
        writer.unsynced += extent.end() - offset;
        if writer.unsynced >= UNSYNCED_MAX {
            self.sync_active(&mut writer)?;
        }
        Ok(extent)
    }

    fn start_segment(&self, writer: &mut Writer) -> io::Result<Arc<Segment>> {
        self.sync_active(writer)?;
        // IDs ascend. The random half keeps an old checkpoint from matching a new file after a restart.
        let id = ((writer.last_id >> 32) + 1) << 32 | (self.directory.fs.nonce() >> 32);
        let directory = Arc::clone(&self.directory);
        let file = directory.fs.create(&directory.segment_path(id))?;
        directory.fs.sync_folder(&directory.path)?;
        let segment = Arc::new(Segment { id, file, size: AtomicU64::new(0), directory });
        self.files.lock().insert(id, Arc::clone(&segment));
        (writer.last_id, writer.active) = (id, Some(Arc::clone(&segment)));
        Ok(segment)
    }

    /// Makes all appended blocks durable.
    pub fn sync(&self) -> io::Result<()> {
        self.sync_active(&mut self.writer.lock())
    }

    /// A failed sync is never retried, because the kernel may have dropped the pages.
    fn sync_active(&self, writer: &mut Writer) -> io::Result<()> {
        self.check_fault()?;
        if let Some(active) = writer.active.as_ref().filter(|_| writer.unsynced > 0) {
            active
                .file
                .sync_data()
                .map_err(|error| self.directory.fail(active.id, ErrorKind::Other, error))?;
            writer.unsynced = 0;
        }
        Ok(())
    }

    /// Closes the active segment, so that it can be reclaimed.
    pub fn seal(&self) -> io::Result<()> {
        let mut writer = self.writer.lock();
        self.sync_active(&mut writer)?;
        writer.active = None;
        Ok(())
    }

    /// Returns an ID below which no segment grows any more.
    pub fn sealed_below(&self) -> u64 {
        let writer = self.writer.lock();
        writer.last_id.saturating_add(writer.active.is_none().into())
    }

    /// Returns whether [`Self::remove_unused`] has work. Never waits for the disk.
    pub fn has_unused(&self) -> bool {
        self.files.lock().values().any(|segment| Arc::strong_count(segment) == 1)
    }

    /// Deletes the segments that no extent refers to.
    pub fn remove_unused(&self) -> io::Result<()> {
        let unused: Vec<_> =
            self.files.lock().extract_if(.., |_, segment| Arc::strong_count(segment) == 1).collect();
        self.check_fault()?;
        for (id, segment) in unused {
            self.directory.fs.remove(&self.directory.segment_path(id))?;
            self.bytes.fetch_sub(segment.size.load(Ordering::Acquire), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the size and free space of the volume.
    pub fn space(&self) -> io::Result<Space> {
        self.directory.fs.space(&self.directory.path)
    }

    /// Fails with `StorageFull` unless `bytes` fit and leave space for the WAL.
    pub fn check_space(&self, bytes: u64) -> io::Result<()> {
        let space = self.space()?;
        self.require(space, bytes + Self::wal_margin(space))
    }

    /// Returns the space that a migration or a full checkpoint leaves for the WAL.
    pub fn wal_margin(space: Space) -> u64 {
        LEFT_FOR_THE_LOG_MAX.min(space.total / 10)
    }

    /// Fails with `StorageFull` if `bytes` would take the last free space, without which the WAL would fail.
    pub fn check_append(&self, bytes: u64) -> io::Result<()> {
        let space = self.space()?;
        self.require(space, bytes + Ballast::size_bytes(space) / 4)
    }

    /// Returns the size at which a segment is sealed.
    pub fn segment_bytes(&self) -> u64 {
        self.segment_bytes
    }

    fn require(&self, Space { total, free }: Space, needed: u64) -> io::Result<()> {
        // Some file systems report no size.
        if free >= needed || total == 0 {
            return Ok(());
        }
        let path = self.directory.path.display();
        Err(io::Error::new(
            ErrorKind::StorageFull,
            format!("{path} needs {needed} free bytes but has {free}; expand the volume"),
        ))
    }

    /// Returns whether a read failed in an earlier run.
    pub fn is_suspect(&self) -> io::Result<bool> {
        Ok(self.directory.fs.list(&self.directory.path)?.iter().any(|name| name == SUSPECT))
    }

    pub fn set_suspect(&self, is_suspect: bool) -> io::Result<()> {
        self.directory.set_suspect(is_suspect)
    }
}

fn parse_name(name: &str) -> Option<u64> {
    let id = u64::from_str_radix(name.strip_suffix(SUFFIX)?, 16).ok()?;
    (name == format!("{id:016x}{SUFFIX}")).then_some(id)
}
