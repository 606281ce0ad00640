//! The storage engine: keeps the replicated state on disk. All methods may block unless they say otherwise.
//!
//! The WAL makes a write durable. Applying it appends a record to the revision log in memory, and
//! [`Engine::flush`] later moves the value to a segment. [`Engine::save`] syncs the segments and writes a small
//! checkpoint that lists their blocks; the WAL before it may then be purged. A restart loads the newest checkpoint,
//! ignores later blocks and replays the WAL.
//!
//! The engine holds the state of the newest checkpoint, and thereby its segments, until a newer one is durable.
//!
//! `legacy` has what only the low feature levels need.

mod handle;
mod legacy;
mod pins;
mod reclaim;
mod repair;
#[cfg(test)]
mod tests;
mod transfer;
mod verify;

pub use handle::{Engine, Received, Saved, is_disk_full, write_checkpoint};
pub use reclaim::Reclaim;
pub use repair::{DamagedSegment, Replacement, salvage_members};
pub use transfer::{Progress, Receiver, Seed, TransferReport};
pub use verify::{load_build, load_copy, newest_intact, newest_servable, verify};

pub use crate::levels::{REPAIR_FEATURE_LEVEL, TRANSFER_FEATURE_LEVEL};
pub use crate::mvcc::transfer::{Done, Offer, Origin, Part, Sender};
