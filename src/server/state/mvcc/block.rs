//! An immutable run of records, split into heads and values.
//!
//! ```text
//! heads     = records (see `record`) in which each nonempty value is replaced by a reference
//! reference = u32 offset in the values, u32 length, u32 CRC-32C of the value; little-endian
//! values    = the values, concatenated
//! ```
//! The heads stay in memory, so the index, compares on revisions, puts and deletes never read the disk. The values
//! leave memory when the block is written to a segment, which may compress them. References, sizes and checksums
//! are always those of the plain values, so compression changes neither a head nor the quota.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use kvorum_storage::segments::{
    Compressible, Extent, RecentBases, Segments, StoredValue, StoredValues, VerifiedBases,
};
use parking_lot::{RwLock, RwLockUpgradableReadGuard};

use super::record::{Record, fields, records};

/// A shorter value gains too little for the time that compression takes.
pub(super) const COMPRESSED_BYTES_MIN: usize = if cfg!(test) { 60 } else { 1024 };

/// The location and checksum of a value. The default is the empty value.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ValueRef {
    offset: u32,
    len: u32,
    checksum: u32,
}

impl ValueRef {
    const BYTES: usize = 12;

    pub(super) fn parse(mut field: &[u8]) -> Option<Self> {
        match field.len() {
            0 => Some(Self::default()),
            Self::BYTES => Some(Self {
                offset: field.get_u32_le(),
                len: field.get_u32_le(),
                checksum: field.get_u32_le(),
            }),
            _ => None,
        }
    }

    pub(super) fn of(head: &Record<'_>) -> Self {
        Self::parse(head.value()).expect("the head was validated")
    }

    pub(super) fn range(self) -> Range<usize> {
        self.offset as usize..self.offset as usize + self.len as usize
    }

    /// Returns the value from a block's values in memory, which begin at offset `start`.
    fn slice(self, values: &Bytes, start: usize) -> Bytes {
        let range = self.range();
        values.slice(range.start - start..range.end - start)
    }

    pub(super) fn checksum(self) -> u32 {
        self.checksum
    }

    /// Continues a CRC-32C over the value without reading it.
    pub(super) fn append_to(self, crc: u32) -> u32 {
        super::crc::join(crc, self.checksum, self.len)
    }
}

/// The zstd frames that some of a block's values came with, by the offset of the value. They are copies, because a slice
/// would keep a whole batch of log entries in memory.
type Frames = Vec<(usize, Box<[u8]>)>;

/// A block that is still growing.
#[derive(Default)]
pub(super) struct BlockBuilder {
    pub(super) heads: Vec<u8>,
    pub(super) values: Vec<u8>,
    frames: Frames,
}

impl BlockBuilder {
    pub(super) fn len(&self) -> usize {
        self.heads.len() + self.values.len()
    }

    /// Appends a value, and the head that `encode` writes for its reference. Returns the offset of the head.
    pub(super) fn push(
        &mut self,
        value: &[u8],
        frame: Option<&[u8]>,
        encode: impl FnOnce(&[u8], &mut Vec<u8>),
    ) -> usize {
        self.frames.extend(frame.map(|frame| (self.values.len(), frame.into())));
        let length = |data: &[u8]| u32::try_from(data.len()).expect("a record is smaller than 4 GiB");
        let reference = [length(&self.values), length(value), crc32c::crc32c(value)].map(u32::to_le_bytes);
        let offset = self.heads.len();
        encode(if value.is_empty() { &[] } else { reference.as_flattened() }, &mut self.heads);
        self.values.extend_from_slice(value);
        offset
    }

    /// Empties the builder. It copies into allocations of the exact size, because the heads are kept for a long time.
    pub(super) fn build(&mut self, may_compress: bool) -> Block {
        let mut block = Block { may_compress, ..Block::in_memory(&self.heads, &self.values, 0) };
        if let Storage::Memory { frames, .. } = block.storage.get_mut() {
            *frames = Some(Arc::new(std::mem::take(&mut self.frames)));
        }
        self.heads.clear();
        self.values.clear();
        block
    }
}

#[derive(Clone)]
enum Storage {
    /// The values from offset `start` on.
    Memory {
        data: Bytes,
        start: usize,
        frames: Option<Arc<Frames>>,
    },
    Disk(Extent),
}

