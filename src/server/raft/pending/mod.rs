//! The requests that wait on this member: proposals, linearizable reads, and waits for the applied index.

pub(crate) mod applied;
pub(crate) mod proposals;
pub(crate) mod waker;
