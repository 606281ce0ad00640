//! The commands that change the lease table.

use std::time::Duration;

use kvorum_core::types::{LeaseId, LogIndex, Term};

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
