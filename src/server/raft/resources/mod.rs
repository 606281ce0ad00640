//! Keeps this member within its memory, disk space and quota.
//!
//! A committed entry must be applied on every member, so the limits are enforced before a command is proposed.
//! `measure` reads the volumes and the key index. `headroom`, `neighbours`, `alarm`, `small_voter` and `shared_limits`
//! decide without I/O, and `enforce` acts. Prices and thresholds are in [`kvorum_core::space`].

pub(crate) mod alarm;
pub(crate) mod capacity;
pub(crate) mod engine;
pub(crate) mod flow_control;
pub(crate) mod flush;
pub(crate) mod neighbours;
pub(crate) mod small_voter;
pub(crate) mod wal_pressure;
mod enforce;
mod growth;
mod headroom;
mod measure;
mod peer_limits;
mod shared_limits;
