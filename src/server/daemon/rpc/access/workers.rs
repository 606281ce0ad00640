//! Runs expensive cryptography off the API thread, with limits on threads and on queue length.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tonic::Status;

/// The most jobs that can be running or waiting.
const MAX_JOBS: usize = 4096;

pub(super) struct Workers {
    threads: Arc<Semaphore>,
    jobs: Semaphore,
}

impl Workers {
    pub(super) fn new(threads: usize) -> Workers {
        Workers { threads: Arc::new(Semaphore::new(threads)), jobs: Semaphore::new(MAX_JOBS) }
    }

    /// Runs jobs in order of arrival. A job is skipped if its request is cancelled while it waits.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let _slot = self
            .jobs
            .try_acquire()
            .map_err(|_| Status::resource_exhausted("etcdserver: too many requests"))?;
        let thread = self.threads.clone().acquire_owned().await.expect("the semaphore is never closed");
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
        assert!(workers.run(move || blocked.recv()).now_or_never().is_none());
        assert_eq!(workers.threads.available_permits(), 0);

        let mut waiting: Vec<_> =
            (0..MAX_JOBS).map(|_| Box::pin(unconstrained(workers.run(|| ())))).collect();
        assert!(waiting.iter_mut().all(|job| job.now_or_never().is_none()));
        assert_eq!(workers.run(|| ()).await.unwrap_err().code(), tonic::Code::ResourceExhausted);

        drop(waiting);
        release.send(()).unwrap();
        assert_eq!(workers.run(|| 7).await.unwrap(), 7);
    }
}
