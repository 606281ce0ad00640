//! Raises the NOSPACE alarm before this member runs out of disk space or memory, and when it exceeds its quota.
//!
//! Every member checks itself, because a follower must store what other members accept. The alarm stops puts in the
//! whole cluster, while deletes, compaction and defragmentation use the reserve that is left.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::MemberId;
use kvorum_state::apply::{Command, Rejection, State};
use kvorum_state::engine::Reclaim;
use kvorum_storage::Ballast;
use kvorum_storage::fs::Space;
use kvorum_storage::segments::Segments;
use kvorum_storage::wal::Wal;
use kvorum_telemetry::metrics::Metrics;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::engine::AsyncEngine;
use super::flush::Flusher;
use super::wal_pressure::WalPressure;
use crate::error::Error;
use crate::host::Host;
use crate::pending::proposals::Proposals;
use crate::pending::reads::Reads;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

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
    due: Notify,
    /// The next check is due after this many bytes of entries.
    bytes_until_check: AtomicI64,
    is_exhausted: AtomicBool,
    is_space_low: AtomicBool,
    is_memory_wasted: AtomicBool,
}

impl Capacity {
    pub(crate) fn new(resources: Resources) -> Self {
        Self { resources, ..Self::default() }
    }

    pub(crate) fn count_applied(&self, bytes: u64) {
        let bytes = bytes.cast_signed();
        if (1..=bytes).contains(&self.bytes_until_check.fetch_sub(bytes, Ordering::Relaxed)) {
            self.due.notify_one();
        }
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

#[derive(Clone, Copy, Debug)]
struct Volume {
    name: &'static str,
    free: u64,
    reserve: u64,
}

impl Volume {
    /// The reserve includes an eighth of the WAL's budget for the puts that are committed before the alarm.
    fn new(name: &'static str, space: Space, working_bytes: Option<u64>, wal_budget: u64) -> Self {
        let in_flight = wal_budget.min(space.total / 2) / 8;
        let reserve = working_bytes.map_or(0, |bytes| bytes + Segments::wal_margin(space) + in_flight);
        // Some file systems report no size.
        Self { name, free: if space.total == 0 { u64::MAX } else { space.free }, reserve }
    }

    fn slack(&self) -> u64 {
        self.free.saturating_sub(self.reserve)
    }
}

/// The memory that grows with the data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexMemory {
    pub bytes: u64,
    /// The part of the memory limit that is not set aside for buffers.
    pub available: u64,
    alarm_bytes: u64,
    /// The part of `bytes` that compacted records take until it is reclaimed.
    dead_bytes: u64,
}

impl IndexMemory {
    /// Installing a snapshot holds two indexes. If the values are in memory too, there is no allowance for that,
    /// because an upgrade from 0.1 would then stop the writes of a cluster that fits its limit.
    fn new(bytes: u64, limit: u64, uses_segments: bool) -> Self {
        let available = limit - (limit / 2).min(limit / 4 + (256 << 20));
        let alarm_bytes = if uses_segments { available / 2 } else { available };
        Self { bytes, available, alarm_bytes, dead_bytes: 0 }
    }

    /// Leaves out compacted records up to a margin, so that they are reclaimed before they raise the alarm.
    fn counted_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.dead_bytes.min(self.alarm_bytes / 4))
    }

    fn slack(&self) -> u64 {
        self.alarm_bytes.saturating_sub(self.counted_bytes())
    }

    /// Returns the size up to which the index may grow while the alarm is raised. A snapshot install holds two.
    fn ceiling(&self) -> u64 {
        self.alarm_bytes.max(self.available / 8 * 5)
    }

    fn is_wasted(&self) -> bool {
        self.bytes > self.alarm_bytes / 2 && self.dead_bytes > self.alarm_bytes / 16
    }

    /// Some space is always left after a compaction, because deleting is the only way to shrink a full index.
    pub(crate) fn space_for_tombstones(&self, history_bytes: u64) -> u64 {
        let below_ceiling = self.ceiling().saturating_sub(self.counted_bytes());
        below_ceiling.max((self.ceiling() / 16).saturating_sub(history_bytes))
    }

    /// Fails if the index has reached its ceiling.
    pub(crate) fn require_headroom(&self) -> Result<(), Error> {
        match self.counted_bytes() < self.ceiling() {
            true => Ok(()),
            false => Err(Shortage::Memory(*self).to_error()),
        }
    }
}

enum Shortage {
    Disk(Volume),
    Memory(IndexMemory),
}

impl Shortage {
    fn to_error(&self) -> Error {
        match self {
            Shortage::Disk(_) => Rejection::NoSpace.into(),
            Shortage::Memory(index) => {
                Error::MemoryExceeded { used: index.bytes, allowed: index.alarm_bytes }
            }
        }
    }

