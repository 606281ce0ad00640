//! A digest of the live keys that needs neither their order nor their values.
//!
//! It adds up one XXH3-128 for each key. That hashes the key, and then as little-endian 64-bit integers the create and mod
//! revisions, the version, the lease, the value's length and the value's CRC-32C. Backups store it, so it must not change.

use xxhash_rust::xxh3::xxh3_128;

use crate::mvcc::record::Fields;

/// The live keys of a store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Current {
    pub keys: KeySum,
    /// What their records count against the space quota.
    pub bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub struct KeySum {
    pub keys: u64,
    pub sum: u128,
    buffer: Vec<u8>,
}

impl PartialEq for KeySum {
    fn eq(&self, other: &Self) -> bool {
        (self.keys, self.sum) == (other.keys, other.sum)
    }
}

impl KeySum {
    pub fn new(keys: u64, sum: u128) -> Self {
        Self { keys, sum, buffer: Vec::new() }
    }

    /// Adds a key as a client has read it. The `numbers` are its create and mod revisions, its version and its lease.
    pub fn add(&mut self, key: &[u8], numbers: [i64; 4], value: &[u8]) {
        self.add_numbers(key, numbers, value.len(), crc32c::crc32c(value));
    }

    pub(super) fn add_head(&mut self, head: &Fields<'_>, value_len: usize, checksum: u32) {
        self.add_numbers(
            head.key,
            [head.create.0, head.modified.0, head.version, head.lease.0],
            value_len,
            checksum,
        );
    }

    fn add_numbers(&mut self, key: &[u8], numbers: [i64; 4], value_len: usize, checksum: u32) {
        self.buffer.clear();
        self.buffer.extend_from_slice(key);
        self.buffer.extend_from_slice(numbers.map(i64::to_le_bytes).as_flattened());
        self.buffer
            .extend_from_slice([value_len as u64, checksum.into()].map(u64::to_le_bytes).as_flattened());
        self.sum = self.sum.wrapping_add(xxh3_128(&self.buffer));
        self.keys += 1;
    }
}
