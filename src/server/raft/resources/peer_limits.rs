//! Asks the other voters for their ceilings while there are tenants, and a learner before its promotion.
//! [`super::shared_limits`] has the rules.

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::feature::FeatureLevel;
use kvorum_core::membership::Refusal;
use kvorum_core::types::MemberId;
use kvorum_state::tenant::Free;
use tokio::time::{Instant, sleep};

use super::capacity::CapacityCheck;
use super::shared_limits::find_outgrown;
use crate::error::Error;

/// A learner that has just started may be connected only to the leader. This covers several attempts to dial it.
const LEARNER_WAIT: Duration = Duration::from_millis(500);
/// From this cluster level on, every member reports its ceilings once it has measured them.
const CEILINGS_FEATURE_LEVEL: FeatureLevel = FeatureLevel(4);

impl CapacityCheck {
    pub(crate) fn free_space(&self) -> Free {
        let in_use = self.state.store().size_in_use_in_bytes();
        self.capacity.shared.lock().free(in_use, || self.index_memory().counted_bytes())
    }

    /// Returns whether [`Self::free_space`] covers every voter that responds.
    pub(crate) fn knows_free_space(&self) -> bool {
        let members = self.state.members();
        let peers = members.voters().map(|voter| voter.id).filter(|id| *id != self.me);
        !self.capacity.is_checked || self.capacity.shared.lock().knows(peers)
    }

    /// Waits until [`Self::knows_free_space`] holds, or there are no tenants.
    pub(crate) async fn learn_free_space(&self) {
        loop {
            let polled = self.capacity.peers_polled.notified();
            if self.knows_free_space() || self.state.tenants().is_empty() {
                return;
            }
            self.capacity.peers_due.notify_one();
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
            match self.peers.ask_fitness([id]).await.remove(&id).map(|report| report.ceilings) {
                Some(Some(ceilings)) => break ceilings,
                Some(None) if self.state.feature_level() < CEILINGS_FEATURE_LEVEL => {
                    tracing::warn!(
                        learner = %id,
                        "cannot check the learner's limits; give it the quota and the memory limit of the voters"
                    );
                    return Ok(());
                }
                _ if Instant::now() >= deadline => return Err(Refusal::LearnerNotReady.into()),
                _ => sleep(LEARNER_WAIT / 10).await,
            }
        };
        let own = self.capacity.ceilings().unwrap_or_default();
        let in_use = self.state.store().size_in_use_in_bytes();
        match find_outgrown(learner, own, in_use, self.index_memory().counted_bytes()) {
            Some((limit, used, allowed)) => Err(Error::LearnerTooSmall { limit, used, allowed }),
            None => Ok(()),
        }
    }

    /// Runs after each check. It is a separate task, so that a slow peer cannot delay this member's alarm.
    pub(crate) async fn poll_peer_limits(self: Arc<Self>) {
        loop {
            self.capacity.peers_due.notified().await;
            // Without a leader there are no writes, and the other voters may still be starting.
            if self.status.get().leader.is_some() {
                self.ask_peers().await;
            }
            self.capacity.peers_polled.notify_waiters();
            if !self.knows_free_space() {
                sleep(self.timing.heartbeat).await;
            }
        }
    }

    async fn ask_peers(&self) {
        let peers: Vec<MemberId> =
            self.state.members().voters().map(|voter| voter.id).filter(|id| *id != self.me).collect();
        let asked_at = Instant::now();
        let reports = self.peers.ask_fitness(peers.clone()).await;
        let responses = peers.iter().map(|id| (*id, reports.get(id).and_then(|report| report.ceilings)));
        let in_use = self.state.store().size_in_use_in_bytes();
        let mut shared = self.capacity.shared.lock();
        shared.record(responses, asked_at, Instant::now(), self.timing.election);
        if let Some(ceiling) = shared.peer_ceilings().filter_map(|ceilings| ceilings.disk).min() {
            // A peer's WAL lowers its ceiling as it grows, so ask twice as often as that peer measures.
            self.capacity.check_within(ceiling.saturating_sub(in_use) / 8);
        }
    }
}
