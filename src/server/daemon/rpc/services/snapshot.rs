//! `Maintenance.Snapshot` and `Backup.Pack`: stream this member's applied state as an etcd snapshot or a packed backup.
//!
//! A blocking thread encodes a frozen view of the state into a short queue, so it runs at the client's speed.

use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use kvorum_core::types::Revision;
use kvorum_proto::etcdserverpb::{ResponseHeader, SnapshotResponse};
use kvorum_snapshot::packed::Pack;
use kvorum_snapshot::{Export, STORAGE_VERSION};
use kvorum_state::apply::{Checkpoint, Packing};
use kvorum_telemetry::metrics::Metrics;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::rpc::wire::header::Headers;
use crate::rpc::wire::refusals::RefusalCause;
use crate::rpc::wire::status;

/// Each save occupies a thread and keeps compacted history in memory.
const CONCURRENT_SAVES_MAX: usize = 4;
/// A client that reads nothing for this long loses its stream.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The same as etcd's.
const CHUNK_BYTES: usize = 32 * 1024;
/// Responses reach the API thread in batches, because each hand-off can wake both threads.
const BATCH_BYTES: usize = 8 * CHUNK_BYTES;
const QUEUED_BATCHES: usize = 2;

type SnapshotChunks = BoxStream<'static, Result<SnapshotResponse, Status>>;

#[derive(Clone)]
pub(super) struct Snapshots {
    headers: Headers,
    metrics: Metrics,
    draining: CancellationToken,
    slots: Arc<Semaphore>,
}

impl Snapshots {
    pub(super) fn new(headers: Headers, metrics: Metrics, draining: CancellationToken) -> Self {
        Self { headers, metrics, draining, slots: Arc::new(Semaphore::new(CONCURRENT_SAVES_MAX)) }
    }

    /// Starts a save. Needs no leader, so it also works after quorum loss.
    pub(super) async fn save(&self) -> Result<SnapshotChunks, Status> {
        let slot = self.take_slot()?;
        let state = self.headers.handle.checkpoint().await.map_err(status::of_raft)?;
        let header = self.headers.at(state.revision());
        Ok(self.spawn(slot, move |writer| send(&state, ChunkWriter { header, ..writer })))
    }

    /// Like [`Self::save`], for a packed backup.
    pub(super) fn pack(&self) -> Result<SnapshotChunks, Status> {
        let headers = self.headers.clone();
        Ok(self.spawn(self.take_slot()?, move |writer| {
            let packing = headers.state.start_packing().ok_or(ErrorKind::ConnectionAborted)?;
            let header = headers.at(packing.checkpoint.revision());
            send_packed(packing, ChunkWriter { header, ..writer })
        }))
    }

    fn take_slot(&self) -> Result<OwnedSemaphorePermit, Status> {
        Arc::clone(&self.slots).try_acquire_owned().map_err(|_| {
            RefusalCause::TooManySnapshots.status(format!(
                "this member is already sending {CONCURRENT_SAVES_MAX} snapshots; retry later or use another member"
            ))
        })
    }

    fn spawn(
        &self,
        slot: OwnedSemaphorePermit,
        send: impl FnOnce(ChunkWriter) -> io::Result<()> + Send + 'static,
    ) -> SnapshotChunks {
        let (queue, batches) = mpsc::channel(QUEUED_BATCHES);
        let writer = ChunkWriter::new(queue, self.draining.clone(), STALL_TIMEOUT);
        let seconds = self.metrics.disk.backend_snapshot.clone();
        let task = tokio::task::spawn_blocking(move || {
            let (_slot, started) = (slot, Instant::now());
            let result = send(writer);
            seconds.observe(started.elapsed());
            result.inspect_err(|error| tracing::warn!(%error, "failed to send database snapshot to client"))
        });
        let failure = stream::once(task).filter_map(|result| {
            let error = result.unwrap_or_else(|panic| Err(io::Error::other(panic))).err();
            std::future::ready(error.map(|error| Err(to_status(&error))))
        });
        ReceiverStream::new(batches).flat_map(stream::iter).map(Ok).chain(failure).boxed()
    }
}

fn send(state: &Checkpoint, mut writer: ChunkWriter) -> io::Result<()> {
    let export = Export::new(state)?;
    writer.remaining_bytes = export.database_size();
    log_sending(writer.remaining_bytes, state.revision(), || export.write_to(&mut writer))
}

fn send_packed(packing: Packing<'_>, mut writer: ChunkWriter) -> io::Result<()> {
    let total_bytes = packing.packer.remaining_bytes();
    log_sending(total_bytes, packing.checkpoint.revision(), || {
        // The client takes the backup's time from the first response, so that must not wait for the key index.
        writer.send(vec![SnapshotResponse { remaining_bytes: total_bytes, ..Default::default() }])?;
        let mut pack = Pack::new(packing)?;
        while let Some(piece) = pack.next_piece()? {
            let respond = |chunk| SnapshotResponse {
                remaining_bytes: pack.remaining_bytes(),
                blob: piece.slice_ref(chunk),
                ..Default::default()
            };
            piece.chunks(2 * BATCH_BYTES).try_for_each(|chunk| writer.send(vec![respond(chunk)]))?;
        }
        Ok(())
    })
}

