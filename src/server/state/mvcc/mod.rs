//! The key space with its history: revisions, reads at any of them, transactions, compaction, events.
//! Results depend on no clock and no randomness.
//!
//! `op` defines the requests and `store` is the handle. `range`, `txn` and `write_txn` run requests, `events` and
//! `hashing` walk the history, and `compaction` discards it. Below them, `key_index` maps keys to the `log` of
//! `record`s. The log keeps keys and revisions in memory and values on disk (`block`).

mod op;
mod error;
mod store;
mod space;
mod view;
mod range;
mod txn;
mod write_txn;
mod recorder;
mod effort;
mod estimate;
mod prefixes;
mod counting;
mod counters;
mod cost;
mod events;
mod hashing;
mod hash;
mod compaction;
mod rewrite;
mod repair;
mod precheck;
mod checked;
mod stale;
mod frozen;
pub(crate) mod transfer;
pub mod packed;
mod block_list;
mod manifest;
mod rebuilt;
mod import;
mod load;
mod key_index;
mod ordered;
mod log;
mod block;
mod crc;
mod entry;
mod record;
mod revision;

pub use block_list::BlockList;
pub(crate) use checked::CheckedValues;
pub(crate) use cost::SOON_DONE_KEYS;
pub use cost::TOMBSTONE_BYTES;
pub(crate) use effort::QuickReads;
pub use entry::Entry;
pub use error::Error;
pub(crate) use error::WriteError;
pub use estimate::Deletes;
pub use events::History;
pub use frozen::StoredRecord;
pub(crate) use frozen::{Frozen, pack_piece};
pub use hash::HashKv;
pub(crate) use import::IMPORTED_REVISION_MAX;
pub(crate) use manifest::Manifest;
pub use prefixes::{PREFIX_BYTES_MAX, PrefixSize, PrefixSizes};
pub use range::PlannedRange;
pub(crate) use rebuilt::Rebuilt;
pub(crate) use repair::list_values;
pub use repair::{FoundRecords, RecordId, Records};
pub(crate) use rewrite::{ChunkUsage, SegmentUsage};
pub use store::Store;
pub use write_txn::{IsAwaited, Leases, PlannedDelete};
pub(crate) use write_txn::{LeaseChange, WriteTxn};

pub use op::{
    Compare, CompareResult, CompareTarget, DeleteOp, DeleteResult, Event, EventKind, KeyRange, KeyValue, Op,
    OpResult, PutOp, PutResult, RangeOp, RangeResult, Sort, SortTarget, TxnOp, TxnResult,
};

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
