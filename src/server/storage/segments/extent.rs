//! Reads the values of a stored block. Offsets and lengths are those of the plain values, unless a name says otherwise.

use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::cache::{BlockLookup, Place, RecentBases};
use super::encoder::Compressible;
use super::frame::{BASE_BYTES_MAX, BaseRef, Frame, is_intact};
use super::front::{Front, HEADER_BYTES};
use super::offsets::Offsets;
use super::segment::{Directory, Segment};
use crate::compression;

/// A system call is a small part of the cost of reading a longer value.
const SMALL_VALUE_BYTES_MAX: usize = 4 << 10;
/// This bounds the memory that a read takes to fill the cache.
const CACHED_BLOCK_BYTES_MAX: usize = 256 << 10;

/// The location of a stored block. It keeps its segment from being deleted.
#[derive(Clone)]
pub struct Extent {
    pub(super) segment: Arc<Segment>,
    pub(super) offset: u64,
    /// With the offsets that follow the heads.
    pub(super) stored_heads_len: u32,
    pub(super) stored_values_len: u32,
    /// `None` if no value is compressed.
    pub(super) offsets: Option<Arc<CountedOffsets>>,
}

/// Offsets that count in [`super::Segments::offsets_bytes`] while they exist.
pub(super) struct CountedOffsets {
    offsets: Offsets,
    directory: Arc<Directory>,
}

impl CountedOffsets {
    pub(super) fn new(offsets: Offsets, directory: &Arc<Directory>) -> Arc<Self> {
        let counted = Self { offsets, directory: Arc::clone(directory) };
        directory.offsets_bytes.fetch_add(counted.memory_bytes(), Ordering::Relaxed);
        Arc::new(counted)
    }

    fn memory_bytes(&self) -> u64 {
        (2 * size_of::<Self>() + size_of_val(&*self.offsets.0)) as u64
    }
}

impl Drop for CountedOffsets {
    fn drop(&mut self) {
        self.directory.offsets_bytes.fetch_sub(self.memory_bytes(), Ordering::Relaxed);
    }
}

impl Extent {
    pub fn segment_id(&self) -> u64 {
        self.segment.id
    }

    /// Returns the size of the segment's file.
    pub fn segment_bytes(&self) -> u64 {
        self.segment.size.load(Ordering::Acquire)
    }

    /// Returns the size that the segment would have without compression.
    pub fn segment_plain_bytes(&self) -> u64 {
        self.segment.plain_size()
    }

    pub fn is_segment_damaged(&self) -> bool {
        self.segment.damage.get().is_some()
    }

    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the offset of the next block.
    pub fn end(&self) -> u64 {
        self.values_offset() + u64::from(self.stored_values_len)
    }

    /// Returns the size that the block would have without compression.
    pub fn plain_bytes(&self) -> u64 {
        self.end() - self.offset + self.saved_bytes()
    }

    pub(super) fn saved_bytes(&self) -> u64 {
        let saved =
            |offsets: &Offsets| offsets.saved_bytes().saturating_sub(Offsets::encoded_len(offsets.0.len()));
        self.offsets().map_or(0, saved) as u64
    }

    pub fn values_len(&self) -> usize {
        self.stored_values_len as usize + self.offsets().map_or(0, Offsets::saved_bytes)
    }

    /// Reads adjacent values with one call. Unless `may_block`, this and [`StoredValues::get`] fail with `WouldBlock`
    /// instead of waiting for the disk.
    pub fn read_values(self, range: Range<usize>, may_block: bool) -> io::Result<StoredValues> {
        let stored = self.stored(range);
        let data = match stored.len() {
            0 => Bytes::new(),
            len => self.segment.read(self.values_offset() + stored.start as u64, len, may_block)?,
        };
        Ok(StoredValues { extent: self, data, stored_start: stored.start, may_block })
    }

    /// Returns a compressed value from the cache, if it is there and its CRC-32C is `checksum`.
    pub fn decoded(&self, range: Range<usize>, checksum: u32) -> Option<Bytes> {
        let (value, found) = self.segment.directory.cache.get(self.compressed_at(range)?)?;
        (found == checksum).then_some(value)
    }

    /// Returns a small plain value from the cached copy of this block, if its CRC-32C is `checksum`. Repeated calls
    /// read the block into the cache, and may wait for the disk. After `None`, the caller must read the value itself.
    pub fn read_through_cache(&self, range: Range<usize>, checksum: u32) -> Option<Bytes> {
        let stored = self.stored(range.clone());
        let block_len = self.stored_values_len as usize;
        let is_small_and_plain = stored.len() == range.len() && range.len() <= SMALL_VALUE_BYTES_MAX;
        if !is_small_and_plain || block_len > CACHED_BLOCK_BYTES_MAX {
            return None;
        }
        let cache = &self.segment.directory.cache;
        // No value begins at the offset of a block.
        let place = (self.segment.id, self.offset);
        let value = match cache.find_in_block(place, block_len, stored.clone()) {
            BlockLookup::Hit(value) => value,
            BlockLookup::ReadValue => return None,
            BlockLookup::ReadBlock => {
                let block = self.segment.read(self.values_offset(), block_len, true).ok()?;
                let value = Bytes::copy_from_slice(block.get(stored)?);
                cache.insert(place, block);
                value
            }
        };
        (crc32c::crc32c(&value) == checksum).then_some(value)
    }

