//! Compaction: history below a revision is given up.
//!
//! Decided at once (reads below are refused from then on), carried out chunk by chunk: of every key the last
//! change at or before the compacted revision stays, unless it is a tombstone before it; the rest is dead,
//! leaves the index, and is dropped when `rewrite` copies its chunk. A running read that still needs a dead
//! record holds the work up (`Pin`).

use kvorum_core::types::Revision;

use super::error::Error;
use super::hash::{Hasher, keep};
use super::log::{Location, Part};
use super::record::fields;
use super::space::{Space, Trim};
use super::store::Store;
use super::write_txn::WriteTxn;

/// Dead records forgotten under one hold of the lock: some 100 microseconds.
const DEAD_PER_SLICE: usize = if cfg!(test) { 2 } else { 256 };

impl WriteTxn<'_> {
    /// Gives up history below `revision`; for a transaction that writes nothing else.
    ///
    /// # Errors
    /// [`Error::Compacted`] at or below what was compacted before, [`Error::FutureRevision`] above the current one.
    pub(crate) fn compact(&mut self, revision: Revision) -> Result<(), Error> {
        let space = self.space();
        if revision <= space.compacted {
            return Err(Error::Compacted);
        }
        if revision > space.revision {
            return Err(Error::FutureRevision);
        }
        // What is to be trimmed lies in sealed chunks, which can be walked without the lock.
        space.log.seal();
        space.trims.push_back(Trim::new(revision, space.compacted));
        space.compacted = revision;
        Ok(())
    }
}

/// What one step of trimming came to.
#[derive(PartialEq, Eq)]
enum Step {
    Worked,
    /// A running read needs what is to be removed.
    HeldUp,
    NothingToDo,
}

impl Store {
    /// Carries compactions out as they are decided, until the writer is gone. For a thread of its own;
    /// without one, records that compaction gave up stay in memory. It also counts the keys of tenants.
    pub fn trim_until_closed(&self) {
        let mut seen = Some(self.changes());
        while let Some(before) = seen {
            while self.trim_once() {}
            seen = self.wait_for_change(before);
        }
    }

    /// Returns when every compaction decided so far is carried out, doing what is left of it on this thread.
    /// May block on running reads.
    pub fn finish_compaction(&self) {
        loop {
            let before = self.changes();
            while self.trim_step() == Step::Worked {}
            if self.read().trims.is_empty() || self.wait_for_change(before).is_none() {
                return;
            }
        }
    }

    /// Takes one step of [`Store::trim_until_closed`] without blocking. Returns whether there was work.
    pub fn trim_once(&self) -> bool {
        self.count_once() | (self.trim_step() == Step::Worked)
    }

    /// Carries out the oldest compaction by one chunk.
    fn trim_step(&self) -> Step {
        let _one_at_a_time = self.trimming();
        let (target, previous, mut hasher, part) = {
            let space = self.read();
            let Some(trim) = space.trims.front() else { return Step::NothingToDo };
            if self.is_pinned_below(trim.target) {
                return Step::HeldUp;
            }
            let part = space.log.part(trim.next_chunk, Revision(0), trim.target);
            (trim.target, trim.previous, trim.hasher.clone(), part)
        };
        let Some(part) = part else {
            self.alter(|space| {
                let hash = hasher.map(Hasher::finish);
                space.trims.pop_front();
                hash.into_iter().for_each(|hash| keep(&mut space.hashes, hash));
            });
            return Step::Worked;
        };
        if let Some(hasher) = &mut hasher {
            hasher.update(&part);
        }
        for batch in newly_dead(&part, previous, target).chunks(DEAD_PER_SLICE) {
            self.alter(|space| bury(space, batch));
        }
        self.shrink_chunk(part.chunk);
        self.alter(|space| {
            let trim = space.trims.front_mut().expect("a trim stays until its last step");
            trim.next_chunk = part.chunk + 1;
            trim.hasher = hasher;
        });
        Step::Worked
    }
}

struct Dead<'a> {
    key: &'a [u8],
    location: Location,
}

pub(super) fn is_dead_at(
    compacted: Revision,
    main: Revision,
    tombstone: bool,
    superseded: Option<Revision>,
) -> bool {
    superseded.is_some_and(|by| by <= compacted) || (tombstone && main < compacted)
}

/// The records that a compaction at `target` makes dead and an earlier one at `previous` did not.
fn newly_dead(part: &Part, previous: Revision, target: Revision) -> Vec<Dead<'_>> {
    part.records()
        .filter(|(_, record, by)| {
            let is_dead_at = |compacted| is_dead_at(compacted, record.stamp.main, record.tombstone, *by);
            is_dead_at(target) && !is_dead_at(previous)
        })
        .map(|(offset, record, _)| Dead {
            key: fields(&record).key,
            location: Location::new(part.chunk, offset),
        })
        .collect()
}

fn bury(space: &mut Space, batch: &[Dead<'_>]) {
    for dead in batch {
        space.index.forget(dead.key, dead.location, &space.log);
        space.log.bury(dead.location);
    }
}
