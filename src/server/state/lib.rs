//! The replicated state machine. [`apply`] runs committed commands against the [`mvcc`] store, and [`watch`]
//! delivers the resulting events.
//!
//! The modules share a crate because their unit tests rely on the small `cfg!(test)` sizes in `mvcc`.

mod levels;
mod decode;
pub mod mvcc;
pub mod watch;
pub mod lease;
pub mod auth;
pub mod timeline;
pub mod tenant;
mod import;
mod replicated;
pub mod standby;
pub mod apply;
pub mod engine;
