//! Checkpoints of the state machine: written in the background, sent to members that fell behind.

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kvorum_state::apply;
use kvorum_storage::Checkpoints;
use kvorum_storage::checkpoint::{CheckpointFile, CheckpointWriter, Position};
use kvorum_telemetry::metrics::Seconds;
use openraft::storage::RaftSnapshotBuilder;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use super::codec;
use super::types::{LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};

/// What openraft hands from the state machine to the transport and back.
pub(super) enum SnapshotData {
    /// A checkpoint that lies complete on our disk.
    File(CheckpointFile),
    /// One that came from the leader. It gets its name when it is installed, after the vote that
    /// goes with it is durable.
    Received(Box<CheckpointWriter>),
    /// No checkpoint was written, because the disk is full or no entry has been applied.
    Nothing,
}

/// The newest checkpoint, kept so that its file is not checked again for every send.
#[derive(Clone, Default)]
pub(super) struct Latest(Arc<Mutex<Option<CheckpointFile>>>);

impl Latest {
    pub(super) fn new(file: Option<CheckpointFile>) -> Self {
        Self(Arc::new(Mutex::new(file)))
    }

    pub(super) fn get(&self) -> Option<CheckpointFile> {
        self.0.lock().clone()
    }

    /// Takes the newer one: a checkpoint that was being written while a snapshot came is older.
    pub(super) fn offer(&self, file: CheckpointFile) {
        let mut latest = self.0.lock();
        if latest.as_ref().is_none_or(|latest| latest.position < file.position) {
            *latest = Some(file);
        }
    }
}

/// Whether a checkpoint is being written, and how long the last one took.
#[derive(Default)]
pub(super) struct Writing {
    busy: AtomicBool,
    micros: AtomicU64,
}

impl Writing {
    pub(super) fn begin(&self) {
        self.busy.store(true, Ordering::Release);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.busy.load(Ordering::Acquire)
    }

    pub(super) fn last_took(&self) -> Duration {
        Duration::from_micros(self.micros.load(Ordering::Relaxed))
    }

    fn took(&self, time: Duration) {
        self.micros.store(u64::try_from(time.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

/// Writes one frozen view of the state, away from the Raft thread.
pub(super) struct Builder {
    pub checkpoints: Checkpoints,
    pub latest: Latest,
    pub frozen: Option<apply::Checkpoint>,
    /// What it comes to on the disk, or a little less.
    pub size_bytes: u64,
    pub last: Option<LogId>,
    pub membership: StoredMembership,
    /// Ends with this builder, so that the next one may begin.
    pub writing: Arc<Writing>,
    pub seconds: Seconds,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (Some(frozen), Some(last)) = (self.frozen.take(), self.last) else {
            return Ok(empty_snapshot());
        };
        let (checkpoints, position) = (self.checkpoints.clone(), position(&last));
        let meta = codec::checkpoint_meta(&last, &self.membership);
        let begun = Instant::now();
        let size_bytes = self.size_bytes;
        let written = spawn_blocking(move || {
            checkpoints.make_room(size_bytes)?;
            write(&checkpoints, position, &meta, frozen)
        })
        .await;
        let file = match written.map_err(io::Error::other)? {
            // The last one and the log behind it hold all: the member goes on, and tries again when the next one is due. To
            // openraft every error is the end. A checkpoint of nothing is older than any, and changes nothing.
            Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
                tracing::warn!(%error, "skipped a checkpoint because the disk is full; the WAL keeps growing");
                return Ok(empty_snapshot());
            }
            written => written?,
        };
        self.seconds.observe(begun.elapsed());
        self.writing.took(begun.elapsed());
        tracing::info!(index = last.index + 1, bytes = file.size_bytes, "wrote checkpoint");
        self.latest.offer(file.clone());
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership: self.membership.clone() };
        Ok(Snapshot { meta, snapshot: SnapshotData::File(file) })
    }
}

/// A snapshot that is older than any other, which openraft ignores.
fn empty_snapshot() -> Snapshot {
    Snapshot { meta: SnapshotMeta::default(), snapshot: SnapshotData::Nothing }
}

impl Drop for Builder {
    fn drop(&mut self) {
        self.writing.busy.store(false, Ordering::Release);
    }
}

fn write(
    checkpoints: &Checkpoints,
    position: Position,
    meta: &[u8],
    frozen: apply::Checkpoint,
) -> io::Result<CheckpointFile> {
    let mut writer = checkpoints.create(position, meta)?;
    frozen.write_to(&mut writer)?;
    writer.flush()?;
    writer.finish()
}

pub(super) fn position(last: &LogId) -> Position {
    Position { term: last.leader_id.term.0, index: last.index }
}

/// What openraft needs to know of a checkpoint file.
pub(super) fn meta(file: &CheckpointFile) -> io::Result<SnapshotMeta> {
    let (last, last_membership) = codec::get_checkpoint_meta(file.meta.clone())?;
    Ok(SnapshotMeta { last_log_id: Some(last), last_membership })
}
