//! Backups, change archives and restore.
//!
//! `save` and `archive` write the objects of `format` to a `store`. `catalog` reads what a store holds,
//! `history` says whose data it is, `succession` which cluster has replaced which, and `retention` and `restore` plan
//! from these with pure functions.
//! A `drill` restores the latest point into a throwaway member, and compares its `digest` with the cluster's.
//! A store carries the keys for `encryption`, so its readers decrypt by themselves.

// Each module imports only those before it. tests/tidy/imports.rs checks that.
mod error;
mod progress;
mod pipe;
mod encryption;
mod format;
mod succession;
mod store;
mod segments;
mod download;
mod zip;
mod packed;
mod snapshot_file;
mod base;
mod scanner;
mod catalog;
mod legacy;
mod history;
mod member;
mod rules;
mod digest;
mod upload;
mod drilled_keys;
mod plaintext;
mod retention;
mod save;
mod archive;
mod restore;
mod inspect;
mod fetch;
mod drill;
pub mod past;

pub use archive::{ArchiveEvent, Archiver, Monitor};
pub use drill::{DrillOptions, Drilled, Freshness, drill};
pub use encryption::{Identities, Keys};
pub use fetch::{fetch, fetch_file};
pub use format::role::{Declaration, Role};
pub use history::enter::declare;
pub use inspect::{ListedBackup, ListedHistory, ListedWindow, Listing, Verification, list, verify};
pub use member::parse_process_start;
pub use plaintext::{EncryptionPolicy, require_encryption};
pub use progress::Progress;
pub use restore::plan::Target;
pub use restore::{Bump, RestoreOptions, RestoreSource, Selection, restore};
pub use retention::single::{DeleteOptions, delete_backup};
pub use retention::{PruneOptions, Pruned, Retention, delete_history, prune};
pub use save::{Format, SaveOptions, Saved, save};
pub use store::{Store, StoreConfig};
pub use succession::Place;

#[cfg(test)]
mod tests;
