//! The data of the key space: log, index and revisions. `store` puts it behind a lock.

use std::collections::VecDeque;

use kvorum_core::types::Revision;

use super::hash::{HashKv, Hasher};
use super::key_index::{KeyIndex, Place};
use super::log::{Location, Log};
use super::revision::Stamp;

/// The key space itself.
pub(super) struct Space {
    pub(super) log: Log,
    pub(super) index: KeyIndex,
    /// Revision of the last write.
    pub(super) revision: Revision,
    /// Reads below it are refused; -1 until the first compaction.
    pub(super) compacted: Revision,
    /// Keys that exist at `revision`.
    pub(super) key_count: u64,
    /// Compactions that were decided but whose dead records are not all forgotten yet, oldest first.
    pub(super) trims: VecDeque<Trim>,
    /// Hashes taken by the last compactions, in order of revision.
    pub(super) hashes: Vec<HashKv>,
    /// Counts how often a restored space took the place of another.
    pub(super) epoch: u64,
    pub(super) loaded: LoadCursor,
    /// The last revision that changed many keys, if it was written since this space was restored.
    pub(super) last_large_write: Revision,
}

impl Space {
    pub(super) fn new() -> Self {
        Space {
            log: Log::default(),
            index: KeyIndex::default(),
            revision: Revision(1),
            compacted: Revision(-1),
            key_count: 0,
            trims: VecDeque::new(),
            hashes: Vec::new(),
            epoch: 0,
            loaded: LoadCursor::default(),
            last_large_write: Revision(0),
        }
    }

    /// The change of `key` that a read at `at` sees, if the key exists then.
    pub(super) fn find(&self, key: &[u8], at: Revision) -> Option<Place> {
        let slot = self.index.slot(key, &self.log)?;
        self.index.seen_at(slot, at, &self.log).filter(|place| !place.is_tombstone())
    }
}

/// A compaction being carried out.
#[derive(Debug)]
pub(super) struct Trim {
    pub(super) target: Revision,
    /// The revision compacted to before.
    pub(super) previous: Revision,
    /// Chunks below it are done.
    pub(super) next_chunk: u64,
    /// None when an earlier attempt may already have removed a part of what is to be hashed.
    pub(super) hasher: Option<Hasher>,
}

impl Trim {
    pub(super) fn new(target: Revision, previous: Revision) -> Self {
        let hasher = Some(Hasher::new(previous, target, true));
        Trim { target, previous, next_chunk: 0, hasher }
    }

    /// The work that a checkpoint may have left undone.
    pub(super) fn again(target: Revision) -> Self {
        Trim { target, previous: Revision(-1), next_chunk: 0, hasher: None }
    }
}

/// The end of the loaded records. It is valid only until the first write or compaction.
#[derive(Default)]
pub(super) struct LoadCursor {
    pub(super) last: Stamp,
    pub(super) bump_marker: Option<Location>,
}
