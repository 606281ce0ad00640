//! The *front* of a block: its header, its heads and the offsets of its compressed values.

use bytes::Buf;

use super::offsets::Offsets;

pub(super) const HEADER_BYTES: u64 = 12;
/// Set in the length of the heads if the block has compressed values.
pub(super) const COMPRESSED: u32 = 1 << 31;

/// A front that has passed its checksum.
pub(super) struct Front<'a> {
    pub(super) heads: &'a [u8],
    pub(super) offsets: Option<Offsets>,
    /// With the offsets.
    pub(super) stored_heads_len: u32,
    pub(super) stored_values_len: u32,
}

/// Returns the checksum of the block at `offset` of a segment, given the two lengths in its header.
pub(super) fn block_checksum(segment: u64, offset: u64, lengths: [u32; 2], heads: &[u8]) -> u32 {
    let lengths = lengths.map(u32::to_le_bytes);
    [&segment.to_le_bytes()[..], &offset.to_le_bytes(), lengths.as_flattened(), heads]
        .into_iter()
        .fold(0, crc32c::crc32c_append)
}

/// Returns the checksum and the two lengths.
fn read_header(data: &[u8]) -> Option<(u32, [u32; 2])> {
    let mut header = data.get(..HEADER_BYTES as usize)?;
    Some((header.get_u32_le(), [header.get_u32_le(), header.get_u32_le()]))
}

impl<'a> Front<'a> {
    /// Returns the unverified sizes of the front and of the whole block, if `data` begins with a header.
    pub(super) fn sizes(data: &[u8]) -> Option<(usize, usize)> {
        let (_, [heads, values]) = read_header(data)?;
        let front = HEADER_BYTES as usize + (heads & !COMPRESSED) as usize;
        Some((front, front + values as usize))
    }

    /// Parses the start of `data`, which is at `offset` of a segment.
    pub(super) fn parse(segment: u64, offset: u64, data: &'a [u8]) -> Result<Self, &'static str> {
        let (checksum, lengths) = read_header(data).ok_or("truncated block")?;
        let (stored_heads_len, stored_values_len) = (lengths[0] & !COMPRESSED, lengths[1]);
        let stored =
            data[HEADER_BYTES as usize..].get(..stored_heads_len as usize).ok_or("truncated block")?;
        if block_checksum(segment, offset, lengths, stored) != checksum {
            return Err("checksum mismatch");
        }
        if lengths[0] & COMPRESSED == 0 {
            return Ok(Self { heads: stored, offsets: None, stored_heads_len, stored_values_len });
        }
        let (heads, offsets) =
            Offsets::split_off(stored, stored_values_len).ok_or("invalid offsets of compressed values")?;
        Ok(Self { heads, offsets: Some(offsets), stored_heads_len, stored_values_len })
    }

    /// Gives the verified block at the start of `data` the checksum that it has in another segment.
    pub(super) fn move_to(segment: u64, offset: u64, data: &mut [u8]) {
        let (_, lengths) = read_header(data).expect("the block was verified");
        let heads = &data[HEADER_BYTES as usize..][..(lengths[0] & !COMPRESSED) as usize];
        let checksum = block_checksum(segment, offset, lengths, heads);
        data[..4].copy_from_slice(&checksum.to_le_bytes());
    }
}
