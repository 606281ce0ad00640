//! Returns the space of compacted records to the file system, a few segments at a time.
//!
//! 1. [`Engine::reclaim`] copies the live records of a sparse segment to the active one.
//! 2. The caller saves a checkpoint, which no longer refers to the old segment.
//! 3. The next call deletes it.
//!
//! This needs about one segment of free space, and up to two if deltas lose their bases. Garbage is measured before
//! compression, so the same records are reclaimed with and without it.
//!
//! A checkpoint takes longer as the store grows. So a large store with ample space rewrites several segments for each.
//!
//! The head of a compacted record also stays in memory until its chunk is rewritten and a checkpoint has been saved.
//! Chunks with many such heads are therefore rewritten even if their segment is not sparse.

use std::collections::BTreeMap;
use std::io;

use kvorum_core::feature::FeatureLevel;

use super::handle::Engine;
use crate::levels::TRANSFER_FEATURE_LEVEL;
use crate::mvcc::{ChunkUsage, SegmentUsage};

/// Each restart and each defragmentation seals a segment early, and each segment holds a file descriptor. Small
/// segments are merged if there are more than this.
const SMALL_SEGMENTS_MAX: usize = 16;
/// Less memory than this, or than a sixteenth of the index, is not worth a rewrite or a checkpoint.
const WASTED_HEAD_BYTES_MIN: u64 = if cfg!(test) { 300 } else { 1 << 20 };
/// The heads that one step rewrites are in memory twice until the next checkpoint.
const STEP_HEAD_BYTES_MAX: u64 = 4 << 20;
/// A checkpoint follows one step for this many segments of the store, up to a limit that keeps a stop from waiting long.
const SEGMENTS_PER_STEP: usize = 8;
const STEPS_MAX: usize = 32;

/// Which segments to reclaim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reclaim {
    /// Sealed segments that are at least half garbage.
    Sparse,
    /// Segments that are at least one eighth garbage, for when space is low.
    Eager,
    /// Like `Eager`, and also chunks whose heads are one eighth garbage, for when memory is low.
    Memory,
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

    /// Takes the next steps. If it returns true, save a checkpoint and call it again.
    pub fn reclaim(&self, scope: Reclaim) -> io::Result<bool> {
        self.segments.remove_unused()?;
        if !self.uses_segments() {
            return Ok(false);
        }
        let mut below = match scope {
            Reclaim::Sparse | Reclaim::Eager | Reclaim::Memory => self.segments.sealed_below(),
            Reclaim::AllBelow(id) => id,
        };
        let mut usage = self.state.store().segment_usage();
        let is_active_sparse =
            usage.get(&below).is_some_and(|active| 2 * active.live_bytes <= active.plain_bytes);
        if matches!(scope, Reclaim::Eager | Reclaim::Memory) && is_active_sparse {
            self.segments.seal()?;
            below += 1;
            usage = self.state.store().segment_usage();
        }
        let store = self.state.store();
        let wasted_min = WASTED_HEAD_BYTES_MIN.max(store.index_bytes() / 16);
        let checkpoint_holds_garbage = self.latest().is_some_and(|latest| match &latest.state {
            Some(state) => {
                store.head_bytes_only_in(&state.space) >= wasted_min
                    || state.space.segment_ids().range(..below).any(|id| !usage.contains_key(id))
            }
            None => true,
        });
        if checkpoint_holds_garbage {
            return Ok(true);
        }
        let sealed = usage.range(..below).map(|(_, usage)| usage);
        let small_bytes = self.segments.segment_bytes() / 2;
        let must_merge =
            sealed.clone().filter(|usage| usage.plain_bytes < small_bytes).count() > SMALL_SEGMENTS_MAX;
        let candidates = sealed.filter(|usage| match scope {
            _ if must_merge && usage.plain_bytes < small_bytes => true,
            Reclaim::Sparse => 2 * usage.live_bytes <= usage.plain_bytes,
            Reclaim::Eager | Reclaim::Memory => 8 * usage.live_bytes <= 7 * usage.plain_bytes,
            Reclaim::AllBelow(_) => usage.live_bytes < usage.plain_bytes,
        });
        let steps = self.steps_per_checkpoint(scope, usage.len());
        let mut sparse: Vec<_> = candidates.collect();
        sparse.sort_by_key(|usage| usage.live_bytes);
        sparse.truncate(steps);
        let chunks = if !sparse.is_empty() {
            sparse.iter().flat_map(|segment| take_steps(&segment.chunks, 1, u64::MAX)).collect()
        } else if store.dead_index_bytes() >= wasted_min {
            take_steps(&wasteful_chunks(&usage, scope), steps as u64, self.segments.segment_bytes())
        } else {
            Vec::new()
        };
        if chunks.is_empty() {
            if self.state.feature_level() >= TRANSFER_FEATURE_LEVEL {
                // Without the file, a restart is only slower. The segments remember any damage.
                usage.range(..below).for_each(|(id, _)| drop(self.segments.write_heads_file(*id)));
            }
            return Ok(false);
        }
        let live_bytes: u64 = chunks.iter().map(|chunk| chunk.live_bytes).sum();
        let file_bytes = sparse.iter().map(|segment| segment.file_bytes).reduce(|sum, bytes| sum + bytes);
        self.segments.check_append(file_bytes.map_or(live_bytes, |bytes| bytes.min(live_bytes)))?;
        store.rewrite_chunks(&chunks, Some(&self.segments))?;
        Ok(true)
    }

    /// Several steps must leave most of the free space to the clients.
    fn steps_per_checkpoint(&self, scope: Reclaim, segments: usize) -> usize {
        let steps = (segments / SEGMENTS_PER_STEP).clamp(1, STEPS_MAX);
        let has_space =
            || self.segments.check_space(8 * steps as u64 * self.segments.segment_bytes()).is_ok();
        if steps > 1 && !matches!(scope, Reclaim::Eager | Reclaim::Memory) && has_space() { steps } else { 1 }
    }

    /// Estimates the free space that the next checkpoint and the next reclaim step need together. Returns `None`
    /// while a checkpoint with all values is being written, because it has already taken part of that space.
    pub fn working_bytes(&self) -> Option<u64> {
        let store = self.state.store();
        if self.state.feature_level() == FeatureLevel::BASE {
            return (!self.saving.is_locked()).then(|| store.size_in_use_in_bytes());
        }
        let checkpoint = self.latest().filter(|latest| latest.state.is_some());
        let checkpoint_bytes = checkpoint.map_or(0, |latest| latest.file.size_bytes);
        Some(store.unwritten_bytes() + 2 * checkpoint_bytes + self.segments.segment_bytes())
    }

    /// Deletes all checkpoints but the newest, unless one is being written.
    pub fn drop_older_checkpoints(&self) -> io::Result<()> {
        self.saving.try_lock().map_or(Ok(()), |_saving| self.checkpoints.drop_older())
    }

    /// Returns a value that changes whenever [`Engine::reclaim`] may have new work, or `None` while a compaction
    /// is running. Does not wait for the disk.
    pub fn reclaim_marker(&self) -> Option<impl PartialEq + use<>> {
        let store = self.state.store();
        let saved = self.latest().map(|latest| latest.file.position);
        let history = (store.import_session(), store.compacted_revision());
        let size = coarse_size(self.segments.bytes());
        (!store.is_compacting()).then(|| (history, saved, self.uses_segments(), size))
    }
}

