//! Runs the storage engine's background work: flushing values, reclaiming space and reporting faults.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvorum_state::engine::{Engine, Reclaim, is_disk_full};
use tokio::sync::{Mutex, Notify};
use tokio::time::{sleep, timeout};

use super::shared::Shared;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Maintenance {
    pub flush_due: Notify,
    /// The last flush found the disk full.
    is_disk_full: AtomicBool,
    reclaiming: Mutex<()>,
}

/// Flushes values until the member stops, and stops it after a failed read or write.
pub(super) async fn run_flushes(shared: Arc<Shared>) {
    let error = loop {
        let is_due = timeout(POLL_INTERVAL, shared.maintenance.flush_due.notified()).await.is_ok();
        if shared.engine.segments().fault().is_some() {
            break record_fault(&shared).await;
        }
        let is_pending =
            !shared.engine.uses_segments() || shared.maintenance.is_disk_full.load(Ordering::Relaxed);
        if (is_due || is_pending)
            && let Err(error) = flush(&shared, u64::MAX).await
        {
            break error;
        }
    };
    shared.fail(error.to_string());
}

/// Writes about `bytes_max` of values. They stay in memory if the disk is full.
pub(super) async fn flush(shared: &Shared, bytes_max: u64) -> io::Result<()> {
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

/// Makes the next start verify all values, and returns the engine's fault.
pub(super) async fn record_fault(shared: &Shared) -> io::Error {
    if let Err(error) = shared.with_engine(|engine| engine.segments().set_suspect(true)).await {
        tracing::warn!(%error, "cannot mark the data directory for verification");
    }
    io::Error::other(shared.engine.segments().fault().unwrap_or("cannot read a stored value"))
}

/// Reclaims sparse segments until the member stops.
pub(super) async fn run_reclaims(shared: Arc<Shared>) {
    let (mut done, mut has_warned) = (None, false);
    loop {
        sleep(POLL_INTERVAL).await;
        let marker = shared.engine.reclaim_marker();
        if marker.is_none() || (marker == done && !shared.engine.segments().has_unused()) {
            continue;
        }
        match reclaim(&shared, Reclaim::Sparse).await {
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
pub(super) async fn defragment(shared: &Shared) -> io::Result<()> {
    reclaim(shared, shared.with_engine(Engine::start_defragment).await?).await
}

async fn reclaim(shared: &Shared, scope: Reclaim) -> io::Result<()> {
    let _one_at_a_time = shared.maintenance.reclaiming.lock().await;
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
