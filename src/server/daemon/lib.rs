//! The server process: [`rpc`] implements etcd's gRPC services, and [`server`] starts and stops a member.

pub mod rpc;
pub mod server;
mod permissions;
mod program;

#[doc(hidden)]
pub use program::main;
