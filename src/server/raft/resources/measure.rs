//! Measures this member's volumes and key index.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::space::{Limit, Usage, scale, threshold};
use kvorum_state::apply::AlarmCause;
use kvorum_state::apply::State;
use kvorum_storage::Ballast;
use tokio::time::Instant;

use super::capacity::{Capacity, MeasuredLimits, REUSE_TIME, gauge};
use super::engine::AsyncEngine;
use super::flush::Flusher;
use super::growth::Growth;
use super::headroom::{IndexMemory, Measured, Volume};
use super::limiter::Limiter;
use super::neighbours::{History, Sample};
use super::shared_limits::OwnLimits;
use crate::error::Error;
use crate::transport::fitness_message::Ceilings;

/// How often the member's own files are measured while there is space.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// What the monitor keeps of earlier measurements.
#[derive(Default)]
pub(super) struct Trends {
    neighbours: Neighbours,
    growth: Growth,
    /// The last measurement of the volumes has failed.
    has_failed: bool,
}

/// What other programs take of the data volume and the WAL's volume.
#[derive(Default)]
struct Neighbours {
    histories: Option<[History; 2]>,
    sampled_at: Option<Instant>,
    /// The free bytes of the fullest volume at that time.
    sampled_free: u64,
    was_short: bool,
    /// Whether a shortage would have been theirs at the last sample.
    are_blamed: bool,
    /// It stays set until there is a margin again.
    have_filled_volume: bool,
}

impl Neighbours {
    /// Returns whether to measure their share now. Their growth counts from their lowest sample, so a sample must follow
    /// each release of space, or a file that is deleted and grows again would count as the member's own data.
    fn is_sample_due(&self, volume: Volume, is_short: bool, now: Instant) -> bool {
        let interval = if is_short && !self.have_filled_volume { REUSE_TIME } else { SAMPLE_INTERVAL };
        is_short != self.was_short
            || volume.free.saturating_sub(self.sampled_free) > volume.margin()
            || self.sampled_at.is_none_or(|at| now.saturating_duration_since(at) >= interval)
    }
}

impl Capacity {
    pub(crate) fn index_memory(&self, state: &State, engine: &AsyncEngine, flusher: &Flusher) -> IndexMemory {
        let store = state.store();
        let uses_segments = engine.uses_segments();
        let lease_bytes = state.leases().memory_bytes();
        let other_bytes = lease_bytes + state.auth().memory_bytes() as u64;
        // Values that are about to be flushed count as buffers.
        let is_flushing = uses_segments && !flusher.is_disk_full();
        let bytes = store.index_bytes() + other_bytes + if is_flushing { 0 } else { store.unwritten_bytes() };
        let index = IndexMemory::new(bytes, self.resources.memory_bytes.unwrap_or(u64::MAX), uses_segments);
        IndexMemory { dead_bytes: if is_flushing { store.dead_index_bytes() } else { 0 }, ..index }
    }
}

impl Limiter {
    pub(super) fn memory_limit(&self) -> Option<u64> {
        self.capacity.resources.memory_bytes
    }

    pub(crate) fn index_memory(&self) -> IndexMemory {
        self.capacity.index_memory(&self.state, &self.engine, &self.flusher)
    }

    /// Compacted records count as free, because they are reclaimed when space is low.
    fn measure_ceilings(
        &self,
        volume: Option<Volume>,
        measured: &Measured,
        neighbours: &Neighbours,
    ) -> OwnLimits {
        let (store, stored) = (self.state.store(), self.disk_bytes());
        let (size, in_use) = (store.size_in_bytes(), store.size_in_use_in_bytes());
        let compacted = scale(stored, size.saturating_sub(in_use), size);
        let ceilings = Ceilings {
            disk: volume.map(|volume| volume.slack().saturating_add(compacted).saturating_add(in_use)),
            quota: self.capacity.resources.quota_bytes,
            memory: self.memory_limit().map(|_| measured.index.alarm_bytes),
        };
        OwnLimits {
            ceilings,
            saved_bytes: in_use.saturating_sub(stored - compacted),
            is_disk_full: measured.full_volume.is_some(),
            blames_neighbours: neighbours.are_blamed,
        }
    }

    /// Returns the current use of each limit.
    pub(crate) fn limits(&self) -> Vec<Usage> {
        self.usages(&self.capacity.snapshot().limits)
    }

