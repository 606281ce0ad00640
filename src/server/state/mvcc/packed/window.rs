//! The latest bases of a packed backup. The writer and the reader drop the same ones, because both count the same bytes.

use std::collections::VecDeque;

/// This is the reader's memory for bases. It is part of the format.
const WINDOW_BYTES: usize = if cfg!(test) { 1000 } else { 32 << 20 };
/// What a base counts besides its frame, which limits their number.
const ENTRY_BYTES: usize = 128;

pub(super) struct Window<T> {
    /// Each with its counted size, oldest first.
    bases: VecDeque<(T, usize)>,
    bytes: usize,
}

impl<T> Default for Window<T> {
    fn default() -> Self {
        Self { bases: VecDeque::new(), bytes: 0 }
    }
}

impl<T> Window<T> {
    /// Adds a base, and passes those that leave the window to `evict`.
    pub(super) fn push(&mut self, base: T, frame_bytes: usize, mut evict: impl FnMut(T)) {
        self.bases.push_back((base, frame_bytes + ENTRY_BYTES));
        self.bytes += frame_bytes + ENTRY_BYTES;
        while self.bytes > WINDOW_BYTES
            && let Some((oldest, bytes)) = self.bases.pop_front()
        {
            self.bytes -= bytes;
            evict(oldest);
        }
    }

    /// Returns the base after which `distance` others were added.
    pub(super) fn get(&self, distance: usize) -> Option<&T> {
        self.bases.iter().nth_back(distance).map(|(base, _)| base)
    }
}
