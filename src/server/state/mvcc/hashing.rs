//! Walks a store's history for its `hash`.

use kvorum_core::types::Revision;
use kvorum_storage::segments::VerifiedBases;

use super::error::Error;
use super::hash::{HashKv, Hasher};
use super::store::Store;

impl Store {
    /// The hash of history up to `revision` (0: now), and the store's revision then. It is an answer for the ages
    /// only at one compacted revision: compare hashes that share both revisions. May take a while;
    /// waits for running compactions, so call it where blocking is allowed.
    ///
    /// # Errors
    /// [`Error::Compacted`] and [`Error::FutureRevision`].
    pub fn hash_kv(&self, revision: Revision) -> Result<(HashKv, Revision), Error> {
        self.hash(revision, true)
    }

    /// The same, counted from the records themselves even where a compaction has left its own hash. Only
    /// such hashes tell whether two members hold the same: a compaction's has a rule of its own, and a
    /// member that was restored never took it.
    ///
    /// # Errors
    /// [`Error::Compacted`] and [`Error::FutureRevision`].
    pub fn hash_anew(&self, revision: Revision) -> Result<(HashKv, Revision), Error> {
        self.hash(revision, false)
    }

    fn hash(&self, revision: Revision, takes_kept: bool) -> Result<(HashKv, Revision), Error> {
        loop {
            self.finish_compaction();
            let space = self.read();
            let mut kept = space.hashes.iter().filter(|_| takes_kept);
            if let Some(hash) = kept.find(|hash| hash.hash_revision == revision) {
                return Ok((*hash, space.revision));
            }
            if revision.0 > 0 && revision < space.compacted {
                return Err(Error::Compacted);
            }
            if revision > space.revision {
                return Err(Error::FutureRevision);
            }
            let (now, compacted, epoch) = (space.revision, space.compacted, space.epoch);
            let through = if revision.0 == 0 { now } else { revision };
            let _pin = self.pin(&space);
            drop(space);
            let mut hasher = Hasher::new(compacted, through, false);
            if self.hash_chunks(&mut hasher, epoch)? {
                return Ok((hasher.finish(), now));
            }
        }
    }

    /// False when a restored store took this one's place meanwhile.
    fn hash_chunks(&self, hasher: &mut Hasher, epoch: u64) -> Result<bool, Error> {
        let mut chunk = 0;
        let mut bases = VerifiedBases::default();
        loop {
            let space = self.read();
            if space.epoch != epoch {
                return Ok(false);
            }
            let Some(part) = space.log.part(chunk, Revision(0), hasher.through) else { return Ok(true) };
            drop(space);
            chunk = part.chunk + 1;
            part.block.verify(&part.dead, &mut bases)?;
            hasher.update(&part);
        }
    }
}