    /// Adds this block's compressed values to the cache, in place of the earlier deltas of their keys.
    pub(super) fn cache_written(&self, values: &[u8], compressible: &[Compressible<'_>], replaced: &[u64]) {
        let cache = &self.segment.directory.cache;
        replaced.iter().for_each(|offset| cache.remove((self.segment.id, *offset)));
        for Compressible { range, .. } in compressible {
            if let Some(place) =
                self.compressed_at(range.clone()).filter(|(_, offset)| !replaced.contains(offset))
            {
                cache.add_written(place, &values[range.clone()]);
            }
        }
    }

    /// Returns `None` for a plain value.
    fn compressed_at(&self, range: Range<usize>) -> Option<Place> {
        let stored = self.stored(range.clone());
        (stored.len() != range.len()).then(|| (self.segment.id, self.values_offset() + stored.start as u64))
    }

    fn offsets(&self) -> Option<&Offsets> {
        self.offsets.as_ref().map(|counted| &counted.offsets)
    }

    fn stored(&self, range: Range<usize>) -> Range<usize> {
        self.offsets().map_or(range.clone(), |offsets| offsets.stored(range))
    }

    pub(super) fn values_offset(&self) -> u64 {
        self.offset + HEADER_BYTES + u64::from(self.stored_heads_len)
    }
}

impl Segment {
    /// Reads and verifies the heads of the block at `offset`.
    pub(super) fn read_heads(self: Arc<Self>, offset: u64) -> io::Result<(Bytes, Extent)> {
        let header = self.read(offset, HEADER_BYTES as usize, true)?;
        let (front_bytes, _) = Front::sizes(&header).expect("the header is whole");
        let data = self.read(offset, front_bytes, true)?;
        let front = Front::parse(self.id, offset, &data).map_err(|problem| self.corrupt(offset, problem))?;
        self.locate(offset, front)
    }

    /// Returns the heads and the extent of a block.
    pub(super) fn locate(self: &Arc<Self>, offset: u64, front: Front<'_>) -> io::Result<(Bytes, Extent)> {
        let Front { heads, offsets, stored_heads_len, stored_values_len } = front;
        let offsets = offsets.map(|offsets| CountedOffsets::new(offsets, &self.directory));
        let extent =
            Extent { segment: Arc::clone(self), offset, stored_heads_len, stored_values_len, offsets };
        if extent.end() > extent.segment_bytes() {
            return Err(self.corrupt(offset, "truncated block"));
        }
        Ok((Bytes::copy_from_slice(heads), extent))
    }
}

/// The whole values that one pass over the store has verified, so that their deltas need not read them again.
///
/// A base lies in the segment of its deltas, and a pass goes through the segments mostly in order. So this remembers
/// only the current segment.
#[derive(Default)]
pub struct VerifiedBases {
    segment: u64,
    /// The offset and the stored length of each.
    values: HashSet<(u64, usize)>,
}

impl VerifiedBases {
    /// Keeps the set at about 0.5 MiB.
    const VALUES_MAX: usize = 28_000;

    /// Verifies the stored bytes of a base, unless this pass has done so.
    fn verify(&mut self, segment: &Segment, base: BaseRef) -> io::Result<()> {
        let stored_len = base.stored_len as usize;
        if self.segment != segment.id || !self.values.contains(&(base.offset, stored_len)) {
            segment.verify_base(base)?;
            self.add(segment.id, base.offset, stored_len);
        }
        Ok(())
    }

    fn add(&mut self, segment: u64, offset: u64, stored_len: usize) {
        if self.segment != segment {
            self.segment = segment;
            self.values.clear();
        }
        if self.values.len() < Self::VALUES_MAX {
            self.values.insert((offset, stored_len));
        }
    }
}

/// The verified bytes of a value as a segment has them. A place is the ID of a segment and an offset in it.
pub enum StoredValue<'a> {
    Plain(&'a [u8]),
    /// It has a place if deltas may refer to it.
    Whole {
        zstd: &'a [u8],
        place: Option<(u64, u64)>,
    },
    Delta {
        zstd: &'a [u8],
        base: (u64, u64),
    },
}

/// Values as they were read. Each is decompressed only if it is asked for.
pub struct StoredValues {
    extent: Extent,
    data: Bytes,
    stored_start: usize,
    may_block: bool,
}

impl StoredValues {
    fn stored(&self, range: Range<usize>) -> Option<&[u8]> {
        let stored = self.extent.stored(range);
        let start = stored.start.checked_sub(self.stored_start)?;
        self.data.get(start..start + stored.len())
    }

    fn mismatch(&self, range: Range<usize>) -> io::Error {
        let offset = self.extent.values_offset() + self.extent.stored(range).start as u64;
        self.extent.segment.corrupt(offset, "checksum mismatch")
    }

