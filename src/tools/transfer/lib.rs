//! Moves data between clusters, for both restore and migration.
//!
//! [`feed`] watches a cluster's revisions, and [`load`] imports a snapshot and later revisions into a standby.

pub mod feed;
mod hold;
pub mod load;
mod scratch;

pub use hold::Hold;
pub use scratch::ScratchFile;

/// The source of a migration in the standby status is this prefix and a cluster ID in hexadecimal.
pub const SOURCE_PREFIX: &str = "etcd cluster ";
