//! The paths of client writes and linearizable reads, from this member to the leader.

pub(crate) mod leadership;
pub(crate) mod read_index;
pub(crate) mod submit;
