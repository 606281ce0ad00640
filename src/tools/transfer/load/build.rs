//! Loads a snapshot as a *build*: one member makes the files and sends them to the others, and one log entry adopts them.
//! If that member fails, the records are read again for the next one.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use kvorum_proto::kvorumpb::{self as pb, StandbyStatus};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::batch::framed_len;
use super::{Import, LOADS_IN_FLIGHT, LoadError, Sink};

const BUILD_FEATURE_LEVEL: u32 = 3;
const ATTEMPTS: usize = 4;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(400);
/// The cluster also cancels a build by itself, if it is not renewed.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn is_supported(status: &StandbyStatus) -> bool {
    status.feature_level >= Some(BUILD_FEATURE_LEVEL)
}

#[derive(Clone, Copy)]
pub struct LoadOptions {
    pub compact_revision: i64,
    /// See [`Import::load_records`].
    pub total_bytes: Option<u64>,
    pub allow_reads: bool,
}

impl Import {
    /// Loads the records that `read` sends, and ends the load. `read` may be called again after a failure. `check` gets
    /// the number of records, and returns their revision.
    pub async fn load_all<T, E: From<LoadError>, F: Future<Output = Result<(Sink, T), E>>>(
        &mut self,
        LoadOptions { compact_revision, total_bytes, allow_reads }: LoadOptions,
        read: impl Fn(Sink) -> F,
        check: impl Fn(u64, &T) -> Result<i64, E>,
    ) -> Result<T, E> {
        if !self.can_build {
            let (records, output) = self.load_records(total_bytes, read).await?;
            self.follow(records, check(records, &output)?, allow_reads).await?;
            return Ok(output);
        }
        let mut attempts = 0;
        loop {
            let prepare =
                pb::PrepareRequest { session: self.session, compact_revision, ..Default::default() };
            let build = self.target.call(&prepare).await?.build.unwrap_or_default().id;
            let (renewal, builder) = (pb::PrepareRequest { build, ..prepare }, self.target.position());
            // The outer error is the cluster's, and the inner one the reader's.
            let attempt = async {
                let (mut sink, batches) = Sink::new(self.batch_bytes(), None);
                // The member that responds becomes the builder.
                let started = self.target.call(&pb::BuildRequest { build, ..Default::default() }).await?;
                sink.accepts_frames = started.accepts_frames;
                let sent = sink.feed(&read, self.upload(build, batches)).await?;
                match sent.and_then(|(records, output)| Ok((check(records, &output)?, records, output))) {
                    Ok((revision, records, output)) => {
                        let session =
                            self.adopt(pb::AdoptRequest { build, records, revision, allow_reads }).await?;
                        Ok(Ok((session, output)))
                    }
                    Err(error) => Ok(Err(error)),
                }
            };
            let result = tokio::select! {
                result = attempt => result,
                never = self.renew(renewal) => match never {},
            };
            attempts += 1;
            let error = match result {
                Ok(Ok((session, output))) => {
                    self.session = session;
                    return Ok(output);
                }
                Err(error) if self.may_rebuild(&error, build, attempts).await? => {
                    self.target.move_past(builder);
                    continue;
                }
                Err(LoadError::OutOfOrder(cause)) => LoadError::Unavailable(cause).into(),
                Err(error) => error.into(),
                Ok(Err(error)) => error,
            };
            let _ =
                timeout(CANCEL_TIMEOUT, self.target.call(&pb::PrepareRequest { cancel: true, ..renewal }))
                    .await;
            return Err(error);
        }
    }

    /// Returns whether another build may succeed, and would not displace another importer.
    async fn may_rebuild(
        &mut self,
        error: &LoadError,
        build: u64,
        attempts: usize,
    ) -> Result<bool, LoadError> {
        let attempts_max = match error {
            LoadError::OutOfOrder(_) | LoadError::Unavailable(_) | LoadError::Fenced => ATTEMPTS,
            // A quorum may have space although the builder has none.
            LoadError::NoSpace(_) => self.target.endpoint_count() / 2 + 1,
            _ => 0,
        };
        if attempts >= attempts_max {
            return Ok(false);
        }
        let status = self.state().await?;
        // The entry was committed after its request had failed.
        if status.adopted_build == build {
            self.session = status.session;
        }
        Ok(status.session == self.session && status.build.is_none_or(|current| current.id == build))
    }

    async fn renew(&self, renewal: pb::PrepareRequest) -> Infallible {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            // The build's own requests report what has ended it.
            let _ = self.target.retry(&renewal).await;
        }
    }

    /// Pipelines the batches and returns the number of records.
    async fn upload(
        &self,
        build: u64,
        mut batches: mpsc::Receiver<Vec<pb::Record>>,
    ) -> Result<u64, LoadError> {
        let (mut count, mut offset) = (0, 0);
        let parts = stream::poll_fn(|context| batches.poll_recv(context)).flat_map(|records| {
            count += records.len() as u64;
            stream::iter(encode(&records, self.batch_bytes()))
        });
        let calls = parts.map(|data| {
            let request = pb::BuildRequest { build, offset, checksum: Some(crc32c::crc32c(&data)), data };
            offset += request.data.len() as u64;
            async move { self.target.call(&request).await.map(drop) }
        });
        calls.buffered(LOADS_IN_FLIGHT as usize).try_collect::<()>().await?;
        Ok(count)
    }

    /// Returns the session that has the new data.
    async fn adopt(&self, request: pb::AdoptRequest) -> Result<u64, LoadError> {
        loop {
            let status = self.target.call(&request).await?;
            if status.adopted_build == request.build {
                return Ok(status.session);
            }
        }
    }
}

/// Returns the records in parts of at most `part_bytes`.
fn encode(records: &[pb::Record], part_bytes: usize) -> Vec<Bytes> {
    let mut data = Vec::with_capacity(records.iter().map(framed_len).sum());
    for record in records {
        record.encode_length_delimited(&mut data).expect("a vector grows");
    }
    let data = Bytes::from(data);
    data.chunks(part_bytes).map(|part| data.slice_ref(part)).collect()
}
