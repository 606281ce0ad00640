//! What keys cost in memory, and how many of them one step may visit.

/// A write that looks at more keys than these takes longer than a millisecond or so.
pub(crate) const SOON_DONE_KEYS: usize = 1000;

/// The records that are visited under one hold of the lock.
pub(super) const RECORDS_PER_SLICE: usize = if cfg!(test) { 3 } else { 500 };

/// The memory that deleting a key adds to the index until the next compaction, beside a copy of the key.
pub const TOMBSTONE_BYTES: u64 = kvorum_core::space::price::INDEX_BYTES;

/// The memory for a key-value and its encoded revisions.
const LOADED_KEY_BYTES: usize = 128;

/// The data is in memory twice: loaded and encoded.
pub(super) fn of_key_value(bytes: usize) -> usize {
    LOADED_KEY_BYTES + 2 * bytes
}
