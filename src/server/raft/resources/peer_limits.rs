//! Asks the other voters for their ceilings while there are tenants, and a learner before its promotion.
//! [`super::shared_limits`] has the rules.

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::membership::Refusal;
use kvorum_core::space::PeerFree;
use kvorum_core::types::MemberId;
use kvorum_state::tenant::Free;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::capacity::REUSE_TIME;
use super::limiter::Limiter;
use super::shared_limits::{OwnLimits, find_outgrown, lowest};
use crate::error::Error;
use crate::transport::fitness_message::{Ceilings, PeerSpace};

/// A learner that has just started may be connected only to the leader. This covers several attempts to dial it.
const LEARNER_WAIT: Duration = Duration::from_millis(500);

/// The signals of [`Limiter::poll_peer_limits`].
#[derive(Default)]
pub(crate) struct PeerPoll {
    due: Notify,
    finished: Notify,
}

impl Limiter {
    pub(crate) fn free_space(&self) -> Free {
        let in_use = self.state.store().size_in_use_in_bytes();
        let own = self.own_limits().unwrap_or_default();
        own.free(self.peer_ceilings(), in_use, || self.index_memory().counted_bytes())
    }

    fn own_limits(&self) -> Option<OwnLimits> {
        let mut own = self.capacity.snapshot().limits.own?;
        if self.fitness.get().is_too_small {
            own.ceilings = Ceilings { disk: None, memory: None, ..own.ceilings };
        }
        Some(own)
    }

    fn peer_ceilings(&self) -> Ceilings {
        let voters = self.other_voters();
        let reports = self.peers.reports.lock();
        lowest(voters.into_iter().filter_map(|id| reports.get(id)))
    }

    /// Returns the ceilings to report to peers, or `None` until they are known. The peers then keep the previous ones.
    pub(crate) fn ceilings(&self) -> Option<Ceilings> {
        // A stuck member always reports, because its peers would otherwise take it to have no limits.
        if self.capacity.snapshot().is_undecided && !self.fitness.get().is_stuck {
            return None;
        }
        let own = self.own_limits()?;
        // Only tenants need the ceilings of a silent voter, and only they keep its report current.
        let voters = if self.state.tenants().is_empty() { Vec::new() } else { self.other_voters() };
        let reports = self.peers.reports.lock();
        Some(own.reported(voters.into_iter().filter_map(|id| reports.get(id))))
    }

    /// Returns the free space to report to peers.
    pub(crate) fn space(&self) -> Option<PeerSpace> {
        let free = PeerFree::of(self.me, &self.limits())?;
        Some(PeerSpace {
            free_quota: free.quota_bytes,
            free_disk: free.disk_bytes,
            free_memory: free.memory_bytes,
            index_bytes: self.index_memory().counted_bytes(),
        })
    }

    pub(crate) async fn peer_free_space(&self, member: MemberId) -> Option<PeerFree> {
        let space = self.peers.recent_fitness([member], REUSE_TIME).await.remove(&member)?.space?;
        Some(PeerFree {
            member,
            quota_bytes: space.free_quota,
            disk_bytes: space.free_disk,
            memory_bytes: space.free_memory,
        })
    }

    /// Returns whether [`Self::free_space`] covers every voter that responds.
    pub(crate) fn knows_free_space(&self) -> bool {
        let now = Instant::now();
        let is_awaited = |id| self.peers.reports.lock().is_awaited(id, self.timing.election, now);
        !self.capacity.is_checked
            || (self.own_limits().is_some() && !self.other_voters().into_iter().any(is_awaited))
    }

    /// Waits until [`Self::knows_free_space`] holds, or there are no tenants.
    pub(crate) async fn learn_free_space(&self) {
        loop {
            let polled = self.peer_poll.finished.notified();
            if self.knows_free_space() || self.state.tenants().is_empty() {
                return;
            }
            self.peer_poll.due.notify_one();
            polled.await;
        }
    }

    /// Fails if this learner would raise the alarm as a voter, or has not reported its limits. The leader checks all other rules.
    pub(crate) async fn admit_voter(&self, id: MemberId) -> Result<(), Error> {
        let is_learner = self.state.members().get(id).is_some_and(|member| member.is_learner);
        if !is_learner || id == self.me {
            return Ok(());
        }
        let deadline = Instant::now() + LEARNER_WAIT;
        let learner = loop {
            match self.peers.ask_fitness([id]).await.remove(&id).and_then(|report| report.ceilings) {
                Some(ceilings) => break ceilings,
                None if Instant::now() >= deadline => return Err(Refusal::LearnerNotReady.into()),
                None => sleep(LEARNER_WAIT / 10).await,
            }
        };
        let own = self.ceilings().unwrap_or_default();
        let in_use = self.state.store().size_in_use_in_bytes();
        match find_outgrown(learner, own, in_use, self.index_memory().counted_bytes()) {
            Some((limit, used, allowed)) => Err(Error::LearnerTooSmall { limit, used, allowed }),
            None => Ok(()),
        }
    }

    /// Starts a poll if there are tenants, whose shares depend on the peers' limits.
    pub(super) fn request_peer_limits(&self) {
        if !self.state.tenants().is_empty() {
            self.peer_poll.due.notify_one();
        }
    }

    /// Keeps the peers' reports current. It is a separate task, so that a slow peer cannot delay this member's alarm.
    pub(crate) async fn poll_peer_limits(self: Arc<Self>) {
        loop {
            self.peer_poll.due.notified().await;
            // Without a leader there are no writes, and the other voters may still be starting.
            if self.status.get().leader.is_some() {
                self.ask_peers().await;
            }
            self.peer_poll.finished.notify_waiters();
            if !self.knows_free_space() {
                sleep(self.timing.heartbeat).await;
            }
        }
    }

    async fn ask_peers(&self) {
        self.peers.ask_fitness(self.other_voters()).await;
        let in_use = self.state.store().size_in_use_in_bytes();
        if let Some(ceiling) = self.peer_ceilings().disk {
            // A peer's WAL lowers its ceiling as it grows, so ask twice as often as that peer measures.
            self.capacity.check_within(ceiling.saturating_sub(in_use) / 8);
        }
    }
}
