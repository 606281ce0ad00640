//! Log replication between the leader and its followers.

pub(crate) mod append;
pub(crate) mod commit_notice;
pub(crate) mod divergence;
pub(crate) mod lag;
pub(crate) mod network;
pub(crate) mod snapshot;