pub(super) struct Block {
    pub(super) heads: Bytes,
    pub(super) values_len: usize,
    /// The feature level allowed compression when the block was built. It is not decided when the block is written,
    /// because a checkpoint of a lower level may still be waiting to list the block.
    may_compress: bool,
    storage: RwLock<Storage>,
}

impl Block {
    /// Copies heads, and their values, which begin at offset `start`.
    pub(super) fn in_memory(heads: &[u8], values: &[u8], start: usize) -> Self {
        let storage =
            RwLock::new(Storage::Memory { data: Bytes::copy_from_slice(values), start, frames: None });
        Self { heads: Bytes::copy_from_slice(heads), values_len: values.len(), may_compress: false, storage }
    }

    pub(super) fn on_disk(heads: Bytes, extent: Extent) -> Self {
        let values_len = extent.values_len();
        Self { heads, values_len, may_compress: false, storage: RwLock::new(Storage::Disk(extent)) }
    }

    pub(super) fn len(&self) -> usize {
        self.heads.len() + self.values_len
    }

    pub(super) fn extent(&self) -> Option<Extent> {
        match &*self.storage.read() {
            Storage::Memory { .. } => None,
            Storage::Disk(extent) => Some(extent.clone()),
        }
    }

    /// Writes the block unless it is already on disk, and frees its values. Readers do not wait for the write.
    pub(super) fn store(&self, segments: &Segments) -> io::Result<Extent> {
        let storage = self.storage.upgradable_read();
        let extent = match &*storage {
            Storage::Memory { data, frames, .. } => {
                segments.append(&self.heads, data, &self.compressible(frames.as_deref()))?
            }
            Storage::Disk(extent) => return Ok(extent.clone()),
        };
        *RwLockUpgradableReadGuard::upgrade(storage) = Storage::Disk(extent.clone());
        Ok(extent)
    }

    fn compressible<'a>(&'a self, frames: Option<&'a Frames>) -> Vec<Compressible<'a>> {
        if !self.may_compress || self.values_len < COMPRESSED_BYTES_MIN {
            return Vec::new();
        }
        let values = records(&self.heads).filter_map(|(_, head)| {
            let range = ValueRef::of(&head).range();
            (range.len() >= COMPRESSED_BYTES_MIN).then(|| Compressible {
                key: fields(&head).key,
                frame: find_frame(frames, range.start),
                range,
            })
        });
        values.collect()
    }

    /// Reads a range of the values. Unless `may_block`, fails with `WouldBlock` instead of waiting for the disk.
    pub(super) fn read(&self, range: Range<usize>, may_block: bool) -> io::Result<Values> {
        let storage = self.storage.read().clone();
        Ok(match storage {
            Storage::Memory { data, start, frames } => Values(Source::Memory { data, start, frames }),
            Storage::Disk(extent) => Values(Source::Disk(extent.read_values(range, may_block)?)),
        })
    }

    /// Returns a value that has not left memory yet, or is in the cache.
    pub(super) fn decoded(&self, reference: ValueRef) -> Option<Bytes> {
        let range = reference.range();
        match &*self.storage.read() {
            _ if range.is_empty() => Some(Bytes::new()),
            Storage::Memory { data, start, .. } => Some(reference.slice(data, *start)),
            Storage::Disk(extent) => extent.decoded(range, reference.checksum),
        }
    }

    /// See [`Extent::read_through_cache`].
    pub(super) fn read_through_cache(&self, reference: ValueRef) -> Option<Bytes> {
        match &*self.storage.read() {
            Storage::Memory { .. } => None,
            Storage::Disk(extent) => extent.read_through_cache(reference.range(), reference.checksum),
        }
    }

    /// Reads one value. May wait for the disk.
    pub(super) fn read_value(&self, head: &Record<'_>) -> io::Result<Bytes> {
        let reference = ValueRef::of(head);
        self.read(reference.range(), true)?.get(reference)
    }

    pub(super) fn read_all(&self) -> io::Result<Values> {
        self.read(0..self.values_len, true)
    }

