//! Readers of what earlier releases wrote to a store. They stay, because a store may be write-once and cannot be migrated.
//!
//! The backups and chains of Kvorum 0.2 name no history. `catalog::infer` assigns one from their revisions and times,
//! and `audit` checks that against their contents.
//!
//! These cases are a few lines each, and stay beside the current format:
//!
//! | Module | Old data |
//! |---|---|
//! | `format::layout`, `format::segment` | Fields and file name tags that earlier releases did not write |
//! | `format::label`, `history::identify` | Labels and restores of 0.3, which recorded less |
//! | `history::unrecorded` | Histories of 0.7 and older, which have no entries in the succession record |
//! | `history::evidence` | Backups of 0.2, which have no samples |
//! | `restore::time` | Segments of 0.2, which record no gaps |
//! | `restore::bump` | The revisions of a cluster that 0.4 has restored |

pub(crate) mod audit;
