//! The server process: [`rpc`] implements etcd's gRPC services, and [`server`] starts and stops a member.

#![deny(clippy::disallowed_methods)]

pub mod rpc;
pub mod server;
mod permissions;
mod program;

pub use program::main;