    /// See [`Volume::hidden_limit`].
    pub(crate) fn hidden_disk_limit(&self) -> Option<&'static str> {
        self.capacity.snapshot().limits.hidden_disk_limit
    }

    fn usages(&self, measured: &MeasuredLimits) -> Vec<Usage> {
        let (store, index, resources) = (self.state.store(), self.index_memory(), &self.capacity.resources);
        let (in_use, history) = (store.size_in_use_in_bytes(), store.history_size_in_bytes());
        // Segments are compressed, and contain garbage.
        let on_disk = |bytes| scale(self.disk_bytes(), bytes, store.size_in_bytes());
        let in_memory = index.bytes.saturating_sub(index.dead_bytes);
        let limits = [
            (Limit::Quota, resources.quota_bytes, in_use, history),
            (Limit::Disk, measured.disk_bytes, on_disk(in_use), on_disk(history)),
            (
                Limit::Memory,
                resources.memory_bytes.map(|_| index.alarm_bytes),
                in_memory,
                store.history_bytes(),
            ),
        ];
        let usages = limits.into_iter().filter_map(|(limit, limit_bytes, used_bytes, history)| {
            let history_bytes = history.min(used_bytes);
            Some(Usage {
                limit,
                limit_bytes: limit_bytes?,
                used_bytes,
                history_bytes,
                forecast: measured.forecasts[limit as usize],
            })
        });
        usages.collect()
    }

    /// Includes the values that are about to be flushed.
    fn disk_bytes(&self) -> u64 {
        self.engine.segments().bytes() + self.state.store().unwritten_bytes()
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

    /// Frees expendable files if space is low, and then measures everything. It blocks on the disk.
    pub(super) fn measure(&self, trends: &mut Trends, now: Instant) -> (Measured, MeasuredLimits) {
        let (volume, was_low) = match self.manage_space() {
            Ok((volume, was_low)) => (Some(volume), was_low),
            Err(error) => {
                if !trends.has_failed {
                    tracing::warn!(%error, "cannot check the free disk space");
                }
                (None, false)
            }
        };
        trends.has_failed = volume.is_none();
        let store = self.state.store();
        let index = self.index_memory();
        self.update_metrics(index);
        // An entry is written twice, and a transaction of tiny puts adds many times its size to the index.
        let safe_bytes = volume.map_or(u64::MAX, |volume| volume.slack() / 4).min(index.slack() / 32);
        self.capacity.check_after(safe_bytes);

        let is_write_failing = self.flusher.is_disk_full() || self.wal.is_waiting_for_space();
        let is_short = volume.is_some_and(|volume| volume.slack() == 0 || is_write_failing);
        let has_disk_margin = !is_short && volume.is_some_and(|volume| volume.slack() >= volume.margin());
        let neighbours = &mut trends.neighbours;
        let is_filled =
            volume.is_some_and(|volume| self.is_filled(neighbours, volume, is_short, has_disk_margin, now));
        let measured = Measured {
            index,
            size_in_use: store.size_in_use_in_bytes(),
            full_volume: if is_short || is_filled { volume } else { None },
            is_filled,
            has_disk_margin,
        };

        let sized = volume.filter(|volume| volume.free != u64::MAX);
        let data_volume = sized.filter(|volume| volume.name == "data");
        let is_near = |quota| store.size_in_bytes() > threshold::part(quota, threshold::RECLAIM);
        let mut limits = MeasuredLimits {
            own: Some(self.measure_ceilings(data_volume, &measured, neighbours)),
            disk_bytes: sized.map(|volume| self.disk_bytes() + volume.slack()),
            forecasts: Default::default(),
            is_space_low: was_low || self.capacity.resources.quota_bytes.is_some_and(is_near),
            is_memory_wasted: index.is_wasted(),
            hidden_disk_limit: volume.and_then(|volume| volume.hidden_limit(is_short)),
        };
        for usage in self.usages(&limits) {
            limits.forecasts[usage.limit as usize] = trends.growth.record(usage, now).forecast;
        }
        (measured, limits)
    }

    fn update_metrics(&self, index: IndexMemory) {
        let metrics = &self.metrics.capacity;
        metrics.index_bytes.set(gauge(index.bytes));
        metrics.disk_segment_bytes.set(gauge(self.engine.segments().bytes()));
        if let Some(limit) = self.memory_limit() {
            metrics.memory_limit_bytes.set(gauge(limit));
            metrics.index_limit_bytes.set(gauge(index.alarm_bytes));
        }
    }

    /// Frees expendable files if space is low, and otherwise restores the ballast. Returns the fullest volume afterwards,
    /// and whether space was low.
    fn manage_space(&self) -> io::Result<(Volume, bool)> {
        let volume = self.measure_volumes()?;
        let margin = self.wal.budget_bytes() / 4;
        if volume.slack() < margin {
            self.engine.drop_older_checkpoints()?;
            if self.wal.last_beyond(u64::MAX, margin).is_some() {
                self.wal_pressure.checkpoint_due.notify_one();
                self.wal_pressure.grown.notify_one();
            }
            return Ok((self.measure_volumes()?, true));
        }
        let ballasts = &self.capacity.resources.ballasts;
        // A directory at level 0 can return to Kvorum 0.1, which would never release a ballast file.
        if self.engine.uses_segments()
            && !self.flusher.is_disk_full()
            && let Err(error) =
                ballasts.iter().try_for_each(|ballast| ballast.restore(volume.reserve + margin))
        {
            tracing::debug!(%error, "cannot allocate the ballast file");
        }
        Ok((volume, false))
    }

    /// Returns whether other programs have filled `volume`, and samples their share when that is due.
    fn is_filled(
        &self,
        known: &mut Neighbours,
        volume: Volume,
        is_short: bool,
        has_margin: bool,
        now: Instant,
    ) -> bool {
        known.have_filled_volume &= !has_margin;
        // Writes fail in spite of free space, so a shared limit is exhausted: inodes, a user's quota or a thin pool.
        known.have_filled_volume |= is_short && volume.slack() >= volume.margin();
        let is_due = known.is_sample_due(volume, is_short, now);
        known.was_short = is_short;
        if !is_due {
            return known.have_filled_volume;
        }
        let Ok(samples) = self.sample_volumes(now) else { return known.have_filled_volume };
        let index = usize::from(volume.name == "wal");
        let is_blamed = match &known.histories {
            Some(histories) => histories[index].blames_neighbours(&samples[index], volume.margin()),
            // The member's own growth would have raised its alarm before this start.
            None => !self.state.alarm_causes().contains(&(self.me, AlarmCause::Disk)),
        };
        known.have_filled_volume |= is_short && is_blamed;
        known.are_blamed = is_blamed && known.histories.is_some();
        known.sampled_at = Some(now);
        known.sampled_free = volume.free;
        let histories = known.histories.get_or_insert_with(|| samples.each_ref().map(History::new));
        histories.iter_mut().zip(&samples).for_each(|(history, sample)| history.add(sample));
        known.have_filled_volume
    }

    /// Measures the data volume and the WAL's volume, which may be the same.
    fn sample_volumes(&self, at: Instant) -> io::Result<[Sample; 2]> {
        let measure_own = || {
            let (data, wal) = (self.engine.segments().usage()?, self.wal.usage()?);
            let ballasts = &self.capacity.resources.ballasts;
            let ballast = |index: usize| ballasts.get(index).map_or(0, Ballast::allocated_bytes);
            let own = [data.bytes + ballast(0), wal.bytes + ballast(1)];
            io::Result::Ok(if data.volume == wal.volume { [own[0] + own[1]; 2] } else { own })
        };
        let before = measure_own()?;
        let spaces = [self.engine.segments().space()?, self.wal.space()?];
        let after = measure_own()?;
        Ok([0, 1].map(|index| Sample {
            at,
            used: spaces[index].total.saturating_sub(spaces[index].free),
            own_min: before[index].min(after[index]),
            own_max: before[index].max(after[index]),
        }))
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
        Ok(Volume::fullest(data, wal))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_sampled_as_soon_as_space_is_released() {
        let start = Instant::now();
        for (case, sampled_free, free, seconds, expected) in [
            ("a shortage begins", 500, 80, 1, true),
            ("it lasts", 80, 80, 1, false),
            ("it ends", 80, 81, 1, true),
            ("a file is deleted without a shortage", 100, 111, 1, true),
            ("the free space wavers", 100, 110, 1, false),
            ("the volume fills", 500, 100, 59, false),
            ("a minute has passed", 500, 500, 60, true),
        ] {
            let volume = Volume { name: "data", free, reserve: 80, lacks_inodes: false };
            let was_short = sampled_free <= volume.reserve;
            let known = Neighbours {
                sampled_at: Some(start),
                sampled_free,
                was_short,
                have_filled_volume: was_short,
                ..Neighbours::default()
            };
            let now = start + Duration::from_secs(seconds);
            assert_eq!(known.is_sample_due(volume, volume.slack() == 0, now), expected, "{case}");
        }
    }
}
