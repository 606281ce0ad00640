//! Leases. The [`LeaseTable`] is replicated; deadlines exist only in the leader's [`Lessor`].
//!
//! A lease never expires before its TTL has passed since the client sent its last acknowledged renewal:
//!
//! - The leader acknowledges a renewal only after a quorum has confirmed its term. Any later leader starts its
//!   timers after that.
//! - An expiry names the term and the grant that it was decided for, and has no effect on any other.
//!
//! A new leader does not restart the TTLs, which would let repeated elections keep a dead client's lease alive:
//!
//! - The leader commits *ticks* with the time that it has observed. They add to the *idle time* of every lease
//!   that has not been renewed in this term.
//! - The first renewal of a lease in each term goes through the log and clears the idle time. Later renewals in
//!   that term only move the deadline in memory.
//! - A new leader gives each lease its TTL plus one election timeout, minus its idle time.
//!
//! For example, a client renews a 10 s lease in term 4 and dies. Terms 5 and 6 commit ticks of 4 s each. With an
//! election timeout of 1 s, the leader of term 7 expires the lease after 3 s. Time without a leader never counts,
//! and no member reads another's clock. A leader that regains its quorum in the same term restarts its timers like a
//! new one.

mod lessor;
mod table;
#[cfg(test)]
mod tests;

use std::time::Duration;

use kvorum_core::types::{LeaseId, LogIndex, Term};
pub use lessor::{Lessor, Timer};
pub use table::{Lease, LeaseTable};

/// The longest TTL in seconds, as in etcd.
pub const TTL_MAX: i64 = 9_000_000_000;

/// A change to the lease table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseCommand {
    /// Creates a lease with a TTL in seconds.
    Grant { id: LeaseId, ttl: i64 },
    /// Deletes a lease and its keys in one revision.
    Revoke(LeaseId),
    /// Revokes the lease that was granted at this index.
    Expire { term: Term, id: LeaseId, granted_at: LogIndex },
    /// Lets the leader of `term` renew these leases in memory.
    Renew { term: Term, ids: Vec<LeaseId> },
    /// Adds to the idle time of the leases that have not been renewed in `term`.
    Tick { term: Term, elapsed: Duration },
}

impl LeaseCommand {
    /// Returns the operation's name in metrics and errors.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Grant { .. } => "LeaseGrant",
            Self::Revoke(_) | Self::Expire { .. } => "LeaseRevoke",
            Self::Renew { .. } | Self::Tick { .. } => "LeaseCheckpoint",
        }
    }

    /// Returns the only term in which a leader's command takes effect, or `None` for a client's command.
    pub fn leader_term(&self) -> Option<Term> {
        match self {
            Self::Grant { .. } | Self::Revoke(_) => None,
            Self::Expire { term, .. } | Self::Renew { term, .. } | Self::Tick { term, .. } => Some(*term),
        }
    }
}
