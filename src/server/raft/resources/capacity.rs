//! Raises the NOSPACE alarm before this member runs out of disk space or memory, and when it exceeds its quota.
//!
//! Every member checks itself, because a follower must store what other members accept. The alarm stops puts in the
//! whole cluster, while deletes, compaction and defragmentation use the reserve that is left. If another program
//! has filled the volume, or the member is a learner or behind, it steps aside instead
//! ([`super::neighbours`], [`super::alarm`]).

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::space::{Forecast, Limit, Usage, index_limit, memory_for_data, scale};
use kvorum_core::types::MemberId;
use kvorum_state::apply::{AlarmCause, Command, Rejection, State};
use kvorum_state::engine::Reclaim;
use kvorum_storage::Ballast;
use kvorum_storage::fs::Space;
use kvorum_storage::segments::Segments;
use kvorum_storage::wal::Wal;
use kvorum_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use super::alarm::{self, Survey};
use super::engine::AsyncEngine;
use super::flush::Flusher;
use super::growth::Growth;
use super::neighbours::{History, Sample};
use super::shared_limits::{OwnLimits, SharedLimits};
use super::wal_pressure::WalPressure;
use crate::error::Error;
use crate::host::Host;
use crate::node::fitness::FitnessCell;
use crate::node::holds::Holds;
use crate::node::status::StatusCell;
use crate::pending::proposals::Proposals;
use crate::pending::reads::Reads;
use crate::timing::Timing;
use crate::transport::message::Ceilings;
use crate::transport::peers::Peers;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often the member's own files are measured while there is space.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);
/// Refused puts repeat the check. Its costly parts are reused for this long.
const REUSE_TIME: Duration = Duration::from_millis(500);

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
    due: Notify,
    /// The next check is due after this many bytes of entries.
    bytes_until_check: AtomicI64,
    is_exhausted: AtomicBool,
    is_space_low: AtomicBool,
    is_memory_wasted: AtomicBool,
    /// The size that the segments may reach, as of the last check.
    disk_limit: Mutex<Option<u64>>,
    pub(super) shared: Mutex<SharedLimits>,
    pub(super) peers_due: Notify,
    pub(super) peers_polled: Notify,
    growth: Mutex<Growth>,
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

    /// Returns the ceilings to report to peers (see [`super::shared_limits`]).
    pub(crate) fn ceilings(&self) -> Option<Ceilings> {
        self.shared.lock().reported_ceilings()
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

    /// Returns the slack from which a shortage is over. Less growth of other programs does not count either.
    fn margin(&self) -> u64 {
        self.reserve / 8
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
    fn new(bytes: u64, limit: u64, uses_segments: bool) -> Self {
        let alarm_bytes = index_limit(limit, uses_segments);
        Self { bytes, available: memory_for_data(limit), alarm_bytes, dead_bytes: 0 }
    }

    /// Leaves out compacted records up to a margin, so that they are reclaimed before they raise the alarm.
    pub(super) fn counted_bytes(&self) -> u64 {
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

/// What other programs take of the data volume and the WAL's volume.
#[derive(Default)]
pub(crate) struct Neighbours {
    histories: Option<[History; 2]>,
    sampled_at: Option<Instant>,
    was_short: bool,
    /// Whether a shortage would have been theirs at the last sample.
    are_blamed: bool,
    /// It stays set until there is a margin again.
    have_filled_volume: bool,
}

/// The result of one check.
struct Measured {
    shortage: Option<Shortage>,
    /// Other programs have caused the shortage of disk space.
    is_filled: bool,
    has_margin: bool,
}

impl Measured {
    fn cause(&self) -> Option<AlarmCause> {
        self.shortage.as_ref().map(|shortage| match shortage {
            Shortage::Disk(_) if self.is_filled => AlarmCause::FilledVolumes,
            Shortage::Disk(_) => AlarmCause::Disk,
            Shortage::Memory(_) => AlarmCause::Memory,
        })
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
    pub peers: Arc<Peers>,
    pub fitness: FitnessCell,
    pub metrics: Metrics,
    pub host: Host,
    pub neighbours: Mutex<Neighbours>,
    pub timing: Timing,
    pub status: StatusCell,
    /// Since when each other member with an alarm has not responded to this leader.
    pub silent_since: Mutex<BTreeMap<MemberId, Instant>>,
    pub last_survey: tokio::sync::Mutex<Option<(Instant, Survey)>>,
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

    /// Compacted records count as free, because they are reclaimed when space is low.
    fn measure_ceilings(&self, volume: Option<Volume>, index: IndexMemory, is_disk_full: bool) -> OwnLimits {
        let (store, stored) = (self.state.store(), self.disk_bytes());
        let (size, in_use) = (store.size_in_bytes(), store.size_in_use_in_bytes());
        let compacted = scale(stored, size.saturating_sub(in_use), size);
        let ceilings = Ceilings {
            disk: volume.map(|volume| volume.slack().saturating_add(compacted).saturating_add(in_use)),
            quota: self.capacity.resources.quota_bytes,
            memory: self.memory_limit().map(|_| index.alarm_bytes),
        };
        let blames_neighbours = self.neighbours.lock().are_blamed;
        OwnLimits {
            ceilings,
            saved_bytes: in_use.saturating_sub(stored - compacted),
            is_disk_full,
            blames_neighbours,
        }
    }

    /// Returns the use of each limit, and records it for the forecast.
    pub(crate) fn limits(&self, now: Instant) -> Vec<Usage> {
        let (store, index, resources) = (self.state.store(), self.index_memory(), &self.capacity.resources);
        let (in_use, history) = (store.size_in_use_in_bytes(), store.history_size_in_bytes());
        // Segments are compressed, and contain garbage.
        let on_disk = |bytes| scale(self.disk_bytes(), bytes, store.size_in_bytes());
        let in_memory = index.bytes.saturating_sub(index.dead_bytes);
        let limits = [
            (Limit::Quota, resources.quota_bytes, in_use, history),
            (Limit::Disk, *self.capacity.disk_limit.lock(), on_disk(in_use), on_disk(history)),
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
                forecast: Forecast::Unknown,
            })
        });
        usages.map(|usage| self.capacity.growth.lock().record(usage, now)).collect()
    }

    /// Includes the values that are about to be flushed.
    fn disk_bytes(&self) -> u64 {
        self.engine.segments().bytes() + self.state.store().unwritten_bytes()
    }

    /// Checks the member's resources until it stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut size = self.state.store().size_in_use_in_bytes();
        loop {
            let before = std::mem::replace(&mut size, self.state.store().size_in_use_in_bytes());
            // As in etcd, a disarmed alarm returns only with the next write.
            let quota = if size > before { self.check_quota().await } else { Ok(()) };
            if let Err(error) = self.check().await.and(quota) {
                tracing::warn!(%error, "failed to raise or clear the NOSPACE alarm");
            }
            if self.state.tenants().is_empty() {
                self.capacity.shared.lock().forget_peers();
            } else {
                self.capacity.peers_due.notify_one();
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
        if excess_size().is_none() || !self.is_voter(self.me) {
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
        self.proposals
            .propose_internal(Command::raise_quota_alarm(self.me, self.state.feature_level()))
            .await
            .map(drop)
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

    /// Raises or ends alarms, and returns the shortage for which this member refuses puts.
    async fn check(self: &Arc<Self>) -> Result<Option<Shortage>, Error> {
        let alarm = Alarm { member: self.me, kind: AlarmKind::NoSpace };
        // Read first, so that a measurement from before a disarm cannot raise the alarm again.
        let (is_raised, causes) = (self.state.alarms().contains(&alarm), self.state.alarm_causes());
        let (check, now) = (Arc::clone(self), Instant::now());
        let measured =
            self.host.spawn_blocking(move || check.measure(now)).await.map_err(|_| Error::Stopped)?;
        let lacks_space = matches!(measured.shortage, Some(Shortage::Disk(_)));
        self.fitness.update(|fitness| fitness.lacks_space = lacks_space);

        let has_causes = || self.state.feature_level() >= AlarmCause::FEATURE_LEVEL;
        let (mut commands, mut steps_aside) = (Vec::new(), false);
        if has_causes() {
            let mut shortage = measured.cause();
            if shortage.is_some() && !measured.is_filled && !self.keeps_up(is_raised).await {
                shortage = shortage.and_then(alarm::local_cause);
            }
            let (is_local, dropped_out) =
                (shortage == Some(AlarmCause::FilledVolumes), self.find_dropped_out(&causes).await);
            let needs_survey = is_local
                || !dropped_out.is_empty()
                || causes.iter().any(|(_, cause)| *cause == AlarmCause::FilledVolumes);
            let survey = if needs_survey { self.survey(lacks_space).await } else { Survey::default() };

            commands = alarm::decide(&alarm::Facts {
                me: self.me,
                shortage,
                has_margin: measured.has_margin,
                dropped_out: &dropped_out,
                is_raised,
                causes: &causes,
                survey,
            });
            steps_aside = is_local && !survey.rules_out_quorum();
        } else if measured.shortage.is_some() && !is_raised {
            self.capacity.is_exhausted.store(true, Ordering::Relaxed);
            // A member that is joining does not know the level yet.
            self.reads.wait().await?;
            commands.extend((!has_causes() && self.is_voter(self.me)).then_some(Command::RaiseAlarm(alarm)));
        }
        self.set_stepped_aside(steps_aside);
        let shortage = measured.shortage.filter(|_| !steps_aside);
        let was_exhausted = self.capacity.is_exhausted.swap(shortage.is_some(), Ordering::Relaxed);
        if let Some(shortage) =
            shortage.as_ref().filter(|_| !commands.is_empty() && (!was_exhausted || !is_raised))
        {
            shortage.log();
        }
        for command in commands {
            if let Command::SetShortage { member, cause: None } = command {
                tracing::info!(%member, "the shortage is over; clearing alarm");
            }
            self.proposals.propose_internal(command).await?;
        }
        Ok(shortage)
    }

    fn is_voter(&self, id: MemberId) -> bool {
        self.state.members().voters().any(|voter| voter.id == id)
    }

    /// Returns whether this member is a voter that applies new entries, so that it could also end its alarm.
    async fn keeps_up(&self, is_raised: bool) -> bool {
        self.is_voter(self.me)
            && !self.fitness.get().is_stuck
            && (is_raised
                || self.status.get().is_leader()
                || timeout(self.timing.election, self.reads.wait()).await == Ok(Ok(())))
    }

    /// See [`alarm::Facts::dropped_out`].
    async fn find_dropped_out(&self, causes: &[(MemberId, AlarmCause)]) -> Vec<MemberId> {
        let mut members: Vec<MemberId> = causes
            .iter()
            .map(|(id, _)| *id)
            .filter(|id| *id != self.me && self.status.get().is_leader())
            .collect();
        let reports = self.peers.ask_fitness(members.clone()).await;
        let mut silent_since = self.silent_since.lock();
        silent_since.retain(|id, _| members.contains(id) && !reports.contains_key(id));
        members.retain(|id| match reports.get(id) {
            // Kvorum 0.4 reports no progress, and would raise its alarm again.
            Some(report) => {
                report.progress.is_some_and(|progress| progress.has_stalled || !self.is_voter(*id))
            }
            None => {
                silent_since.entry(*id).or_insert_with(Instant::now).elapsed() >= self.timing.store_timeout()
            }
        });
        members
    }

    fn set_stepped_aside(&self, steps_aside: bool) {
        let previous = self.fitness.update(|fitness| fitness.has_stepped_aside = steps_aside);
        match (previous.has_stepped_aside, steps_aside) {
            (false, true) => {
                tracing::warn!("the volume is full, but a quorum may have space; stepping aside")
            }
            (true, false) if !previous.lacks_space => {
                tracing::info!("the volume has free space again; returning")
            }
            _ => {}
        }
    }

    /// Asks the other voters whether they have disk space.
    async fn survey(&self, lacks_space: bool) -> Survey {
        let voters: Vec<MemberId> = self.state.members().voters().map(|voter| voter.id).collect();
        let mut last = self.last_survey.lock().await;
        let mut survey = match last
            .filter(|(at, survey)| at.elapsed() < REUSE_TIME && survey.voters == voters.len())
        {
            Some((_, survey)) => survey,
            None => {
                let reports = self.peers.ask_fitness(voters.clone()).await;
                let without_space = reports.values().filter(|fitness| fitness.lacks_space).count();
                let survey =
                    Survey { voters: voters.len(), with_space: reports.len() - without_space, without_space };
                last.insert((Instant::now(), survey)).1
            }
        };
        if voters.contains(&self.me) {
            *(if lacks_space { &mut survey.without_space } else { &mut survey.with_space }) += 1;
        }
        survey
    }

    fn measure(&self, now: Instant) -> Measured {
        let volume = self
            .manage_space()
            .inspect_err(|error| tracing::warn!(%error, "cannot check the free disk space"))
            .ok();
        let (index, metrics) = (self.index_memory(), &self.metrics.capacity);
        let sized = volume.filter(|volume| volume.free != u64::MAX);
        *self.capacity.disk_limit.lock() = sized.map(|volume| self.disk_bytes() + volume.slack());
        self.limits(now);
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
        let is_write_failing = self.flusher.is_disk_full() || self.wal.is_waiting_for_space();
        let is_short = volume.is_some_and(|volume| volume.slack() == 0 || is_write_failing);
        let has_disk_margin = !is_short && volume.is_some_and(|volume| volume.slack() >= volume.margin());
        let is_filled = volume.is_some_and(|volume| self.is_filled(volume, is_short, has_disk_margin, now));
        let full = volume.filter(|_| is_short || is_filled);
        let own = self.measure_ceilings(sized.filter(|volume| volume.name == "data"), index, full.is_some());
        self.capacity.shared.lock().own = Some(own);
        Measured {
            shortage: full.map(Shortage::Disk).or((index.slack() == 0).then_some(Shortage::Memory(index))),
            is_filled,
            has_margin: has_disk_margin && index.slack() >= index.alarm_bytes / 16,
        }
    }

    /// Returns whether other programs have filled `volume`, and samples their share when that is due.
    fn is_filled(&self, volume: Volume, is_short: bool, has_margin: bool, now: Instant) -> bool {
        let mut known = self.neighbours.lock();
        known.have_filled_volume &= !has_margin;
        // Writes fail in spite of free space, so a shared limit is exhausted: inodes, a user's quota or a thin pool.
        known.have_filled_volume |= is_short && volume.slack() >= volume.margin();
        let is_new = !std::mem::replace(&mut known.was_short, is_short) && is_short;
        let interval = if is_short && !known.have_filled_volume { REUSE_TIME } else { SAMPLE_INTERVAL };
        if !is_new && known.sampled_at.is_some_and(|at| now.saturating_duration_since(at) < interval) {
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
