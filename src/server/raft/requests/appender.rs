//! Appends proposals to the leader's log, each behind the stamp that it needs (see [`kvorum_state::timeline`]).
//!
//! A write does not wait for its stamp to commit, only for openraft to accept it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::clock::WallClock;
use kvorum_state::apply::{Command, State};
use kvorum_state::timeline::{Stamp, Timeline};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::codec;
use crate::log::Raft;
use crate::node::running_time::RunningClock;
use crate::node::status::StatusCell;
use crate::timing::Timing;
use crate::transport::leaderships::leadership_id;
use crate::types::{CommittedLeaderId, Metrics, Proposal, RaftTerm, ResponseCallback, TypeConfig};

pub(crate) struct Appender {
    pub raft: Raft,
    pub timing: Timing,
    pub state: State,
    pub process_id: u64,
    pub wall_clock: WallClock,
    pub running: RunningClock,
    /// The term and the time of the last accepted stamp.
    pub stamped: Mutex<Option<(u64, Instant)>>,
    pub stamping: tokio::sync::Mutex<()>,
}

impl Appender {
    /// Waits while this leader's lease has expired, but it has not lost its quorum.
    ///
    /// openraft refuses writes without a lease, which it counts from the sending of a heartbeat. With round trips of
    /// more than half an election timeout, the lease lasts only briefly after each response, and retries would miss it.
    pub(super) async fn wait_for_lease(&self) {
        let mut metrics = self.raft.metrics();
        loop {
            let Some(limit) = self.time_to_renew_lease(&metrics.borrow_and_update()) else { return };
            if !matches!(timeout(limit, WatchReceiver::changed(&mut metrics)).await, Ok(Ok(()))) {
                return;
            }
        }
    }

    fn time_to_renew_lease(&self, metrics: &Metrics) -> Option<Duration> {
        let silence = openraft::Instant::elapsed(&*metrics.last_quorum_acked?);
        let has_expired = silence >= self.timing.election
            && metrics.state == ServerState::Leader
            && metrics.membership_config.voter_ids().any(|voter| voter != metrics.id);
        self.timing.quorum_timeout().checked_sub(silence).filter(|_| has_expired)
    }

    /// Appends a proposal only in `term`. Calls `on_refused` if it is certain that the proposal is not in the log and
    /// never will be.
    pub(super) async fn append(
        &self,
        term: u64,
        proposal: Proposal,
        on_refused: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let is_write =
            || codec::decode_envelope(&proposal).is_ok_and(|entry| entry.command.may_add_revision());
        if self.needs_stamp(term, is_write) && !Box::pin(self.stamp(term)).await? {
            on_refused();
            return Ok(());
        }
        self.write(term, proposal, on_refused).await
    }

    /// Gives each leadership its ID even if nothing is proposed. Runs until the member stops.
    pub(crate) async fn stamp_elections(self: Arc<Self>, status: StatusCell) {
        let mut status = status.subscribe();
        while status.changed().await.is_ok() {
            let current = *status.borrow_and_update();
            // After a refusal, the status changes again when the term's first entry is applied.
            if current.is_leader()
                && self.needs_stamp(current.term.0, || false)
                && self.stamp(current.term.0).await.is_err()
            {
                return;
            }
        }
    }

    fn needs_stamp(&self, term: u64, is_write: impl FnOnce() -> bool) -> bool {
        match *self.stamped.lock() {
            Some((stamped, at)) if stamped == term => at.elapsed() >= Timeline::STAMP_INTERVAL && is_write(),
            _ => self.state.feature_level() >= Timeline::FEATURE_LEVEL,
        }
    }

    /// Returns false if openraft refuses writes, as a new leader does until a quorum has responded.
    async fn stamp(&self, term: u64) -> io::Result<bool> {
        let _one_at_a_time = self.stamping.lock().await;
        if !self.needs_stamp(term, || true) {
            return Ok(true);
        }
        let (now, running, (refuse, mut refused)) = (Instant::now(), self.running.read(), oneshot::channel());
        let stamp = Stamp {
            leadership: leadership_id(self.process_id, term),
            unix_millis: self.wall_clock.micros() / 1000,
            elapsed_millis: running.since_stamp.as_millis().try_into().unwrap_or(u64::MAX),
            previous_index: running.stamp_index,
        };
        self.write(term, codec::leader_proposal(Command::Stamp(stamp)), move || _ = refuse.send(())).await?;
        // openraft handles its requests in order, so it has decided by the time that this one returns.
        self.raft.with_raft_state(|_| ()).await.map_err(io::Error::other)?;
        let is_accepted = refused.try_recv().is_err();
        if is_accepted {
            *self.stamped.lock() = Some((term, now));
        }
        Ok(is_accepted)
    }

    async fn write(
        &self,
        term: u64,
        proposal: Proposal,
        on_refused: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let responder = ResponseCallback::new(move |result: ClientWriteResult<TypeConfig>| {
            if let Err(ClientWriteError::ForwardToLeader(_)) = result {
                on_refused();
            }
        });
        let write = self.raft.write(proposal).with_leader(CommittedLeaderId::new(RaftTerm(term)));
        write.responder(responder).await.map_err(io::Error::other)
    }
}
