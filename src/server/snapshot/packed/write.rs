//! Produces the sections of a packed backup.

use std::io;

use bytes::{BufMut, Bytes};
use kvorum_state::apply::{Checkpoint, Packing};
use kvorum_state::mvcc::packed::{Current, Packer};

use super::{END, HEADER, PART, SECTION_BYTES_MAX, VERSION};
use crate::bbolt::{Layout, Writer};
use crate::export::finish_buckets;
use crate::source::PACKED_MAGIC;

/// Yields the bytes of a backup in pieces.
pub struct Pack {
    /// The start and the header, until they have been yielded.
    front: Option<Bytes>,
    /// Absent after the end.
    packer: Option<Packer>,
    checksum: u32,
}

impl Pack {
    /// Reads the key index, which takes some seconds for ten million keys.
    pub fn new(Packing { checkpoint, counter, packer }: Packing<'_>) -> io::Result<Self> {
        let current = counter
            .count()
            .ok_or_else(|| io::Error::other("the member has received a newer snapshot; try again"))?;
        let mut front = [&PACKED_MAGIC[..], &VERSION.to_le_bytes()].concat();
        let mut pack = Self { front: None, packer: Some(packer), checksum: 0 };
        let start = begin_section(&mut front);
        write_header(&checkpoint, &current, &mut front)?;
        pack.front = Some(pack.end_section(HEADER, front, start)?);
        Ok(pack)
    }

    /// Returns the size of the unread records before compression.
    pub fn remaining_bytes(&self) -> u64 {
        self.packer.as_ref().map_or(0, Packer::remaining_bytes)
    }

    /// Returns `None` after the end. May wait for the disk.
    pub fn next_piece(&mut self) -> io::Result<Option<Bytes>> {
        let (None, Some(packer)) = (&self.front, &mut self.packer) else { return Ok(self.front.take()) };
        let mut piece = Vec::new();
        let start = begin_section(&mut piece);
        let has_part = packer.next_part(&mut piece)?;
        if !has_part {
            self.packer = None;
        }
        self.end_section(if has_part { PART } else { END }, piece, start).map(Some)
    }

    /// Completes the section whose content begins at `start`.
    fn end_section(&mut self, tag: u8, mut piece: Vec<u8>, start: usize) -> io::Result<Bytes> {
        let len = piece.len() - start;
        if len > SECTION_BYTES_MAX {
            return Err(io::Error::other(format!(
                "a section of {len} bytes exceeds the limit of {SECTION_BYTES_MAX}; save with --format=etcd"
            )));
        }
        let mut head = &mut piece[start - SECTION_HEAD_BYTES..];
        head.put_u8(tag);
        head.put_u32_le(len as u32);
        self.checksum = crc32c::crc32c_append(self.checksum, &piece);
        piece.put_u32_le(self.checksum);
        Ok(piece.into())
    }
}

const SECTION_HEAD_BYTES: usize = 5;

/// Leaves space for a tag and a length, and returns the offset of the content.
fn begin_section(out: &mut Vec<u8>) -> usize {
    out.put_bytes(0, SECTION_HEAD_BYTES);
    out.len()
}

fn write_header(state: &Checkpoint, current: &Current, out: &mut Vec<u8>) -> io::Result<()> {
    out.put_i64_le(state.revision().0);
    out.put_u64_le(current.keys.keys);
    out.put_u128_le(current.keys.sum);
    out.put_u64_le(current.bytes);
    // The parts leave out whatever a running compaction has yet to remove.
    let contents = |writer: &mut Writer<'_>| finish_buckets(state, true, writer);
    Layout::measure(&contents)?.write(out, &contents)
}
