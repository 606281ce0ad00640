//! The times from which a member measures its leader's silence. The election timer never runs while a vote is synced.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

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

/// The time of the last append or heartbeat from a leader. Unlike the election timer, a campaign does not reset it.
#[derive(Clone, Default)]
pub(crate) struct LeaderContact(Arc<Mutex<Option<Instant>>>);

impl LeaderContact {
    pub(crate) fn record(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(crate) fn is_silent_for(&self, duration: Duration) -> bool {
        self.0.lock().is_none_or(|contact| contact.elapsed() > duration)
    }
}
