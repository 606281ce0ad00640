//! Applies this member's limits to requests. [`super::monitor`] decides about shortages and alarms.

use std::sync::Arc;

use kvorum_core::membership::{Alarm, AlarmKind};
use kvorum_core::types::{MemberId, Revision};
use kvorum_state::apply::{Command, Rejection, State};
use kvorum_storage::wal::Wal;
use kvorum_telemetry::metrics::Metrics;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::capacity::{Capacity, REUSE_TIME};
use super::engine::AsyncEngine;
use super::flush::Flusher;
use super::peer_limits::PeerPoll;
use super::small_voter;
use super::wal_pressure::WalPressure;
use crate::error::Error;
use crate::host::Host;
use crate::node::fitness::FitnessCell;
use crate::node::holds::{Holds, Needed};
use crate::node::status::StatusCell;
use crate::pending::proposals::Proposals;
use crate::pending::reads::Reads;
use crate::timing::Timing;
use crate::transport::peers::Peers;

/// Compares what this member uses with its limits, for requests, for peers and for the monitor.
pub(crate) struct Limiter {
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
    pub stop: CancellationToken,
    pub timing: Timing,
    pub status: StatusCell,
    pub peer_poll: PeerPoll,
    /// When a snapshot was last refused because its index would not fit.
    pub refused_snapshot: Mutex<Option<Instant>>,
    pub holds: Mutex<Holds>,
}

impl Limiter {
    /// Refuses a put before it is proposed. A put that is refused only when it is applied still fills the WAL.
    pub(crate) async fn admit_put(&self) -> Result<(), Error> {
        let has_alarm = || self.state.alarms().iter().any(|alarm| alarm.kind == AlarmKind::NoSpace);
        if !self.capacity.holds_puts() && !has_alarm() {
            return Ok(());
        }
        Box::pin(async {
            // The alarm may just have been disarmed through another member.
            self.reads.wait().await?;
            self.wait_for_check().await?;
            if has_alarm() { Err(Rejection::NoSpace.into()) } else { Ok(()) }
        })
        .await
    }

    /// Fails if the next check finds a shortage for which this member refuses puts.
    async fn wait_for_check(&self) -> Result<(), Error> {
        if !self.capacity.is_checked {
            return Ok(());
        }
        let checked = timeout(self.timing.request_timeout(), self.capacity.checks.wait_for_next());
        match self.stop.run_until_cancelled(checked).await {
            Some(Ok(result)) => result,
            Some(Err(_)) => Err(Error::Timeout),
            None => Err(Error::Stopped),
        }
    }

    pub(crate) async fn raise_quota_alarm(&self, quota: u64, size: u64) -> Result<(), Error> {
        if self.has_own_alarm() {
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
        *self.refused_snapshot.lock() = refuses.then(Instant::now);
        refuses
    }

    /// Records that a reader needs the history from `revision` on.
    pub(crate) fn hold_history(&self, reader: u64, revision: Revision) {
        self.holds.lock().renew(reader, revision, Instant::now());
    }

    /// Returns which history this member's readers need.
    pub(crate) fn needed_history(&self) -> Needed {
        self.holds.lock().needed(self.state.store().compacted_revision(), Instant::now())
    }

    pub(super) fn has_own_alarm(&self) -> bool {
        self.state.alarms().contains(&Alarm { member: self.me, kind: AlarmKind::NoSpace })
    }

    pub(super) fn is_voter(&self, id: MemberId) -> bool {
        self.state.members().voters().any(|voter| voter.id == id)
    }

    pub(crate) fn other_voters(&self) -> Vec<MemberId> {
        self.state.members().voters().map(|voter| voter.id).filter(|id| *id != self.me).collect()
    }
}
