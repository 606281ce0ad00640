//! Writes checkpoints of the state machine, which openraft calls snapshots. A full disk skips a checkpoint and never
//! stops the member.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kvorum_state::apply;
use kvorum_state::engine::{Received, Saved, is_disk_full};
use kvorum_storage::checkpoint::{CheckpointFile, Position};
use kvorum_telemetry::metrics::Metrics;
use openraft::storage::RaftSnapshotBuilder;
use tokio::time::Instant;

use crate::codec;
use crate::resources::engine::AsyncEngine;
use crate::resources::wal_pressure::WalPressure;
use crate::types::{CommittedLeaderId, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig};

pub(crate) type Snapshot = openraft::Snapshot<CommittedLeaderId, Membership, SnapshotData>;

/// What openraft passes between the state machine and the transport.
pub(crate) enum SnapshotData {
    Saved(Arc<Saved>),
    /// It becomes a checkpoint when it is installed, after the leader's vote is durable.
    Received(Box<Received>),
    /// No checkpoint was written, because the disk is full or no entry has been applied.
    Nothing,
}

/// Whether a checkpoint is being written, and how long the last one took.
#[derive(Default)]
pub(crate) struct Progress {
    is_busy: AtomicBool,
    micros: AtomicU64,
}

impl Progress {
    pub(crate) fn begin(&self) {
        self.is_busy.store(true, Ordering::Release);
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.is_busy.load(Ordering::Acquire)
    }

    pub(crate) fn last_duration(&self) -> Duration {
        Duration::from_micros(self.micros.load(Ordering::Relaxed))
    }

    fn record_duration(&self, time: Duration) {
        self.micros.store(u64::try_from(time.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

/// Writes one view of the state off the Raft thread.
pub(crate) struct Builder {
    pub engine: AsyncEngine,
    pub metrics: Metrics,
    pub wal_pressure: Arc<WalPressure>,
    pub frozen: Option<apply::Checkpoint>,
    pub last: Option<LogId>,
    pub membership: StoredMembership,
    /// Stays busy until this builder is dropped.
    pub progress: Arc<Progress>,
}

impl Builder {
    /// Returns `None` if no entry has been applied.
    pub(crate) async fn save(&mut self) -> io::Result<Option<Arc<Saved>>> {
        let (Some(frozen), Some(last)) = (self.frozen.take(), self.last) else { return Ok(None) };
        let meta = codec::checkpoint_meta(&last, &self.membership);
        let started = Instant::now();
        let saved = self.engine.run(move |engine| engine.save(position(&last), &meta, frozen)).await?;
        let elapsed = started.elapsed();
        self.metrics.disk.checkpoint.observe(elapsed);
        self.metrics.disk.backend_commit.observe(elapsed);
        self.progress.record_duration(elapsed);
        self.wal_pressure.record_saved_checkpoint();
        Ok(Some(saved))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        match self.save().await {
            Ok(Some(saved)) => {
                let file = &saved.file;
                tracing::info!(index = file.position.index + 1, bytes = file.size_bytes, "saved snapshot");
                snapshot(saved)
            }
            Ok(None) => Ok(empty_snapshot()),
            // openraft stops on any error, but the previous checkpoint and the WAL still hold everything.
            Err(error) if is_disk_full(&error) => {
                if self.wal_pressure.record_skipped_checkpoint(Instant::now()) {
                    tracing::warn!(%error, "skipped a checkpoint because the disk is full; the WAL keeps growing");
                }
                Ok(empty_snapshot())
            }
            Err(error) => Err(error),
        }
    }
}

pub(crate) fn snapshot(saved: Arc<Saved>) -> io::Result<Snapshot> {
    Ok(Snapshot { meta: meta(&saved.file)?, snapshot: SnapshotData::Saved(saved) })
}

/// A snapshot that is older than any other, which openraft ignores.
fn empty_snapshot() -> Snapshot {
    Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotData::Nothing }
}

impl Drop for Builder {
    fn drop(&mut self) {
        self.progress.is_busy.store(false, Ordering::Release);
    }
}

pub(crate) fn position(last: &LogId) -> Position {
    Position { term: last.leader_id.term.0, index: last.index }
}

/// Decodes the metadata of a checkpoint file.
pub(crate) fn meta(file: &CheckpointFile) -> io::Result<SnapshotMeta> {
    let (last, last_membership) = codec::get_checkpoint_meta(file.meta.clone())?;
    Ok(SnapshotMeta { last_log_id: Some(last), last_membership })
}
