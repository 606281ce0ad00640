//! Carries records from their reader to the requests that load them.

use std::io;

use bytes::Bytes;
use kvorum_proto::kvorumpb as pb;
use kvorum_snapshot::StoredRecord;
use kvorum_snapshot::packed::PackedRecord;
use tokio::sync::mpsc;

use super::LoadError;
use super::batch::{Batcher, framed_len};
use super::size::stored_bytes;

pub fn copy_record(record: StoredRecord<'_>) -> pb::Record {
    pb::Record {
        revision: record.main.0,
        sub_revision: record.sub,
        tombstone: record.is_tombstone,
        key_value: Bytes::copy_from_slice(record.body),
        packed_key_value: Bytes::new(),
    }
}

/// Its methods fail only after a request has failed, whose error is the one to report.
pub struct Sink {
    batcher: Batcher<pb::Record>,
    batches: mpsc::Sender<Vec<pb::Record>>,
    /// The stored size of the records that are still to come, if it is known.
    remaining_bytes: Option<u64>,
    pub(super) accepts_frames: bool,
}

impl Sink {
    pub(super) fn new(
        batch_bytes: usize,
        total_bytes: Option<u64>,
    ) -> (Self, mpsc::Receiver<Vec<pb::Record>>) {
        let (batches, receiver) = mpsc::channel(1);
        let mut batcher = Batcher::new(batch_bytes);
        batcher.lower_limit(total_bytes.unwrap_or(u64::MAX));
        (Self { batcher, batches, remaining_bytes: total_bytes, accepts_frames: false }, receiver)
    }

    pub async fn send(&mut self, record: pb::Record) -> io::Result<()> {
        let Some(batch) = self.add(record) else { return Ok(()) };
        self.batches.send(batch).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    pub fn blocking_send(&mut self, record: pb::Record) -> io::Result<()> {
        let full = self.add(record);
        self.blocking_send_batch(full)
    }

    /// Sends a record with its value still compressed. Returns false if it has no frame that the member can keep.
    pub fn blocking_send_frame(&mut self, record: &PackedRecord) -> io::Result<bool> {
        let Some(body) = self.accepts_frames.then(|| record.packed_body()).flatten() else {
            return Ok(false);
        };
        let packed = pb::Record {
            revision: record.main.0,
            sub_revision: record.sub,
            packed_key_value: body.into(),
            ..Default::default()
        };
        // The member limits what a request unpacks to.
        let bytes = framed_len(&packed).max(record.quota_bytes() as usize);
        let full = self.batcher.push_sized([packed], bytes);
        self.blocking_send_batch(full).map(|()| true)
    }

    fn blocking_send_batch(&self, batch: Option<Vec<pb::Record>>) -> io::Result<()> {
        let Some(batch) = batch else { return Ok(()) };
        self.batches.blocking_send(batch).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    /// Runs a reader, and the requests that take its records and return their number. A failed request also stops the
    /// reader, so its error is the outer one.
    pub(super) async fn feed<T, E, F: Future<Output = Result<(Sink, T), E>>>(
        self,
        read: impl FnOnce(Sink) -> F,
        requests: impl Future<Output = Result<u64, LoadError>>,
    ) -> Result<Result<(u64, T), E>, LoadError> {
        let reader = async {
            let (sink, output) = read(self).await?;
            sink.finish().await;
            Ok(output)
        };
        let (output, records): (Result<T, E>, _) = tokio::join!(reader, requests);
        records.map(|records| output.map(|output| (records, output)))
    }

    async fn finish(mut self) {
        if let Some(batch) = self.batcher.flush() {
            let _ = self.batches.send(batch).await;
        }
    }

    /// A member refuses a request that is larger than its free space, and a record without a value is larger in a
    /// request than in the store. So no batch may be larger than the space that the remaining records will take.
    fn add(&mut self, record: pb::Record) -> Option<Vec<pb::Record>> {
        let stored = self.remaining_bytes.map_or(0, |_| stored_bytes(&record));
        let bytes = framed_len(&record);
        let full = self.batcher.push_sized([record], bytes);
        if let Some(remaining) = &mut self.remaining_bytes {
            if full.is_some() {
                self.batcher.lower_limit(*remaining);
            }
            *remaining = remaining.saturating_sub(stored);
        }
        full
    }
}
