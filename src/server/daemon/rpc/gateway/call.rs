//! One in-process gRPC call, with JSON input and output.

use std::future::pending;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, Method, Request, Uri, Version};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};
use tower::ServiceExt;

use super::encode::{self, Envelope};
use super::metadata::{self, Metadata};
use super::receive::Receiver;
use super::split::Splitter;
use super::table::Route;
use super::{Options, decode};
use crate::rpc::encoding::KeyCount;
use crate::rpc::memory::{self, Uploads};
use crate::rpc::reads::{Budget, RESPONSE_STALL_TIMEOUT, Reservation, SMALL_BYTES};
use crate::rpc::shares::{Account, Line, Pass, Pool, PoolPermit, Pooled, Turns};
use crate::rpc::{Origin, status};

/// Larger messages are converted on the blocking pool.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// Bounds the CPU and memory that large conversions use at once.
const CONVERSIONS_MAX: usize = 4;
/// If more input follows a unary request, the connection is closed instead of reused.
const DISCARD_BYTES_MAX: usize = 16 << 20;
/// A request is in memory as text, as its strings and as protobuf.
const REQUEST_COPIES: usize = 3;
/// The memory of a decoded key-value, without its data.
const DECODED_KEY_BYTES: usize = 768;
/// JSON that the HTTP server has queued cannot be evicted, so the wait for its memory is limited.
const MEMORY_TIMEOUT: Duration = Duration::from_secs(30);
/// A gRPC frame that holds a message with default values.
const EMPTY_FRAME: Bytes = Bytes::from_static(&[0; 5]);

type Chunks = BoxStream<'static, Result<Bytes, axum::Error>>;

pub(super) struct Gateway {
    pub(super) options: Options,
    grpc: Router,
    calls: Arc<Semaphore>,
    memory: Arc<ResponseMemory>,
}

impl Gateway {
    pub(super) fn new(grpc: Router, options: Options) -> Gateway {
        let limit = if options.calls_max == 0 { usize::MAX } else { options.calls_max as usize };
        let memory = Arc::new(ResponseMemory::new(options.memory_bytes));
        Gateway { options, grpc, memory, calls: Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS))) }
    }

    /// Returns the size limit for one JSON request, which allows for base64 and field names.
    pub(super) fn json_bytes_max(&self) -> usize {
        self.options.message_bytes_max.saturating_mul(2)
    }

    /// `length` is the size of the whole input, if it is known.
    pub(super) fn input(
        &self,
        route: &'static Route,
        metadata: &Metadata,
        chunks: Chunks,
        length: Option<usize>,
    ) -> Input {
        let mut extensions = http::Extensions::new();
        extensions.insert(metadata.origin.clone());
        Input {
            account: self.options.access.share(&metadata.headers, &extensions).account,
            route,
            chunks: chunks.fuse(),
            splitter: Splitter::new(self.json_bytes_max()),
            uploads: self.options.uploads.clone(),
            object_bytes_max: length.unwrap_or(usize::MAX).min(self.json_bytes_max()),
        }
    }

    /// Audits a request that never became a call.
    pub(super) fn audit_refusal(&self, route: &Route, origin: Origin, code: Code) {
        if let Some(method) = self.options.methods.get(route.grpc_path) {
            method.audit_refusal(origin, code);
        }
    }

    /// Starts a call with the `first` frame of its input. Dropping the future or the reply cancels it.
    pub(super) async fn call(
        &self,
        route: &'static Route,
        metadata: Metadata,
        input: Input,
        first: Option<Bytes>,
    ) -> Result<Reply, Status> {
        let mut interrupted = self.interruption(route, &metadata);
        let account = input.account.clone();
        // The origin is the only extension, so the client certificate never identifies the caller.
        let mut request = Request::new(input.into_body(first));
        request.extensions_mut().insert(metadata.origin);
        *request.method_mut() = Method::POST;
        *request.version_mut() = Version::HTTP_2;
        *request.uri_mut() = Uri::from_static(route.grpc_path);
        *request.headers_mut() = metadata.headers;
        let start = async {
            let permit = self.calls.clone().acquire_owned().await.expect("the semaphore is never closed");
            let Ok(response) = self.grpc.clone().oneshot(request).await;
            (permit, response.into_parts())
        };
        let (permit, (head, body)) = tokio::select! {
            started = start => started,
            status = &mut interrupted => return Err(status),
        };
        if let Some(status) =
            Status::from_header_map(&head.headers).filter(|status| status.code() != Code::Ok)
        {
            return Err(status);
        }
        let keys = head.extensions.get().map_or(0, |KeyCount(keys)| *keys);
        let messages =
            Messages { account, route, receiver: Receiver::new(body), memory: self.memory.clone(), keys };
        Ok(Reply {
            headers: metadata::response_headers(&head.headers),
            route,
            messages,
            interrupted,
            _permit: permit,
        })
    }

    /// Resolves at the call's deadline or, for a stream, when the member shuts down.
    fn interruption(&self, route: &Route, metadata: &Metadata) -> BoxFuture<'static, Status> {
        let (is_stream, draining) = (route.method.is_server_streaming(), self.options.draining.clone());
        let deadline = match metadata.timeout {
            Some(timeout) => tokio::time::sleep(timeout).left_future(),
            None => pending().right_future(),
        };
        Box::pin(async move {
            tokio::select! {
                () = deadline => Status::deadline_exceeded("context deadline exceeded"),
                () = draining.cancelled(), if is_stream => Status::unavailable("etcdserver: server stopped"),
            }
        })
    }
}

