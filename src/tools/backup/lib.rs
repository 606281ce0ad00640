//! Backups, change archives and restore.
//!
//! `save` and `archive` write to a `store`, in the format of `layout`. `catalog` reads what a store holds,
//! `history` says whose data it is, and `retention` and `restore` plan from both with pure functions.
//! A `drill` restores the latest point into a throwaway member, and compares its `digest` with the cluster's.
//! A store carries the keys for `encryption`, so its readers decrypt by themselves.

mod archive;
mod catalog;
mod dead_records;
mod digest;
mod download;
mod drill;
mod encryption;
mod history;
mod inspect;
mod layout;
mod legacy;
mod member;
pub mod past;
mod pipe;
mod restore;
mod retention;
mod save;
mod scanner;
mod snapshot_file;
mod store;
mod tenants;
mod upload;
mod zip;

use kvorum_transfer::{feed, load};

pub use archive::{ArchiveEvent, Archiver, Monitor};
pub use drill::{DrillOptions, Drilled, Freshness, drill};
pub use encryption::plaintext::{EncryptionPolicy, require_encryption};
pub use encryption::{Identities, Keys};
pub use history::role::{Declaration, Role, declare};
pub use inspect::{ListedBackup, ListedHistory, ListedWindow, Listing, Verification, fetch, list, verify};
pub use member::parse_process_start;
pub use restore::plan::Target;
pub use restore::{Bump, RestoreOptions, RestoreSource, Selection, restore};
pub use retention::single::{DeleteOptions, delete_backup};
pub use retention::{PruneOptions, Pruned, Retention, delete_history, prune};
pub use save::{SaveOptions, Saved, save};
pub use store::{Store, StoreConfig};

/// Receives the name of the current stage, the work done in it, and its total.
pub type Progress = std::sync::Arc<dyn Fn(&'static str, u64, u64) + Send + Sync>;

fn silent() -> Progress {
    std::sync::Arc::new(|_, _, _| ())
}

type Result<T, E = kvorum_core::transfer::TransferError> = std::result::Result<T, E>;

#[cfg(test)]
mod tests;
