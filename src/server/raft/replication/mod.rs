//! Log replication between the leader and its followers.
//!
//! `network` connects openraft to the links. Entries go over the `append` link, snapshots over a `snapshot` link, and
//! heartbeats over the control link, so a heartbeat never waits behind data. `follower` is the receiving end.

pub(crate) mod append;
mod commit_notice;
pub(crate) mod commit_pace;
mod divergence;
pub(crate) mod follower;
pub(crate) mod lag;
pub(crate) mod network;
pub(crate) mod snapshot;
mod window;
