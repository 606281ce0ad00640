//! The operator: observe, sync Secrets, validate, plan, publish, act.
//!
//! [`reconcile`] runs that sequence once. Each reconcile starts from what it observes, so an operator restart, a
//! timed-out call or a spec edit needs no saved state. The decisions come from [`kvorum_planner`].
//! [`members`] and [`platform`] do the I/O.

pub mod objects;
pub mod platform;
pub mod members;
pub mod leader_lease;
mod auth_sync;
mod certificates;
mod connection_secrets;
mod helper_status;
mod importer;
mod space_keeper;
mod tenant_sync;
pub mod reconcile;
pub mod controller;
mod program;

pub use platform::{Platform, PlatformError};
pub use program::{command_tree, main};
pub use reconcile::{Reconciler, Reconciliation};
