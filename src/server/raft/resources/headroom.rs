//! How far a measured volume or key index is from its limit. Does no I/O.

use kvorum_core::space::memory::{Part, index_limit};
use kvorum_state::apply::Rejection;
use kvorum_storage::fs::Space;
use kvorum_storage::segments::Segments;

use crate::error::Error;

#[derive(Clone, Copy, Debug)]
pub(super) struct Volume {
    pub name: &'static str,
    pub free: u64,
    pub reserve: u64,
    pub lacks_inodes: bool,
}

impl Volume {
    /// The reserve includes an eighth of the WAL's budget for the puts that are committed before the alarm.
    pub(super) fn new(name: &'static str, space: Space, working_bytes: Option<u64>, wal_budget: u64) -> Self {
        let in_flight = wal_budget.min(space.total / 2) / 8;
        let reserve = working_bytes.map_or(0, |bytes| bytes + Segments::wal_margin(space) + in_flight);
        // Some file systems report no size.
        let free = if space.total == 0 { u64::MAX } else { space.free };
        Self { name, free, reserve, lacks_inodes: space.lacks_inodes }
    }

    pub(super) fn slack(&self) -> u64 {
        self.free.saturating_sub(self.reserve)
    }

    /// Returns the slack from which a shortage is over. Less growth of other programs does not count either.
    pub(super) fn margin(&self) -> u64 {
        self.reserve / 8
    }

    /// Returns what stops writes in spite of free bytes, and what to do about it. `is_short` says whether the member has
    /// a shortage on this volume.
    pub(super) fn hidden_limit(&self, is_short: bool) -> Option<&'static str> {
        if self.slack() == 0 {
            None
        } else if self.lacks_inodes {
            Some("its volume has no free inodes; delete other programs' files from it")
        } else if is_short && self.slack() >= self.margin() {
            Some("writes fail although its volume has free space; check disk quotas and thin pools")
        } else {
            None
        }
    }

    /// Returns the volume that stops writes first.
    pub(super) fn fullest(data: Self, wal: Self) -> Self {
        std::cmp::min_by_key(data, wal, |volume| (volume.slack() > 0, !volume.lacks_inodes, volume.slack()))
    }
}

/// The memory that grows with the data.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexMemory {
    pub bytes: u64,
    /// The part of the memory limit that is not set aside for buffers.
    pub available: u64,
    pub alarm_bytes: u64,
    /// The part of `bytes` that compacted records take until it is reclaimed.
    pub dead_bytes: u64,
}

impl IndexMemory {
    pub(super) fn new(bytes: u64, limit: u64, uses_segments: bool) -> Self {
        let alarm_bytes = index_limit(limit, uses_segments);
        Self { bytes, available: Part::Data.of(limit), alarm_bytes, dead_bytes: 0 }
    }

    /// Leaves out compacted records up to a margin, so that they are reclaimed before they raise the alarm.
    pub(super) fn counted_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.dead_bytes.min(self.alarm_bytes / 4))
    }

    pub(super) fn slack(&self) -> u64 {
        self.alarm_bytes.saturating_sub(self.counted_bytes())
    }

    /// Returns whether a shortage is over.
    pub(super) fn has_margin(&self) -> bool {
        self.slack() >= self.alarm_bytes / 16
    }

    /// Returns whether further growth would take the memory of the buffers.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.counted_bytes() >= self.available
    }

    /// Returns the size up to which the index may grow while the alarm is raised. A snapshot install holds two.
    pub(super) fn ceiling(&self) -> u64 {
        self.alarm_bytes.max(self.available / 8 * 5)
    }

    pub(super) fn is_wasted(&self) -> bool {
        self.bytes > self.alarm_bytes / 2 && self.dead_bytes > self.alarm_bytes / 16
    }

    /// Some space is always left after a compaction, because deleting is the only way to shrink a full index.
    pub(crate) fn space_for_tombstones(&self, history_bytes: u64) -> u64 {
        let below_ceiling = self.ceiling().saturating_sub(self.counted_bytes());
        below_ceiling.max((self.ceiling() / 16).saturating_sub(history_bytes))
    }

    /// Fails unless an index of this size fits beside the current one, and stays below the alarm after it.
    pub(crate) fn admit_replacement(&self, bytes: u64) -> Result<(), Error> {
        let allowed = self.alarm_bytes.min(self.available.saturating_sub(self.bytes));
        if bytes <= allowed { Ok(()) } else { Err(Error::MemoryExceeded { used: bytes, allowed }) }
    }

    /// Fails if the index has reached its ceiling.
    pub(crate) fn require_headroom(&self) -> Result<(), Error> {
        match self.counted_bytes() < self.ceiling() {
            true => Ok(()),
            false => Err(Shortage::Memory(*self).to_error()),
        }
    }
}

