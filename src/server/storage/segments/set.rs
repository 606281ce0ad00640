//! The segments of one directory: appending, syncing and deleting them, and the space that they may take.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::encoder::{Compressible, Encoded, Encoder};
use super::extent::{CountedOffsets, Extent};
use super::front::{COMPRESSED, HEADER_BYTES, block_checksum};
use super::offsets::Offsets;
use super::segment::{Directory, SUFFIX, SUSPECT, Segment};
use crate::ballast::Ballast;
use crate::fs::{Disk, Fs, Space, Usage};
use crate::limits::{LEFT_FOR_THE_LOG_MAX, UNSYNCED_MAX};

/// A segment is also sealed if its plain size is this many times the limit. That bounds the work to reclaim it.
const PLAIN_FACTOR_MAX: u64 = 16;

/// The segments in one directory.
pub struct Segments {
    pub(super) directory: Arc<Directory>,
    pub(super) segment_bytes: u64,
    pub(super) files: Mutex<BTreeMap<u64, Arc<Segment>>>,
    /// Locked before `files`.
    pub(super) writer: Mutex<Writer>,
    pub(super) bytes: AtomicU64,
    saved_bytes: AtomicU64,
}

#[derive(Default)]
pub(super) struct Writer {
    active: Option<Arc<Segment>>,
    encoder: Encoder,
    unsynced: u64,
    last_id: u64,
}

impl Segments {
    /// Opens the existing segments and changes nothing. A new segment starts after `segment_bytes`, by default
    /// 1/64 of the volume but between 1 and 64 MiB.
    pub(crate) fn open(fs: Arc<dyn Fs>, path: &Path, segment_bytes: Option<u64>) -> io::Result<Self> {
        let segment_bytes = segment_bytes.unwrap_or((fs.space(path)?.total / 64).clamp(1 << 20, 64 << 20));
        let directory = Directory::new(fs, path.to_owned());
        let (mut files, mut bytes) = (BTreeMap::new(), 0);
        for id in directory.fs.list(path)?.iter().filter_map(|name| parse_name(name, SUFFIX)) {
            let file = directory.fs.open(&directory.segment_path(id))?;
            let size = file.size_bytes()?;
            bytes += size;
            files.insert(id, Segment::new(id, file, size, &directory));
        }
        let writer = Writer { last_id: files.keys().copied().max().unwrap_or(0), ..Writer::default() };
        let (files, writer) = (files.into(), writer.into());
        Ok(Self { directory, segment_bytes, files, writer, bytes: bytes.into(), saved_bytes: 0.into() })
    }

    /// Creates one unlinked segment in the temporary directory, so even a killed process leaves no data there.
    pub fn temporary() -> io::Result<Self> {
        let directory = Directory::new(Arc::new(Disk { unsafe_no_fsync: true }), std::env::temp_dir());
        let id = rand::random();
        let file = directory.fs.create(&directory.segment_path(id))?;
        directory.fs.remove(&directory.segment_path(id))?;
        let writer =
            Writer { active: Some(Segment::new(id, file, 0, &directory)), ..Writer::default() }.into();
        let (files, bytes, saved_bytes) = Default::default();
        Ok(Self { directory, segment_bytes: u64::MAX, files, writer, bytes, saved_bytes })
    }

    /// Returns the total size of the files.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the size that the files would have without compression. Blocks that were already unused at the start
    /// count with their stored size.
    pub fn plain_bytes(&self) -> u64 {
        self.bytes() + self.saved_bytes.load(Ordering::Relaxed)
    }

    /// Returns the memory that the extents need to find compressed values.
    pub fn offsets_bytes(&self) -> u64 {
        self.directory.offsets_bytes.load(Ordering::Relaxed)
    }

    /// Keeps up to `bytes` of decompressed values for [`Extent::decoded`].
    pub fn enable_cache(&self, bytes: usize) {
        self.directory.cache.reset(Some(bytes));
    }

