//! Bounds the memory of large request messages.
//!
//! A gRPC message starts with its length. A large one is read only when it fits the budget. Until then, HTTP/2 flow
//! control keeps all but one stream window of it on the client.

use std::io::Read;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use flate2::read::GzDecoder;
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use http_body::Body as _;
use http_body_util::BodyExt;
use kvorum_core::space::memory::Part;
use tokio::time::timeout;
use tonic::Status;

use super::calls::Charge;
use super::pressure;
use crate::rpc::limits::shares::{Account, Budget, Held, Pool, PoolPermit, Pooled};
use crate::rpc::wire::framing::PREFIX_BYTES;
use crate::rpc::wire::status;

/// Messages up to this size never wait.
pub(in crate::rpc) const SMALL_BYTES: usize = 16 << 10;
/// The time for waiting, and again for sending the message. A stalled client must not keep its share.
pub(in crate::rpc) const TIMEOUT: Duration = Duration::from_secs(30);
/// The highest compression ratio of gzip.
pub(super) const EXPANSION_MAX: usize = 1032;

/// What a request holds while it is decoded and handled.
#[derive(Default)]
pub(in crate::rpc) struct UploadPermits {
    bytes: Option<PoolPermit>,
    pub(super) elements: Option<PoolPermit>,
}

pub(in crate::rpc) struct Uploads {
    admitted: Arc<Pool>,
    waiting: Arc<Budget>,
    /// What a waiting request has buffered, at most.
    window_bytes: usize,
}

impl Uploads {
    pub(super) fn new(memory_bytes: u64, window_bytes: usize) -> Self {
        Self::of_kind(Pooled::Uploads, Held::WaitingUploads, memory_bytes, window_bytes)
    }

    pub(super) fn for_json(memory_bytes: u64, window_bytes: usize) -> Self {
        Self::of_kind(Pooled::JsonUploads, Held::WaitingJsonUploads, memory_bytes, window_bytes)
    }

    fn of_kind(admitted: Pooled, waiting: Held, memory_bytes: u64, window_bytes: usize) -> Self {
        Self {
            admitted: Pool::new(admitted, Part::Uploads.of(memory_bytes)),
            waiting: Budget::new(waiting, Part::WaitingUploads.of(memory_bytes) as usize),
            window_bytes,
        }
    }

    /// Waits until the body's first message fits, and returns it uncompressed. It is `None` if the decoder will reject
    /// it. The body keeps that message and loses any others, which would be decoded without being counted.
    pub(super) async fn read(
        &self,
        body: &mut Body,
        message_bytes_max: usize,
        charge: &mut Charge,
    ) -> Result<(Option<Bytes>, UploadPermits), Status> {
        let mut data = read_at_least(body, Bytes::new(), PREFIX_BYTES).await?;
        let (mut message, mut permits) = (None, UploadPermits::default());
        if let Some([is_compressed, length @ ..]) = data.first_chunk::<PREFIX_BYTES>().copied()
            && let length = u32::from_be_bytes(length) as usize
            && length <= message_bytes_max
        {
            let expansion = if is_compressed == 0 { 1 } else { EXPANSION_MAX };
            match length.saturating_mul(expansion).min(message_bytes_max) {
                // The message is in memory as it was received and as it was decoded.
                decoded @ ..=SMALL_BYTES => charge.grow(2 * decoded)?,
                decoded => {
                    permits.bytes = Some(Box::pin(self.reserve(charge.account(), length, decoded)).await?)
                }
            }
            data = read_at_least(body, data, PREFIX_BYTES + length).await?;
            data.truncate(PREFIX_BYTES + length);
            message = match data.slice(PREFIX_BYTES..) {
                payload if payload.len() < length => None,
                payload if is_compressed == 0 => Some(payload),
                payload => decompress(&payload, message_bytes_max),
            };
        }
        *body = match std::mem::take(body) {
            rest if rest.is_end_stream() => data.into(),
            rest => {
                let errors = rest.into_data_stream().try_filter(|_| future::ready(false));
                Body::from_stream(stream::iter([Ok(data)]).chain(errors))
            }
        };
        Ok((message, permits))
    }