    fn log(&self) {
        match self {
            Shortage::Disk(volume) => tracing::warn!(
                volume = volume.name,
                free_bytes = volume.free,
                reserve_bytes = volume.reserve,
                "disk space is low; raising alarm"
            ),
            Shortage::Memory(_) => tracing::warn!(error = %self.to_error(), "memory is low; raising alarm"),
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
    pub metrics: Metrics,
    pub host: Host,
}

impl CapacityCheck {
    pub(super) fn memory_limit(&self) -> Option<u64> {
        self.capacity.resources.memory_bytes
    }

    pub(crate) fn index_memory(&self) -> IndexMemory {
        let (store, uses_segments) = (self.state.store(), self.engine.uses_segments());
        let lease_bytes = self.state.leases().memory_bytes();
        let other_bytes = lease_bytes + self.state.auth().memory_bytes() as u64;
        // Values that are about to be flushed count as buffers.
        let is_flushing = uses_segments && !self.flusher.is_disk_full();
        let bytes = store.index_bytes() + other_bytes + if is_flushing { 0 } else { store.unwritten_bytes() };
        let index =
            IndexMemory::new(bytes, self.capacity.resources.memory_bytes.unwrap_or(u64::MAX), uses_segments);
        IndexMemory { dead_bytes: if is_flushing { store.dead_index_bytes() } else { 0 }, ..index }
    }

    /// Checks the member's resources until it stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut size = self.state.store().size_in_use_in_bytes();
        loop {
            let before = std::mem::replace(&mut size, self.state.store().size_in_use_in_bytes());
            // As in etcd, a disarmed alarm returns only with the next write.
            let quota = if size > before { self.check_quota().await } else { Ok(()) };
            if let Err(error) = self.check().await.and(quota) {
                tracing::warn!(%error, "failed to raise the NOSPACE alarm");
            }
            let _ = timeout_at(self.host.next_tick(CHECK_INTERVAL), self.capacity.due.notified()).await;
        }
    }

    /// Raises the alarm if writes through other members, whose quotas may be larger, have exceeded this member's.
    async fn check_quota(&self) -> Result<(), Error> {
        let Some(quota) = self.capacity.resources.quota_bytes else { return Ok(()) };
        let alarm = Alarm { member: self.me, kind: AlarmKind::NoSpace };
        let excess_size = || {
            let is_raised = self.state.alarms().contains(&alarm);
            Some(self.state.store().size_in_use_in_bytes()).filter(|size| *size > quota && !is_raised)
        };
        if excess_size().is_none() {
            return Ok(());
        }
        // A member that is catching up may be replaying data that was compacted later.
        self.reads.wait().await?;
        let Some(size) = excess_size() else { return Ok(()) };
        tracing::warn!(
            "quota-size-bytes" = quota,
            "size-bytes" = size,
            hint = "kvorumctl top shows the largest prefixes",
            "space quota exceeded; raising alarm"
        );
        self.proposals.propose_internal(Command::RaiseAlarm(alarm)).await.map(drop)
    }

    /// Refuses a put before it is proposed. A put that is refused only when it is applied still fills the WAL.
    pub(crate) async fn admit_put(self: &Arc<Self>) -> Result<(), Error> {
        let has_alarm = || self.state.alarms().iter().any(|alarm| alarm.kind == AlarmKind::NoSpace);
        if !self.capacity.is_exhausted.load(Ordering::Relaxed) && !has_alarm() {
            return Ok(());
        }
        Box::pin(async {
            // The alarm may just have been disarmed through another member.
            self.reads.wait().await?;
            match self.check().await? {
                Some(shortage) => Err(shortage.to_error()),
                None if has_alarm() => Err(Rejection::NoSpace.into()),
                None => Ok(()),
            }
        })
        .await
    }

    /// Returns the bytes of values that can be written at once: to the disk, or to memory if they cannot be flushed.
    pub(crate) async fn space_for_values(self: &Arc<Self>) -> Result<u64, Error> {
        if !self.engine.uses_segments() || self.flusher.is_disk_full() {
            return Ok(self.index_memory().slack());
        }
        let measured = Arc::clone(self);
        let volume = self.host.spawn_blocking(move || measured.measure_volumes()).await;
        Ok(volume.map_err(|_| Error::Stopped)?.map_or(0, |volume| volume.slack()))
    }

    /// Raises the alarm if a resource is exhausted.
    async fn check(self: &Arc<Self>) -> Result<Option<Shortage>, Error> {
        let alarm = Alarm { member: self.me, kind: AlarmKind::NoSpace };
        // Read first, so that a measurement from before a disarm cannot raise the alarm again.
        let is_raised = self.state.alarms().contains(&alarm);
        let measured = Arc::clone(self);
        let shortage = self.host.spawn_blocking(move || measured.find_shortage()).await;
        let shortage = shortage.map_err(|_| Error::Stopped)?;
        let was_exhausted = self.capacity.is_exhausted.swap(shortage.is_some(), Ordering::Relaxed);
        if let Some(shortage) = &shortage {
            if !was_exhausted || !is_raised {
                shortage.log();
            }
            if !is_raised {
                self.proposals.propose_internal(Command::RaiseAlarm(alarm)).await?;
            }
        }
        Ok(shortage)
    }

    fn find_shortage(&self) -> Option<Shortage> {
        let volume = self
            .manage_space()
            .inspect_err(|error| tracing::warn!(%error, "cannot check the free disk space"))
            .ok();
        let (index, metrics) = (self.index_memory(), &self.metrics.capacity);
        metrics.index_bytes.set(gauge(index.bytes));
        metrics.disk_segment_bytes.set(gauge(self.engine.segments().bytes()));
        self.capacity.is_memory_wasted.store(index.is_wasted(), Ordering::Relaxed);
        if let Some(limit) = self.capacity.resources.memory_bytes {
            metrics.memory_limit_bytes.set(gauge(limit));
            metrics.index_limit_bytes.set(gauge(index.alarm_bytes));
        }
        // An entry is written twice, and a transaction of tiny puts adds many times its size to the index.
        let safe_bytes = volume.map_or(u64::MAX, |volume| volume.slack() / 4).min(index.slack() / 32);
        self.capacity.bytes_until_check.store(gauge(safe_bytes.clamp(64 << 10, 32 << 20)), Ordering::Relaxed);
        let full = volume.filter(|volume| volume.slack() == 0 || self.flusher.is_disk_full());
        full.map(Shortage::Disk).or((index.slack() == 0).then_some(Shortage::Memory(index)))
    }

    /// Frees expendable files if space is low, and otherwise restores the ballast. Returns the fullest volume.
    fn manage_space(&self) -> io::Result<Volume> {
        let (volume, margin) = (self.measure_volumes()?, self.wal.budget_bytes() / 4);
        let Resources { quota_bytes, ballasts, .. } = &self.capacity.resources;
        let is_low = volume.slack() < margin;
        let is_near_quota =
            quota_bytes.is_some_and(|quota| self.state.store().size_in_bytes() > quota / 8 * 7);
        self.capacity.is_space_low.store(is_low || is_near_quota, Ordering::Relaxed);
        if is_low {
            self.engine.drop_older_checkpoints()?;
            if self.wal.last_beyond(u64::MAX, margin).is_some() {
                self.wal_pressure.checkpoint_due.notify_one();
                self.wal_pressure.grown.notify_one();
            }
            return self.measure_volumes();
        }
        // Kvorum 0.1 would never release a ballast file after a rollback.
        if self.engine.uses_segments()
            && !self.flusher.is_disk_full()
            && let Err(error) =
                ballasts.iter().try_for_each(|ballast| ballast.restore(volume.reserve + margin))
        {
            tracing::debug!(%error, "cannot allocate the ballast file");
        }
        Ok(volume)
    }

    fn measure_volumes(&self) -> io::Result<Volume> {
        let Self { engine, wal, metrics, .. } = self;
        let before = engine.working_bytes();
        let spaces = (engine.segments().space()?, wal.space()?);
        // A concurrent write must not count both as used and as still needed.
        let working_bytes = before.min(engine.working_bytes());
        let data = Volume::new("data", spaces.0, working_bytes, wal.budget_bytes());
        let wal = Volume::new("wal", spaces.1, working_bytes.and(Some(0)), wal.budget_bytes());
        for volume in [data, wal] {
            metrics.capacity.disk_free_bytes.with_label_values(&[volume.name]).set(gauge(volume.free));
            metrics.capacity.disk_reserve_bytes.with_label_values(&[volume.name]).set(gauge(volume.reserve));
        }
        Ok(std::cmp::min_by_key(data, wal, Volume::slack))
    }
}

fn gauge(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_limit_follows_the_sizing_table() {
        for (limit, index) in [(128, 32), (256, 64), (1024, 256), (4096, 1408)] {
            assert_eq!(IndexMemory::new(0, limit << 20, true).slack(), index << 20);
            assert_eq!(IndexMemory::new(0, limit << 20, false).slack(), index << 21);
        }
    }

    #[test]
    fn compacted_records_raise_no_alarm_within_a_margin() {
        let index = |mib: u64, dead_mib: u64| IndexMemory {
            dead_bytes: dead_mib << 20,
            ..IndexMemory::new(mib << 20, 128 << 20, true)
        };
        assert_eq!([index(32, 0), index(32, 30), index(40, 30)].map(|index| index.slack() >> 20), [0, 8, 0]);
        assert!(index(17, 3).is_wasted() && !index(16, 15).is_wasted() && !index(31, 1).is_wasted());
    }

    #[test]
    fn a_full_index_allows_deletes_after_each_compaction() {
        let space =
            |mib: u64, history| IndexMemory::new(mib << 20, 128 << 20, true).space_for_tombstones(history);
        assert_eq!([space(32, 0), space(40, 8 << 20), space(70, 0)], [8 << 20, 0, 2560 << 10]);
    }

    #[test]
    fn a_volume_is_full_at_its_reserve_unless_it_reports_no_size() {
        let slack =
            |total, free| Volume::new("data", Space { total, free }, Some(64 << 20), 512 << 20).slack();
        assert_eq!(slack(5 << 30, 193 << 20), 1 << 20);
        assert_eq!(slack(5 << 30, 1 << 20), 0);
        assert!(slack(0, 0) > 1 << 40);
    }
}