    /// Ends a period, and drops the cached values that have not been used in the last `periods`.
    pub fn age_cache(&self, periods: u32) {
        self.directory.cache.age(periods);
    }

    pub fn clear_cache(&self) {
        self.directory.cache.reset(None);
    }

    /// Returns the first fault. The member must stop after one.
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

    /// From now on a failed read is no fault. The caller must repair the [damaged](Self::damaged) segments.
    pub fn tolerate_damage(&self) {
        self.directory.tolerates_damage.store(true, Ordering::Release);
    }

    /// Returns the ID and the first error of each damaged segment. Never waits for the disk.
    pub fn damaged(&self) -> Vec<(u64, String)> {
        self.files.lock().values().filter_map(|file| Some((file.id, file.damage.get()?.clone()))).collect()
    }

    pub(super) fn check_fault(&self) -> io::Result<()> {
        self.fault().map_or(Ok(()), |fault| Err(io::Error::other(fault)))
    }

    /// Appends a block, and compresses those of the `compressible` values that shrink. It is durable after
    /// [`Self::sync`]. The call may be repeated after `StorageFull`.
    pub fn append(
        &self,
        heads: &[u8],
        values: &[u8],
        compressible: &[Compressible<'_>],
    ) -> io::Result<Extent> {
        if heads.len() >= COMPRESSED as usize / 2 || values.len() > u32::MAX as usize {
            return Err(io::Error::other("the block is too large"));
        }
        self.check_append((heads.len() + values.len()) as u64)?;
        let mut writer = self.writer.lock();
        let segment = match &writer.active {
            Some(active) if !self.is_full(active) && active.damage.get().is_none() => Arc::clone(active),
            _ => self.start_segment(&mut writer)?,
        };
        // It returns only after the write, so that no delta refers to a base that was never written.
        let mut encoder = std::mem::take(&mut writer.encoder);
        let heads_end = segment.size.load(Ordering::Acquire) + HEADER_BYTES + heads.len() as u64;
        let extent = match encoder.encode(&segment, heads_end, values, compressible) {
            Ok(Some(Encoded { values: stored, offsets, replaced })) => {
                let extent = write_block(segment, heads, Some(offsets), &stored)?;
                extent.cache_written(values, compressible, &replaced);
                extent
            }
            Ok(None) => write_block(segment, heads, None, values)?,
            // A base is damaged, so the block goes to a new segment.
            Err(_) if self.fault().is_none() => {
                encoder = Encoder::default();
                write_block(self.start_segment(&mut writer)?, heads, None, values)?
            }
            Err(error) => return Err(error),
        };
        writer.encoder = encoder;
        self.bytes.fetch_add(extent.end() - extent.offset, Ordering::Relaxed);
        self.count_saved(&extent);
        writer.unsynced += extent.end() - extent.offset;
        if writer.unsynced >= UNSYNCED_MAX {
            self.sync_active(&mut writer)?;
        }
        Ok(extent)
    }

    fn is_full(&self, segment: &Segment) -> bool {
        segment.size.load(Ordering::Acquire).max(segment.plain_size() / PLAIN_FACTOR_MAX)
            >= self.segment_bytes
    }

    pub(super) fn count_saved(&self, extent: &Extent) {
        extent.segment.saved_bytes.fetch_add(extent.saved_bytes(), Ordering::Relaxed);
        self.saved_bytes.fetch_add(extent.saved_bytes(), Ordering::Relaxed);
    }

    fn start_segment(&self, writer: &mut Writer) -> io::Result<Arc<Segment>> {
        let segment = self.create_segment(writer)?;
        (writer.active, writer.encoder) = (Some(Arc::clone(&segment)), Encoder::default());
        Ok(segment)
    }

    /// Seals the active segment, and creates an empty one with the next ID.
    pub(super) fn create_segment(&self, writer: &mut Writer) -> io::Result<Arc<Segment>> {
        self.sync_active(writer)?;
        // IDs ascend. The random half keeps an old checkpoint from matching a new file after a restart.
        let id = ((writer.last_id >> 32) + 1) << 32 | (self.directory.fs.nonce() >> 32);
        let directory = &self.directory;
        let file = directory.fs.create(&directory.segment_path(id))?;
        directory.fs.sync_folder(&directory.path)?;
        let segment = Segment::new(id, file, 0, directory);
        self.files.lock().insert(id, Arc::clone(&segment));
        (writer.last_id, writer.active) = (id, None);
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
        self.remove_where(|segment| Arc::strong_count(segment) == 1)
    }

    /// Deletes the segments that were created since [`Self::open`]. No checkpoint may list them, and nothing may be
    /// appended afterwards.
    pub fn remove_created(&self) -> io::Result<()> {
        self.remove_where(|segment| !segment.is_inherited)
    }

    fn remove_where(&self, matches: impl Fn(&Arc<Segment>) -> bool) -> io::Result<()> {
        let removed: Vec<_> = self.files.lock().extract_if(.., |_, segment| matches(segment)).collect();
        self.check_fault()?;
        if removed.is_empty() {
            return Ok(());
        }
        self.remove_orphaned_heads_files()?;
        for (id, segment) in removed {
            match self.directory.fs.remove(&self.directory.segment_path(id)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            self.bytes.fetch_sub(segment.size.load(Ordering::Acquire), Ordering::Relaxed);
            self.saved_bytes.fetch_sub(segment.saved_bytes.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns the size and free space of the volume.
    pub fn space(&self) -> io::Result<Space> {
        self.directory.fs.space(&self.directory.path)
    }

    /// Returns the space that the segments and checkpoints take.
    pub fn usage(&self) -> io::Result<Usage> {
        self.directory.fs.usage(&self.directory.path)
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

    fn require(&self, Space { total, free, .. }: Space, needed: u64) -> io::Result<()> {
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

    /// Returns whether an earlier run ended with a fault.
    pub fn is_suspect(&self) -> io::Result<bool> {
        Ok(self.directory.fs.list(&self.directory.path)?.iter().any(|name| name == SUSPECT))
    }

    pub fn set_suspect(&self, is_suspect: bool) -> io::Result<()> {
        self.directory.set_suspect(is_suspect)
    }
}

/// Writes a block at the end of a segment. The caller holds the writer's lock.
fn write_block(
    segment: Arc<Segment>,
    heads: &[u8],
    offsets: Option<Offsets>,
    values: &[u8],
) -> io::Result<Extent> {
    let mut front = [&[0; HEADER_BYTES as usize], heads].concat();
    if let Some(offsets) = &offsets {
        offsets.encode(&mut front);
    }
    let (header, heads) = front.split_at_mut(HEADER_BYTES as usize);
    let (stored_heads_len, stored_values_len) = (heads.len() as u32, values.len() as u32);
    let lengths = [stored_heads_len | if offsets.is_some() { COMPRESSED } else { 0 }, stored_values_len];
    let offset = segment.size.load(Ordering::Acquire);
    let fields = [block_checksum(segment.id, offset, lengths, heads), lengths[0], lengths[1]];
    header.copy_from_slice(fields.map(u32::to_le_bytes).as_flattened());
    let offsets = offsets.map(|offsets| CountedOffsets::new(offsets, &segment.directory));
    let extent = Extent { segment, offset, stored_heads_len, stored_values_len, offsets };
    extent.segment.file.write_at(&front, offset)?;
    extent.segment.file.write_at(values, extent.values_offset())?;
    extent.segment.size.store(extent.end(), Ordering::Release);
    extent.segment.used_bytes.store(extent.end(), Ordering::Release);
    Ok(extent)
}

pub(crate) fn parse_name(name: &str, suffix: &str) -> Option<u64> {
    let id = u64::from_str_radix(name.strip_suffix(suffix)?, 16).ok()?;
    (name == format!("{id:016x}{suffix}")).then_some(id)
}
