//! The signals that drive [`crate::log::retention`], and its verdict: while the WAL is full, no put is admitted.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use kvorum_state::apply::Command;
use tokio::sync::Notify;

use crate::error::Error;

#[derive(Default)]
pub(crate) struct WalPressure {
    /// Notified each time the WAL has grown by a small part of its budget.
    pub grown: Notify,
    pub checkpoint_due: Notify,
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
