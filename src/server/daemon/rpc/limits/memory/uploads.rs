//! Bounds the memory of large request messages.
//!
//! A gRPC message starts with its length. A large one is read only when it fits the budget. Until then, HTTP/2 flow
//! control keeps all but one stream window of it on the client.
//!
//! A client may stall after its message was admitted. Its [`Upload`] is then *parked*: it returns its reservation, and
//! only its buffer counts, as the input of a waiting request does. It queues again when more input arrives. Parked
//! uploads take at most half of an account's budget for waiting. One that does not fit there fails if others wait.

use std::io::Read;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use flate2::read::GzDecoder;
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt;
use kvorum_core::space::memory::Part;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;

use super::calls::Charge;
use super::pressure;
use crate::rpc::limits::shares::{Account, Budget, Held, Holding, Pool, PoolPermit, Pooled};
use crate::rpc::wire::framing::PREFIX_BYTES;
use crate::rpc::wire::status;

/// Messages up to this size never wait.
pub(in crate::rpc) const SMALL_BYTES: usize = 16 << 10;
/// The time for waiting, and again for sending the message. A stalled client must not keep its share.
pub(in crate::rpc) const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause in its input after which an upload is parked. It exceeds the round trip to a distant client.
const PARK_AFTER: Duration = Duration::from_millis(500);
/// The pause after which an upload that cannot be parked fails, if other requests wait.
const EVICT_AFTER: Duration = Duration::from_secs(2);
/// The highest compression ratio of gzip.
pub(super) const EXPANSION_MAX: usize = 1032;

/// What a request holds while it is decoded and handled.
#[derive(Default)]
pub(in crate::rpc) struct UploadPermits {
    bytes: Option<PoolPermit>,
    pub(super) elements: Option<PoolPermit>,
}

#[derive(Clone)]
pub(in crate::rpc) struct Uploads {
    admitted: Arc<Pool>,
    waiting: Arc<Budget>,
    /// The requests that wait for `admitted`.
    waiters: Arc<AtomicUsize>,
    /// What a waiting request has buffered, at most.
    window_bytes: usize,
}

impl Uploads {
    pub(super) fn new(memory_bytes: u64, window_bytes: usize) -> Self {
        Self::of_kind(Pooled::Uploads, Held::WaitingUploads, memory_bytes, window_bytes)
    }

    pub(in crate::rpc) fn for_json(memory_bytes: u64, window_bytes: usize) -> Self {
        Self::of_kind(Pooled::JsonUploads, Held::WaitingJsonUploads, memory_bytes, window_bytes)
    }

    fn of_kind(admitted: Pooled, waiting: Held, memory_bytes: u64, window_bytes: usize) -> Self {
        Self {
            admitted: Pool::new(admitted, Part::Uploads.of(memory_bytes)),
            waiting: Budget::new(waiting, Part::WaitingUploads.of(memory_bytes) as usize),
            waiters: Arc::default(),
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
                decoded @ ..=SMALL_BYTES => {
                    charge.grow(2 * decoded)?;
                    data = read_at_least(body, data, PREFIX_BYTES + length).await?;
                }
                decoded => {
                    let read = self.read_large(charge.account(), body, data, length, decoded);
                    (data, permits.bytes) = Box::pin(read).await?;
                }
            }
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

    /// Extends `data` to a whole message of `length` bytes, unless the body ends first.
    async fn read_large(
        &self,
        account: &Arc<Account>,
        body: &mut Body,
        mut data: Bytes,
        length: usize,
        memory_bytes: usize,
    ) -> Result<(Bytes, Option<PoolPermit>), Status> {
        let mut upload = self.reserve(account, length, memory_bytes).await?;
        let framed_bytes = PREFIX_BYTES + length;
        while data.len() < framed_bytes {
            let Some(frame) = upload.receive(framed_bytes, body.frame()).await? else {
                *body = Body::empty();
                break;
            };
            data = append(data, frame, framed_bytes)?;
        }
        Ok((data, upload.into_permit()))
    }

    /// Waits until a request of `sent_bytes` may take `memory_bytes`.
    pub(in crate::rpc) async fn reserve(
        &self,
        account: &Arc<Account>,
        sent_bytes: usize,
        memory_bytes: usize,
    ) -> Result<Upload, Status> {
        let mut upload = Upload {
            uploads: self.clone(),
            account: account.clone(),
            sent_bytes,
            memory_bytes,
            permit: None,
            deadline: Instant::now() + TIMEOUT,
            wait_left: TIMEOUT,
        };
        upload.admit().await?;
        Ok(upload)
    }
}

/// The right to read the rest of a large message.
pub(in crate::rpc) struct Upload {
    uploads: Uploads,
    account: Arc<Account>,
    sent_bytes: usize,
    memory_bytes: usize,
    /// `None` while the upload waits or is parked.
    permit: Option<PoolPermit>,
    /// When the message must have arrived. A wait for the budget postpones it.
    deadline: Instant,
    /// How long the upload may still wait for the budget.
    wait_left: Duration,
}

impl Upload {
    /// Waits for `input` from the client. `buffer_bytes` is the memory that holds the earlier input.
    pub(in crate::rpc) async fn receive<T>(
        &mut self,
        buffer_bytes: usize,
        input: impl Future<Output = T>,
    ) -> Result<T, Status> {
        let mut input = pin!(input);
        let started = Instant::now();
        let mut parked = None;
        let received = loop {
            let check_at = self.deadline.min(Instant::now() + PARK_AFTER);
            if let Ok(received) = timeout_at(check_at, input.as_mut()).await {
                break received;
            }
            if Instant::now() >= self.deadline {
                return Err(status::slow_upload());
            }
            if parked.is_none() {
                parked = self.park(buffer_bytes);
            }
            if parked.is_none() && started.elapsed() >= EVICT_AFTER && self.uploads.waiters.load(Relaxed) > 0
            {
                return Err(status::upload_evicted());
            }
        };
        if parked.is_some() {
            self.admit().await?;
        }
        Ok(received)
    }

