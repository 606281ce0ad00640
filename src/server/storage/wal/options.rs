//! The log's settings and callbacks.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::ballast::Ballast;

/// Called with the time of each fdatasync.
pub type OnSync = Arc<dyn Fn(Duration) + Send + Sync>;

/// Called with the bytes of each write and the time it took, before it is synced.
pub type OnWrite = Arc<dyn Fn(u64, Duration) + Send + Sync>;

/// Returns the slices of a payload that are worth compressing, in order. Each is compressed alone.
pub type FindValues = fn(&Bytes) -> Vec<Bytes>;

/// How the log lies on the disk.
#[derive(Clone)]
pub struct Options {
    /// Size at which a segment is sealed; a single larger batch may exceed it.
    pub segment_bytes: u64,
    /// The memory for the newest entries, which are read without the disk.
    pub tail_bytes: usize,
    /// Skip every sync (`--unsafe-no-fsync`).
    pub unsafe_no_fsync: bool,
    pub on_sync: Option<OnSync>,
    pub on_write: Option<OnWrite>,
    /// Released if a write finds the volume full.
    pub ballast: Option<Ballast>,
    /// If the volume is still full then, the write waits for space instead of stopping the log.
    pub waits_for_space: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            tail_bytes: 16 << 20,
            unsafe_no_fsync: false,
            on_sync: None,
            on_write: None,
            ballast: None,
            waits_for_space: false,
        }
    }
}