/// The part of a measurement on which the alarms depend.
pub(super) struct Measured {
    pub index: IndexMemory,
    /// The size that counts towards the quota.
    pub size_in_use: u64,
    /// The fullest volume, if it is short of space.
    pub full_volume: Option<Volume>,
    /// Other programs have caused the shortage of disk space.
    pub is_filled: bool,
    pub has_disk_margin: bool,
}

impl Measured {
    pub(super) fn shortage(&self) -> Option<Shortage> {
        let memory = (self.index.slack() == 0).then_some(Shortage::Memory(self.index));
        self.full_volume.map(Shortage::Disk).or(memory)
    }

    /// Returns whether every shortage is over.
    pub(super) fn has_margin(&self) -> bool {
        self.has_disk_margin && self.index.has_margin()
    }
}

pub(super) enum Shortage {
    Disk(Volume),
    Memory(IndexMemory),
}

impl Shortage {
    pub(super) fn to_error(&self) -> Error {
        match self {
            Shortage::Disk(_) => Rejection::NoSpace.into(),
            Shortage::Memory(index) => {
                Error::MemoryExceeded { used: index.bytes, allowed: index.alarm_bytes }
            }
        }
    }

    pub(super) fn log(&self) {
        match self {
            Shortage::Disk(volume) if volume.hidden_limit(true).is_some() => tracing::warn!(
                volume = volume.name,
                cause = volume.hidden_limit(true),
                "cannot write in spite of free disk space; raising alarm"
            ),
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
        let slack = |total, free| {
            Volume::new("data", Space { total, free, lacks_inodes: false }, Some(64 << 20), 512 << 20).slack()
        };
        assert_eq!(slack(5 << 30, 193 << 20), 1 << 20);
        assert_eq!(slack(5 << 30, 1 << 20), 0);
        assert!(slack(0, 0) > 1 << 40);
    }

    #[test]
    fn inodes_and_quotas_are_named_only_if_bytes_are_free() {
        for (free, lacks_inodes, is_short, expected) in [
            (1000, false, false, ""),
            (1000, true, false, "inodes"),
            (81, true, true, "inodes"),
            (1000, false, true, "quotas"),
            (81, false, true, ""),
            (80, true, true, ""),
        ] {
            let volume = Volume { name: "data", free, reserve: 80, lacks_inodes };
            let limit = volume.hidden_limit(is_short).unwrap_or_default();
            assert!(
                limit.contains(expected) && limit.is_empty() == expected.is_empty(),
                "{volume:?}: {limit}"
            );
        }
    }

    #[test]
    fn a_volume_without_inodes_is_fuller_than_any_that_has_space() {
        let wal = Volume { name: "wal", free: 1000, reserve: 80, lacks_inodes: true };
        let data = |free: u64| Volume { name: "data", free, reserve: 80, lacks_inodes: false };
        assert_eq!([80, 81].map(|free| Volume::fullest(data(free), wal).name), ["data", "wal"]);
    }
}
