//! Raises the NOSPACE alarm before this member runs out of disk space or memory, and when it exceeds its quota.
//!
//! Every member checks itself, because a follower must store what other members accept. The alarm stops puts in the
//! whole cluster, while deletes, compaction and defragmentation use the reserve that is left. If another program
//! has filled the volume, or the member is a learner or behind, it steps aside instead
//! ([`super::neighbours`], [`super::alarm`]).

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::MemberId;
use kvorum_state::apply::{AlarmCause, Command, Rejection};
use tokio::time::{Instant, timeout, timeout_at};

use super::alarm::{self, Survey};
use super::capacity::{CapacityCheck, REUSE_TIME, Resources};
use super::headroom::{Shortage, Volume};
use super::small_voter::{self, Decision, Room};
use crate::error::Error;
use crate::node::fitness::ApplyWait;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl CapacityCheck {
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
            if !self.state.tenants().is_empty() {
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
        self.raise_quota_alarm(quota, size).await
    }

    pub(crate) async fn raise_quota_alarm(&self, quota: u64, size: u64) -> Result<(), Error> {
        if self.state.alarms().contains(&Alarm { member: self.me, kind: AlarmKind::NoSpace }) {
            return Ok(());
        }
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

    /// Raises or ends alarms, and returns the shortage for which this member refuses puts.
    async fn check(self: &Arc<Self>) -> Result<Option<Shortage>, Error> {
        let alarm = Alarm { member: self.me, kind: AlarmKind::NoSpace };
        // Read first, so that a measurement from before a disarm cannot raise the alarm again.
        let (is_raised, causes) = (self.state.alarms().contains(&alarm), self.state.alarm_causes());
        let check = Arc::clone(self);
        let now = Instant::now();
        let measure = move || {
            let volume = check.manage_space();
            check.measure(
                volume.inspect_err(|error| tracing::warn!(%error, "cannot check the free disk space")).ok(),
                now,
            )
        };
        let mut measured = self.host.spawn_blocking(measure).await.map_err(|_| Error::Stopped)?;
        let lacks_space = matches!(measured.shortage, Some(Shortage::Disk(_)));
        self.fitness.update(|fitness| fitness.lacks_space = lacks_space);

        let has_causes = || self.state.feature_level() >= AlarmCause::FEATURE_LEVEL;
        let (mut commands, mut steps_aside) = (Vec::new(), false);
        if has_causes() {
            let decision = self.judge_memory(is_raised).await;
            if decision == Decision::StepAside {
                measured.has_margin |=
                    measured.shortage.take_if(|found| matches!(found, Shortage::Memory(_))).is_some();
            }
            // Until its peers have reported, the member refuses puts but raises no alarm.
            let mut shortage = measured
                .cause()
                .filter(|cause| *cause != AlarmCause::Memory || decision == Decision::RaiseAlarm);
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

    /// Steps aside or returns, and says what a shortage of memory leads to.
    async fn judge_memory(&self, is_raised: bool) -> Decision {
        let applied = self.status.get().applied;
        let index = self.index_memory();
        let has_started_full = {
            let mut log_end = self.log_end_at_start.lock();
            log_end.take_if(|last| applied.0 > *last && (is_raised || index.has_margin()));
            log_end.is_some() && !is_raised
        };
        let was_aside = self.fitness.get().is_too_small;
        let mut decision = Decision::RaiseAlarm;
        let mut is_among_largest = false;
        if index.slack() == 0 || (was_aside && !index.has_margin()) {
            // Puts wait for the decision, however slowly a peer responds.
            self.capacity.is_exhausted.fetch_or(!was_aside, Ordering::Relaxed);
            let others = self.ask_for_room(index.counted_bytes().max(index.alarm_bytes)).await;
            is_among_largest = others.iter().all(|room| *room == Room::Lacking);
            if self.is_voter(self.me) {
                decision = match has_started_full && !was_aside {
                    true => small_voter::decide_after_restart(&others),
                    false => small_voter::decide(&others, was_aside),
                };
            }
        }
        self.capacity.is_among_largest.store(is_among_largest, Ordering::Relaxed);
        let has_refused = self
            .capacity
            .refused_snapshot
            .lock()
            .is_some_and(|at| at.elapsed() < self.timing.store_timeout());
        if has_refused || (self.fitness.get().apply_wait == Some(ApplyWait::Memory) && !is_among_largest) {
            // It could not apply the end of its own alarm.
            decision = Decision::StepAside;
        }
        let is_aside = decision == Decision::StepAside;
        match (self.fitness.update(|fitness| fitness.is_too_small = is_aside).is_too_small, is_aside) {
            (false, true) => tracing::warn!(
                index_bytes = index.bytes,
                index_limit_bytes = index.alarm_bytes,
                "the data has outgrown this member's memory limit; stepping aside; restart it with the limit of the others"
            ),
            (true, false) => tracing::info!("no longer stepping aside for lack of memory"),
            _ => {}
        }
        decision
    }

    async fn ask_for_room(&self, index_bytes: u64) -> Vec<Room> {
        let voters = self.other_voters();
        let responses = self.peers.recent_fitness(voters.clone(), REUSE_TIME).await;
        let room = |id| match responses.get(&id).and_then(|report| Room::of(report, index_bytes)) {
            Some(room) => room,
            None if self.peers.reports.lock().is_awaited(id, self.timing.stall_timeout(), Instant::now()) => {
                Room::Awaited
            }
            // A peer that has started full withholds its limits until it has decided.
            None if responses.contains_key(&id) => Room::Lacking,
            None => Room::Silent,
        };
        voters.into_iter().map(room).collect()
    }

    /// Returns whether a snapshot from a larger member is known not to fit beside the current index.
    pub(crate) async fn refuses_snapshot(&self, sender: MemberId) -> bool {
        if self.memory_limit().is_none() {
            return false;
        }
        let index = self.index_memory();
        let report = self.peers.recent_fitness([sender], REUSE_TIME).await.remove(&sender);
        let free_bytes = index.available.saturating_sub(index.bytes);
        let refuses = report
            .is_some_and(|report| small_voter::refuses_snapshot(&report, index.alarm_bytes, free_bytes));
        *self.capacity.refused_snapshot.lock() = refuses.then(Instant::now);
        refuses
    }

    pub(super) fn is_voter(&self, id: MemberId) -> bool {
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
        members.retain(|id| match reports.get(id) {
            Some(report) => report.progress.has_stalled || !self.is_voter(*id),
            None => self.peers.reports.lock().silence(*id) >= self.timing.store_timeout(),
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
        let reports = self.peers.recent_fitness(voters.clone(), REUSE_TIME).await;
        let without_space = reports.values().filter(|fitness| fitness.lacks_space).count();
        let mut survey =
            Survey { voters: voters.len(), with_space: reports.len() - without_space, without_space };
        if voters.contains(&self.me) {
            *(if lacks_space { &mut survey.without_space } else { &mut survey.with_space }) += 1;
        }
        survey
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
        // A directory at level 0 can return to Kvorum 0.1, which would never release a ballast file.
        if self.engine.uses_segments()
            && !self.flusher.is_disk_full()
            && let Err(error) =
                ballasts.iter().try_for_each(|ballast| ballast.restore(volume.reserve + margin))
        {
            tracing::debug!(%error, "cannot allocate the ballast file");
        }
        Ok(volume)
    }
}
