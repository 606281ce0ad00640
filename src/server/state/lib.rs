//! The replicated state machine. [`apply`] runs committed commands against the [`mvcc`] store, and [`watch`]
//! delivers the resulting events.
//!
//! The modules share a crate because their unit tests rely on the small `cfg!(test)` sizes in `mvcc`.

pub mod mvcc;
pub mod lease;
pub mod auth;
pub mod apply;
pub mod engine;
pub mod standby;
pub mod watch;
pub mod timeline;
pub mod tenant;
