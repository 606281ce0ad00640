//! Finds the records that are live after a sequence of puts and deletes, without keeping all keys in memory.
//!
//! This is hash partitioning, as in an external join. Each record leaves an entry of 56 bytes in one of 64 partitions,
//! chosen by the hash of its key. The partitions spill to the scratch directory, and are then resolved one at a time.
//! Memory use is 16 MiB of buffers, one bit per record, and about 3 bytes per key that is live at any one time.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{SHA256, digest};
use bytes::{Buf, BufMut};
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::kvorumpb::Record;
use kvorum_proto::mvccpb::KeyValue;
use kvorum_snapshot::packed::{PackedRecord, head_of};
use kvorum_transfer::load::size::stored_bytes;
use prost::Message;

use crate::error::Result;

const PARTITIONS: usize = 64;
const BUFFER_BYTES: usize = if cfg!(test) { 2 * ENTRY_BYTES } else { 256 << 10 };
const ENTRY_BYTES: usize = 56;

/// One record, without its key and value.
#[derive(Clone, Copy)]
struct Entry {
    /// Its position among all records.
    index: u64,
    revision: i64,
    create_revision: i64,
    /// 0 for a delete.
    version: i64,
    bytes: u64,
}

impl Entry {
    fn encode(&self, key: u128, buffer: &mut Vec<u8>) {
        buffer.put_u128(key);
        buffer.put_u64(self.index);
        buffer.put_i64(self.revision);
        buffer.put_i64(self.create_revision);
        buffer.put_i64(self.version);
        buffer.put_u64(self.bytes);
    }

    fn decode(mut bytes: &[u8]) -> (u128, Entry) {
        let (key, index) = (bytes.get_u128(), bytes.get_u64());
        let (revision, create_revision, version) = (bytes.get_i64(), bytes.get_i64(), bytes.get_i64());
        (key, Entry { index, revision, create_revision, version, bytes: bytes.get_u64() })
    }

    /// Returns whether one put or delete leads from `before` to this. A member checks that when it replays a change.
    fn follows(&self, before: Option<Entry>) -> bool {
        match (before, self.version) {
            (_, 0) => before.is_some(),
            (None, version) => (self.create_revision, version) == (self.revision, 1),
            (Some(before), version) => {
                (self.create_revision, version - 1) == (before.create_revision, before.version)
            }
        }
    }
}

#[derive(Default)]
struct Partition {
    /// The entries before those in `buffer`.
    file: Option<File>,
    buffer: Vec<u8>,
}

impl Partition {
    fn spill(&mut self, scratch: &Path) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile_in(scratch)?),
        };
        file.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    fn into_reader(self) -> io::Result<impl BufRead> {
        let spilled: Box<dyn Read> = match self.file {
            Some(mut file) => file.rewind().map(|()| Box::new(file))?,
            None => Box::new(io::empty()),
        };
        Ok(BufReader::with_capacity(BUFFER_BYTES, spilled.chain(io::Cursor::new(self.buffer))))
    }
}

pub(super) struct LiveFinder {
    /// The data, for errors.
    name: String,
    scratch: PathBuf,
    partitions: Vec<Partition>,
    records: u64,
}

/// The records that a compaction after the last one would leave.
pub(super) struct LiveSet {
    bits: Vec<u64>,
    pub records: u64,
    /// The sum of their [`stored_bytes`].
    pub bytes: u64,
}

impl LiveSet {
    pub(super) fn contains(&self, index: u64) -> bool {
        self.bits.get((index / 64) as usize).is_some_and(|word| (word >> (index % 64)) & 1 == 1)
    }
}

impl LiveFinder {
    pub(super) fn new(name: &str, scratch: &Path) -> Self {
        let partitions = std::iter::repeat_with(Partition::default).take(PARTITIONS).collect();
        Self { name: name.to_owned(), scratch: scratch.to_owned(), partitions, records: 0 }
    }

    /// Returns the number of records so far, which is the index of the next.
    pub(super) fn records(&self) -> u64 {
        self.records
    }

    /// Counts a record that is known not to be live.
    pub(super) fn skip(&mut self) {
        self.records += 1;
    }

    pub(super) fn add(&mut self, record: &Record) -> Result<()> {
        // `etcdutl snapshot restore --bump-revision` writes an empty record.
        if record.key_value.is_empty() && !record.tombstone {
            self.skip();
            return Ok(());
        }
        let pair = KeyValue::decode(record.key_value.clone()).ok();
        let pair = pair.filter(|pair| !pair.key.is_empty() && (record.tombstone || pair.version > 0));
        let pair = pair.ok_or_else(|| self.damaged(record.revision, "does not hold a key-value"))?;
        self.add_pair(record.revision, record.tombstone, &pair, stored_bytes(record))
    }

    pub(super) fn add_packed(&mut self, record: &PackedRecord) -> Result<()> {
        if record.key().is_empty() {
            self.skip();
            return Ok(());
        }
        self.add_pair(record.main.0, record.is_tombstone, &head_of(record), record.quota_bytes())
    }

