//! Kvorum's own commands for running clusters and backup stores. Each is defined beside its handler and its options.

mod accept;
pub(crate) mod backup;
pub mod bench;
pub(crate) mod discovery;
mod first_contact;
pub(crate) mod migrate;
pub(crate) mod status;
pub(crate) mod tenant;
pub(crate) mod top;
mod transfer;
pub(crate) mod undo;
