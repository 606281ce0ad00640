//! Lets any number of puts wait for one capacity check.
//!
//! A put never takes the result of a check that is in progress, because that check may have read the alarms and the
//! volumes before a disarm or a cleanup that the put must see. All puts that arrive during one check share the next.

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::error::Error;

#[derive(Default)]
pub(super) struct Checks {
    progress: Mutex<Progress>,
    requested: Notify,
    finished: Notify,
}

/// Checks run one at a time, and are numbered from 1.
#[derive(Default)]
struct Progress {
    begun: u64,
    finished: u64,
    /// Why the last finished check refuses puts.
    refusal: Option<Error>,
}

impl Checks {
    pub(super) fn request(&self) {
        self.requested.notify_one();
    }

    /// Requests a check, and returns the result of one that began after this call.
    pub(super) async fn wait_for_next(&self) -> Result<(), Error> {
        let begun = self.progress.lock().begun;
        self.request();
        loop {
            let finished = self.finished.notified();
            if let Some(result) = self.result_after(begun) {
                return result;
            }
            finished.await;
        }
    }

    fn result_after(&self, number: u64) -> Option<Result<(), Error>> {
        let progress = self.progress.lock();
        (progress.finished > number).then(|| progress.refusal.clone().map_or(Ok(()), Err))
    }

    pub(super) async fn wait_for_request(&self) {
        self.requested.notified().await;
    }

    /// Must precede everything that the check reads.
    pub(super) fn begin(&self) {
        self.progress.lock().begun += 1;
    }

    pub(super) fn finish(&self, refusal: Option<Error>) {
        {
            let mut progress = self.progress.lock();
            progress.finished = progress.begun;
            progress.refusal = refusal;
        }
        self.finished.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn puts_that_arrive_during_a_check_share_the_next_one() {
        let checks = Checks::default();
        let is_requested = || checks.wait_for_request().now_or_never().is_some();
        let mut early = Box::pin(checks.wait_for_next());
        assert_eq!((&mut early).now_or_never(), None);
        assert!(is_requested());

        checks.begin();
        let mut late: Vec<_> = (0..1000).map(|_| Box::pin(checks.wait_for_next())).collect();
        assert!(late.iter_mut().all(|put| put.now_or_never().is_none()));
        checks.finish(Some(Error::TooManyRequests));
        assert_eq!(early.now_or_never(), Some(Err(Error::TooManyRequests)));
        assert!(late.iter_mut().all(|put| put.now_or_never().is_none()), "that check began before them");

        assert!(is_requested());
        checks.begin();
        checks.finish(None);
        assert!(late.iter_mut().all(|put| put.now_or_never() == Some(Ok(()))));
        assert!(!is_requested(), "one check has served them all");
    }
}