/// The request messages of a call.
pub(super) struct Input {
    account: Arc<Account>,
    route: &'static Route,
    chunks: stream::Fuse<Chunks>,
    splitter: Splitter,
    uploads: Option<Arc<Uploads>>,
    object_bytes_max: usize,
}

/// The right to read the rest of a large object.
struct Upload {
    permit: PoolPermit,
    deadline: Instant,
}

impl Input {
    /// Reads the next JSON object and returns it as a gRPC frame. A large frame holds its memory until it is dropped.
    pub(super) async fn next_frame(&mut self) -> Result<Option<Bytes>, Status> {
        let mut upload = None;
        let Some(json) =
            self.next_object(&mut upload).await.inspect_err(|_| self.splitter = Splitter::default())?
        else {
            return Ok(None);
        };
        let descriptor = self.route.method.input();
        let convert = convert(self.account.line(), json.len(), move || {
            let data = decode::frame(descriptor, &json)?;
            Ok(Bytes::from_owner(Reserved { data, _memory: upload.map(|upload| upload.permit) }))
        });
        convert.await.map(Some)
    }

    async fn next_object(&mut self, upload: &mut Option<Upload>) -> Result<Option<Bytes>, Status> {
        loop {
            tokio::task::consume_budget().await;
            if let Some(json) = self.splitter.next_object()? {
                return Ok(Some(json));
            }
            if let Some(uploads) = &self.uploads
                && upload.is_none()
                && self.splitter.buffered_bytes() > memory::SMALL_BYTES
            {
                let bytes = self.object_bytes_max;
                let permit =
                    uploads.reserve(&self.account, bytes, bytes.saturating_mul(REQUEST_COPIES)).await?;
                *upload = Some(Upload { permit, deadline: Instant::now() + memory::TIMEOUT });
            }
            let chunk = match upload {
                Some(upload) => timeout_at(upload.deadline, self.chunks.next()).await,
                None => Ok(self.chunks.next().await),
            };
            match chunk.map_err(|_| status::of_raft(kvorum_raft::Error::Timeout))? {
                Some(Ok(chunk)) => self.splitter.push(&chunk),
                Some(Err(error)) => {
                    return Err(Status::cancelled(format!("cannot read the request: {error}")));
                }
                None => return self.splitter.finish().map(|()| None),
            }
        }
    }

    /// Reads the remaining input, so that a client that is still sending receives the response.
    pub(super) async fn discard_rest(&mut self) {
        let mut discarded = 0;
        while discarded < DISCARD_BYTES_MAX
            && let Some(Ok(chunk)) = self.chunks.next().await
        {
            discarded += chunk.len();
        }
    }

    /// Returns the gRPC request body, which begins with the frame that was already read.
    fn into_body(self, first: Option<Bytes>) -> Body {
        if !self.route.method.is_client_streaming() {
            return Body::from(first.unwrap_or(EMPTY_FRAME));
        }
        let rest = stream::try_unfold(self, |mut input| async move {
            match input.next_frame().await {
                // As in etcd, malformed input ends the requests but leaves earlier watches running.
                Err(status) if status.code() == Code::InvalidArgument => Ok(None),
                result => result.map(|frame| frame.map(|frame| (frame, input))),
            }
        });
        Body::from_stream(stream::iter(first.map(Ok)).chain(rest).fuse())
    }
}

/// The response side of a call.
pub(super) struct Reply {
    pub(super) headers: HeaderMap,
    route: &'static Route,
    messages: Messages,
    interrupted: BoxFuture<'static, Status>,
    _permit: OwnedSemaphorePermit,
}

impl Reply {
    /// Returns the next message. Must not be called again after an error.
    pub(super) async fn next_json(&mut self) -> Result<Option<Bytes>, Status> {
        tokio::task::consume_budget().await;
        tokio::select! {
            biased;
            status = &mut self.interrupted => Err(status),
            json = self.messages.next_json() => json,
        }
    }

