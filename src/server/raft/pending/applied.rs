//! This member's applied index, and the requests that wait for it. A wait never succeeds before its index is applied.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::waker::BatchWaker;
use crate::error::Error;

pub(crate) type Waiter = oneshot::Sender<Result<(), Error>>;

/// Uses client indexes, where the first entry is 1.
#[derive(Default)]
pub(crate) struct AppliedIndex {
    index: AtomicU64,
    waiting: Mutex<Vec<Wait>>,
    waker: BatchWaker,
}

struct Wait {
    index: u64,
    deadline: Instant,
    waiters: Vec<Waiter>,
}

impl AppliedIndex {
    pub(crate) fn new(waker: BatchWaker) -> Self {
        Self { waker, ..Self::default() }
    }

    pub(crate) fn index(&self) -> u64 {
        self.index.load(Ordering::Acquire)
    }

    /// Call this after each batch of entries has been applied.
    pub(crate) fn advance(&self, index: u64) {
        self.index.store(index, Ordering::Release);
        let done: Vec<_> = self.waiting.lock().extract_if(.., |wait| wait.index <= index).collect();
        self.release(done);
    }

    /// Completes `waiters` when `index` is applied, or at the deadline with [`Error::TimeoutWaitApplied`].
    pub(crate) fn register(&self, index: u64, deadline: Instant, waiters: Vec<Waiter>) {
        let wait = Wait { index, deadline, waiters };
        // The index is read under the lock, so that a concurrent advance cannot be missed.
        let mut waiting = self.waiting.lock();
        if self.index() >= index {
            drop(waiting);
            self.release(vec![wait]);
        } else {
            waiting.push(wait);
        }
    }

    fn release(&self, done: Vec<Wait>) {
        let count = done.iter().map(|wait| wait.waiters.len()).sum();
        if count > 0 {
            self.waker.wake(count, || done.into_iter().for_each(|wait| complete(wait, &Ok(()))));
        }
    }

    pub(crate) async fn wait(&self, index: u64, deadline: Instant) -> Result<(), Error> {
        let (waiter, applied) = oneshot::channel();
        self.register(index, deadline, vec![waiter]);
        applied.await.unwrap_or(Err(Error::Stopped))
    }

    pub(crate) fn expire(&self, now: Instant) {
        let mut waiting = self.waiting.lock();
        waiting
            .extract_if(.., |wait| wait.deadline <= now)
            .for_each(|wait| complete(wait, &Err(Error::TimeoutWaitApplied)));
    }

    pub(crate) fn stop(&self) {
        self.waiting.lock().drain(..).for_each(|wait| complete(wait, &Err(Error::Stopped)));
    }
}

fn complete(wait: Wait, result: &Result<(), Error>) {
    for waiter in wait.waiters {
        // The caller may have given up.
        let _ = waiter.send(result.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn a_wait_ends_at_its_index_or_its_deadline() {
        let applied = AppliedIndex::default();
        let later = Instant::now() + Duration::from_secs(60);
        let (first, mut first_result) = oneshot::channel();
        let (second, mut second_result) = oneshot::channel();
        applied.register(3, later, vec![first]);
        applied.register(5, later, vec![second]);
        applied.advance(4);
        assert_eq!(first_result.try_recv(), Ok(Ok(())));
        assert!(second_result.try_recv().is_err());
        applied.expire(later);
        assert_eq!(second_result.try_recv(), Ok(Err(Error::TimeoutWaitApplied)));
        assert_eq!(applied.wait(4, later).await, Ok(()));
    }
}
