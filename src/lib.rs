//! Kvorum: an etcd-compatible Raft key-value server and the Kubernetes operator that manages it.
//!
//! This crate re-exports the workspace crates; ARCHITECTURE.md describes them. The features `server`, `operator`,
//! `ctl` and `plugin` select the parts to build, and are all on by default.

pub use kvorum_client as client;
pub use kvorum_core::{clock, dial, feature, flags, membership, reason, recovery, types};
pub use kvorum_proto as proto;
pub use kvorum_telemetry as telemetry;
pub use kvorum_tls as tls;

#[cfg(feature = "server")]
pub use {
    kvorum_bootstrap as bootstrap,
    kvorum_daemon::{rpc, server},
    kvorum_raft as raft,
    kvorum_state::{apply, auth, lease, mvcc, watch},
    kvorum_storage as storage,
};

#[cfg(feature = "operator")]
pub use {kvorum_api as api, kvorum_reconciler as operator};

#[cfg(feature = "ctl")]
pub use kvorum_ctl as ctl;
