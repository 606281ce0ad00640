//! Finds damage in this member's files and repairs it, without a membership change. It needs feature level 3.
//!
//! | Damage | Found by | Repair |
//! |---|---|---|
//! | A segment | `scrub`, or any read | `repairer` moves its records, and fetches the unreadable ones from a peer |
//! | The checkpoint | `scrub` | `repairer` saves another from memory |
//! | A WAL file | `scrub`, or replication | `repairer` saves a checkpoint, and purges the file |
//! | What a start must load | The start | `checkpoint_fetch` takes the whole state from a peer |
//!
//! `source` serves the other side. None of this passes through openraft, which ignores a snapshot that is not ahead.
//!
//! **Invariants.** A repair never changes the applied state: a fetched record is used only if it matches the checksum of
//! the lost one. A damaged file is deleted only after a checkpoint without it is durable. The vote is never touched.

pub(crate) mod checkpoint_fetch;
pub(crate) mod records;
pub(crate) mod repairer;
pub(crate) mod report;
pub(crate) mod scrub;
pub(crate) mod source;
