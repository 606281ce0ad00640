//! Moves applied values from memory to segment files. If the disk is full they stay in memory; any other failure stops
//! the member.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_state::engine::is_disk_full;
use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::engine::AsyncEngine;
use crate::node::exit::ExitSignals;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Flusher {
    engine: AsyncEngine,
    due: Notify,
    /// The last flush found the disk full.
    is_disk_full: AtomicBool,
}

impl Flusher {
    pub(crate) fn new(engine: AsyncEngine) -> Self {
        Self { engine, due: Notify::new(), is_disk_full: AtomicBool::new(false) }
    }

    pub(crate) fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Ordering::Relaxed)
    }

    /// Starts a flush in the background.
    pub(crate) fn request_flush(&self) {
        self.due.notify_one();
    }

    /// Flushes values until the member stops, and stops it after a failed read or write.
    pub(crate) async fn run(self: Arc<Self>, exit: Arc<ExitSignals>) {
        let error = loop {
            let is_due =
                timeout_at(self.engine.host.next_tick(POLL_INTERVAL), self.due.notified()).await.is_ok();
            if self.engine.segments().fault().is_some() {
                break self.engine.fault();
            }
            let is_pending = !self.engine.uses_segments() || self.is_disk_full();
            if (is_due || is_pending)
                && let Err(error) = self.flush(u64::MAX).await
            {
                break error;
            }
        };
        exit.fail(error.to_string());
    }

    /// Writes about `bytes_max` of values. They stay in memory if the disk is full.
    pub(crate) async fn flush(&self, bytes_max: u64) -> io::Result<()> {
        let result = self.engine.run(move |engine| engine.flush(bytes_max)).await;
        let was_full = self.is_disk_full.swap(result.as_ref().is_err_and(is_disk_full), Ordering::Relaxed);
        match result {
            Err(error) if is_disk_full(&error) => {
                if !was_full {
                    tracing::warn!(%error, "keeping values in memory because the disk is full");
                }
                Ok(())
            }
            result => result,
        }
    }
}
