//! Decompressed values, by the place where they are stored. Plain values need no more than the kernel's page cache.
//!
//! A value enters when it is written, or when it is decompressed twice within a short time, so one long scan evicts
//! nothing. The oldest value that has not been read since its last turn leaves first.
//!
//! Only the reads of clients and the encoder use the cache. Whatever verifies, repairs or copies a store reads the disk.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use parking_lot::Mutex;

/// A segment's ID, and an offset in its file.
pub(super) type Place = (u64, u64);

/// The memory of a value besides its bytes.
const OVERHEAD_BYTES: usize = 256;
/// One miss is remembered for this many bytes of capacity.
const BYTES_PER_MISS: usize = 8 << 10;

/// One read keeps this many bytes of bases, which suffices for the events in one piece of a response.
const RECENT_BYTES_MAX: usize = 160 << 10;

/// The bases that one read has decompressed. The previous value of an event usually has the same base, or is that base.
#[derive(Default)]
pub struct RecentBases {
    bytes: usize,
    values: Vec<(Place, Bytes)>,
}

impl RecentBases {
    pub(super) fn get(&self, place: Place) -> Option<Bytes> {
        self.values.iter().find(|(kept, _)| *kept == place).map(|(_, value)| value.clone())
    }

    pub(super) fn add(&mut self, place: Place, value: &Bytes) {
        if self.bytes + value.len() <= RECENT_BYTES_MAX {
            self.bytes += value.len();
            self.values.push((place, value.clone()));
        }
    }
}

/// The default has no capacity.
#[derive(Default)]
pub(super) struct ValueCache(Mutex<Table>);

#[derive(Default)]
struct Table {
    capacity: usize,
    bytes: usize,
    slots: HashMap<Place, Slot>,
    /// Oldest first. It may list places that have been removed.
    queue: VecDeque<Place>,
    /// The hashes of recent misses, each at the position that it selects.
    misses: Vec<u64>,
}

#[derive(Clone)]
struct Slot {
    value: Bytes,
    checksum: u32,
    is_used: bool,
}

/// The allocator rounds a size up by an eighth on average.
fn cost(value: &[u8]) -> usize {
    value.len() + value.len() / 8 + OVERHEAD_BYTES
}

impl ValueCache {
    /// Empties the cache, and changes its capacity if one is given.
    pub(super) fn reset(&self, capacity: Option<usize>) {
        let mut table = self.0.lock();
        *table = Table { capacity: capacity.unwrap_or(table.capacity), ..Table::default() };
    }

    /// Returns a value with its CRC-32C, which it verifies.
    pub(super) fn get(&self, place: Place) -> Option<(Bytes, u32)> {
        let Slot { value, checksum, .. } = {
            let mut table = self.0.lock();
            let slot = table.slots.get_mut(&place)?;
            slot.is_used = true;
            slot.clone()
        };
        (crc32c::crc32c(&value) == checksum).then_some((value, checksum))
    }

    /// Keeps a copy of a value that has just been written.
    pub(super) fn add_written(&self, place: Place, value: &[u8]) {
        if self.0.lock().admits(value) {
            self.insert(place, Bytes::copy_from_slice(value));
        }
    }

    /// Keeps a value that has just been decompressed, unless that was the first time.
    pub(super) fn offer(&self, place: Place, value: &Bytes) {
        let mut table = self.0.lock();
        if table.admits(value) && table.repeats_miss(place) {
            drop(table);
            self.insert(place, value.clone());
        }
    }

    pub(super) fn remove(&self, place: Place) {
        self.0.lock().remove(place);
    }

    fn insert(&self, place: Place, value: Bytes) {
        let slot = Slot { checksum: crc32c::crc32c(&value), value, is_used: false };
        let mut table = self.0.lock();
        table.bytes += cost(&slot.value);
        match table.slots.insert(place, slot) {
            Some(replaced) => table.bytes -= cost(&replaced.value),
            None => table.queue.push_back(place),
        }
        table.evict();
    }
}

impl Table {
    fn admits(&self, value: &[u8]) -> bool {
        cost(value) <= self.capacity / 8
    }

    fn repeats_miss(&mut self, (segment, offset): Place) -> bool {
        let count = self.capacity.div_ceil(BYTES_PER_MISS);
        self.misses.resize(count, 0);
        let hash = (segment ^ offset).wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        std::mem::replace(&mut self.misses[(hash >> 32) as usize % count], hash) == hash
    }

    fn remove(&mut self, place: Place) {
        self.bytes -= self.slots.remove(&place).map_or(0, |slot| cost(&slot.value));
    }

    fn evict(&mut self) {
        while self.bytes > self.capacity
            && let Some(place) = self.queue.pop_front()
        {
            if self.slots.get_mut(&place).is_some_and(|slot| std::mem::take(&mut slot.is_used)) {
                self.queue.push_back(place);
            } else {
                self.remove(place);
            }
        }
        if self.queue.len() > 3 * self.slots.len() {
            self.queue.retain(|place| self.slots.contains_key(place));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUE: &[u8] = &[7; 10_000];

    fn cache_of(values: usize) -> ValueCache {
        let cache = ValueCache::default();
        cache.reset(Some(values * cost(VALUE)));
        cache
    }

    #[test]
    fn a_value_in_use_outlasts_newer_ones_within_the_capacity() {
        let cache = cache_of(10);
        for offset in 0..100 {
            cache.add_written((1, offset), VALUE);
            assert_eq!(cache.get((1, 0)).unwrap().0, VALUE);
        }
        assert_eq!(cache.0.lock().slots.len(), 10);
    }

    #[test]
    fn a_repeated_read_enters_and_a_repeated_long_scan_does_not() {
        let cache = cache_of(10);
        (0..1000).chain(0..1000).for_each(|offset| cache.offer((1, offset), &VALUE.into()));
        assert_eq!(cache.0.lock().bytes, 0);
        cache.offer((1, 999), &VALUE.into());
        assert!(cache.get((1, 999)).is_some());
    }

    #[test]
    fn removed_values_leave_no_memory_behind() {
        let cache = cache_of(10);
        for offset in 0..1000 {
            cache.add_written((1, offset), VALUE);
            cache.remove((1, offset));
        }
        let table = cache.0.lock();
        assert!(table.bytes == 0 && table.queue.len() <= 3);
    }
}
