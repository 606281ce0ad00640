//! The records of a packed backup: the uncompacted history, in the zstd frames that the member already has.
//!
//! ```text
//! part      = u32 length of the entries, entry*, the stored values
//! entry     = u8 marks, head, and for a delta the u32 number of bases since its own
//! head      = a record (see `record`) in which a nonempty value is replaced by a reference
//! reference = u32 stored length, u32 length, u32 CRC-32C of the value
//! ```
//! Integers are little-endian. A value is a zstd frame unless both lengths are equal.
//!
//! | Mark | The record |
//! |---|---|
//! | 1 | Is its key's current value. A restore that compacts the history loads only these |
//! | 2 | Is a base: later values may use it as their zstd dictionary |
//! | 4 | Is a delta of one of the bases in the `window` |
//!
//! The writer compresses a delta again if its base has left the window or is compacted. So a part has no compacted value.

mod entry;
mod key_sum;
mod read;
mod window;
mod write;

pub use key_sum::{Current, KeySum};
pub use read::{PackedRecord, Unpacker};
pub use write::{CurrentCounter, Packer};
