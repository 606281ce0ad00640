//! Estimates the memory that each connection holds, so that overload closes the ones that cause it.
//!
//! | Part | Counted from | Until |
//! |---|---|---|
//! | Large headers, and the largest message of a request | their arrival | the call ends |
//! | Input that no call has read | the read from the socket | a call reads it, or none is open |
//! | The most small frames that have waited for their calls | the read from the socket | the connection ends |
//! | Response frames, and their call | their creation | they are written to the socket |
//! | Frames that arrive while a write blocks | the read from the socket | the socket moves again |
//! | The kernel's buffers | a write blocks, or reading is paused | the socket moves again |

use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, LazyLock, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Request;
use http_body::{Body, Frame, SizeHint};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::pressure;
use crate::rpc::wire::framing::MessageCounter;

/// Less data counts as neither a buffer nor progress. It is mostly control frames, which nothing would subtract.
const NOTICED_BYTES: usize = 1 << 10;
/// This much of a request is part of the estimate for every call.
const FREE_REQUEST_BYTES: usize = 4 << 10;
/// The header of an HTTP/2 frame.
const FRAME_HEADER_BYTES: usize = 9;
/// h2 keeps each unread DATA frame in a slot of about this size, and never frees a connection's slots. The slot of a
/// shorter frame is most of its memory.
const FRAME_SLOT_BYTES: usize = 256;
/// The memory of a stream that h2 keeps only to send its reset or its headers.
const UNANSWERED_FRAME_BYTES: usize = 512;
/// The memory of an entry in a header map, beside its name and value.
const HEADER_ENTRY_BYTES: usize = 64;

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

#[derive(Default)]
pub(crate) struct Footprint {
    calls: AtomicUsize,
    has_called: AtomicBool,
    held_bytes: AtomicUsize,
    unread_bytes: AtomicUsize,
    socket_bytes: AtomicUsize,
    unanswered_bytes: AtomicUsize,
    /// The unread DATA frames that are shorter than their slots.
    small_frames: AtomicUsize,
    /// The memory of the most such frames so far.
    slot_bytes: AtomicUsize,
    /// Milliseconds since [`EPOCH`].
    moved_at: AtomicU64,
}

/// A [`Footprint`] at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    pub(crate) calls: usize,
    pub(crate) has_called: bool,
    pub(crate) buffered_bytes: usize,
    /// The time since data has moved in either direction.
    pub(crate) stalled: Duration,
}

impl Footprint {
    pub(crate) fn load(&self) -> Load {
        let buffers = [
            &self.held_bytes,
            &self.unread_bytes,
            &self.socket_bytes,
            &self.unanswered_bytes,
            &self.slot_bytes,
        ];
        Load {
            calls: self.calls(),
            has_called: self.has_called.load(Relaxed),
            buffered_bytes: buffers.map(|bytes| bytes.load(Relaxed)).iter().sum(),
            stalled: EPOCH.elapsed().saturating_sub(Duration::from_millis(self.moved_at.load(Relaxed))),
        }
    }

    pub(crate) fn calls(&self) -> usize {
        self.calls.load(Relaxed)
    }

    pub(crate) fn set_unanswered_frames(&self, frames: usize) {
        self.unanswered_bytes.store(frames * UNANSWERED_FRAME_BYTES, Relaxed);
    }

    pub(crate) fn count_read(&self, bytes: usize) {
        if bytes >= NOTICED_BYTES && self.calls.load(Relaxed) > 0 {
            self.unread_bytes.fetch_add(bytes, Relaxed);
        }
        self.count_moved(bytes);
    }

    /// Counts DATA frames that have arrived, and are shorter than their slots.
    pub(crate) fn count_small_frames(&self, frames: usize) {
        if frames > 0 {
            let bytes = (self.small_frames.fetch_add(frames, Relaxed) + frames) * FRAME_SLOT_BYTES;
            // The vector of the slots doubles its capacity.
            pressure::count(2 * bytes.saturating_sub(self.slot_bytes.fetch_max(bytes, Relaxed)));
        }
    }