    /// Verifies the stored bytes of a value, without decompressing them.
    pub(super) fn verify(&self, range: Range<usize>, checksum: u32) -> io::Result<()> {
        let is_intact = self.stored(range.clone()).is_some_and(|data| is_intact(data, range.len(), checksum));
        if is_intact { Ok(()) } else { Err(self.mismatch(range)) }
    }

    /// Verifies the stored bytes of a value and of its base, without decompressing them. May wait for the disk.
    pub fn verify_with_base(
        &self,
        range: Range<usize>,
        checksum: u32,
        bases: &mut VerifiedBases,
    ) -> io::Result<()> {
        let compressed = self.stored(range.clone()).filter(|data| data.len() != range.len());
        let Some(frame) = compressed.and_then(Frame::parse) else { return self.verify(range, checksum) };
        let segment = &self.extent.segment;
        match frame.base {
            None => {
                let stored = self.extent.stored(range);
                bases.add(segment.id, self.extent.values_offset() + stored.start as u64, stored.len());
                Ok(())
            }
            Some(base) => bases.verify(segment, base),
        }
    }

    /// Verifies the stored bytes of a value and returns them. It neither decompresses them nor reads their base.
    pub fn get_stored(&self, range: Range<usize>, checksum: u32) -> io::Result<StoredValue<'_>> {
        let data = self.stored(range.clone()).ok_or_else(|| self.mismatch(range.clone()))?;
        let Some(place @ (segment, _)) = self.extent.compressed_at(range.clone()) else {
            return self.verify(range, checksum).map(|()| StoredValue::Plain(data));
        };
        let Frame { base, zstd } = Frame::parse(data).ok_or_else(|| self.mismatch(range.clone()))?;
        Ok(match base {
            Some(base) => StoredValue::Delta { zstd, base: (segment, base.offset) },
            None => StoredValue::Whole { zstd, place: (range.len() <= BASE_BYTES_MAX).then_some(place) },
        })
    }

    /// Returns the zstd frame of a value that is intact and compressed without a base.
    pub fn whole_frame(&self, range: Range<usize>) -> Option<&[u8]> {
        let frame = Frame::parse(self.stored(range.clone()).filter(|data| data.len() != range.len())?)?;
        frame.base.is_none().then_some(frame.zstd)
    }

    /// Returns one value, if its CRC-32C is `checksum`. A mismatch marks the segment as damaged.
    pub fn get(&self, range: Range<usize>, checksum: u32) -> io::Result<Bytes> {
        self.decode(range, checksum, |base| self.extent.segment.read_base(base, self.may_block))
    }

    /// Like [`Self::get`], but decompresses no value or base that is in the cache, and offers it the bases. It still
    /// verifies the stored bytes of both, so the cache hides no damage. May wait for the disk.
    pub fn get_for_copy(
        &self,
        range: Range<usize>,
        checksum: u32,
        bases: &mut VerifiedBases,
    ) -> io::Result<Bytes> {
        if let Some(value) = self.extent.decoded(range.clone(), checksum) {
            return self.verify_with_base(range, checksum, bases).map(|()| value);
        }
        let segment = &self.extent.segment;
        self.decode(range, checksum, |base| match segment.cached_base(base) {
            Some(value) => bases.verify(segment, base).map(|()| value),
            None => segment.read_and_offer_base(base, true),
        })
    }

    /// Like [`Self::get`], but takes bases from `recent` or the cache, and offers the cache what it decompresses.
    pub fn get_for_client(
        &self,
        range: Range<usize>,
        checksum: u32,
        recent: &mut RecentBases,
    ) -> io::Result<Bytes> {
        let Some(place) = self.extent.compressed_at(range.clone()) else { return self.get(range, checksum) };
        if let Some(value) = recent.get(place).filter(|value| crc32c::crc32c(value) == checksum) {
            return Ok(value);
        }
        let segment = &self.extent.segment;
        let value = self.decode(range, checksum, |base| {
            let place = (segment.id, base.offset);
            match recent.get(place).or_else(|| segment.cached_base(base)) {
                Some(value) => Ok(value),
                None => segment
                    .read_and_offer_base(base, self.may_block)
                    .inspect(|value| recent.add(place, value)),
            }
        })?;
        segment.directory.cache.offer(place, &value);
        Ok(value)
    }

    fn decode(
        &self,
        range: Range<usize>,
        checksum: u32,
        read_base: impl FnOnce(BaseRef) -> io::Result<Bytes>,
    ) -> io::Result<Bytes> {
        let mismatch = || self.mismatch(range.clone());
        let data = self.stored(range.clone()).ok_or_else(mismatch)?;
        let value = if data.len() == range.len() {
            self.data.slice_ref(data)
        } else {
            let frame = Frame::parse(data).ok_or_else(mismatch)?;
            let base = frame.base.map(read_base).transpose()?;
            let value = compression::decompress(frame.zstd, &base.unwrap_or_default(), range.len());
            value.ok_or_else(mismatch)?.into()
        };
        if crc32c::crc32c(&value) != checksum {
            return Err(mismatch());
        }
        Ok(value)
    }
}
