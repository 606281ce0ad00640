//! Runs expensive cryptography off the API thread, with limits on threads and on queue length.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use tokio::sync::Semaphore;
use tonic::Status;

use crate::rpc::limits::shares::{Line, Turns};
use crate::rpc::wire::status;

/// The most jobs that can be running or waiting.
const MAX_JOBS: usize = 4096;

pub(super) struct Workers {
    turns: Arc<Turns>,
    hasher: RandomState,
    jobs: Semaphore,
}

impl Workers {
    pub(super) fn new(threads: usize) -> Workers {
        Workers { turns: Turns::new(threads), hasher: RandomState::new(), jobs: Semaphore::new(MAX_JOBS) }
    }

    /// Runs a job in the turn of `name`, which need not be verified. One name cannot fill the queue.
    /// A job is skipped if its request is cancelled while it waits.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        name: &str,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let line = Line(self.hasher.hash_one(name));
        let slot =
            self.jobs.try_acquire().ok().filter(|_| self.turns.has_room(line, self.jobs.available_permits()));
        let _slot = slot.ok_or_else(status::too_many_requests)?;
        let thread = self.turns.take(line).await;
        let running = tokio::task::spawn_blocking(move || {
            // Cancelling the request does not stop the job, so the job holds the permit.
            let _thread = thread;
            job()
        });
        running.await.map_err(|_| Status::internal("an authentication task was aborted"))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::task::unconstrained;

    use super::*;

    #[tokio::test]
    async fn cancelled_requests_cannot_exceed_the_limits() {
        let workers = Workers::new(1);
        let (release, blocked) = std::sync::mpsc::channel();
        assert!(workers.run("a", move || blocked.recv()).now_or_never().is_none());
        assert!(workers.turns.try_take(Line::default()).is_none());

        let fill = |name| {
            let jobs = std::iter::repeat_with(|| Box::pin(unconstrained(workers.run(name, || ()))));
            Vec::from_iter(jobs.map_while(|mut job| job.as_mut().now_or_never().is_none().then_some(job)))
        };
        let waiting = ["a", "b", "c", "d", "e", "f", "g"].map(fill);
        assert_eq!([waiting[0].len(), waiting[1].len()], [3276, 656], "no name fills the queue");
        assert_eq!(waiting.iter().map(Vec::len).sum::<usize>(), MAX_JOBS);
        assert_eq!(workers.run("h", || ()).await.unwrap_err().code(), tonic::Code::ResourceExhausted);

        drop(waiting);
        release.send(()).unwrap();
        assert_eq!(workers.run("a", || 7).await.unwrap(), 7);
    }

    #[tokio::test]
    async fn a_jwt_check_waits_for_one_of_a_runaway() {
        let signatures = Workers::new(1);
        let busy = signatures.turns.try_take(Line::default()).unwrap();
        let (checked, order) = std::sync::mpsc::channel();
        let mut checks = ["runaway", "runaway", "runaway", "quiet"].map(|token| {
            let checked = checked.clone();
            Box::pin(signatures.run(token, move || checked.send(token).unwrap()))
        });
        assert!(checks.iter_mut().all(|check| check.now_or_never().is_none()));
        drop(busy);
        futures::future::try_join_all(checks).await.unwrap();
        assert_eq!(Vec::from_iter(order.try_iter()), ["runaway", "quiet", "runaway", "runaway"]);
    }
}
