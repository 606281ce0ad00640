//! Measures how long this member has had a leader since it applied the last stamp (see [`kvorum_state::timeline`]).

use std::sync::Arc;
use std::time::Duration;

use kvorum_state::timeline::Timeline;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Clones share the clock.
#[derive(Clone, Default)]
pub(crate) struct RunningClock(Arc<Mutex<(RunningTime, Option<Instant>)>>);

#[derive(Clone, Copy, Default)]
pub(crate) struct RunningTime {
    pub stamp_index: u64,
    pub at_stamp: Duration,
    pub since_stamp: Duration,
}

impl RunningClock {
    pub(crate) fn read(&self) -> RunningTime {
        let (time, resumed_at) = *self.0.lock();
        RunningTime {
            since_stamp: time.since_stamp + resumed_at.map_or(Duration::ZERO, |at| at.elapsed()),
            ..time
        }
    }

    /// Only the Raft thread changes the clock.
    pub(crate) fn set_running(&self, has_leader: bool) {
        let time = self.read();
        *self.0.lock() = (time, has_leader.then(Instant::now));
    }

    /// Continues from the last stamp of `timeline`.
    pub(crate) fn set(&self, timeline: &Timeline) {
        let (time, resumed_at) = &mut *self.0.lock();
        let at_stamp = Duration::from_millis(timeline.running_millis);
        *time = RunningTime { stamp_index: timeline.stamp_index, at_stamp, since_stamp: Duration::ZERO };
        *resumed_at = resumed_at.map(|_| Instant::now());
    }
}
