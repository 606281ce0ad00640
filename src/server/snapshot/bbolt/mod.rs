//! The bbolt file format, limited to top-level buckets. Each bucket is a B+tree. Integers are little-endian.
//!
//! ```text
//! file    = meta page, meta page, other pages
//! header  = u64 page ID, u16 kind, u16 number of elements, u32 number of overflow pages that follow
//! meta    = header, u32 magic, u32 version, u32 page size, u32 flags, bucket (the root), u64 freelist page,
//!           u64 number of pages, u64 transaction ID, u64 FNV-1a of the fields after the header
//! branch  = header, elements (u32 offset, u32 key length, u64 child page), keys
//! leaf    = header, elements (u32 flags, u32 offset, u32 key length, u32 value length), keys and values
//! bucket  = u64 root page, u64 sequence, and an inline leaf if the root page is 0
//! ```
//! An element's offset is relative to the element. The root bucket maps names to buckets.

mod read;
mod stream;
mod write;

use bytes::{Buf, BufMut};

pub(crate) use read::{Bucket, Database};
pub(crate) use stream::{META_PAGES_BYTES, PageStream};
pub(crate) use write::{Layout, Writer};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

const HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;
const META_BYTES: usize = 64;

const BRANCH_PAGE: u16 = 1;
const LEAF_PAGE: u16 = 2;
const META_PAGE: u16 = 4;
/// The flag of a leaf element whose value is a bucket.
const BUCKET_FLAG: u32 = 1;
/// The meta pages come before it.
const FIRST_DATA_PAGE: u64 = 2;
/// As the freelist page, makes bbolt rebuild the list when it opens the file. etcd does the same.
const NO_FREELIST: u64 = u64::MAX;

struct Header {
    id: u64,
    kind: u16,
    count: u16,
    overflow: u32,
}

impl Header {
    fn decode(page: &[u8]) -> Option<Self> {
        let mut page = page.get(..HEADER_BYTES)?;
        Some(Self {
            id: page.get_u64_le(),
            kind: page.get_u16_le(),
            count: page.get_u16_le(),
            overflow: page.get_u32_le(),
        })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.id);
        out.put_u16_le(self.kind);
        out.put_u16_le(self.count);
        out.put_u32_le(self.overflow);
    }
}

struct Meta {
    page_bytes: u32,
    root: u64,
    pages: u64,
    transaction: u64,
}

impl Meta {
    /// Returns `None` if the magic, the version or the checksum is wrong.
    fn decode(bytes: &[u8; META_BYTES]) -> Option<Self> {
        let (mut fields, mut checksum) = bytes.split_at(META_BYTES - 8);
        if fnv1a(fields) != checksum.get_u64_le() {
            return None;
        }
        let [magic, version, page_bytes, _flags] = std::array::from_fn(|_| fields.get_u32_le());
        let [root, _sequence, _freelist, pages, transaction] = std::array::from_fn(|_| fields.get_u64_le());
        (magic == MAGIC && version == VERSION).then_some(Self { page_bytes, root, pages, transaction })
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend([MAGIC, VERSION, self.page_bytes, 0].map(u32::to_le_bytes).as_flattened());
        out.extend(
            [self.root, 0, NO_FREELIST, self.pages, self.transaction].map(u64::to_le_bytes).as_flattened(),
        );
        out.put_u64_le(fnv1a(&out[start..]));
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

#[cfg(test)]
mod tests;
