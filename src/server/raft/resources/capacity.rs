//! A member's configured limits, and the snapshot that [`super::monitor`] publishes about them.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kvorum_core::space::Forecast;
use kvorum_core::space::memory::MemoryPlan;
use kvorum_state::engine::Reclaim;
use kvorum_storage::Ballast;
use parking_lot::Mutex;

use super::checks::Checks;
use super::shared_limits::OwnLimits;

/// Refused puts can run checks back to back. The peers' reports and the sizes of files are reused for this long.
pub(super) const REUSE_TIME: Duration = Duration::from_millis(500);

/// The resources of a member.
#[derive(Clone, Debug, Default)]
pub struct Resources {
    /// The memory limit of the process. It bounds the key index.
    pub memory_bytes: Option<u64>,
    /// The memory from which buffers and caches are sized. It is at most `memory_bytes`.
    pub buffer_memory_bytes: Option<u64>,
    /// The space quota. Space is reclaimed sooner when the database size approaches it.
    pub quota_bytes: Option<u64>,
    /// One for each volume.
    pub ballasts: Vec<Ballast>,
}

impl Resources {
    pub(crate) fn buffer_plan(&self) -> MemoryPlan {
        MemoryPlan::new(self.buffer_memory_bytes)
    }
}

/// The part of a measurement that other tasks read.
#[derive(Clone, Copy, Default)]
pub(super) struct MeasuredLimits {
    /// `None` until the first measurement.
    pub own: Option<OwnLimits>,
    /// The size that the segments may reach.
    pub disk_bytes: Option<u64>,
    /// Indexed by [`kvorum_core::space::Limit`].
    pub forecasts: [Forecast; 3],
    pub is_space_low: bool,
    pub is_memory_wasted: bool,
    /// See [`super::headroom::Volume::hidden_limit`].
    pub hidden_disk_limit: Option<&'static str>,
}

/// The result of the latest check.
#[derive(Clone, Copy, Default)]
pub(super) struct CapacitySnapshot {
    pub limits: MeasuredLimits,
    /// Each put waits for a check, because this member has or may have a shortage.
    pub holds_puts: bool,
    /// This voter has started full, and may be about to step aside again.
    pub is_undecided: bool,
    /// This member is short of memory, and every other voter has reported that it has no room either.
    pub is_among_largest: bool,
}

/// Connects the monitor with the other tasks. They request checks and read the snapshot, and only the monitor writes it.
#[derive(Default)]
pub(crate) struct Capacity {
    pub resources: Resources,
    /// False if the member runs without a monitor.
    pub is_checked: bool,
    pub(super) checks: Checks,
    /// The next check is due after this many bytes of entries.
    bytes_until_check: AtomicI64,
    snapshot: Mutex<CapacitySnapshot>,
    /// A copy of [`CapacitySnapshot::holds_puts`], so that an ordinary put takes no lock.
    holds_puts: AtomicBool,
}

impl Capacity {
    pub(crate) fn new(resources: Option<Resources>) -> Self {
        Self { is_checked: resources.is_some(), resources: resources.unwrap_or_default(), ..Self::default() }
    }

    pub(super) fn publish(&self, snapshot: CapacitySnapshot) {
        *self.snapshot.lock() = snapshot;
        self.holds_puts.store(snapshot.holds_puts, Ordering::Relaxed);
    }

    pub(super) fn snapshot(&self) -> CapacitySnapshot {
        *self.snapshot.lock()
    }

    pub(super) fn holds_puts(&self) -> bool {
        self.holds_puts.load(Ordering::Relaxed)
    }

    /// See [`CapacitySnapshot::is_among_largest`].
    pub(crate) fn is_among_largest(&self) -> bool {
        self.snapshot().is_among_largest
    }

    /// Returns how much garbage is worth reclaiming now.
    pub(crate) fn reclaim_scope(&self) -> Reclaim {
        let limits = self.snapshot().limits;
        match (limits.is_memory_wasted, limits.is_space_low) {
            (true, _) => Reclaim::Memory,
            (false, true) => Reclaim::Eager,
            (false, false) => Reclaim::Sparse,
        }
    }

    pub(crate) fn count_applied(&self, bytes: u64) {
        let bytes = bytes.cast_signed();
        if (1..=bytes).contains(&self.bytes_until_check.fetch_sub(bytes, Ordering::Relaxed)) {
            self.checks.request();
        }
    }

    /// Returns whether the entries since the last measurement call for another.
    pub(super) fn has_applied_enough(&self) -> bool {
        self.bytes_until_check.load(Ordering::Relaxed) <= 0
    }

    /// Makes the next check due after this many bytes of entries.
    pub(super) fn check_after(&self, bytes: u64) {
        self.bytes_until_check.store(gauge(bytes.clamp(64 << 10, 32 << 20)), Ordering::Relaxed);
    }

    /// Makes the next check due after at most this many bytes of entries.
    pub(super) fn check_within(&self, bytes: u64) {
        self.bytes_until_check.fetch_min(gauge(bytes.max(64 << 10)), Ordering::Relaxed);
    }
}

pub(super) fn gauge(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
