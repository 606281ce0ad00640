//! The requests that wait on this member: proposals, linearizable reads, and waits for the applied index.
//!
//! Any thread may add a request. Tasks on the Raft thread complete each one exactly once, with a result, a timeout or
//! [`crate::Error::Stopped`]. These tables are where the callers' threads and the Raft thread meet.

pub(crate) mod applied;
pub(crate) mod proposals;
pub(crate) mod reads;
pub(crate) mod traced;
pub(crate) mod unpacked;
pub(crate) mod waker;
