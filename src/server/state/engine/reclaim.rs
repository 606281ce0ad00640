//! Returns the space of compacted records to the file system, one segment at a time.
//!
//! 1. [`Engine::reclaim`] copies the live records of a sparse segment to the active one.
//! 2. The caller saves a checkpoint, which no longer refers to the old segment.
//! 3. The next call deletes it.
//!
//! This needs at most one segment of free space.

use std::io;

use super::Engine;

/// Which segments to reclaim.
#[derive(Clone, Copy, Debug)]
pub enum Reclaim {
    /// Sealed segments that are at least half garbage.
    Sparse,
    /// Segments below this ID that have any garbage.
    AllBelow(u64),
}

impl Engine {
    /// Finishes pending compactions and seals the active segment. Returns the scope that covers all garbage so far.
    pub fn start_defragment(&self) -> io::Result<Reclaim> {
        self.state.store().finish_compaction();
        self.state.store().defragment_memory()?;
        self.segments.seal()?;
        Ok(Reclaim::AllBelow(self.segments.sealed_below()))
    }

    /// Takes one step. If it returns true, save a checkpoint and call it again.
    pub fn reclaim(&self, scope: Reclaim) -> io::Result<bool> {
        self.segments.remove_unused()?;
        if !self.uses_segments() {
            return Ok(false);
        }
        let (below, is_sparse_only) = match scope {
            Reclaim::Sparse => (self.segments.sealed_below(), true),
            Reclaim::AllBelow(id) => (id, false),
        };
        let usage = self.state.store().segment_usage();
        let checkpoint_holds_garbage = self.latest().is_some_and(|latest| match &latest.state {
            Some(state) => state.space.segment_ids().range(..below).any(|id| !usage.contains_key(id)),
            None => true,
        });
        if checkpoint_holds_garbage {
            return Ok(true);
        }
        let candidates = usage.range(..below).map(|(_, usage)| usage).filter(|usage| match is_sparse_only {
            true => 2 * usage.live_bytes <= usage.file_bytes,
            false => usage.live_bytes < usage.file_bytes,
        });
        let Some(segment) = candidates.min_by_key(|usage| usage.live_bytes) else { return Ok(false) };
        self.segments.check_space(segment.live_bytes)?;
        self.state.store().rewrite_chunks(&segment.chunks, Some(&self.segments))?;
        Ok(true)
    }

    /// Returns a value that changes whenever [`Engine::reclaim`] may have new work, or `None` while a compaction
    /// is running. Does not wait for the disk.
    pub fn reclaim_marker(&self) -> Option<impl PartialEq + use<>> {
        let store = self.state.store();
        let saved = self.latest().map(|latest| latest.file.position);
        (!store.is_compacting())
            .then(|| (store.compacted_revision(), saved, self.uses_segments(), self.segments.bytes()))
    }
}
