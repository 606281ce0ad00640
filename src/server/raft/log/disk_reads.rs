//! The reads of the WAL that are waiting for the disk. They reveal a hung disk while there is nothing to sync.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The start of each read in progress, oldest first. Clones share the list.
#[derive(Clone, Default)]
pub(crate) struct DiskReads(Arc<Mutex<Vec<Instant>>>);

/// Ends the read when it is dropped.
pub(super) struct DiskRead {
    reads: DiskReads,
    started: Instant,
}

impl DiskReads {
    pub(super) fn begin(&self) -> DiskRead {
        let started = Instant::now();
        self.0.lock().push(started);
        DiskRead { reads: self.clone(), started }
    }

    pub(crate) fn longest_wait(&self) -> Duration {
        self.0.lock().first().map_or(Duration::ZERO, Instant::elapsed)
    }
}

impl Drop for DiskRead {
    fn drop(&mut self) {
        let mut starts = self.reads.0.lock();
        if let Some(at) = starts.iter().position(|started| *started == self.started) {
            starts.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_read_in_progress_waits() {
        let reads = DiskReads::default();
        let second = Duration::from_secs(1);
        let first = reads.begin();
        tokio::time::advance(second).await;
        let later = reads.begin();
        tokio::time::advance(second).await;
        assert_eq!(reads.longest_wait(), 2 * second);
        drop(first);
        assert_eq!(reads.longest_wait(), second);
        drop(later);
        assert_eq!(reads.longest_wait(), Duration::ZERO);
    }
}