/// Rounds to about a thousandth. A search for work visits every chunk, so a large store must not start one for each write.
fn coarse_size(bytes: u64) -> u64 {
    bytes.next_multiple_of((bytes / 1024).next_power_of_two())
}

/// Returns the chunks whose dead heads are worth a rewrite, the cheapest first.
fn wasteful_chunks(usage: &BTreeMap<u64, SegmentUsage>, scope: Reclaim) -> Vec<ChunkUsage> {
    let is_wasteful = |chunk: &ChunkUsage| match scope {
        Reclaim::Sparse | Reclaim::Eager => 8 * chunk.dead_head_bytes > chunk.live_bytes,
        Reclaim::Memory => 7 * chunk.dead_head_bytes > chunk.live_head_bytes,
        Reclaim::AllBelow(_) => false,
    };
    let mut chunks: Vec<_> =
        usage.values().flat_map(|usage| &usage.chunks).copied().filter(is_wasteful).collect();
    chunks.sort_by_key(|chunk| chunk.live_bytes / chunk.dead_head_bytes);
    chunks
}

/// Returns the first chunks, until they have `live_bytes_max` or too many heads for each of the steps.
pub(super) fn take_steps(chunks: &[ChunkUsage], steps: u64, live_bytes_max: u64) -> Vec<ChunkUsage> {
    let (mut live_bytes, mut head_bytes) = (0, 0);
    let fits = |chunk: &ChunkUsage| {
        let fits = live_bytes / steps < live_bytes_max && head_bytes / steps < STEP_HEAD_BYTES_MAX;
        live_bytes += chunk.live_bytes;
        head_bytes += chunk.live_head_bytes;
        fits
    };
    chunks.iter().copied().take_while(fits).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::coarse_size;

    #[test]
    fn the_same_writes_start_fewer_searches_in_a_larger_store() {
        let searches =
            |size: u64| BTreeSet::from_iter((1..=1000).map(|n| coarse_size(size + n * 100_000))).len();
        assert_eq!([0, 1 << 30, 1 << 35].map(searches), [922, 48, 2]);
    }
}
