//! Cluster bootstrap: turns a data directory and flags into a member's [`Identity`].
//!
//! [`lifecycle`] runs a member from its start to its exit. Its first phase is `bootstrapper`.
//! That gets an action from `decide`, finds the initial `members`, and runs one of the
//! `steps`: create a cluster, join one, or start after a restore, a conversion from etcd or a recovery. Each module
//! below imports only those above it, and `tests/tidy/imports.rs` checks that.
//!
//! These invariants hold through a power cut at any write. The simulator checks each under the name in the table.
//!
//! | Check | Invariant | Argument |
//! |---|---|---|
//! | `one-cluster` | An epoch has one cluster, as long as one of its data directories is left | `decide/handshake.rs`, `decide/restore.rs` |
//! | `wiped-voter` | A member that has taken part in an election never does so from another data directory | `decide/handshake.rs` |
//! | `copy` | A directory that is marked as a copy never runs Raft in its epoch | `bootstrapper.rs` |
//! | `restore` | An interrupted restore leaves either a complete member or none | `steps/restore/mod.rs` |
//! | `recovery` | An interrupted recovery finishes with the same result | `steps/recover.rs` |
//! | `lossless` | A lossless plan keeps every acknowledged write | [`kvorum_core::recovery`] |
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests are not simulated")
)]

pub mod legacy;
mod error;
mod host;
mod flags;
mod directory;
mod decide;
mod status;
mod peers;
mod members;
mod steps;
mod offline;
mod bootstrapper;
pub mod lifecycle;
#[cfg(test)]
mod tests;

pub use self::bootstrapper::{Bootstrapper, Unidentified};
pub use self::directory::identity::Identity;
pub use self::directory::ids;
pub use self::error::{DiskError, Error};
pub use self::flags::initial_cluster::InitialCluster;
pub use self::flags::{BootstrapFlags, ClusterState, Recover, Source, SrvSource};
pub use self::host::http::CERTIFICATE_REJECTED_HEADER;
pub use self::members::discovery;
pub use self::offline::directory::{OfflineDirectory, OfflineError};
pub use self::status::local_member::ServerHooks;
pub use self::status::refusal::Refusal;
pub use self::status::report::MemberStatus;
pub use self::{
    directory::seed::open_seed,
    host::{Host, Simulator},
    offline::stopped::StoppedMember,
    steps::convert::{
        ConversionVerdict, Opened, UndoError, check_conversion, open_data_dir, undo_conversion,
    },
    steps::restore::{RestoreError, RestoreOptions, RestoredMember, restore, restore_on},
};
