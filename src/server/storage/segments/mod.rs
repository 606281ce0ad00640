//! Segment files: the append-only storage of the revision log.
//!
//! ```text
//! ID.segment = any number of blocks; the ID has 16 hex digits
//! block      = u32 checksum, u32 length of heads, u32 length of values, heads, values
//! checksum   = CRC-32C of: u64 segment ID, u64 offset of the block, both lengths, heads
//! ```
//! Integers are little-endian. The heads hold a checksum for each value, so a value can be read alone and a
//! restart reads no values.
//!
//! If a block has compressed values (`frame`), the top bit of its heads' length is set, and the heads end with a table
//! (`offsets`). The heads themselves are the same as without compression.
//!
//! A block counts only if a checkpoint lists it, and the checkpoint's version covers this format. A process never
//! appends to a segment that it did not create, so a torn tail needs no repair. A segment is deleted when no
//! [`Extent`] refers to it.
//!
//! A failed read marks its segment as *damaged*. It is also a *fault*, which stops the member, unless the owner
//! [repairs damage](Segments::tolerate_damage). A failed sync is always a fault.

mod cache;
mod copy;
mod encoder;
mod extent;
mod frame;
mod front;
mod heads;
mod offsets;
mod scrub;
mod segment;
mod set;
#[cfg(test)]
mod tests;

pub use self::cache::RecentBases;
pub use self::copy::SegmentCopy;
pub use self::encoder::Compressible;
pub use self::extent::{Extent, StoredValue, StoredValues, VerifiedBases};
pub use self::heads::HeadReader;
pub use self::scrub::{ListValues, ScrubCursor};
pub use self::set::Segments;
pub(crate) use self::set::parse_name;
