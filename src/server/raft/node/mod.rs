//! Small pieces of this member's own state that several parts use. Each is shared on its own, so a part holds only
//! the pieces that it needs. Nothing here calls openraft or a peer.

pub(crate) mod election_timer;
pub(crate) mod exit;
pub(crate) mod fitness;
pub(crate) mod incarnations;
pub(crate) mod leader_commit;
pub(crate) mod levels;
pub(crate) mod holds;
pub(crate) mod lineage;
pub(crate) mod running_time;
pub(crate) mod stall;
pub(crate) mod status;
pub(crate) mod tasks;
pub(crate) mod verdict;
pub(crate) mod vote;
pub(crate) mod vote_floor;
