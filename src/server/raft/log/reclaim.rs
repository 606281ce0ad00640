//! Returns the space of compacted values to the file system, in the background or on a defragment request. Only one
//! reclaim runs at a time, and each step is followed by a checkpoint, after which the old segments can be deleted.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kvorum_state::apply::State;
use kvorum_state::engine::{Engine, Reclaim, is_disk_full};
use kvorum_telemetry::metrics::Metrics;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use super::{Raft, current_state};
use crate::host::Host;
use crate::resources::capacity::Capacity;
use crate::resources::engine::AsyncEngine;
use crate::resources::flush::Flusher;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Reclaimer {
    pub raft: Raft,
    pub state: State,
    pub engine: AsyncEngine,
    pub flusher: Arc<Flusher>,
    pub capacity: Arc<Capacity>,
    pub metrics: Metrics,
    pub host: Host,
    pub reclaiming: Mutex<()>,
}

impl Reclaimer {
    /// Reclaims sparse segments until the member stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut done, mut has_warned) = (None, false);
        loop {
            sleep_until(self.host.next_tick(POLL_INTERVAL)).await;
            let scope = self.capacity.reclaim_scope();
            let marker = self.engine.reclaim_marker().map(|marker| (marker, scope));
            if marker.is_none() || (marker == done && !self.engine.segments().has_unused()) {
                continue;
            }
            let _one_at_a_time = self.reclaiming.lock().await;
            match self.reclaim(scope).await {
                Ok(()) => (done, has_warned) = (marker, false),
                Err(error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(%error, "cannot reclaim disk space");
                    }
                }
            }
        }
    }

    /// Reclaims the space of all compacted records.
    pub(crate) async fn defragment(&self) -> io::Result<()> {
        let _one_at_a_time = self.reclaiming.lock().await;
        let (store, metrics, started) = (self.state.store(), &self.metrics.disk, Instant::now());
        let sizes = || (store.size_in_bytes().cast_signed(), store.size_in_use_in_bytes().cast_signed());
        let (old_size, old_in_use) = sizes();
        tracing::info!(
            current_db_size_bytes = old_size,
            current_db_size_in_use_bytes = old_in_use,
            "defragmenting"
        );
        metrics.defragment_in_flight.set(1);
        let mut result = self.reclaim_all().await;
        if result.as_ref().is_err_and(is_disk_full) && self.release_ballasts().await {
            result = self.reclaim_all().await;
        }
        metrics.defragment_in_flight.set(0);
        result?;
        metrics.defragment.observe(started.elapsed());
        let (size, in_use) = sizes();
        tracing::info!(
            current_db_size_bytes_diff = size - old_size,
            current_db_size_bytes = size,
            current_db_size_in_use_bytes_diff = in_use - old_in_use,
            current_db_size_in_use_bytes = in_use,
            took = ?started.elapsed(),
            "finished defragmenting directory"
        );
        Ok(())
    }

    /// Returns whether any space was freed.
    async fn release_ballasts(&self) -> bool {
        let ballasts = self.capacity.resources.ballasts.clone();
        let released =
            self.host.spawn_blocking(move || ballasts.iter().filter(|ballast| ballast.release()).count());
        released.await.is_ok_and(|count| count > 0)
    }

    async fn reclaim_all(&self) -> io::Result<()> {
        let scope = self.engine.run(Engine::start_defragment).await?;
        if !self.engine.uses_segments() {
            // A migration that lacked space may fit now.
            self.flusher.flush(u64::MAX).await?;
        }
        self.reclaim(scope).await?;
        self.flusher.flush(u64::MAX).await
    }

    /// The caller holds the `reclaiming` lock.
    async fn reclaim(&self, scope: Reclaim) -> io::Result<()> {
        while self.engine.run(move |engine| engine.reclaim(scope)).await? {
            // openraft builds no snapshot unless the log has grown.
            if current_state(&self.raft).await?.save().await?.is_none() {
                break;
            }
        }
        Ok(())
    }
}
