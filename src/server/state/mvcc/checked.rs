//! Hands the values that decide a write from its checks to its apply, so that they are read once.
//!
//! A value is kept under the revision of its record. The apply finds each key's current record in the index as usual,
//! and takes a kept value only if it has that revision. So the outcome does not depend on what was kept.

use std::collections::HashMap;
use std::io;

use bytes::Bytes;
use parking_lot::Mutex;

use super::entry::Entry;
use super::op::KeyValue;

/// The apply reads any further values again.
const BYTES_MAX: usize = 256 << 10;
/// The memory of a value besides its bytes.
const OVERHEAD_BYTES: usize = 128;

/// Values that were read from the disk and verified. Clear it after each entry, and when the key space is replaced.
#[derive(Default)]
pub(crate) struct CheckedValues(Mutex<Table>);

#[derive(Default)]
struct Table {
    bytes: usize,
    /// By main and sub revision.
    values: HashMap<(i64, u32), Bytes>,
}

fn revision_of(entry: &Entry) -> (i64, u32) {
    let stamp = entry.record().stamp;
    (stamp.main.0, stamp.sub)
}

impl CheckedValues {
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(super) fn get(&self, entry: &Entry) -> Option<KeyValue> {
        let value = self.0.lock().values.get(&revision_of(entry))?.clone();
        Some(KeyValue { value, ..entry.head() })
    }

    /// Like [`Entry::load_stored`], but keeps the value.
    pub(super) fn load(&self, entry: &Entry, may_block: bool) -> io::Result<KeyValue> {
        if let Some(kv) = self.get(entry) {
            return Ok(kv);
        }
        // A value that is still in memory would keep its whole block there.
        let is_on_disk = entry.block.extent().is_some();
        let kv = entry.load_stored(may_block)?;
        let mut table = self.0.lock();
        let bytes = table.bytes + kv.value.len() + OVERHEAD_BYTES;
        if is_on_disk && bytes <= BYTES_MAX {
            table.bytes = bytes;
            table.values.insert(revision_of(entry), kv.value.clone());
        }
        Ok(kv)
    }
}
