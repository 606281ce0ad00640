//! The signals that drive [`crate::log::retention`], and its verdict: while the WAL is full, no put is admitted.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use kvorum_state::apply::Command;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::Error;

/// The pause after a checkpoint that lacked space. Refused puts would otherwise request one after the other.
const CHECKPOINT_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct WalPressure {
    /// Notified each time the WAL has grown by a small part of its budget.
    pub grown: Notify,
    pub checkpoint_due: Notify,
    /// When the last checkpoint was skipped for lack of space, unless one has been saved since.
    checkpoint_skipped_at: Mutex<Option<Instant>>,
    is_full: AtomicBool,
    is_damaged: AtomicBool,
    snapshot_transfers: AtomicUsize,
}

impl WalPressure {
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Returns the previous value.
    pub(crate) fn set_full(&self, is_full: bool) -> bool {
        self.is_full.swap(is_full, Ordering::Relaxed)
    }

    /// Returns whether this is the first checkpoint of a shortage to be skipped.
    pub(crate) fn record_skipped_checkpoint(&self, now: Instant) -> bool {
        self.checkpoint_skipped_at.lock().replace(now).is_none()
    }

    pub(crate) fn record_saved_checkpoint(&self) {
        *self.checkpoint_skipped_at.lock() = None;
    }

    /// Returns the earliest time for the next checkpoint, if the last one was skipped.
    pub(crate) fn checkpoint_retry_time(&self) -> Option<Instant> {
        self.checkpoint_skipped_at.lock().map(|at| at + CHECKPOINT_PAUSE)
    }

    pub(crate) fn set_damaged(&self, is_damaged: bool) {
        self.is_damaged.store(is_damaged, Ordering::Relaxed);
    }

    /// Returns whether old entries must go, even if a follower still needs them.
    pub(crate) fn must_purge(&self) -> bool {
        self.is_full() || self.is_damaged.load(Ordering::Relaxed)
    }

    /// Refuses puts while the WAL is full. Deletes and compactions pass, because they shrink the next checkpoint.
    pub(crate) fn admit(&self, command: &Command) -> Result<(), Error> {
        if self.is_full() && command.may_put() { Err(Error::TooManyRequests) } else { Ok(()) }
    }

    /// Counts an outgoing snapshot until the guard is dropped.
    pub(crate) fn begin_snapshot_transfer(&self) -> SnapshotTransfer<'_> {
        self.snapshot_transfers.fetch_add(1, Ordering::Relaxed);
        SnapshotTransfer(self)
    }

    pub(crate) fn has_snapshot_transfer(&self) -> bool {
        self.snapshot_transfers.load(Ordering::Relaxed) > 0
    }
}

pub(crate) struct SnapshotTransfer<'a>(&'a WalPressure);

impl Drop for SnapshotTransfer<'_> {
    fn drop(&mut self) {
        self.0.snapshot_transfers.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_skipped_checkpoint_delays_the_next_but_only_the_first_of_a_shortage_is_new() {
        let pressure = WalPressure::default();
        let start = Instant::now();
        for _shortage in 0..2 {
            assert_eq!(pressure.checkpoint_retry_time(), None);
            assert!(pressure.record_skipped_checkpoint(start));
            assert!(!pressure.record_skipped_checkpoint(start + CHECKPOINT_PAUSE));
            assert_eq!(pressure.checkpoint_retry_time(), Some(start + 2 * CHECKPOINT_PAUSE));
            pressure.record_saved_checkpoint();
        }
    }
}
