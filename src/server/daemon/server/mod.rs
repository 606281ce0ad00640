//! The server: the flags, ports and background work around a member.
//!
//! `run` opens the ports first, so that probes and other members get a response at once. It then runs the member's
//! [lifecycle](kvorum_bootstrap::lifecycle).

mod api_threads;
mod authority;
mod backlog;
mod coalesce;
mod compactor;
mod early_compaction;
pub mod config;
mod connection;
mod corruption;
mod descriptors;
mod facts;
mod handshake;
mod header_timer;
mod header_trace;
mod hold;
mod listeners;
mod member;
mod memory_limit;
mod memory_thread;
mod mode;
mod overload;
mod peer_port;
mod peer_san;
mod port;
mod publish;
mod run;
mod socket;
mod source;
mod storage;
mod steering;
mod systemd;
mod tls;
mod unread_body;

pub use api_threads::api_runtime;
pub(crate) use api_threads::fit_threads;
pub use kvorum_bootstrap::lifecycle::{Ended, Error};
pub use run::run;
