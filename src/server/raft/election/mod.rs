//! Choosing and changing the leader.

pub(crate) mod campaign;
pub(crate) mod failover;
pub(crate) mod heartbeat;
pub(crate) mod transfer;
pub(crate) mod vote_floor;
