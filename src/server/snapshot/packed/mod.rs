//! A packed backup: the replicated state with its values in the zstd frames that the member already has.
//!
//! ```text
//! backup  = "KVORUMBK", u32 version, section header, section part*, section end
//! section = u8 tag, u32 length, content, u32 CRC-32C of the backup so far without its checksums
//!
//! 1 header  i64 revision, then of the live keys u64 number, u128 [`KeySum`] and u64 size; then an etcd database
//!           without records or SHA-256, which has the leases, users, roles, alarms, members and compacted revision
//! 2 part    records in order of revision (`kvorum_state::mvcc::packed`)
//! 3 end     empty
//! ```
//! Integers are little-endian. Each checksum continues the one before, so it also shows a missing or misplaced section.
//! The member computes the header from its key index, and a reader compares it with the records that are marked current.
//!
//! A section has at most 512 MiB, and a compressed value at most 4 MiB before compression. Reading takes the memory of the
//! header, of one part, and of 32 MiB of bases.

mod convert;
mod read;
mod write;

pub use convert::convert;
pub use kvorum_state::mvcc::packed::{Current, KeySum, PackedRecord};
pub use read::{Header, Reader, head_of, is_packed_file};
pub use write::Pack;

const VERSION: u32 = 1;
/// A part can have one record of the 256 MiB that an import allows.
const SECTION_BYTES_MAX: usize = 512 << 20;

const HEADER: u8 = 1;
const PART: u8 = 2;
const END: u8 = 3;
