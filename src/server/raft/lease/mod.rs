//! Lease timers on the leader, and the requests that reach them from any member.
//! [`kvorum_state::lease`] explains the protocol.

pub(crate) mod batch;
pub(crate) mod leader;
pub(crate) mod timers;
