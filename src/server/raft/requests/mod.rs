//! The paths of client writes and linearizable reads, from this member to the leader.
//!
//! A write passes `admission` on the caller's thread and waits in [`crate::pending::proposals`]. On the Raft thread,
//! `submit` takes everything that is queued, and appends it or forwards it to the leader, where `forwarded` appends
//! it. The proposing member responds only when it has applied the entry, whether it leads or not. So a read on that
//! member always sees the write.
//!
//! A read waits in [`crate::pending::reads`] for one round of `read_index`, and then for the applied index.

pub(crate) mod admission;
pub(crate) mod appender;
pub(crate) mod forwarded;
pub(crate) mod leadership;
pub(crate) mod read_index;
pub(crate) mod submit;
pub(crate) mod write_check;