    /// Returns the remaining messages, followed by the error if the call fails.
    pub(super) fn into_stream(self) -> BoxStream<'static, Bytes> {
        let envelope = Envelope::of(&self.route.method);
        let results = stream::try_unfold(self, |mut reply| async move {
            reply.next_json().await.map(|json| json.map(|json| (json, reply)))
        });
        results
            .map(move |result| result.unwrap_or_else(|status| encode::error(&status, envelope).into()))
            .boxed()
    }
}

/// Runs a conversion, on the blocking pool if its input is large.
async fn convert<T: Send + 'static>(
    line: Line,
    bytes: usize,
    conversion: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    static CONVERSIONS: LazyLock<Arc<Turns>> = LazyLock::new(|| Turns::new(CONVERSIONS_MAX));
    if bytes <= INLINE_BYTES_MAX {
        return conversion();
    }
    let turn = CONVERSIONS.take(line).await;
    let task = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        conversion()
    });
    task.await.map_err(|error| Status::internal(format!("JSON conversion failed: {error}")))?
}

/// Converts a call's responses within the gateway's memory budget.
struct Messages {
    account: Arc<Account>,
    route: &'static Route,
    receiver: Receiver,
    memory: Arc<ResponseMemory>,
    /// The number of key-values in a unary response.
    keys: usize,
}

impl Messages {
    async fn next_json(&mut self) -> Result<Option<Bytes>, Status> {
        let Some(length) = self.receiver.next_length().await? else { return Ok(None) };
        let mut reservation =
            if length > SMALL_BYTES { self.reserve(length).await? } else { ResponsePermit::default() };
        let (message, route) = (self.receiver.read(length).await?, self.route);
        convert(self.account.line(), length, move || {
            let text = encode::message(&route.method, message)?;
            reservation.shrink_to(text.len());
            Ok(Some(Bytes::from_owner(Reserved { data: text.into_bytes(), _memory: reservation })))
        })
        .await
    }

    async fn reserve(&mut self, length: usize) -> Result<ResponsePermit, Status> {
        let (method, bytes) = (&self.route.method, 3 * length + self.keys * DECODED_KEY_BYTES);
        // Any other call may have been applied, and its handler has already limited its size.
        if method.is_server_streaming() || method.name() == "Range" {
            self.memory.total.check(bytes, "request fewer keys or use gRPC")?;
        }
        tokio::time::timeout(MEMORY_TIMEOUT, self.memory.reserve(&self.account, bytes)).await.map_err(|_| {
            Status::unavailable("kvorum: timed out waiting for memory that slow gateway clients hold")
        })
    }
}

/// The memory for large responses. A stalled client keeps its part, so taking turns would not protect other accounts.
struct ResponseMemory {
    total: Budget,
    shares: Option<Arc<Pool>>,
}

impl ResponseMemory {
    fn new(bytes: Option<usize>) -> Self {
        ResponseMemory {
            total: Budget::new(bytes, RESPONSE_STALL_TIMEOUT),
            shares: bytes.map(|bytes| Pool::within(Pooled::JsonResponses, bytes)),
        }
    }

    async fn reserve(&self, account: &Account, bytes: usize) -> ResponsePermit {
        let Some(shares) = &self.shares else { return ResponsePermit::default() };
        let share = shares.promise(account, bytes).await;
        ResponsePermit { reservation: self.total.reserve(bytes).await, share }
    }
}

#[derive(Default)]
struct ResponsePermit {
    reservation: Reservation,
    share: Option<Pass<Pool>>,
}

impl ResponsePermit {
    fn shrink_to(&mut self, bytes: usize) {
        self.reservation.shrink_to(bytes);
        if let Some(share) = &mut self.share {
            share.shrink_to(bytes);
        }
    }
}

/// Data that holds its share of a budget until it has been decoded or written to the socket.
struct Reserved<M> {
    data: Vec<u8>,
    _memory: M,
}

impl<M> AsRef<[u8]> for Reserved<M> {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[tokio::test]
    async fn the_unread_responses_of_a_runaway_leave_memory_for_another_account() {
        let memory = ResponseMemory::new(Some(20 * MIB));
        let [runaway, quiet] = <[Account; 2]>::default();
        let mut unread =
            Vec::from_iter(std::iter::from_fn(|| memory.reserve(&runaway, 4 * MIB).now_or_never()));
        assert_eq!(unread.len(), 4);
        let mut waiter = Box::pin(memory.reserve(&runaway, 3 * MIB));
        assert!(waiter.as_mut().now_or_never().is_none());
        assert!(memory.reserve(&quiet, 4 * MIB).now_or_never().is_some());

        unread[0].shrink_to(MIB);
        assert!(waiter.now_or_never().is_some());
        drop(unread);
        assert_eq!(memory.shares.as_ref().unwrap().promised(), 0);
    }
}