    /// Returns the heads with their offsets, except for the sorted offsets in `dead`.
    pub(super) fn live_heads<'a>(&'a self, dead: &'a [u32]) -> impl Iterator<Item = (usize, Record<'a>)> {
        let mut dead = dead.iter().peekable();
        records(&self.heads)
            .filter(move |(offset, _)| dead.next_if(|dead| **dead as usize == *offset).is_none())
    }

    /// Reads the live values as they are stored, and fails if one does not match its checksum.
    pub(super) fn verify(&self, dead: &[u32], bases: &mut VerifiedBases) -> io::Result<()> {
        self.verify_values(self.live_heads(dead).map(|(_, head)| ValueRef::of(&head)), bases)
    }

    /// Like [`Self::verify`], for some values.
    pub(super) fn verify_values(
        &self,
        references: impl Iterator<Item = ValueRef>,
        bases: &mut VerifiedBases,
    ) -> io::Result<()> {
        let references: Vec<_> = references.filter(|value| value.len > 0).collect();
        let span = references.iter().map(|value| value.range()).reduce(hull).unwrap_or_default();
        let Source::Disk(values) = self.read(span, true)?.0 else { return Ok(()) };
        references.iter().try_for_each(|value| values.verify_with_base(value.range(), value.checksum, bases))
    }

    /// Returns the live records with their values.
    pub(super) fn expand(&self, dead: &[u32], bases: &mut VerifiedBases) -> io::Result<Bytes> {
        let (values, mut out) = (self.read_all()?, Vec::with_capacity(self.len()));
        for (_, head) in self.live_heads(dead) {
            head.encode_with_value(&values.get_for_copy(ValueRef::of(&head), bases)?, &mut out);
        }
        Ok(out.into())
    }
}

/// Returns the shortest range that contains both.
pub(super) fn hull(a: Range<usize>, b: Range<usize>) -> Range<usize> {
    a.start.min(b.start)..a.end.max(b.end)
}

fn find_frame(frames: Option<&Frames>, offset: usize) -> Option<&[u8]> {
    let frames = frames?;
    Some(&frames[frames.binary_search_by_key(&offset, |(offset, _)| *offset).ok()?].1)
}

/// Values that have been read. They are private, so that none is used unverified.
pub(super) struct Values(Source);

enum Source {
    Memory { data: Bytes, start: usize, frames: Option<Arc<Frames>> },
    Disk(StoredValues),
}

impl Values {
    /// Returns a zstd frame of the whole value, if one exists already.
    pub(super) fn frame(&self, reference: ValueRef) -> Option<&[u8]> {
        match &self.0 {
            _ if reference.len == 0 => None,
            Source::Memory { frames, .. } => find_frame(frames.as_deref(), reference.range().start),
            Source::Disk(values) => values.whole_frame(reference.range()),
        }
    }

    /// Like [`Self::get`], but may use the cache of decompressed values.
    pub(super) fn get_for_client(&self, reference: ValueRef, recent: &mut RecentBases) -> io::Result<Bytes> {
        match &self.0 {
            Source::Disk(values) if reference.len > 0 => {
                values.get_for_client(reference.range(), reference.checksum, recent)
            }
            _ => self.get(reference),
        }
    }

    /// See [`StoredValues::get_stored`].
    pub(super) fn get_stored(&self, reference: ValueRef) -> io::Result<StoredValue<'_>> {
        let range = reference.range();
        match &self.0 {
            _ if range.is_empty() => Ok(StoredValue::Plain(&[])),
            Source::Memory { data, start, .. } => {
                Ok(StoredValue::Plain(&data[range.start - start..range.end - start]))
            }
            Source::Disk(values) => values.get_stored(range, reference.checksum),
        }
    }

    /// See [`StoredValues::get_for_copy`].
    pub(super) fn get_for_copy(&self, reference: ValueRef, bases: &mut VerifiedBases) -> io::Result<Bytes> {
        match &self.0 {
            Source::Disk(values) if reference.len > 0 => {
                values.get_for_copy(reference.range(), reference.checksum, bases)
            }
            _ => self.get(reference),
        }
    }

    pub(super) fn get(&self, reference: ValueRef) -> io::Result<Bytes> {
        let range = reference.range();
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        match &self.0 {
            Source::Memory { data, start, .. } => Ok(reference.slice(data, *start)),
            Source::Disk(values) => values.get(range, reference.checksum),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_continues_a_checksum_as_its_value_does() {
        for len in [0, 1, 255, 16 << 10, 100_000] {
            let value: Vec<u8> = (0..len).map(|index| (index % 251) as u8).collect();
            let reference = ValueRef { offset: 0, len, checksum: crc32c::crc32c(&value) };
            for crc in [0, 0xdead_beef, u32::MAX] {
                assert_eq!(reference.append_to(crc), crc32c::crc32c_append(crc, &value), "{len} bytes");
            }
        }
    }
}
