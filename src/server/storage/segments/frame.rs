//! A compressed value in a segment.
//!
//! ```text
//! compressed = u32 CRC-32C of the rest, (whole | delta)
//! whole      = u8 0, zstd frame
//! delta      = u8 1, u64 offset of the base in the file, u32 its stored length, u32 its length, zstd frame
//! ```
//! The *base* of a delta is its zstd dictionary: a whole value of the same key, earlier in the same file. A segment is
//! only ever deleted as a whole, so a base outlives its deltas even if it is compacted. A base is never a delta, so a
//! read decompresses at most two frames.

use bytes::{Buf, BufMut};

use crate::compression;

/// A longer value is neither a base nor a delta. This bounds the extra memory and work of a read.
pub(super) const BASE_BYTES_MAX: usize = 256 << 10;

const WHOLE: u8 = 0;
const DELTA: u8 = 1;

/// The location of a base in its segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BaseRef {
    pub(super) offset: u64,
    pub(super) stored_len: u32,
    pub(super) len: u32,
}

impl BaseRef {
    /// Returns the base's value, or `None` if `stored` is damaged.
    pub(super) fn decode(self, stored: &[u8]) -> Option<Vec<u8>> {
        let frame = Frame::parse(stored).filter(|frame| frame.base.is_none())?;
        compression::decompress(frame.zstd, &[], self.len as usize)
    }
}

pub(super) struct Frame<'a> {
    pub(super) base: Option<BaseRef>,
    pub(super) zstd: &'a [u8],
}

impl<'a> Frame<'a> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.put_u32_le(0);
        out.put_u8(if self.base.is_some() { DELTA } else { WHOLE });
        if let Some(base) = self.base {
            out.put_u64_le(base.offset);
            out.put_u32_le(base.stored_len);
            out.put_u32_le(base.len);
        }
        out.extend_from_slice(self.zstd);
        let (checksum, rest) = out[start..].split_at_mut(4);
        checksum.copy_from_slice(&crc32c::crc32c(rest).to_le_bytes());
    }

    /// Returns `None` if `stored` is damaged, so zstd sees only verified input.
    pub(super) fn parse(mut stored: &'a [u8]) -> Option<Self> {
        if stored.try_get_u32_le().ok()? != crc32c::crc32c(stored) {
            return None;
        }
        let base = match stored.try_get_u8().ok()? {
            WHOLE => None,
            DELTA => Some(BaseRef {
                offset: stored.try_get_u64_le().ok()?,
                stored_len: stored.try_get_u32_le().ok()?,
                len: stored.try_get_u32_le().ok()?,
            }),
            _ => return None,
        };
        let is_bounded = |base: BaseRef| base.stored_len < base.len && base.len as usize <= BASE_BYTES_MAX;
        base.is_none_or(is_bounded).then_some(Self { base, zstd: stored })
    }
}

/// Verifies the stored bytes of a value with this plain length and checksum, without decompressing them.
pub(super) fn is_intact(stored: &[u8], len: usize, checksum: u32) -> bool {
    if stored.len() == len { crc32c::crc32c(stored) == checksum } else { Frame::parse(stored).is_some() }
}
