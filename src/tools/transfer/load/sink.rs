//! Carries records from their reader to the requests that load them.

use std::io;

use bytes::Bytes;
use kvorum_proto::kvorumpb as pb;
use kvorum_snapshot::StoredRecord;
use tokio::sync::mpsc;

use super::LoadError;
use super::batch::Batcher;
use super::size::stored_bytes;

pub fn copy_record(record: StoredRecord<'_>) -> pb::Record {
    pb::Record {
        revision: record.main.0,
        sub_revision: record.sub,
        tombstone: record.is_tombstone,
        key_value: Bytes::copy_from_slice(record.body),
    }
}

/// Its methods fail only after a request has failed, whose error is the one to report.
pub struct Sink {
    batcher: Batcher<pb::Record>,
    batches: mpsc::Sender<Vec<pb::Record>>,
    /// The stored size of the records that are still to come, if it is known.
    remaining_bytes: Option<u64>,
}

impl Sink {
    pub(super) fn new(
        batch_bytes: usize,
        total_bytes: Option<u64>,
    ) -> (Self, mpsc::Receiver<Vec<pb::Record>>) {
        let (batches, receiver) = mpsc::channel(1);
        let mut batcher = Batcher::new(batch_bytes);
        batcher.lower_limit(total_bytes.unwrap_or(u64::MAX));
        (Self { batcher, batches, remaining_bytes: total_bytes }, receiver)
    }

    pub async fn send(&mut self, record: pb::Record) -> io::Result<()> {
        let Some(batch) = self.add(record) else { return Ok(()) };
        self.batches.send(batch).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    pub fn blocking_send(&mut self, record: pb::Record) -> io::Result<()> {
        let Some(batch) = self.add(record) else { return Ok(()) };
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
        let full = self.batcher.push(std::slice::from_ref(&record));
        if let Some(remaining) = &mut self.remaining_bytes {
            if full.is_some() {
                self.batcher.lower_limit(*remaining);
            }
            *remaining = remaining.saturating_sub(stored_bytes(&record));
        }
        full
    }
}
