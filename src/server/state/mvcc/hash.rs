//! The hash by which members compare their histories: etcd's HashKV, bit for bit.
//!
//! CRC-32C over the bucket's name `key` and then key and value of every revision that etcd's bucket holds
//! up to a revision, in order (`storage/mvcc/hash.go`). Of the revisions at or below the compacted one only
//! those count that are still their key's last at the hashed revision, unless there is no such revision at all:
//! then etcd counts everything that is left. A key that was deleted and put again in the hashed revision itself
//! has none: etcd looks no further than the tombstone.
//!
//! The hash is derived from the checksums in the heads. A compaction therefore reads no values. Every other hash reads
//! and verifies their stored bytes, but does not decompress them.

use std::collections::HashSet;

use bytes::Bytes;
use kvorum_core::types::Revision;

use super::block::ValueRef;
use super::log::Part;
use super::record::Record;

/// Hashes of the last compactions that are kept.
const HASHES_MAX: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    pub hash: u32,
    /// The revision compacted to when the hash was taken; -1 when nothing was ever compacted.
    pub compact_revision: Revision,
    /// The revision up to which history is hashed.
    pub hash_revision: Revision,
}

/// A hash in the making.
#[derive(Clone, Debug)]
pub(super) struct Hasher {
    compacted: Revision,
    pub(super) through: Revision,
    /// A compaction's own hash: its rule counts a tombstone at `through` as living.
    is_compaction: bool,
    /// CRC by the rule, and CRC of everything as long as no living revision was met.
    crc: u32,
    crc_of_all: Option<u32>,
    /// Keys deleted and put again at `through`.
    reborn: HashSet<Bytes>,
}

impl Hasher {
    pub(super) fn new(compacted: Revision, through: Revision, is_compaction: bool) -> Self {
        let crc = crc32c::crc32c(b"key");
        Hasher { compacted, through, is_compaction, crc, crc_of_all: Some(crc), reborn: HashSet::new() }
    }

    /// Takes in a chunk; chunks come in order.
    pub(super) fn update(&mut self, part: &Part) {
        let mut buffer = Vec::new();
        for (_, record, superseded) in part.records() {
            let main = record.stamp.main;
            if main > self.through {
                break;
            }
            let is_compacted = main <= self.compacted;
            let is_gone = |by: Revision| by <= self.compacted;
            if is_compacted && (superseded.is_some_and(is_gone) || record.tombstone) {
                // Dead; or the tombstone at the compacted revision, which etcd skips because older versions
                // of it have removed it.
                continue;
            }
            let is_last = superseded.is_none_or(|by| by > self.through);
            let is_living = is_last && self.counts_as_living(&record);
            let mut add = |crc: u32| append_row(crc, &record, &mut buffer);
            if is_living {
                self.crc_of_all = None;
            }
            if record.tombstone && main == self.through && !is_last {
                self.reborn.extend(record.key().map(Bytes::copy_from_slice));
            }
            self.crc_of_all = self.crc_of_all.map(&mut add);
            if !is_compacted || is_last {
                self.crc = add(self.crc);
            }
        }
    }

    /// For the last record of its key.
    fn counts_as_living(&self, record: &Record<'_>) -> bool {
        if self.is_compaction {
            return !record.tombstone || record.stamp.main == self.through;
        }
        let is_reborn =
            record.stamp.main == self.through && record.key().is_some_and(|key| self.reborn.contains(key));
        !(record.tombstone || is_reborn)
    }

    pub(super) fn finish(self) -> HashKv {
        HashKv {
            hash: self.crc_of_all.unwrap_or(self.crc),
            compact_revision: self.compacted,
            hash_revision: self.through,
        }
    }
}

/// Continues `crc` over the row that `head` has in etcd's bucket: its revision, and its body with the value.
fn append_row(crc: u32, head: &Record<'_>, buffer: &mut Vec<u8>) -> u32 {
    let value = ValueRef::of(head);
    buffer.clear();
    buffer.extend_from_slice(head.stamp.bucket_key(head.tombstone).as_bytes());
    let after = head.encode_until_value(value.range().len(), buffer);
    let crc = value.append_to(crc32c::crc32c_append(crc, buffer));
    if after.is_empty() { crc } else { crc32c::crc32c_append(crc, after) }
}

/// Keeps a compaction's hash for `Store::hash_kv`.
pub(super) fn keep(hashes: &mut Vec<HashKv>, hash: HashKv) {
    hashes.push(hash);
    hashes.sort_by_key(|hash| hash.hash_revision);
    let surplus = hashes.len().saturating_sub(HASHES_MAX);
    hashes.drain(..surplus);
}
