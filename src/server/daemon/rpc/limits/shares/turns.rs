//! Lets callers take turns on a few threads.
//!
//! Each caller has its own line, from which at most one job for each thread enters the common queue. A job therefore
//! waits for one round of each other caller, however many jobs they have.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::budget::leaves_enough;

/// Names a caller. Work without one uses the default.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Line(pub(crate) u64);

pub(crate) struct Turns {
    threads: usize,
    running: Arc<Semaphore>,
    lines: Mutex<HashMap<Line, Weak<Semaphore>>>,
}

/// The right to run one job.
pub(crate) struct Turn {
    _thread: OwnedSemaphorePermit,
    _place: OwnedSemaphorePermit,
}

impl Turns {
    pub(crate) fn new(threads: usize) -> Arc<Self> {
        Arc::new(Self { threads, running: Arc::new(Semaphore::new(threads)), lines: Mutex::default() })
    }

    /// Returns whether a line may add a job to a queue that has `free` places left.
    pub(crate) fn has_room(&self, line: Line, free: usize) -> bool {
        leaves_enough(self.lines.lock().get(&line).map_or(0, Weak::strong_count), free)
    }

    pub(crate) fn try_take(&self, line: Line) -> Option<Turn> {
        let place = self.open(line).try_acquire_owned().ok()?;
        Some(Turn { _thread: self.running.clone().try_acquire_owned().ok()?, _place: place })
    }

    pub(crate) async fn take(&self, line: Line) -> Turn {
        let place = self.open(line).acquire_owned().await.expect("the semaphore is never closed");
        let thread = self.running.clone().acquire_owned().await.expect("the semaphore is never closed");
        Turn { _thread: thread, _place: place }
    }

    fn open(&self, line: Line) -> Arc<Semaphore> {
        let mut lines = self.lines.lock();
        lines.get(&line).and_then(Weak::upgrade).unwrap_or_else(|| {
            if lines.len() == lines.capacity() {
                lines.retain(|_, places| places.strong_count() > 0);
            }
            let places = Arc::new(Semaphore::new(self.threads));
            lines.insert(line, Arc::downgrade(&places));
            places
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_runaway_has_all_threads_until_another_caller_takes_the_next() {
        let turns = Turns::new(2);
        let mut running = Vec::from_iter(std::iter::from_fn(|| turns.try_take(Line(1))));
        assert_eq!(running.len(), 2);
        let mut waiting =
            Vec::from_iter([1; 50].into_iter().chain([2]).map(|line| Box::pin(turns.take(Line(line)))));
        assert!(waiting.iter_mut().all(|job| job.now_or_never().is_none()));
        running.pop();
        assert_eq!(waiting.iter_mut().position(|job| job.now_or_never().is_some()), Some(50));
    }
}
