//! Lease timers on the leader, and the requests that reach them from any member.
//! [`kvorum_state::lease`] explains the protocol.

mod batch;
mod leader;
mod message;

pub(crate) use batch::{Batches, send_batches};
pub(crate) use leader::{Timers, commit_ticks, expire_leases, observe, serve};
pub(crate) use message::{LeaseReply, LeaseRequest};

/// The TTL of a lease, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    pub remaining: i64,
    pub granted: i64,
}
