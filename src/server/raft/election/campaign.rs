//! The election timer: a voter campaigns if it hears from no leader for a random time between T and 2 T.
//!
//! This replaces openraft's timer, whose lower bound is also its timeout for votes. A vote needs nearly T on a
//! slow disk, which would leave that timer no range to randomize.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use crate::election::failover::last_position;
use crate::shared::Shared;

/// The time from which the election timeout counts. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct ElectionTimer(Arc<Mutex<TimerState>>);

#[derive(Default)]
struct TimerState {
    started: Option<Instant>,
    is_paused: bool,
}

impl ElectionTimer {
    pub(crate) fn reset(&self) {
        self.reset_after(Duration::ZERO);
    }

    pub(crate) fn reset_after(&self, delay: Duration) {
        self.0.lock().started = Some(Instant::now() + delay);
    }

    /// Stops the timer while a vote is synced, and resets it afterwards.
    pub(crate) async fn pause_during<T>(&self, sync: impl Future<Output = T>) -> T {
        self.0.lock().is_paused = true;
        let result = sync.await;
        let mut state = self.0.lock();
        *state = TimerState { started: state.started.max(Some(Instant::now())), is_paused: false };
        result
    }

    /// Returns the time of the last reset. On a leader, that is its election.
    pub(crate) fn started(&self) -> Option<Instant> {
        let state = self.0.lock();
        if state.is_paused { Some(Instant::now()) } else { state.started }
    }
}

/// Starts elections until Raft stops. openraft ignores them on a learner.
pub(crate) async fn run(shared: Arc<Shared>, pre_vote: bool) {
    let Ok(raft) = shared.raft() else { return };
    let (timer, election) = (&shared.election_timer, shared.timing.election);
    let random_timeout = || shared.host.random_duration(election..2 * election);
    let mut metrics = raft.server_metrics();
    let mut timeout = random_timeout();
    // As in etcd, the first election after a start comes early.
    let first_deadline = Instant::now() + timeout / 2;
    let mut has_campaigned_alone = false;
    loop {
        let (is_leader, is_sole_voter) = {
            let metrics = metrics.borrow_watched();
            (metrics.state == ServerState::Leader, metrics.membership_config.voter_ids().eq([shared.me]))
        };
        let deadline = timer.started().map_or(first_deadline, |started| started + timeout);
        let is_running = if is_leader {
            has_campaigned_alone = false;
            WatchReceiver::changed(&mut metrics).await.is_ok()
        } else if Instant::now() >= deadline || (is_sole_voter && !has_campaigned_alone) {
            has_campaigned_alone = is_sole_voter;
            timeout = random_timeout();
            timer.reset();
            !shared.vote_floor.admits(last_position(&shared))
                || raft.trigger().elect(pre_vote && !is_sole_voter).await.is_ok()
        } else {
            !matches!(timeout_at(deadline, WatchReceiver::changed(&mut metrics)).await, Ok(Err(_)))
        };
        if !is_running {
            return;
        }
    }
}
