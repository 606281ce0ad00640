//! The server process: [`rpc`] implements etcd's gRPC services, and [`server`] starts and stops a member.

pub mod rpc;
pub mod server;
mod permissions;
mod program;

pub use program::main;