    /// Waits until a request of `sent_bytes` may take `memory_bytes`.
    pub(in crate::rpc) async fn reserve(
        &self,
        account: &Arc<Account>,
        sent_bytes: usize,
        memory_bytes: usize,
    ) -> Result<PoolPermit, Status> {
        let bytes = if pressure::is_high() { usize::MAX } else { memory_bytes };
        let mut admitted = pin!(self.admitted.acquire(account, bytes));
        let wait = async {
            if let Some(permit) = admitted.as_mut().now_or_never() {
                return permit;
            }
            let _waiting = self.waiting.take(account, sent_bytes.min(self.window_bytes))?;
            timeout(TIMEOUT, admitted).await.ok()?
        };
        wait.await.ok_or_else(status::too_many_requests)
    }
}

fn decompress(payload: &[u8], bytes_max: usize) -> Option<Bytes> {
    let mut message = Vec::new();
    GzDecoder::new(payload).take((bytes_max as u64).saturating_add(1)).read_to_end(&mut message).ok()?;
    (message.len() <= bytes_max).then(|| message.into())
}

/// Extends `data` until it has `length` bytes or the body ends. A single frame is not copied.
async fn read_at_least(body: &mut Body, data: Bytes, length: usize) -> Result<Bytes, Status> {
    if data.len() >= length {
        return Ok(data);
    }
    let read = timeout(TIMEOUT, extend(body, data, length)).await;
    read.map_err(|_| status::slow_upload())?
}

async fn extend(body: &mut Body, mut data: Bytes, length: usize) -> Result<Bytes, Status> {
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
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::super::calls::{Calls, Class};
    use super::*;

    fn frame(is_compressed: bool, payload: &[u8]) -> Bytes {
        [&[is_compressed.into()][..], &(payload.len() as u32).to_be_bytes(), payload].concat().into()
    }

    fn message(length: usize) -> Bytes {
        frame(false, &vec![7; length])
    }

    async fn read(uploads: &Uploads, body: &mut Body) -> Result<(Option<Bytes>, UploadPermits), Status> {
        thread_local!(static ACCOUNT: Arc<Account> = Arc::default());
        uploads
            .read(body, 2 << 20, &mut Calls::new(1 << 30).open(&ACCOUNT.with(Arc::clone), Class::Short)?)
            .await
    }

    #[tokio::test]
    async fn a_split_or_truncated_body_keeps_its_first_message() {
        let uploads = Uploads::new(1 << 30, 1 << 20);
        let whole = [message(0), message(9), message(20_000)];
        let truncated = [message(20_000).slice(..99), message(0).slice(..2)];
        let followed = whole.clone().map(|first| ([&first[..], &message(5)].concat().into(), first));
        for (sent, kept) in
            whole.into_iter().chain(truncated).map(|sent| (sent.clone(), sent)).chain(followed)
        {
            let frames: Vec<_> = sent.chunks(3).map(|frame| Ok::<_, Status>(frame.to_vec())).collect();
            let mut body = Body::from_stream(stream::iter(frames));
            drop(read(&uploads, &mut body).await.unwrap());
            assert_eq!(body.collect().await.unwrap().to_bytes(), kept);
        }
    }

    #[tokio::test]
    async fn a_compressed_message_is_expanded_up_to_the_limit() {
        for (length, expanded) in [(2 << 20, Some(2 << 20)), ((2 << 20) + 1, None)] {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            encoder.write_all(&vec![0; length]).unwrap();
            let mut body = frame(true, &encoder.finish().unwrap()).into();
            let uploads = Uploads::new(1 << 30, 1 << 20);
            let (message, _permits) = read(&uploads, &mut body).await.unwrap();
            assert_eq!(message.map(|message| message.len()), expanded);
            assert_eq!(uploads.admitted.promised(), 2 << 20);
        }
    }

    #[tokio::test]
    async fn large_requests_queue_up_to_a_limit_while_small_ones_pass() {
        let (uploads, large) = (Uploads::new(32 << 20, 64 << 10), message(2 << 20));
        let admit =
            async |data: Bytes| read(&uploads, &mut data.into()).await.map(|(_, permits)| permits.bytes);
        let first = admit(large.clone()).await.unwrap();
        let mut queue: Vec<_> = (0..192).map(|_| Box::pin(admit(large.clone()))).collect();
        assert!(queue.iter_mut().all(|request| request.now_or_never().is_none()));
        assert_eq!(admit(large.clone()).await.err().unwrap().message(), "etcdserver: too many requests");
        assert!(admit(message(100)).await.unwrap().is_none());
        drop(first);
        for request in queue {
            assert!(request.await.unwrap().is_some());
        }
    }
}
