//! Keeps a voter that has lost acknowledged entries from electing a leader that lacks them.
//!
//! Raft protects a committed entry because a majority holds it, and refuses candidates without it. A voter whose data
//! directory was rolled back would grant such a vote. So each member remembers the last entry that a leader has
//! reported as committed, or as acknowledged by this member but now missing. It votes only for logs that reach that
//! entry, its own included. For a member that has lost nothing, this rules out only candidates that cannot win.
//!
//! A leader reports a loss only once. So from feature level 2, a member that lacks the entry stores it beside its vote
//! before it rejects an append or heartbeat, and the restriction survives a restart.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::types::LogId;

/// The entry that a candidate's log must reach. Clones share it.
#[derive(Clone)]
pub(crate) struct VoteFloor(Arc<Mutex<Option<LogId>>>);

impl VoteFloor {
    pub(crate) fn new(entry: Option<LogId>) -> Self {
        Self(Arc::new(Mutex::new(entry)))
    }

    pub(crate) fn get(&self) -> Option<LogId> {
        *self.0.lock()
    }

    pub(crate) fn raise(&self, entry: Option<LogId>) {
        let mut floor = self.0.lock();
        *floor = entry.max(*floor);
    }

    /// Returns whether a log that ends with `last` may get this member's vote.
    pub(crate) fn admits(&self, last: Option<LogId>) -> bool {
        last >= *self.0.lock()
    }
}
