//! A member's resources, and what `measure` and `enforce` share about them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kvorum_core::types::MemberId;
use kvorum_state::apply::State;
use kvorum_state::engine::Reclaim;
use kvorum_storage::Ballast;
use kvorum_storage::wal::Wal;
use kvorum_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::engine::AsyncEngine;
use super::flush::Flusher;
use super::growth::Growth;
use super::measure::Neighbours;
use super::shared_limits::OwnLimits;
use super::wal_pressure::WalPressure;
use crate::host::Host;
use crate::node::fitness::FitnessCell;
use crate::node::holds::Holds;
use crate::node::status::StatusCell;
use crate::pending::proposals::Proposals;
use crate::pending::reads::Reads;
use crate::timing::Timing;
use crate::transport::peers::Peers;

/// Refused puts repeat the check. Its costly parts are reused for this long.
pub(super) const REUSE_TIME: Duration = Duration::from_millis(500);

/// The resources of a member.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    /// The memory limit of the process.
    pub memory_bytes: Option<u64>,
    /// The space quota. Space is reclaimed sooner when the database size approaches it.
    pub quota_bytes: Option<u64>,
    /// One for each volume.
    pub ballasts: Vec<Ballast>,
}

/// The limits, and the results of the last check.
#[derive(Default)]
pub(crate) struct Capacity {
    pub resources: Resources,
    /// False if the member runs without checks of its resources.
    pub is_checked: bool,
    pub(super) due: Notify,
    /// The next check is due after this many bytes of entries.
    pub(super) bytes_until_check: AtomicI64,
    pub(super) is_exhausted: AtomicBool,
    /// This member is short of memory, and every other voter has reported that it has no room either.
    pub is_among_largest: AtomicBool,
    /// When a snapshot was last refused because its index would not fit.
    pub(super) refused_snapshot: Mutex<Option<Instant>>,
    pub(super) is_space_low: AtomicBool,
    pub(super) is_memory_wasted: AtomicBool,
    /// The size that the segments may reach, as of the last check.
    pub(super) disk_limit: Mutex<Option<u64>>,
    /// `None` until the first measurement.
    pub(super) own_limits: Mutex<Option<OwnLimits>>,
    pub(super) peers_due: Notify,
    pub(super) peers_polled: Notify,
    pub(super) growth: Mutex<Growth>,
    pub holds: Mutex<Holds>,
}

impl Capacity {
    pub(crate) fn new(resources: Option<Resources>) -> Self {
        Self { is_checked: resources.is_some(), resources: resources.unwrap_or_default(), ..Self::default() }
    }

    pub(crate) fn count_applied(&self, bytes: u64) {
        let bytes = bytes.cast_signed();
        if (1..=bytes).contains(&self.bytes_until_check.fetch_sub(bytes, Ordering::Relaxed)) {
            self.due.notify_one();
        }
    }

    /// Makes the next check due after at most this many bytes of entries.
    pub(super) fn check_within(&self, bytes: u64) {
        self.bytes_until_check.fetch_min(gauge(bytes.max(64 << 10)), Ordering::Relaxed);
    }

    /// Returns how much garbage is worth reclaiming now.
    pub(crate) fn reclaim_scope(&self) -> Reclaim {
        match (self.is_memory_wasted.load(Ordering::Relaxed), self.is_space_low.load(Ordering::Relaxed)) {
            (true, _) => Reclaim::Memory,
            (false, true) => Reclaim::Eager,
            (false, false) => Reclaim::Sparse,
        }
    }
}

/// Measures the resources, and raises the alarm.
pub(crate) struct CapacityCheck {
    pub me: MemberId,
    pub capacity: Arc<Capacity>,
    pub state: State,
    pub engine: AsyncEngine,
    pub wal: Wal,
    pub flusher: Arc<Flusher>,
    pub wal_pressure: Arc<WalPressure>,
    pub reads: Arc<Reads>,
    pub proposals: Arc<Proposals>,
    pub peers: Arc<Peers>,
    pub fitness: FitnessCell,
    pub metrics: Metrics,
    pub host: Host,
    pub neighbours: Mutex<Neighbours>,
    /// The last entry in the WAL at the start, until the member has applied it and has a margin of memory or an alarm.
    pub log_end_at_start: Mutex<Option<u64>>,
    pub timing: Timing,
    pub status: StatusCell,
}

pub(super) fn gauge(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
