//! Runs the storage engine's background work: flushing values, reclaiming space and reporting faults.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_state::engine::{Engine, Reclaim, is_disk_full};
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout};

use crate::shared::Shared;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Maintenance {
    pub flush_due: Notify,
    /// The last flush found the disk full.
    is_disk_full: AtomicBool,
    reclaiming: Mutex<()>,
}

impl Maintenance {
    pub(crate) fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Ordering::Relaxed)
    }
}

/// Flushes values until the member stops, and stops it after a failed read or write.
pub(crate) async fn run_flushes(shared: Arc<Shared>) {
    let error = loop {
        let is_due = timeout(POLL_INTERVAL, shared.maintenance.flush_due.notified()).await.is_ok();
        if shared.engine.segments().fault().is_some() {
            break fault(&shared);
        }
        let is_pending = !shared.engine.uses_segments() || shared.maintenance.is_disk_full();
        if (is_due || is_pending)
            && let Err(error) = flush(&shared, u64::MAX).await
        {
            break error;
        }
    };
    shared.fail(error.to_string());
}

/// Writes about `bytes_max` of values. They stay in memory if the disk is full.
pub(crate) async fn flush(shared: &Shared, bytes_max: u64) -> io::Result<()> {
    let result = shared.with_engine(move |engine| engine.flush(bytes_max)).await;
    let was_full =
        shared.maintenance.is_disk_full.swap(result.as_ref().is_err_and(is_disk_full), Ordering::Relaxed);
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

/// Returns the engine's fault.
pub(crate) fn fault(shared: &Shared) -> io::Error {
    io::Error::other(shared.engine.segments().fault().unwrap_or("cannot read a stored value"))
}

/// Reclaims sparse segments until the member stops.
pub(crate) async fn run_reclaims(shared: Arc<Shared>) {
    let (mut done, mut has_warned) = (None, false);
    loop {
        sleep(POLL_INTERVAL).await;
        let scope = shared.capacity.reclaim_scope();
        let marker = shared.engine.reclaim_marker().map(|marker| (marker, scope));
        if marker.is_none() || (marker == done && !shared.engine.segments().has_unused()) {
            continue;
        }
        let _one_at_a_time = shared.maintenance.reclaiming.lock().await;
        match reclaim(&shared, scope).await {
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
pub(crate) async fn defragment(shared: &Shared) -> io::Result<()> {
    let _one_at_a_time = shared.maintenance.reclaiming.lock().await;
    let (store, metrics, started) = (shared.state.store(), &shared.metrics.disk, Instant::now());
    let sizes = || (store.size_in_bytes().cast_signed(), store.size_in_use_in_bytes().cast_signed());
    let (old_size, old_in_use) = sizes();
    tracing::info!(
        current_db_size_bytes = old_size,
        current_db_size_in_use_bytes = old_in_use,
        "defragmenting"
    );
    metrics.defragment_in_flight.set(1);
    let mut result = reclaim_all(shared).await;
    if result.as_ref().is_err_and(is_disk_full) && release_ballasts(shared).await {
        result = reclaim_all(shared).await;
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
async fn release_ballasts(shared: &Shared) -> bool {
    let ballasts = shared.capacity.resources.ballasts.clone();
    let released =
        shared.host.spawn_blocking(move || ballasts.iter().filter(|ballast| ballast.release()).count());
    released.await.is_ok_and(|count| count > 0)
}

async fn reclaim_all(shared: &Shared) -> io::Result<()> {
    let scope = shared.with_engine(Engine::start_defragment).await?;
    if !shared.engine.uses_segments() {
        // A migration that lacked space may fit now.
        flush(shared, u64::MAX).await?;
    }
    reclaim(shared, scope).await?;
    flush(shared, u64::MAX).await
}

/// The caller holds the `reclaiming` lock.
async fn reclaim(shared: &Shared, scope: Reclaim) -> io::Result<()> {
    while shared.with_engine(move |engine| engine.reclaim(scope)).await? {
        // openraft builds no snapshot unless the log has grown.
        let raft = shared.raft().map_err(io::Error::other)?;
        let builder =
            raft.with_state_machine(|machine| Box::pin(std::future::ready(machine.builder(Arc::default()))));
        if builder.await.map_err(io::Error::other)?.save().await?.is_none() {
            break;
        }
    }
    Ok(())
}