    /// Returns what the complete message holds until it has been handled.
    pub(in crate::rpc) fn into_permit(self) -> Option<PoolPermit> {
        self.permit
    }

    /// Exchanges the reservation for a part of the budget for waiting, if that has space.
    fn park(&mut self, buffer_bytes: usize) -> Option<Holding> {
        let mut holding = self.uploads.waiting.open(&self.account);
        if !holding.grow(buffer_bytes, 2) {
            return None;
        }
        self.permit = None;
        Some(holding)
    }

    async fn admit(&mut self) -> Result<(), Status> {
        let started = Instant::now();
        self.permit = Some(self.acquire().await.ok_or_else(status::too_many_requests)?);
        let waited = started.elapsed();
        self.deadline += waited;
        self.wait_left = self.wait_left.saturating_sub(waited);
        Ok(())
    }

    async fn acquire(&self) -> Option<PoolPermit> {
        let Uploads { admitted, waiting, waiters, window_bytes } = &self.uploads;
        let bytes = if pressure::is_high() { usize::MAX } else { self.memory_bytes };
        let mut permit = pin!(admitted.acquire(&self.account, bytes));
        if let Some(permit) = permit.as_mut().now_or_never() {
            return permit;
        }
        let _waiting = waiting.take(&self.account, self.sent_bytes.min(*window_bytes))?;
        let _waiter = Waiter::new(waiters);
        timeout(self.wait_left, permit).await.ok()?
    }
}

/// Counts a waiting request until it is dropped.
struct Waiter<'a>(&'a AtomicUsize);

impl<'a> Waiter<'a> {
    fn new(waiters: &'a AtomicUsize) -> Self {
        waiters.fetch_add(1, Relaxed);
        Self(waiters)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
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
        data = append(data, frame, length)?;
    }
    Ok(data)
}

/// Adds a frame to `data`, which is shorter than its final `length`.
fn append(data: Bytes, frame: Result<Frame<Bytes>, axum::Error>, length: usize) -> Result<Bytes, Status> {
    let more = frame.map_err(|error| Status::from_error(error.into_inner()))?.into_data().unwrap_or_default();
    if data.is_empty() {
        return Ok(more);
    }
    let mut buffer = Vec::from(data);
    buffer.reserve_exact(length - buffer.len());
    buffer.extend_from_slice(&more);
    Ok(buffer.into())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::super::calls::{Calls, Class};
    use super::*;
    use crate::rpc::wire::refusals::RefusalCause;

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

    /// Under this limit, one message of `LARGE_BYTES` fills the budget, and three can be parked.
    const SMALL_LIMIT: u64 = 32 << 20;
    const LARGE_BYTES: usize = 2_000_000;

    /// Sends a large message in `parts`, with a pause between them. Returns the length that was read.
    async fn upload(uploads: &Uploads, parts: usize, pause: Duration) -> Result<usize, Option<RefusalCause>> {
        let data = message(LARGE_BYTES);
        let frames: Vec<_> = data.chunks(data.len().div_ceil(parts)).map(<[u8]>::to_vec).collect();
        let frames = stream::iter(frames).enumerate().then(move |(index, frame)| async move {
            if index > 0 {
                tokio::time::sleep(pause).await;
            }
            Ok::<_, Status>(frame)
        });
        let mut body = Body::from_stream(frames);
        let (message, permits) =
            read(uploads, &mut body).await.map_err(|status| RefusalCause::of(&status))?;
        assert!(permits.bytes.is_some(), "a whole message holds its reservation");
        Ok(message.unwrap().len())
    }

    /// Returns the results of `count` stalled uploads, and the seconds that a complete one waits behind them.
    async fn upload_behind_stalled(count: usize) -> (Vec<Result<usize, Option<RefusalCause>>>, f64) {
        let uploads = Uploads::new(SMALL_LIMIT, 64 << 10);
        let stalled = future::join_all((0..count).map(|_| upload(&uploads, 2, 10 * TIMEOUT)));
        let complete = async {
            let started = Instant::now();
            assert_eq!(upload(&uploads, 1, Duration::ZERO).await, Ok(LARGE_BYTES));
            started.elapsed().as_secs_f64()
        };
        let results = future::join(stalled, complete).await;
        assert_eq!(uploads.admitted.promised(), 0);
        results
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_uploads_make_way_and_time_out() {
        let (stalled, waited) = upload_behind_stalled(2).await;
        assert_eq!(stalled, [Err(Some(RefusalCause::SlowUpload)); 2]);
        assert_eq!(waited.round(), 1.0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_upload_that_cannot_be_parked_is_evicted() {
        let (stalled, _) = upload_behind_stalled(4).await;
        assert_eq!(stalled[..3], [Err(Some(RefusalCause::SlowUpload)); 3]);
        assert_eq!(stalled[3], Err(Some(RefusalCause::UploadEvicted)));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_uploads_succeed_while_others_wait() {
        let uploads = Uploads::new(SMALL_LIMIT, 64 << 10);
        let pauses = [PARK_AFTER / 2, 3 * PARK_AFTER, EVICT_AFTER + PARK_AFTER];
        let results = future::join_all(pauses.map(|pause| upload(&uploads, 9, pause))).await;
        assert_eq!(results, [Ok(LARGE_BYTES); 3]);
    }
}
