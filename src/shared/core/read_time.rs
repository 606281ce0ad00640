//! The time that timeouts allow a member for reading all of its data.

use std::time::Duration;

/// Less than half of what a cloud provider's basic SSD volume delivers.
const BYTES_PER_SECOND: u64 = 50_000_000;

/// Returns how long a start, a hash or an inspection may take for this much data before compression: 20 s per GB.
pub fn read_time(bytes: u64) -> Duration {
    Duration::from_secs(bytes / BYTES_PER_SECOND)
}
