//! Decompressed values, and blocks with small plain values, by the place where they are stored.
//!
//! A value enters when it is written, or when it is decompressed twice within a short time, so one long scan evicts
//! nothing. The oldest value that has not been read since its last turn leaves first. [`ValueCache::age`] also removes
//! the values that have been unused for long, although the cache is not full.
//!
//! A block enters when long ranges have read so many of its values one by one that reading all of it is cheaper. These
//! misses are forgotten whenever their blocks exceed the capacity, so a range across a larger store caches little.
//!
//! Only the reads of clients and the encoder use the cache in place of the disk. A snapshot uses it only to avoid
//! decompression, and still verifies the stored bytes. Whatever else verifies, repairs or copies a store ignores it.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use parking_lot::Mutex;

/// A segment's ID, and an offset in its file.
pub(super) type Place = (u64, u64);

/// The memory of a value besides its bytes.
const OVERHEAD_BYTES: usize = 256;
/// One miss is remembered for this many bytes of capacity.
const BYTES_PER_MISS: usize = 8 << 10;

/// A block enters after one miss for this many of its bytes, because a system call costs about as much as copying them.
const BLOCK_BYTES_PER_MISS: usize = 4 << 10;
/// A missed block counts as at least this large, which bounds the number of counters.
const MISSED_BLOCK_BYTES_MIN: usize = 32 << 10;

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
    /// The number of recent misses in each block, and the total size of these blocks.
    missed_blocks: HashMap<Place, usize>,
    missed_block_bytes: usize,
    /// The number of calls of [`ValueCache::age`].
    period: u32,
}

/// The result of looking for a plain value in its block.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum BlockLookup {
    /// Not verified yet. It is a copy, because a slice would keep an evicted block in memory.
    Hit(Bytes),
    ReadValue,
    ReadBlock,
}

#[derive(Clone)]
struct Slot {
    value: Bytes,
    checksum: u32,
    is_used: bool,
    /// The period of its last use.
    period: u32,
}

/// The allocator rounds a size up by an eighth on average.
fn cost(value: &[u8]) -> usize {
    cost_of_len(value.len())
}

fn cost_of_len(len: usize) -> usize {
    len + len / 8 + OVERHEAD_BYTES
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
            table.use_slot(place)?.clone()
        };
        (crc32c::crc32c(&value) == checksum).then_some((value, checksum))
    }

    /// Looks for `range` in the block at `place`, whose stored values have `block_len` bytes. Counts a miss.
    pub(super) fn find_in_block(&self, place: Place, block_len: usize, range: Range<usize>) -> BlockLookup {
        let mut table = self.0.lock();
        if let Some(slot) = table.use_slot(place) {
            let value = slot.value.get(range).map(Bytes::copy_from_slice);
            return value.map_or(BlockLookup::ReadValue, BlockLookup::Hit);
        }
        table.count_block_miss(place, block_len)
    }

    /// Keeps a copy of a value that has just been written.
    pub(super) fn add_written(&self, place: Place, value: &[u8]) {
        if self.0.lock().admits(value.len()) {
            self.insert(place, Bytes::copy_from_slice(value));
        }
    }

    /// Keeps a value that has just been decompressed, unless that was the first time.
    pub(super) fn offer(&self, place: Place, value: &Bytes) {
        let mut table = self.0.lock();
        if table.admits(value.len()) && table.repeats_miss(place) {
            drop(table);
            self.insert(place, value.clone());
        }
    }

    pub(super) fn remove(&self, place: Place) {
        self.0.lock().remove(place);
    }

    pub(super) fn insert(&self, place: Place, value: Bytes) {
        let checksum = crc32c::crc32c(&value);
        let mut table = self.0.lock();
        let slot = Slot { checksum, value, is_used: false, period: table.period };
        table.bytes += cost(&slot.value);
        match table.slots.insert(place, slot) {
            Some(replaced) => table.bytes -= cost(&replaced.value),
            None => table.queue.push_back(place),
        }
        table.evict();
    }

    /// Ends a period, and removes the values that have not been used in the last `periods`.
    pub(super) fn age(&self, periods: u32) {
        // The values are freed without the lock.
        let _unused = self.0.lock().take_unused(periods);
    }
}

impl Table {
    fn use_slot(&mut self, place: Place) -> Option<&Slot> {
        let slot = self.slots.get_mut(&place)?;
        slot.is_used = true;
        slot.period = self.period;
        Some(slot)
    }

    fn take_unused(&mut self, periods: u32) -> Vec<Bytes> {
        let ended = self.period;
        self.period += 1;
        let unused: Vec<_> = self
            .slots
            .extract_if(|_, slot| ended - slot.period >= periods)
            .map(|(_, slot)| slot.value)
            .collect();
        if !unused.is_empty() {
            self.bytes -= unused.iter().map(|value| cost(value)).sum::<usize>();
            self.queue.retain(|place| self.slots.contains_key(place));
            self.queue.shrink_to_fit();
            self.slots.shrink_to_fit();
        }
        unused
    }

    fn admits(&self, len: usize) -> bool {
        cost_of_len(len) <= self.capacity / 8
    }

    fn count_block_miss(&mut self, place: Place, len: usize) -> BlockLookup {
        if !self.admits(len) {
            return BlockLookup::ReadValue;
        }
        let bytes = cost_of_len(len).max(MISSED_BLOCK_BYTES_MIN);
        let misses = self.missed_blocks.entry(place).or_default();
        if *misses == 0 {
            self.missed_block_bytes += bytes;
        }
        *misses += 1;
        if *misses > len.div_ceil(BLOCK_BYTES_PER_MISS) {
            self.missed_blocks.remove(&place);
            self.missed_block_bytes -= bytes;
            return BlockLookup::ReadBlock;
        }
        if self.missed_block_bytes > self.capacity {
            self.missed_blocks.clear();
            self.missed_block_bytes = 0;
        }
        BlockLookup::ReadValue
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
    fn scattered_reads_ask_for_their_blocks_only_if_those_fit() {
        for (blocks, expected) in [(20, 20), (200, 0)] {
            let cache = cache_of(100);
            let lookups =
                (0..4 * blocks).map(|read| cache.find_in_block((1, read % blocks), VALUE.len(), 0..1));
            assert_eq!(lookups.filter(|lookup| *lookup == BlockLookup::ReadBlock).count(), expected);
        }
    }

    #[test]
    fn only_a_value_that_is_unused_for_whole_periods_leaves() {
        let cache = cache_of(10);
        (0..2).for_each(|offset| cache.add_written((1, offset), VALUE));
        let sizes = [(); 5].map(|()| {
            assert!(cache.get((1, 0)).is_some());
            cache.age(3);
            cache.0.lock().bytes / cost(VALUE)
        });
        assert_eq!(sizes, [2, 2, 2, 1, 1]);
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
