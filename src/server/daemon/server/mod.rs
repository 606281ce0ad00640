//! The server: everything wired together, started in order and stopped in the reverse order.
//!
//! ```text
//! flags -> Config
//!   ports open, clients get HTTP/1 only      so that probes and other members get an answer at once
//!   DataDir                                  the folder is ours
//!   bootstrap -> Identity                    who am I, in which cluster; may wait for the others
//!   Wal, Checkpoints -> raft::start          what the disk holds is applied before anything is served
//!   rpc::Services, health, metrics           status, health and metrics are live
//!   publish                                  name and client URLs go into the member list
//!   catch up                                 clients are served from here on
//!   ... until a signal, removal, or a fault
//!   drain clients, then stop Raft            so that requests in flight complete
//! ```

mod api_threads;
mod authority;
mod coalesce;
mod compactor;
mod early_compaction;
pub mod config;
mod connection;
mod corruption;
mod descriptors;
mod facts;
mod handshake;
mod header_trace;
mod hold;
mod listeners;
mod member;
mod memory_limit;
mod overload;
mod peer_port;
mod peer_san;
mod port;
mod publish;
mod run;
mod socket;
mod source;
mod startup;
mod steering;
mod systemd;
mod tls;
mod unread_body;

pub use api_threads::api_runtime;
pub(crate) use api_threads::fit_threads;
pub use run::{Ended, Error, run};
