//! Choosing and changing the leader.
//!
//! If the leader's process dies, `failover` elects a successor at once. If the leader only falls silent, `campaign`
//! starts an election after one to two election timeouts. `transfer` moves the leadership on request, and
//! `step_aside` moves it away from unfit storage. These files decide when to campaign and when to refuse a vote; openraft alone grants votes.

pub(crate) mod campaign;
pub(crate) mod connectivity;
pub(crate) mod failover;
pub(crate) mod heartbeat;
pub(crate) mod stall_watch;
pub(crate) mod step_aside;
pub(crate) mod transfer;
pub(crate) mod voter;