    pub(crate) fn count_moved(&self, bytes: usize) {
        if bytes >= NOTICED_BYTES {
            self.moved_at.store(EPOCH.elapsed().as_millis() as u64, Relaxed);
        }
    }

    /// Sets the memory that the kernel holds for the connection, which also counts towards the memory limit.
    pub(crate) fn set_socket_bytes(&self, bytes: usize) {
        if self.socket_bytes.load(Relaxed) != bytes {
            pressure::replace_socket_estimate(self.socket_bytes.swap(bytes, Relaxed), bytes);
        }
    }

    /// Counts a call until its request body and the result are dropped, and its response has been written.
    pub(crate) fn open<B>(self: &Arc<Self>, request: Request<B>) -> (Request<RequestBody<B>>, Arc<OpenCall>) {
        let headers = request.headers();
        let header_bytes = request.uri().path_and_query().map_or(0, |target| target.as_str().len())
            + headers
                .iter()
                .map(|(name, value)| HEADER_ENTRY_BYTES + name.as_str().len() + value.len())
                .sum::<usize>();
        let content_type = headers.get(http::header::CONTENT_TYPE);
        let is_grpc = content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc"));
        self.calls.fetch_add(1, Relaxed);
        self.has_called.store(true, Relaxed);
        self.count_consumed(header_bytes);
        let call = Arc::new(OpenCall {
            footprint: self.clone(),
            header_bytes,
            held_bytes: AtomicUsize::new(0),
            turn: OnceLock::new(),
        });
        call.hold_message(0);
        let messages = is_grpc.then(MessageCounter::default);
        (
            request.map(|body| RequestBody { body, call: call.clone(), messages, received: 0, largest: 0 }),
            call,
        )
    }

    fn count_consumed(&self, bytes: usize) {
        let subtract =
            |unread: usize| (unread > 0).then(|| unread.saturating_sub(FRAME_HEADER_BYTES + bytes));
        let _ = self.unread_bytes.fetch_update(Relaxed, Relaxed, subtract);
    }
}

pub(crate) struct OpenCall {
    footprint: Arc<Footprint>,
    header_bytes: usize,
    held_bytes: AtomicUsize,
    turn: OnceLock<OwnedSemaphorePermit>,
}

impl OpenCall {
    /// Waits for a permit, and keeps it while the call counts.
    pub(crate) async fn take_turn(self: Arc<Self>, turns: Arc<Semaphore>) {
        let permit = turns.acquire_owned().await.expect("the semaphore is never closed");
        self.turn.get_or_init(|| permit);
    }

    pub(crate) fn respond<B>(self: Arc<Self>, body: B) -> ResponseBody<B> {
        ResponseBody { body, call: self }
    }

    fn hold_message(&self, message_bytes: usize) {
        let bytes = (self.header_bytes + message_bytes).saturating_sub(FREE_REQUEST_BYTES);
        if bytes > 0 {
            let before = self.held_bytes.fetch_max(bytes, Relaxed);
            self.footprint.held_bytes.fetch_add(bytes.saturating_sub(before), Relaxed);
        }
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.footprint.held_bytes.fetch_sub(*self.held_bytes.get_mut(), Relaxed);
        if self.footprint.calls.fetch_sub(1, Relaxed) == 1 {
            self.footprint.unread_bytes.store(0, Relaxed);
            self.footprint.small_frames.store(0, Relaxed);
        }
    }
}

pub(crate) struct RequestBody<B> {
    body: B,
    call: Arc<OpenCall>,
    /// `None` unless the request is gRPC.
    messages: Option<MessageCounter>,
    received: usize,
    largest: usize,
}

