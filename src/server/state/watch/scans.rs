//! Lets the watchers of one range share their scans of the history.
//!
//! After a failover, many clients resume the same watch from about the same revision. The first to reach a sealed
//! block finds the range's records in it, and the others reuse their offsets. A block never changes, so a result is
//! never stale. It is not kept alive either, so the cache delays no compaction.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use super::watcher::memory_bytes;
use crate::mvcc::KeyRange;

/// A full cache is emptied. Watchers take turns, so they are near each other and repeat little.
const CACHE_BYTES_MAX: usize = if cfg!(test) { 256 << 10 } else { 1 << 20 };
/// Estimated memory of a result beside its offsets.
const RESULT_BYTES: usize = 192;

/// A block. The weak reference prevents its address from being reused.
type Block = Weak<dyn Send + Sync>;
/// The start and end of a range.
type Bounds = (Bytes, Option<Bytes>);
type Offsets = Arc<[u32]>;

#[derive(Debug, Default)]
pub(super) struct Scans(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    /// By range, and then by the address of the block.
    ranges: HashMap<Bounds, HashMap<usize, (Block, Offsets)>>,
    bytes: usize,
    #[cfg(test)]
    scanned_blocks: usize,
}

impl Scans {
    /// Returns the offsets of the records of `range` in `block`. Calls `scan`, without a lock, unless they are known.
    pub(super) fn recall(&self, range: &KeyRange, block: Block, scan: &dyn Fn() -> Offsets) -> Offsets {
        let key = match range {
            KeyRange::Span(start, end) => (start.clone(), Some(end.clone())),
            KeyRange::From(start) => (start.clone(), None),
            // One key is looked up in the index.
            KeyRange::One(_) => return scan(),
        };
        let address = block.as_ptr().addr();
        if let Some((_, offsets)) = self.0.lock().ranges.get(&key).and_then(|blocks| blocks.get(&address)) {
            return Arc::clone(offsets);
        }
        let (offsets, mut cache) = (scan(), self.0.lock());
        if cache.bytes >= CACHE_BYTES_MAX {
            (cache.ranges, cache.bytes) = Default::default();
        }
        let range_bytes = if cache.ranges.contains_key(&key) { 0 } else { memory_bytes(range) };
        cache.bytes += range_bytes + RESULT_BYTES + size_of_val(&*offsets);
        cache.ranges.entry(key).or_default().insert(address, (block, Arc::clone(&offsets)));
        #[cfg(test)]
        {
            cache.scanned_blocks += 1;
        }
        offsets
    }

    #[cfg(test)]
    pub(super) fn scanned_blocks(&self) -> usize {
        self.0.lock().scanned_blocks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinct_ranges_do_not_grow_the_cache_without_limit() {
        let (scans, block) = (Scans::default(), Arc::new(()));
        for number in 0..1000 {
            let range = KeyRange::From(format!("{number:01000}").into());
            scans.recall(&range, Arc::downgrade(&block) as Block, &|| [1, 2].into());
            assert!(Arc::weak_count(&block) * 1000 < CACHE_BYTES_MAX);
        }
    }
}