    fn add_pair(&mut self, revision: i64, is_tombstone: bool, pair: &KeyValue, bytes: u64) -> Result<()> {
        let version = if is_tombstone { 0 } else { pair.version };
        let entry =
            Entry { index: self.records, revision, create_revision: pair.create_revision, version, bytes };
        self.records += 1;
        let key = digest(&SHA256, &pair.key).as_ref().get_u128();
        let partition = &mut self.partitions[key as usize % PARTITIONS];
        entry.encode(key, &mut partition.buffer);
        if partition.buffer.len() + ENTRY_BYTES <= BUFFER_BYTES {
            return Ok(());
        }
        partition.spill(&self.scratch).map_err(|error| self.scratch_failed(&error))
    }

    /// Up to the `compacted` revision, the predecessor of a record may be missing. `visit` gets the create and the mod
    /// revision of each live key. It blocks.
    pub(super) fn finish(mut self, compacted: i64, mut visit: impl FnMut(i64)) -> Result<LiveSet> {
        let mut live = LiveSet { bits: vec![0; self.records.div_ceil(64) as usize], records: 0, bytes: 0 };
        for partition in std::mem::take(&mut self.partitions) {
            for entry in self.resolve(partition, compacted)?.into_values() {
                live.bits[(entry.index / 64) as usize] |= 1 << (entry.index % 64);
                live.records += 1;
                live.bytes += entry.bytes;
                visit(entry.create_revision);
                visit(entry.revision);
            }
        }
        Ok(live)
    }

    /// Returns the last entry of each key that is not deleted.
    fn resolve(&self, partition: Partition, compacted: i64) -> Result<HashMap<u128, Entry>> {
        let failed = |error| self.scratch_failed(&error);
        let mut reader = partition.into_reader().map_err(failed)?;
        let (mut keys, mut bytes) = (HashMap::new(), [0; ENTRY_BYTES]);
        while !reader.fill_buf().map_err(failed)?.is_empty() {
            reader.read_exact(&mut bytes).map_err(failed)?;
            let (key, entry) = Entry::decode(&bytes);
            let before = if entry.version == 0 { keys.remove(&key) } else { keys.insert(key, entry) };
            if entry.revision > compacted && !entry.follows(before) {
                return Err(self.damaged(entry.revision, "does not continue its key's history"));
            }
        }
        Ok(keys)
    }

    pub(super) fn damaged(&self, revision: i64, problem: &str) -> TransferError {
        Reason::BackupCorrupt.error(format!(
            "cannot restore from {}: revision {revision} {problem}; use another backup or an earlier revision",
            self.name
        ))
    }

    fn scratch_failed(&self, error: &io::Error) -> TransferError {
        Reason::LocalIoError.error(format!(
            "cannot keep an index of the records in {}: {error}; set --scratch-dir to a directory with \
             {ENTRY_BYTES} free bytes per record",
            self.scratch.display()
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    /// Returns the records of these puts and deletes, and the index of each live key's last one.
    fn write(operations: &[(u8, bool)]) -> (Vec<Record>, Vec<u64>) {
        let (mut records, mut live) = (Vec::new(), BTreeMap::new());
        for &(key, is_put) in operations {
            let (index, before) = (records.len() as u64, live.remove(&key));
            let revision = index as i64 + 2;
            let mut pair = KeyValue { key: vec![key].into(), ..Default::default() };
            if is_put {
                let (_, create_revision, version) = before.unwrap_or((0, revision, 0));
                pair = KeyValue { create_revision, mod_revision: revision, version: version + 1, ..pair };
                live.insert(key, (index, create_revision, version + 1));
            } else if before.is_none() {
                continue;
            }
            let key_value = pair.encode_to_vec().into();
            records.push(Record { revision, tombstone: !is_put, key_value, ..Default::default() });
        }
        (records, live.into_values().map(|(index, ..)| index).collect())
    }

    fn find(records: &[Record], compacted: i64) -> Result<LiveSet> {
        let mut finder = LiveFinder::new("a", &std::env::temp_dir());
        records.iter().try_for_each(|record| finder.add(record))?;
        finder.finish(compacted, drop)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn exactly_the_last_put_of_each_key_that_is_not_deleted_is_live(
            operations in prop::collection::vec((0..100_u8, prop::bool::weighted(0.7)), 0..400)
        ) {
            let (records, expected) = write(&operations);
            let live = find(&records, -1).unwrap();
            prop_assert!((0..=records.len() as u64).all(|index| live.contains(index) == expected.contains(&index)));
            let bytes: u64 = expected.iter().map(|index| stored_bytes(&records[*index as usize])).sum();
            prop_assert_eq!((live.records, live.bytes), (expected.len() as u64, bytes));
        }
    }

    #[test]
    fn only_a_compaction_excuses_a_missing_record() {
        for last_is_put in [true, false] {
            let (records, _) = write(&[(1, true), (1, last_is_put)]);
            assert!(find(&records[1..], 3).is_ok());
            assert_eq!(find(&records[1..], 2).err().map(|error| error.reason), Some(Reason::BackupCorrupt));
        }
    }
}
