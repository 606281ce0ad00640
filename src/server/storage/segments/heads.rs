//! Reads the heads of a segment in one piece, instead of with two small reads for each block.
//!
//! ```text
//! ID.heads = the front of each block of ID.segment, in order
//! ```
//! The file is only a cache, so it is never synced. Each front has its own checksum, and whatever the file lacks is read
//! from the segment. A segment that is *dense* with heads gets no such file, and is read in large pieces itself.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::extent::Extent;
use super::front::{Front, HEADER_BYTES};
use super::segment::Segment;
use super::set::{Segments, parse_name};

const SUFFIX: &str = ".heads";
/// Blocks are dense if their fronts are more than this part of them.
const DENSE_DIVISOR: usize = 8;
const DENSE_READ_BYTES: usize = 1 << 20;
/// It usually covers the front of a block that is not dense.
const SPARSE_READ_BYTES: usize = 4 << 10;

impl Segment {
    fn heads_path(&self) -> PathBuf {
        self.directory.path.join(format!("{:016x}{SUFFIX}", self.id))
    }

    fn read_heads_file(&self) -> io::Result<Bytes> {
        let file = self.directory.fs.open(&self.heads_path())?;
        let mut data = vec![0; file.size_bytes()?.min(self.size.load(Ordering::Acquire)) as usize];
        let count = file.read_at(&mut data, 0)?;
        Ok(Bytes::from(data).slice(..count))
    }
}

/// Reads fronts from a segment, and reads ahead as far as that pays.
#[derive(Default)]
struct ReadAhead {
    offset: u64,
    data: Bytes,
    is_dense: bool,
}

impl ReadAhead {
    /// The result is not verified.
    fn front(&mut self, segment: &Segment, offset: u64) -> io::Result<Bytes> {
        let header = self.read(segment, offset, HEADER_BYTES as usize)?;
        let (front_bytes, block_bytes) = Front::sizes(&header).expect("the header is whole");
        self.is_dense = front_bytes > block_bytes / DENSE_DIVISOR;
        self.read(segment, offset, front_bytes)
    }

    fn read(&mut self, segment: &Segment, offset: u64, len: usize) -> io::Result<Bytes> {
        if offset < self.offset || (offset - self.offset).saturating_add(len as u64) > self.data.len() as u64
        {
            let left = segment.size.load(Ordering::Acquire).saturating_sub(offset);
            let ahead = if self.is_dense { DENSE_READ_BYTES } else { SPARSE_READ_BYTES };
            (self.offset, self.data) =
                (offset, segment.read(offset, len.max(ahead.min(left as usize)), true)?);
        }
        let start = (offset - self.offset) as usize;
        Ok(self.data.slice(start..start + len))
    }
}

/// Reads the heads of one segment's blocks. It is fastest in ascending order.
pub struct HeadReader<'a> {
    segments: &'a Segments,
    segment: Arc<Segment>,
    /// The unverified fronts in the heads file, by the offset of their block.
    cached: Vec<(u64, Bytes)>,
    ahead: ReadAhead,
}

impl HeadReader<'_> {
    /// See [`Segments::read_heads`].
    pub fn read(&mut self, offset: u64) -> io::Result<(Bytes, Extent)> {
        let segment = &self.segment;
        let cached = self.cached.binary_search_by_key(&offset, |(offset, _)| *offset).ok();
        let (heads, extent) =
            match cached.and_then(|at| Front::parse(segment.id, offset, &self.cached[at].1).ok()) {
                Some(front) => segment.locate(offset, front)?,
                None => {
                    segment.has_heads_file.store(false, Ordering::Relaxed);
                    let data = self.ahead.front(segment, offset)?;
                    let front = Front::parse(segment.id, offset, &data);
                    segment.locate(offset, front.map_err(|problem| segment.corrupt(offset, problem))?)?
                }
            };
        segment.used_bytes.fetch_max(extent.end(), Ordering::Release);
        if segment.is_inherited {
            self.segments.count_saved(&extent);
        }
        Ok((heads, extent))
    }
}

impl Segments {
    /// Reads and verifies the heads of a block. Call it once for each block, because it adds to [`Self::plain_bytes`].
    pub fn read_heads(&self, id: u64, offset: u64) -> io::Result<(Bytes, Extent)> {
        self.head_reader(id)?.read(offset)
    }

    pub fn head_reader(&self, id: u64) -> io::Result<HeadReader<'_>> {
        let Some(segment) = self.files.lock().get(&id).cloned() else {
            let message =
                format!("segment {}: the file is missing", self.directory.segment_path(id).display());
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        };
        let (mut file, mut cached, mut offset) =
            (segment.read_heads_file().unwrap_or_default(), Vec::new(), 0);
        while let Some((front_bytes, block_bytes)) =
            Front::sizes(&file).filter(|(front, _)| *front <= file.len())
        {
            cached.push((offset, file.split_to(front_bytes)));
            offset += block_bytes as u64;
        }
        segment.has_heads_file.store(!cached.is_empty(), Ordering::Relaxed);
        Ok(HeadReader { segments: self, segment, cached, ahead: ReadAhead::default() })
    }

    /// Writes the heads file of a segment that no longer grows, unless it has one or is small or dense. Kvorum 0.3 would
    /// never delete the file.
    pub fn write_heads_file(&self, id: u64) -> io::Result<()> {
        let Some(segment) = self.files.lock().get(&id).cloned() else { return Ok(()) };
        let used = segment.used_bytes.load(Ordering::Acquire);
        if segment.has_heads_file.swap(true, Ordering::Relaxed) || used < self.segment_bytes / 4 {
            return Ok(());
        }
        let (mut ahead, mut fronts, mut offset) = (ReadAhead::default(), Vec::new(), 0);
        while offset < used {
            let front = ahead.front(&segment, offset)?;
            Front::parse(id, offset, &front).map_err(|problem| segment.corrupt(offset, problem))?;
            offset += Front::sizes(&front).expect("the front was verified").1 as u64;
            fronts.extend_from_slice(&front);
            // The first piece shows whether a segment is dense.
            if fronts.len() > offset.max(DENSE_READ_BYTES as u64).min(used) as usize / DENSE_DIVISOR {
                return Ok(());
            }
        }
        self.check_space(fronts.len() as u64)?;
        self.directory.fs.create(&segment.heads_path())?.write_at(&fronts, 0)
    }

    pub(super) fn remove_orphaned_heads_files(&self) -> io::Result<()> {
        let directory = &self.directory;
        for name in directory.fs.list(&directory.path)? {
            if parse_name(&name, SUFFIX).is_some_and(|id| !self.files.lock().contains_key(&id)) {
                match directory.fs.remove(&directory.path.join(name)) {
                    Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        Ok(())
    }
}
