//! The keys of a range at one revision.
//!
//! Keys and digests stay in memory. Values beyond [`MEMORY_BYTES_MAX`] go to an unnamed scratch file.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use kvorum_core::transfer::{FailureReason as Reason, TransferError};
use kvorum_proto::mvccpb::KeyValue;
use kvorum_transfer::ScratchFile;

use crate::{Kind, Result, Version};

const MEMORY_BYTES_MAX: u64 = 8 << 20;

pub struct State {
    pub revision: i64,
    /// It was read from a store, so no compaction removes it.
    pub(crate) is_stored: bool,
    /// Includes deletions, so that records can be added in any order.
    entries: BTreeMap<Bytes, (Version, Slot)>,
    /// Absent if the values are not kept.
    scratch: Option<PathBuf>,
    file: Option<ScratchFile>,
    file_bytes: u64,
    memory_bytes: u64,
}

enum Slot {
    Dropped,
    Memory(Box<[u8]>),
    File { offset: u64 },
}

impl State {
    /// Without `scratch`, the state keeps only the digests of the values.
    pub(crate) fn new(revision: i64, scratch: Option<&Path>) -> Self {
        let (entries, scratch) = (BTreeMap::new(), scratch.map(Path::to_owned));
        Self { revision, is_stored: false, entries, scratch, file: None, file_bytes: 0, memory_bytes: 0 }
    }

    /// Adds a put or a deletion, unless the state has a later one of that key.
    pub(crate) fn add(&mut self, pair: &KeyValue) -> Result<()> {
        match self.entries.get(&pair.key) {
            Some((known, _)) if known.revision > pair.mod_revision => return Ok(()),
            Some((known, Slot::Memory(_))) => self.memory_bytes -= known.size,
            _ => {}
        }
        let (version, slot) = (Version::of(pair), self.keep(&pair.value)?);
        self.entries.remove(&pair.key);
        self.entries.insert(version.key.clone(), (version, slot));
        Ok(())
    }

    fn keep(&mut self, value: &[u8]) -> Result<Slot> {
        let (Some(scratch), size) = (&self.scratch, value.len() as u64) else { return Ok(Slot::Dropped) };
        if self.memory_bytes + size <= MEMORY_BYTES_MAX {
            self.memory_bytes += size;
            return Ok(Slot::Memory(value.into()));
        }
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(ScratchFile::create(scratch)?),
        };
        let offset = self.file_bytes;
        file.0.write_all_at(value, offset).map_err(scratch_error)?;
        self.file_bytes += size;
        Ok(Slot::File { offset })
    }

    /// Returns the keys that exist, in order.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        self.entries.values().map(|(version, _)| version).filter(|version| version.kind() != Kind::Deleted)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Version> {
        self.entries.get(key).map(|(version, _)| version).filter(|version| version.kind() != Kind::Deleted)
    }

    /// Returns the value of one of [`Self::versions`].
    pub fn value(&self, version: &Version) -> Result<Bytes> {
        match (self.entries.get(&version.key), &self.file) {
            (Some((_, Slot::Memory(value))), _) => Ok(Bytes::copy_from_slice(value)),
            (Some((known, Slot::File { offset })), Some(file)) => {
                let mut value = vec![0; known.size as usize];
                file.0.read_exact_at(&mut value, *offset).map_err(scratch_error)?;
                Ok(value.into())
            }
            _ => Err(scratch_error(io::ErrorKind::NotFound.into())),
        }
    }

    pub(crate) fn pair(&self, version: &Version) -> Result<KeyValue> {
        Ok(KeyValue {
            key: version.key.clone(),
            create_revision: version.create_revision,
            mod_revision: version.revision,
            version: version.version,
            value: self.value(version)?,
            lease: version.lease,
        })
    }
}

fn scratch_error(error: io::Error) -> TransferError {
    Reason::LocalIoError.error(format!(
        "cannot use the scratch file for the values: {error}; set --scratch-dir to a directory with free space"
    ))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Parses words such as `a=1@5` (a put at revision 5), `a=1@5*` (with a lease) and `a@6` (a deletion).
    pub(crate) fn records(text: &str) -> Vec<KeyValue> {
        let parse = |word: &str| {
            let (write, revision) = word.trim_end_matches('*').split_once('@').unwrap();
            let (key, value) = write.split_once('=').unwrap_or((write, ""));
            let (mod_revision, version) = (revision.parse().unwrap(), write.contains('=').into());
            KeyValue {
                key: key.to_owned().into(),
                value: value.to_owned().into(),
                create_revision: mod_revision * version,
                mod_revision,
                version,
                lease: word.ends_with('*').into(),
            }
        };
        text.split_whitespace().map(parse).collect()
    }

    pub(crate) fn state(text: &str) -> State {
        let mut state = State::new(0, Some(&std::env::temp_dir()));
        records(text).iter().for_each(|pair| state.add(pair).unwrap());
        state
    }

    #[test]
    fn the_order_of_records_does_not_matter() {
        for text in ["a=1@2 b=1@3 a=2@4 b@5", "b@5 a=2@4 a=1@2 b=1@3"] {
            let state = state(text);
            let pairs: Vec<_> = state.versions().map(|version| state.pair(version).unwrap()).collect();
            assert_eq!(pairs, records("a=2@4"));
        }
    }

    #[test]
    fn values_beyond_the_budget_go_to_the_scratch_file() {
        let pair = |index: u8| KeyValue {
            key: vec![index].into(),
            value: vec![index; 3 << 20].into(),
            version: 1,
            ..Default::default()
        };
        let mut state = state("");
        [0, 0, 0, 1, 2, 3].into_iter().for_each(|index| state.add(&pair(index)).unwrap());
        assert_eq!((state.memory_bytes, state.file_bytes), (6 << 20, 6 << 20));
        assert!(state.versions().map(|version| state.pair(version).unwrap()).eq((0..4).map(pair)));

        let mut state = State::new(0, Some(Path::new("/dev/null/missing")));
        let error = (0..4).try_for_each(|index| state.add(&pair(index))).unwrap_err();
        assert_eq!(error.reason, Reason::LocalIoError);
    }
}
