//! The runtime that serves clients. Raft has its own thread.
//!
//! One thread costs the least CPU per request. With more, tokio's work-stealing scheduler also spreads the calls of
//! a single connection. The threads form one runtime, so Raft still delivers a batch of results with one wake-up.

use std::io;
use std::num::NonZero;
use std::time::Duration;

use kvorum_core::space::memory::MemoryPlan;
use tokio::runtime::{Builder, Runtime};

/// Raft applies writes on one thread, which limits the use of more.
const DEFAULT_THREADS_MAX: usize = 8;
/// The allocator cannot reuse or return the memory of an idle thread, even after other threads have freed it.
const BLOCKING_THREAD_IDLE_MAX: Duration = Duration::from_millis(20);

/// Builds the runtime for [`run`](super::run()). Zero `threads` selects a number that suits the available CPUs.
pub fn api_runtime(threads: usize) -> io::Result<Runtime> {
    // This respects the cgroup's CPU quota and the affinity mask.
    let cpus = std::thread::available_parallelism().map_or(1, NonZero::get);
    let threads = if threads == 0 { default_threads(cpus) } else { threads };
    let mut builder = Builder::new_current_thread();
    if threads > 1 {
        builder = Builder::new_multi_thread();
        builder.worker_threads(threads).thread_name("api");
    }
    builder.thread_keep_alive(BLOCKING_THREAD_IDLE_MAX).enable_all().build()
}

/// Lowers `--kvorum-api-threads` to what the memory limit allows.
pub(crate) fn fit_threads(threads: usize, memory_bytes: Option<u64>) -> usize {
    match MemoryPlan::new(memory_bytes).api_threads_max() {
        1 => 1,
        max => threads.min(max),
    }
}

/// Leaves half of the CPUs to Raft, the WAL and the storage engine.
fn default_threads(cpus: usize) -> usize {
    cpus.div_ceil(2).min(DEFAULT_THREADS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_memory_limit_lowers_the_thread_count() {
        let fit = |mib: Option<u64>| [0, 8, 64].map(|threads| fit_threads(threads, mib.map(|mib| mib << 20)));
        assert_eq!([Some(255), Some(256), None].map(fit), [[1, 1, 1], [0, 8, 8], [0, 8, 64]]);
    }

    #[test]
    fn the_thread_count_follows_the_cpus_unless_it_is_set() {
        assert_eq!([1, 2, 3, 4, 8, 64].map(default_threads), [1, 1, 2, 2, 4, 8]);
        assert_eq!(api_runtime(3).unwrap().metrics().num_workers(), 3);
    }
}
