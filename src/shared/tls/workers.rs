//! Threads for handshakes. One RSA signature takes milliseconds, which the API and Raft threads cannot spare.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinSet;

/// A thread pool that starts on first use and stops when the last clone is dropped. It has no I/O driver: a socket
/// stays registered with the runtime that created it.
#[derive(Clone, Debug)]
pub struct Workers(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    name: &'static str,
    threads: usize,
    runtime: Mutex<Option<Runtime>>,
}

impl Pool {
    fn handle(&self) -> io::Result<Handle> {
        let mut slot = self.runtime.lock();
        let runtime = match slot.take() {
            Some(runtime) => runtime,
            None => Builder::new_multi_thread()
                .thread_name(self.name)
                .worker_threads(self.threads)
                .enable_time()
                .build()?,
        };
        Ok(slot.insert(runtime).handle().clone())
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        // A plain drop would block, which panics inside another runtime.
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

impl Workers {
    pub fn new(name: &'static str, threads: usize) -> Workers {
        Workers(Arc::new(Pool { name, threads, runtime: Mutex::new(None) }))
    }

    /// Runs `task` on the pool. Dropping the returned future cancels it.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = io::Result<T>> + Send + 'static,
    ) -> io::Result<T> {
        let mut tasks = JoinSet::new();
        tasks.spawn_on(task, &self.0.handle()?);
        tasks.join_next().await.expect("the set has one task")?
    }
}
