//! openraft's storage: the log on the WAL, the state machine and its checkpoints, and the tasks that free their space.

pub(crate) mod checkpoint;
pub(crate) mod reclaim;
pub(crate) mod retention;
pub(crate) mod state_machine;
pub(crate) mod store;
pub(crate) mod sync_gate;
