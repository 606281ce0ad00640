//! Copies a segment to another member without decompressing it.
//!
//! Every block keeps its offset, so deltas keep their bases. The copy gets an ID of its new directory, and only the
//! checksum in each block's header changes with that. Both sides verify every block and value.

use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::extent::Extent;
use super::frame::is_intact;
use super::front::{Front, HEADER_BYTES};
use super::scrub::ListValues;
use super::segment::Segment;
use super::set::Segments;
use crate::limits::UNSYNCED_MAX;

/// A segment that is being copied from its start.
pub struct SegmentCopy {
    source_id: u64,
    segment: Arc<Segment>,
    unsynced: u64,
}

/// Verifies the block that `data` begins with, and returns its front and its size.
fn verify(
    segment: u64,
    offset: u64,
    data: &[u8],
    list_values: ListValues,
) -> Result<(Front<'_>, usize), &'static str> {
    let front = Front::parse(segment, offset, data)?;
    let (front_bytes, block_bytes) = Front::sizes(data).expect("the front was verified");
    let values = data.get(front_bytes..block_bytes).ok_or("truncated block")?;
    let are_intact = list_values(front.heads).into_iter().all(|(range, checksum)| {
        let stored = front.offsets.as_ref().map_or(range.clone(), |offsets| offsets.stored(range.clone()));
        values.get(stored).is_some_and(|stored| is_intact(stored, range.len(), checksum))
    });
    if are_intact { Ok((front, block_bytes)) } else { Err("checksum mismatch") }
}

impl Extent {
    /// Reads and verifies the first blocks in a range of this extent's segment: at least one, and otherwise at most
    /// `bytes_max`. The range must begin and end between blocks.
    pub fn read_blocks(
        &self,
        range: Range<u64>,
        bytes_max: usize,
        list_values: ListValues,
    ) -> io::Result<Bytes> {
        let segment = &self.segment;
        let header = segment.read(range.start, HEADER_BYTES as usize, true)?;
        let (_, first_bytes) = Front::sizes(&header).expect("the header is whole");
        let len = first_bytes.max(bytes_max.min(range.end.saturating_sub(range.start) as usize));
        let (data, mut done) = (segment.read(range.start, len, true)?, 0);
        while Front::sizes(&data[done..]).is_some_and(|(_, block_bytes)| block_bytes <= len - done) {
            let offset = range.start + done as u64;
            match verify(segment.id, offset, &data[done..], list_values) {
                Ok((_, block_bytes)) => done += block_bytes,
                Err(problem) if done == 0 => return Err(segment.corrupt(offset, problem)),
                // The next call reports it.
                Err(_) => break,
            }
        }
        Ok(data.slice(..done))
    }
}

impl Segments {
    /// Creates the copy of a segment that has `source_id` in its own directory.
    pub fn start_copy(&self, source_id: u64) -> io::Result<SegmentCopy> {
        Ok(SegmentCopy { source_id, segment: self.create_segment(&mut self.writer.lock())?, unsynced: 0 })
    }

    /// Verifies and appends the next result of [`Extent::read_blocks`]. Returns the heads and the extent of each block.
    pub fn append_copy(
        &self,
        copy: &mut SegmentCopy,
        data: &[u8],
        list_values: ListValues,
    ) -> io::Result<Vec<(Bytes, Extent)>> {
        self.check_space(data.len() as u64)?;
        let segment = Arc::clone(&copy.segment);
        let start = segment.size.load(Ordering::Acquire);
        let (mut moved, mut fronts, mut done) = (data.to_vec(), Vec::new(), 0);
        while done < data.len() {
            let offset = start + done as u64;
            let (front, block_bytes) =
                verify(copy.source_id, offset, &data[done..], list_values).map_err(|problem| {
                    let message =
                        format!("received segment {:016x}: {problem} at byte {offset}", copy.source_id);
                    io::Error::new(ErrorKind::InvalidData, message)
                })?;
            Front::move_to(segment.id, offset, &mut moved[done..]);
            fronts.push((offset, front));
            done += block_bytes;
        }
        segment.file.write_at(&moved, start)?;
        segment.size.store(start + done as u64, Ordering::Release);
        segment.used_bytes.store(start + done as u64, Ordering::Release);
        self.bytes.fetch_add(done as u64, Ordering::Relaxed);
        copy.unsynced += done as u64;
        if copy.unsynced >= UNSYNCED_MAX {
            self.sync_copy(copy)?;
        }
        let locate =
            |(offset, front)| segment.locate(offset, front).inspect(|(_, extent)| self.count_saved(extent));
        fronts.into_iter().map(locate).collect()
    }

    /// Makes the blocks of a copy durable. [`Self::sync`] does not.
    pub fn sync_copy(&self, copy: &mut SegmentCopy) -> io::Result<()> {
        self.check_fault()?;
        if std::mem::take(&mut copy.unsynced) > 0 {
            let synced = copy.segment.file.sync_data();
            synced.map_err(|error| self.directory.fail(copy.segment.id, ErrorKind::Other, error))?;
        }
        Ok(())
    }
}
