//! What one call, one account and all clients together may use.
//!
//! | Module | Shares out | When it is full |
//! |---|---|---|
//! | `scheduler` | Time on the API threads | The call waits for its turn |
//! | `shares` | Every other resource, between accounts | The account waits or is refused |
//! | `memory` | The memory of requests | The call is refused, or a large message waits |
//! | `reads` | The memory of responses, and the threads that read from disk | The call waits, and a stalled response is evicted |
//!
//! Waiting, refusing and evicting are different policies, so each has its own queue.

pub(super) mod memory;
pub(super) mod reads;
pub(super) mod scheduler;
pub(super) mod shares;

use std::time::Duration;

/// gRPC's own part of a message that may come in, above the request itself.
const MESSAGE_OVERHEAD_BYTES: usize = 512 * 1024;

/// The flags that bound or time what clients ask.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `--max-txn-ops`
    pub txn_ops_max: usize,
    /// `--max-request-bytes`
    pub request_bytes_max: usize,
    /// `--election-timeout`
    pub election: Duration,
    /// `--watch-progress-notify-interval`
    pub progress_interval: Duration,
    /// `--strict-reconfig-check`
    pub strict_reconfig: bool,
    /// `--max-learners`
    pub learners_max: usize,
    /// `--kvorum-managed-membership`
    pub managed_membership: bool,
    /// `--quota-backend-bytes` as members report it: the default is filled in.
    pub quota_bytes: i64,
    /// `--max-concurrent-streams`, which also limits the gateway's calls. Zero means no limit.
    pub streams_max: u32,
    /// The member's memory limit, of which requests, responses and watchers get fixed shares.
    pub memory_bytes: Option<u64>,
}

impl Limits {
    pub(super) fn message_bytes_max(&self) -> usize {
        self.request_bytes_max.saturating_add(MESSAGE_OVERHEAD_BYTES)
    }
}
