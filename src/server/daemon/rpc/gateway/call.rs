//! One in-process gRPC call, with JSON input and output.

use std::future::pending;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use bytes::{Buf, Bytes};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, Method, Request, Uri, Version};
use http_body_util::{BodyStream, StreamBody};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::codec::{DecodeBuf, Decoder};
use tonic::{Code, Status, Streaming};
use tower::ServiceExt;

use super::encode::{self, Envelope};
use super::metadata::{self, Metadata};
use super::split::Splitter;
use super::table::Route;
use super::{Options, decode};

/// Larger messages are converted on the blocking pool.
const INLINE_BYTES_MAX: usize = 16 << 10;
/// Bounds the CPU and memory that large conversions use at once.
const CONVERSIONS_MAX: usize = 4;
/// If more input follows a unary request, the connection is closed instead of reused.
const DISCARD_BYTES_MAX: usize = 16 << 20;
/// A gRPC frame that holds a message with default values.
const EMPTY_FRAME: Bytes = Bytes::from_static(&[0; 5]);

type Chunks = BoxStream<'static, Result<Bytes, axum::Error>>;

pub(super) struct Gateway {
    pub(super) options: Options,
    grpc: Router,
    calls: Arc<Semaphore>,
}

impl Gateway {
    pub(super) fn new(grpc: Router, options: Options) -> Gateway {
        let limit = if options.calls_max == 0 { usize::MAX } else { options.calls_max as usize };
        Gateway { options, grpc, calls: Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS))) }
    }

    /// Returns the size limit for one JSON request, which allows for base64 and field names.
    pub(super) fn json_bytes_max(&self) -> usize {
        self.options.message_bytes_max.saturating_mul(2)
    }

    pub(super) fn input(&self, route: &'static Route, chunks: Chunks) -> Input {
        Input { route, chunks: chunks.fuse(), splitter: Splitter::new(self.json_bytes_max()) }
    }

    /// Starts a call. Dropping the future or the reply cancels it.
    pub(super) async fn call(
        &self,
        route: &'static Route,
        metadata: Metadata,
        body: Body,
    ) -> Result<Reply, Status> {
        let mut interrupted = self.interruption(route, &metadata);
        // The request has no extensions, so the client certificate never identifies the caller.
        let mut request = Request::new(body);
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
        let messages = match Status::from_header_map(&head.headers) {
            None => {
                Streaming::new_response(RawDecoder, cooperative(body), head.status, None, Some(usize::MAX))
            }
            Some(status) if status.code() == Code::Ok => Streaming::new_empty(RawDecoder, body),
            Some(status) => return Err(status),
        };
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
    route: &'static Route,
    chunks: stream::Fuse<Chunks>,
    splitter: Splitter,
}

impl Input {
    /// Reads the next JSON object and returns it as a gRPC frame.
    pub(super) async fn next_frame(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            tokio::task::consume_budget().await;
            if let Some(json) = self.splitter.next_object()? {
                let descriptor = self.route.method.input();
                return convert(json.len(), move || decode::frame(descriptor, &json)).await.map(Some);
            }
            match self.chunks.next().await {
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
    pub(super) fn into_body(self, first: Option<Bytes>) -> Body {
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
    messages: Streaming<Bytes>,
    interrupted: BoxFuture<'static, Status>,
    _permit: OwnedSemaphorePermit,
}

impl Reply {
    /// Returns the next message. Must not be called again after an error.
    pub(super) async fn next_json(&mut self) -> Result<Option<String>, Status> {
        tokio::task::consume_budget().await;
        let message = tokio::select! {
            biased;
            status = &mut self.interrupted => return Err(status),
            message = self.messages.message() => message?,
        };
        let Some(message) = message else { return Ok(None) };
        let route = self.route;
        convert(message.len(), move || encode::message(&route.method, message)).await.map(Some)
    }

    /// Returns the remaining messages, followed by the error if the call fails.
    pub(super) fn into_stream(self) -> BoxStream<'static, String> {
        let envelope = Envelope::of(&self.route.method);
        let results = stream::try_unfold(self, |mut reply| async move {
            reply.next_json().await.map(|json| json.map(|json| (json, reply)))
        });
        results.map(move |result| result.unwrap_or_else(|status| encode::error(&status, envelope))).boxed()
    }
}

/// Runs a conversion, on the blocking pool if its input is large.
async fn convert<T: Send + 'static>(
    bytes: usize,
    conversion: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    static CONVERSIONS: Semaphore = Semaphore::const_new(CONVERSIONS_MAX);
    if bytes <= INLINE_BYTES_MAX {
        return conversion();
    }
    let permit = CONVERSIONS.acquire().await;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        conversion()
    });
    task.await.map_err(|error| Status::internal(format!("JSON conversion failed: {error}")))?
}

/// Yields between the parts of a large response, because no socket applies backpressure to an in-process call.
fn cooperative(body: Body) -> Body {
    let frames = BodyStream::new(body).then(|frame| async move {
        let bytes = frame.as_ref().ok().and_then(|frame| frame.data_ref()).map_or(0, Bytes::len);
        if bytes > INLINE_BYTES_MAX {
            tokio::task::yield_now().await;
        }
        frame
    });
    Body::new(StreamBody::new(frames.fuse()))
}

/// Leaves messages encoded, so that large ones can be decoded off the API thread.
struct RawDecoder;

impl Decoder for RawDecoder {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(source.copy_to_bytes(source.remaining())))
    }
}
