//! Keeps this member within its memory, disk space and quota.
//!
//! A committed entry must be applied on every member, so the limits are enforced before a command is proposed.
//!
//! | Module | Job |
//! |---|---|
//! | `monitor` | The task that owns capacity: it measures, asks the peers, decides, publishes and acts |
//! | `measure` | Reads the volumes and the key index |
//! | `decide` | The pure decision, with its rules in `alarm` and `small_voter` |
//! | `capacity` | The configured limits, and the snapshot that the monitor publishes |
//! | `limiter`, `peer_limits`, `flow_control` | Admit requests and answer peers from that snapshot |
//!
//! Prices and thresholds are in [`kvorum_core::space`].

pub(crate) mod alarm;
pub(crate) mod caches;
pub(crate) mod capacity;
pub(crate) mod engine;
pub(crate) mod flow_control;
pub(crate) mod flush;
pub(crate) mod limiter;
pub(crate) mod monitor;
pub(crate) mod neighbours;
pub(crate) mod small_voter;
pub(crate) mod wal_pressure;
mod checks;
mod decide;
mod growth;
mod headroom;
mod measure;
mod peer_limits;
mod shared_limits;
