//! The task that owns this member's capacity. It raises the NOSPACE alarm before the member runs out of disk space or
//! memory, or makes the member step aside.
//!
//! A check runs each second, after enough entries have been applied, and when puts wait for one ([`super::checks`]). It
//! has five stages: observe, ask what [`decide`] needs to know, decide, publish and propose. Checks never overlap, so an
//! older measurement cannot overwrite a newer one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::types::MemberId;
use kvorum_state::apply::{AlarmCause, Command};
use tokio::time::{Instant, timeout, timeout_at};

use super::capacity::{CapacitySnapshot, MeasuredLimits, REUSE_TIME};
use super::decide::{Answers, Decision, MonitorState, Observation, PeerAnswer, Question, decide};
use super::limiter::Limiter;
use super::measure::Trends;
use crate::error::Error;
use crate::node::fitness::ApplyWait;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct CapacityMonitor {
    limiter: Arc<Limiter>,
    state: MonitorState,
    trends: Trends,
    limits: MeasuredLimits,
    /// The last check could not commit this command. Its retries are not logged.
    failed_command: Option<Command>,
}

impl CapacityMonitor {
    /// Must be called before the member appends an entry.
    pub(crate) fn new(limiter: Arc<Limiter>) -> Self {
        let log_end = limiter.wal.bounds().1.unwrap_or(0);
        let state = MonitorState::at_start(log_end, limiter.state.store().size_in_use_in_bytes());
        Self {
            limiter,
            state,
            trends: Trends::default(),
            limits: MeasuredLimits::default(),
            failed_command: None,
        }
    }

    /// Checks the member's resources until it stops.
    pub(crate) async fn run(mut self) {
        let limiter = Arc::clone(&self.limiter);
        let checks = &limiter.capacity.checks;
        let mut next_tick = Instant::now();
        let mut has_failed = false;
        loop {
            // A check that only puts have requested does not poll the peers, because such checks can run back to back.
            let is_scheduled = Instant::now() >= next_tick || limiter.capacity.has_applied_enough();
            checks.begin();
            let result = self.check().await;
            if !has_failed && let Err(error) = &result {
                tracing::warn!(%error, "failed to raise or clear the NOSPACE alarm; retrying");
            }
            has_failed = result.is_err();
            if is_scheduled {
                limiter.request_peer_limits();
                next_tick = limiter.host.next_tick(CHECK_INTERVAL);
            }
            checks.finish(result.unwrap_or_else(Some));
            let _ = timeout_at(next_tick, checks.wait_for_request()).await;
        }
    }

    /// Returns the error with which this member refuses puts.
    async fn check(&mut self) -> Result<Option<Error>, Error> {
        let mut observed = self.observe().await?;
        let mut answers = Answers::default();
        let decision = loop {
            let question = match decide(&self.state, &observed, &answers) {
                Ok(decision) => break decision,
                Err(question) => question,
            };
            // Puts and peers must learn of the measurement, however slowly the answer comes.
            self.state = self.state.while_asking(&observed);
            self.publish(&observed);
            match question {
                Question::CatchUp => {
                    answers.has_caught_up = Some(self.limiter.reads.wait().await.is_ok());
                    observed = self.observe().await?;
                }
                Question::KeepsUp => {
                    let read = timeout(self.limiter.timing.election, self.limiter.reads.wait());
                    answers.keeps_up = Some(read.await == Ok(Ok(())));
                }
                Question::Peers(members) => answers.peers.extend(self.ask_peers(members).await),
            }
        };
        self.state = decision.state;
        self.publish(&observed);
        self.propose(&decision, &observed).await?;
        Ok(decision.shortage.map(|shortage| shortage.to_error()))
    }

