//! Bounds the memory of large write requests.
//!
//! A gRPC message starts with its length. A large one is read only when it fits the budget. Until then, HTTP/2 flow
//! control keeps all but one stream window of it on the client.

use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http_body::Body as _;
use http_body_util::BodyExt;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;
use tonic::Status;

use super::protocol::PREFIX_BYTES;
use super::status;

/// Messages up to this size are always read.
const SMALL_BYTES: usize = 16 << 10;
/// What waiting requests may have buffered. It must stay below the HTTP/2 connection window, or they would block
/// the admitted requests of their connection.
const WAITING_BYTES_MAX: usize = 12 << 20;
/// The time for waiting, and again for sending the message. A stalled client must not keep its share.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The highest compression ratio of gzip.
const EXPANSION_MAX: usize = 1032;

/// Returns the HTTP/2 stream window for a memory limit.
pub(crate) fn stream_window_bytes(memory_bytes: Option<u64>) -> u32 {
    (memory_bytes.unwrap_or(u64::MAX) / 8192).clamp(64 << 10, 1 << 20) as u32
}

pub(super) struct Uploads {
    admitted: Semaphore,
    waiting: Semaphore,
    budget_bytes: usize,
    window_bytes: usize,
    message_bytes_max: usize,
}

impl Uploads {
    pub(super) fn new(memory_bytes: u64, message_bytes_max: usize) -> Self {
        let budget_bytes = (memory_bytes / 24).min(u32::MAX.into()) as usize;
        Self {
            admitted: Semaphore::new(budget_bytes),
            waiting: Semaphore::new(WAITING_BYTES_MAX),
            budget_bytes,
            window_bytes: stream_window_bytes(Some(memory_bytes)) as usize,
            message_bytes_max,
        }
    }

    /// Waits until the request fits. Hold the permit until the call completes. The body keeps its content.
    pub(super) async fn admit(&self, body: &mut Body) -> Result<Option<SemaphorePermit<'_>>, Status> {
        let mut data = read_at_least(body, Bytes::new(), PREFIX_BYTES).await?;
        let mut permit = None;
        if let Some([is_compressed, length @ ..]) = data.first_chunk::<PREFIX_BYTES>().copied() {
            let length = u32::from_be_bytes(length) as usize;
            let decoded = if is_compressed == 0 { length } else { length.saturating_mul(EXPANSION_MAX) };
            // The decoder rejects an oversized message without reading it.
            if decoded > SMALL_BYTES && length <= self.message_bytes_max {
                let too_many = || status::of_raft(kvorum_raft::Error::TooManyRequests);
                permit = Some(Box::pin(self.reserve(length, decoded)).await.ok_or_else(too_many)?);
                let read = Box::pin(timeout(TIMEOUT, read_at_least(body, data, PREFIX_BYTES + length))).await;
                data = read.map_err(|_| status::of_raft(kvorum_raft::Error::Timeout))??;
            }
        }
        *body = match std::mem::take(body) {
            rest if rest.is_end_stream() => data.into(),
            rest => Body::from_stream(stream::iter([Ok(data)]).chain(rest.into_data_stream())),
        };
        Ok(permit)
    }

    async fn reserve(&self, sent_bytes: usize, decoded_bytes: usize) -> Option<SemaphorePermit<'_>> {
        let bytes = decoded_bytes.min(self.message_bytes_max).min(self.budget_bytes) as u32;
        if let Ok(permit) = self.admitted.try_acquire_many(bytes) {
            return Some(permit);
        }
        let _waiting = self.waiting.try_acquire_many(sent_bytes.min(self.window_bytes) as u32).ok()?;
        timeout(TIMEOUT, self.admitted.acquire_many(bytes)).await.ok()?.ok()
    }
}

/// Extends `data` until it has `length` bytes or the body ends. A single frame is not copied.
async fn read_at_least(body: &mut Body, mut data: Bytes, length: usize) -> Result<Bytes, Status> {
    while data.len() < length {
        let Some(frame) = body.frame().await else {
            *body = Body::empty();
            break;
        };
        let more =
            frame.map_err(|error| Status::from_error(error.into_inner()))?.into_data().unwrap_or_default();
        if data.is_empty() {
            data = more;
        } else {
            let mut buffer = Vec::from(data);
            buffer.reserve_exact(length - buffer.len());
            buffer.extend_from_slice(&more);
            data = buffer.into();
        }
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn message(length: u32) -> Bytes {
        [&[0][..], &length.to_be_bytes(), &vec![7; length as usize]].concat().into()
    }

    #[tokio::test]
    async fn a_split_or_truncated_body_keeps_its_content() {
        let uploads = Uploads::new(1 << 30, 1 << 20);
        for sent in
            [message(0), message(9), message(20_000), message(20_000).slice(..99), message(0).slice(..2)]
        {
            let frames: Vec<_> = sent.chunks(3).map(|frame| Ok::<_, Status>(frame.to_vec())).collect();
            let mut body = Body::from_stream(stream::iter(frames));
            drop(uploads.admit(&mut body).await.unwrap());
            assert_eq!(body.collect().await.unwrap().to_bytes(), sent);
        }
    }

    #[tokio::test]
    async fn large_requests_queue_up_to_a_limit_while_small_ones_pass() {
        let (uploads, large) = (Uploads::new(32 << 20, 2 << 20), message(2 << 20));
        let admit = async |data: Bytes| uploads.admit(&mut data.into()).await;
        let first = admit(large.clone()).await.unwrap();
        let mut queue: Vec<_> = (0..192).map(|_| Box::pin(admit(large.clone()))).collect();
        assert!(queue.iter_mut().all(|request| request.now_or_never().is_none()));
        assert_eq!(admit(large.clone()).await.unwrap_err().message(), "etcdserver: too many requests");
        assert!(admit(message(100)).await.unwrap().is_none());
        drop(first);
        for request in queue {
            assert!(request.await.unwrap().is_some());
        }
    }
}
