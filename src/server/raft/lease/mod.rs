//! Lease timers on the leader, and the requests that reach them from any member.
//! [`kvorum_state::lease`] explains the protocol.

pub(crate) mod batch;
pub(crate) mod leader;

pub(crate) use crate::lease::batch::{Batches, send_batches};
pub(crate) use crate::lease::leader::{Timers, commit_ticks, expire_leases, observe, serve};
pub(crate) use crate::transport::lease_message::{LeaseReply, LeaseRequest};

/// The TTL of a lease, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeToLive {
    pub remaining: i64,
    pub granted: i64,
}