    async fn observe(&mut self) -> Result<Observation, Error> {
        let limiter = Arc::clone(&self.limiter);
        // These precede the measurement. It then includes the applied entries, and one from before a disarm cannot raise
        // the alarm again.
        let is_raised = limiter.has_own_alarm();
        let causes = limiter.state.alarm_causes();
        let applied = limiter.status.get().applied.0;
        let fitness = limiter.fitness.get();

        let mut trends = std::mem::take(&mut self.trends);
        let now = Instant::now();
        let measure = move || (limiter.measure(&mut trends, now), trends);
        let measuring = self.limiter.host.spawn_blocking(measure);
        let ((measured, limits), trends) = measuring.await.map_err(|_| Error::Stopped)?;
        self.trends = trends;
        self.limits = limits;

        let limiter = &self.limiter;
        let refused_at = *limiter.refused_snapshot.lock();
        Ok(Observation {
            me: limiter.me,
            measured,
            quota_bytes: limiter.capacity.resources.quota_bytes,
            is_raised,
            causes,
            has_causes: limiter.state.feature_level() >= AlarmCause::FEATURE_LEVEL,
            other_voters: limiter.other_voters(),
            is_voter: limiter.is_voter(limiter.me),
            is_leader: limiter.status.get().is_leader(),
            applied,
            is_stuck: fitness.is_stuck,
            waits_for_memory: fitness.apply_wait == Some(ApplyWait::Memory),
            has_refused_snapshot: refused_at.is_some_and(|at| at.elapsed() < limiter.timing.store_timeout()),
        })
    }

    /// Returns an answer for each of `members`, also for those that are silent.
    async fn ask_peers(&self, members: Vec<MemberId>) -> BTreeMap<MemberId, PeerAnswer> {
        let Limiter { peers, timing, .. } = &*self.limiter;
        let mut responses = peers.recent_fitness(members.clone(), REUSE_TIME).await;
        let reports = peers.reports.lock();
        let mut answer = |id| PeerAnswer {
            report: responses.remove(&id),
            is_awaited: reports.is_awaited(id, timing.stall_timeout(), Instant::now()),
            is_gone: reports.silence(id) >= timing.store_timeout(),
        };
        members.into_iter().map(|id| (id, answer(id))).collect()
    }

    /// Shows the monitor's state to the verdict, to peers and to puts.
    fn publish(&self, observed: &Observation) {
        let state = &self.state;
        let lacks_space = observed.measured.full_volume.is_some();
        let previous = self.limiter.fitness.update(|fitness| {
            fitness.lacks_space = lacks_space;
            fitness.has_stepped_aside = state.is_aside_for_disk;
            fitness.is_too_small = state.is_aside_for_memory;
        });
        self.limiter.capacity.publish(CapacitySnapshot {
            limits: self.limits,
            holds_puts: state.holds_puts,
            is_undecided: state.is_undecided(observed),
            is_among_largest: state.is_among_largest,
        });
        match (previous.is_too_small, state.is_aside_for_memory) {
            (false, true) => tracing::warn!(
                index_bytes = observed.measured.index.bytes,
                index_limit_bytes = observed.measured.index.alarm_bytes,
                "the data has outgrown this member's memory limit; stepping aside; restart it with the limit of the others"
            ),
            (true, false) => tracing::info!("no longer stepping aside for lack of memory"),
            _ => {}
        }
        match (previous.has_stepped_aside, state.is_aside_for_disk) {
            (false, true) => {
                let cause = self.limits.hidden_disk_limit;
                tracing::warn!(cause, "the volume is full, but a quorum may have space; stepping aside")
            }
            (true, false) if !lacks_space => tracing::info!("the volume has free space again; returning"),
            _ => {}
        }
    }

    /// Raises and clears alarms, and waits until this member has applied that.
    async fn propose(&mut self, decision: &Decision, observed: &Observation) -> Result<(), Error> {
        let retried = self.failed_command.take();
        if let Some(quota) = decision.exceeded_quota {
            self.limiter.raise_quota_alarm(quota, observed.measured.size_in_use).await?;
        }
        for command in &decision.commands {
            match (command, &decision.shortage) {
                _ if retried.as_ref() == Some(command) => {}
                (Command::SetShortage { member, cause: None }, _) => {
                    tracing::info!(%member, "the shortage is over; clearing alarm");
                }
                (_, Some(shortage)) => shortage.log(),
                (_, None) => {}
            }
            let proposed = self.limiter.proposals.propose_internal(command.clone()).await;
            proposed.inspect_err(|_| self.failed_command = Some(command.clone()))?;
        }
        Ok(())
    }
}
