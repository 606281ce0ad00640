//! Consensus: openraft behind one [`Handle`]. No other crate refers to openraft.
//!
//! Each directory is a part, and its `mod.rs` explains it. A part owns its state, and `start/wiring` gives it the
//! pieces of other parts that it uses. A part imports only from the parts below it; ARCHITECTURE.md lists them in
//! order, and `tests/tidy/imports.rs` checks that. To follow a write or a read, start at `requests/mod.rs`.
//!
//! **Threads.** All parts run on one thread with its own runtime, so that client requests cannot delay a heartbeat.
//! Other threads reach it through the tables in `pending/` and through watch channels.
//!
//! **Indexes.** openraft's first entry has index 0. In a *client index*, as in [`Status`] and [`Proposed`], the first
//! entry is 1.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests are not simulated")
)]

mod codec;
mod election;
mod error;
mod handle;
mod host;
mod import_build;
mod import_queue;
mod lease;
mod legacy;
mod log;
mod membership;
mod monitor;
mod node;
mod peer_server;
mod pending;
mod recovery;
mod repair;
mod replication;
mod requests;
mod resources;
mod start;
#[cfg(test)]
mod tests;
mod timing;
mod transfer;
mod transport;
mod types;

pub use self::error::{Error, Fault, StartError};
pub use self::handle::Handle;
pub use self::host::{Duplex, PeerStream, Simulator};
pub use self::import_build::ImportBuilder;
pub use self::import_queue::ImportQueue;
pub use self::lease::batch::TimeToLive;
pub use self::log::state_machine::OnApplied;
pub use self::membership::message::Condition;
pub use self::node::holds::Needed;
pub use self::node::levels::FeatureLevels;
pub use self::node::lineage::{Directories, Lineage};
pub use self::node::status::{Role, Status};
pub use self::node::verdict::VerdictCell;
pub use self::pending::proposals::Proposed;
pub use self::recovery::files::RaftFiles;
pub use self::recovery::force_new_cluster::Anew;
pub use self::recovery::format::find_newer_format;
pub use self::recovery::restore::{
    create_imported_log, create_imported_log_on, has_changed_since_import, write_imported_checkpoint,
    write_imported_checkpoint_on,
};
pub use self::recovery::stopped::StoppedLog;
pub use self::repair::report::RepairStatus;
pub use self::resources::capacity::Resources;
pub use self::start::fetch::CheckpointFetch;
pub use self::start::options::Start;
pub use self::start::start;
pub use self::start::start_simulated;
pub use self::timing::Timing;
pub use self::transfer::TransferOptions;
pub use self::transport::fuzz::reencode_frames;
pub use self::transport::message::PREFACE;
pub use self::transport::peer::PeerState;
pub use self::transport::probes::ClockDifference;
pub use self::transport::resolver::Names;