impl<B> RequestBody<B> {
    fn count(&mut self, data: &[u8]) {
        self.call.footprint.count_consumed(data.len());
        if data.len() < FRAME_SLOT_BYTES {
            let _ = self
                .call
                .footprint
                .small_frames
                .fetch_update(Relaxed, Relaxed, |frames| frames.checked_sub(1));
        }
        self.received += data.len();
        match &mut self.messages {
            Some(messages) => _ = messages.visit(data, |length, _| self.largest = self.largest.max(length)),
            // The small chunks of a JSON stream are separate messages.
            None if data.len() >= NOTICED_BYTES => self.largest += data.len(),
            None => {}
        }
        self.call.hold_message(self.largest.min(self.received));
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for RequestBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            self.count(data);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pub(crate) struct ResponseBody<B> {
    body: B,
    call: Arc<OpenCall>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for ResponseBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let hold = |data: Bytes| {
            self.call.footprint.held_bytes.fetch_add(FRAME_SLOT_BYTES + data.len(), Relaxed);
            Bytes::from_owner(Unsent { data, call: self.call.clone() })
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(hold))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A frame that the HTTP server has not written yet.
struct Unsent {
    data: Bytes,
    call: Arc<OpenCall>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.call.footprint.held_bytes.fetch_sub(FRAME_SLOT_BYTES + self.data.len(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Full};

    use super::*;

    fn grpc_request(messages: &[usize]) -> Request<Full<Bytes>> {
        let frame = |length: &usize| [&[0][..], &(*length as u32).to_be_bytes(), &vec![7; *length]].concat();
        let body = Full::from(messages.iter().flat_map(frame).collect::<Vec<_>>());
        Request::builder().header("content-type", "application/grpc").body(body).unwrap()
    }

    #[tokio::test]
    async fn a_stream_counts_its_unread_input_and_then_only_its_largest_message() {
        let footprint = Arc::new(Footprint::default());
        let kib = || footprint.load().buffered_bytes >> 10;
        for (messages, expected) in [(vec![10; 10_000], 0), (vec![100 << 10, 50 << 10], 96)] {
            let (request, call) = footprint.open(grpc_request(&messages));
            footprint.count_read(request.body().size_hint().lower() as usize);
            assert!(kib() > 140);
            request.into_body().collect().await.unwrap();
            assert_eq!((kib(), footprint.load().calls), (expected, 1));
            drop(call);
            assert_eq!((kib(), footprint.load().calls), (0, 0));
        }
    }

    #[tokio::test]
    async fn small_frames_count_only_as_far_as_they_have_piled_up() {
        let footprint = Arc::new(Footprint::default());
        let slots = || footprint.load().buffered_bytes / FRAME_SLOT_BYTES;
        let _stream = footprint.open(grpc_request(&[]));
        for _ in 0..100 {
            footprint.count_small_frames(1);
            footprint.open(grpc_request(&[10])).0.into_body().collect().await.unwrap();
        }
        assert_eq!(slots(), 1);
        footprint.count_small_frames(1000);
        footprint.open(grpc_request(&[10])).0.into_body().collect().await.unwrap();
        assert_eq!(slots(), 1000);
    }

    #[tokio::test]
    async fn a_call_counts_with_its_large_headers_until_its_last_frame_is_written() {
        let footprint = Arc::new(Footprint::default());
        let kib = || footprint.load().buffered_bytes >> 10;
        let (_, call) =
            footprint.open(Request::builder().header("baggage", "x".repeat(20 << 10)).body(()).unwrap());
        let large = call.clone().respond(Full::<Bytes>::from(vec![0; 32 << 10])).frame().await;
        let small = call.respond(Full::<Bytes>::from("ok")).frame().await;
        assert_eq!(kib(), 16 + 32);
        drop(large);
        assert_eq!((kib(), footprint.calls()), (16, 1));
        drop(small);
        assert_eq!((footprint.load().buffered_bytes, footprint.calls()), (0, 0));
    }
}
