//! Snapshots in etcd's format: a bbolt database followed by its SHA-256.
//!
//! `bbolt` reads and writes the container, and `schema` defines etcd's buckets. [`Export`] streams the replicated
//! state as a snapshot, and [`load`] reads it back. [`etcd_wal`] reads enough of etcd's WAL to decide whether a
//! database is up to date. [`packed`] is Kvorum's own format for backups, and converts to etcd's. All functions block.

mod bbolt;
mod error;
pub mod etcd_config;
pub mod etcd_wal;
mod export;
mod file;
mod import;
pub mod packed;
mod schema;
mod source;
mod status;
mod stream;

pub use error::{Error, FileError};
pub use export::Export;
pub use file::{Checksum, compacted_revision, hash_kv, load_file, scan, status, summarize, validate, verify};
pub use file::{applied, fences, fingerprint};
pub use import::Applied;
pub use import::{Snapshot, Summary, load};
pub use kvorum_state::auth::AuthImage;
pub use kvorum_state::mvcc::{HashKv, StoredRecord};
pub use schema::STORAGE_VERSION;
pub use source::Source;
pub use status::Status;
pub use status::read as read_status;
pub use stream::StreamValidator;

/// Receives the bytes processed so far and the total.
pub type Progress<'a> = &'a (dyn Fn(u64, u64) + Sync);

#[cfg(test)]
mod tests;