fn log_sending(
    total_bytes: u64,
    revision: Revision,
    send: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let started = Instant::now();
    tracing::info!(total_bytes, revision = revision.0, "sending database snapshot to client");
    send()?;
    tracing::info!(total_bytes, took = ?started.elapsed(), "successfully sent database snapshot to client");
    Ok(())
}

fn to_status(error: &io::Error) -> Status {
    match error.kind() {
        ErrorKind::ConnectionAborted => status::stopped(),
        ErrorKind::TimedOut => RefusalCause::SnapshotNotRead.status(error.to_string()),
        _ => Status::internal(format!("cannot create the snapshot: {error}")),
    }
}

/// Splits a byte stream into responses. A flush ends the current response, so the checksum gets its own.
struct ChunkWriter {
    queue: mpsc::Sender<Vec<SnapshotResponse>>,
    draining: CancellationToken,
    stall_timeout: Duration,
    /// The first response states the snapshot's revision.
    header: Option<ResponseHeader>,
    batch: Vec<u8>,
    /// As in etcd, this excludes the checksum.
    remaining_bytes: u64,
}

impl ChunkWriter {
    fn new(
        queue: mpsc::Sender<Vec<SnapshotResponse>>,
        draining: CancellationToken,
        stall_timeout: Duration,
    ) -> Self {
        Self { queue, draining, stall_timeout, header: None, batch: Vec::new(), remaining_bytes: 0 }
    }

    fn send(&mut self, mut responses: Vec<SnapshotResponse>) -> io::Result<()> {
        if let Some(first) = responses.first_mut() {
            first.header = self.header.take();
        }
        let send = self.draining.run_until_cancelled(self.queue.send_timeout(responses, self.stall_timeout));
        let (kind, message) = match tokio::runtime::Handle::current().block_on(send) {
            Some(Ok(())) => return Ok(()),
            Some(Err(SendTimeoutError::Timeout(_))) => (
                ErrorKind::TimedOut,
                format!("the client read no snapshot data for {:?}", self.stall_timeout),
            ),
            Some(Err(SendTimeoutError::Closed(_))) => {
                (ErrorKind::BrokenPipe, "the client disconnected".to_owned())
            }
            None => (ErrorKind::ConnectionAborted, "the server is stopping".to_owned()),
        };
        Err(io::Error::new(kind, message))
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.batch.len() == BATCH_BYTES {
            self.flush()?;
        }
        let count = bytes.len().min(BATCH_BYTES - self.batch.len());
        self.batch.extend_from_slice(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        let batch = Bytes::from(std::mem::replace(&mut self.batch, Vec::with_capacity(BATCH_BYTES)));
        let mut responses = Vec::new();
        for chunk in batch.chunks(CHUNK_BYTES) {
            self.remaining_bytes = self.remaining_bytes.saturating_sub(chunk.len() as u64);
            responses.push(SnapshotResponse {
                header: None,
                remaining_bytes: self.remaining_bytes,
                blob: batch.slice_ref(chunk),
                version: STORAGE_VERSION.to_owned(),
            });
        }
        self.send(responses)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_state::apply::Applier;
    use tonic::Code;

    use super::*;

    /// Saves an empty store to a client that reads only after the end.
    async fn save(capacity: usize, draining: CancellationToken) -> Result<Vec<SnapshotResponse>, Code> {
        let (queue, batches) = mpsc::channel(capacity);
        let writer = ChunkWriter::new(queue, draining, Duration::ZERO);
        let sent = tokio::task::spawn_blocking(|| send(&Applier::new().checkpoint(), writer)).await.unwrap();
        sent.map_err(|error| to_status(&error).code())?;
        Ok(ReceiverStream::new(batches).flat_map(stream::iter).collect().await)
    }

    #[tokio::test]
    async fn the_checksum_follows_the_database_in_its_own_response() {
        let responses = save(10, CancellationToken::new()).await.unwrap();
        let sizes: Vec<_> = responses.iter().map(|chunk| (chunk.blob.len(), chunk.remaining_bytes)).collect();
        assert_eq!(sizes, [(CHUNK_BYTES, 20480), (20480, 0), (32, 0)]);
    }

    #[tokio::test]
    async fn a_stalled_client_or_a_shutdown_ends_the_save() {
        let draining = CancellationToken::new();
        assert_eq!(save(1, draining.clone()).await, Err(Code::DeadlineExceeded));
        draining.cancel();
        assert_eq!(save(10, draining).await, Err(Code::Unavailable));
    }
}
