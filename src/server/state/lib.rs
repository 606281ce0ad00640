//! The replicated state machine. [`apply`] runs committed commands against the [`mvcc`] store, and [`watch`]
//! delivers the resulting events.
//!
//! The modules share a crate because their unit tests rely on the small `cfg!(test)` sizes in `mvcc`.

pub mod mvcc;
pub mod lease;
pub mod auth;
pub mod apply;
#[doc(hidden)]
pub mod engine;
#[doc(hidden)]
pub mod standby;
pub mod watch;
#[doc(hidden)]
pub mod timeline;
#[doc(hidden)]
pub mod tenant;
