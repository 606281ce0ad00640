//! Reads and rewrites a member's data directory while Raft is not running on it.
//!
//! After a loss of quorum, `position` reports what each survivor holds, and `force_new_cluster` makes one of them the
//! only voter. The new cluster has the next epoch, and the handshake refuses members of any other. Every write here
//! can be repeated after a crash with the same result.

pub(crate) mod files;
pub(crate) mod force_new_cluster;
pub(crate) mod format;
pub(crate) mod position;
pub(crate) mod restore;
pub(crate) mod salvage;
pub(crate) mod stopped;
