//! Reads and rewrites a member's data directory while Raft is not running on it.

pub(crate) mod force_new_cluster;
pub(crate) mod format;
pub(crate) mod position;
pub(crate) mod restore;
pub(crate) mod salvage;
