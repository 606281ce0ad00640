//! What checkpoints and segments leave of a disk that they share with the WAL.

/// Synced in pieces: the log's own syncs wait behind what the disk was given at once.
pub(crate) const UNSYNCED_MAX: u64 = 4 << 20;
/// The log is written to while a checkpoint is: a tenth of the disk stays free for it, or so much.
pub(crate) const LEFT_FOR_THE_LOG_MAX: u64 = 64 << 20;
