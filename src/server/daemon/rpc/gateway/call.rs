//! Starts an in-process gRPC call, and feeds it the JSON input. `reply` has its output.

use std::future::pending;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, Stream, StreamExt};
use http::{Method, Request, Uri, Version};
use tokio::sync::Semaphore;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::convert::{ReservedData, convert};
use super::metadata::{self, Metadata};
use super::receive::Receiver;
use super::reply::{Reply, ResponseMemory};
use super::split::Splitter;
use super::table::Route;
use super::{Options, decode};
use crate::rpc::limits::memory::{self, Upload, Uploads};
use crate::rpc::limits::shares::Account;
use crate::rpc::pipeline::observe::Origin;
use crate::rpc::wire::status;

/// If more input follows a unary request, the connection is closed instead of reused.
const DISCARD_BYTES_MAX: usize = 16 << 20;
/// A request is in memory as text, as its strings and as protobuf.
const REQUEST_COPIES: usize = 3;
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
        Ok(Reply {
            headers: metadata::response_headers(&head.headers),
            account,
            route,
            receiver: Receiver::new(body),
            memory: self.memory.clone(),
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
                () = deadline => status::deadline_exceeded(),
                () = draining.cancelled(), if is_stream => status::stopped(),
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
            Ok(Bytes::from_owner(ReservedData { data, _memory: upload.and_then(Upload::into_permit) }))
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
                *upload =
                    Some(uploads.reserve(&self.account, bytes, bytes.saturating_mul(REQUEST_COPIES)).await?);
            }
            let chunk = match upload {
                Some(upload) => upload.receive(self.splitter.allocated_bytes(), self.chunks.next()).await?,
                None => self.chunks.next().await,
            };
            match chunk {
                Some(Ok(chunk)) => self.splitter.push(&chunk),
                Some(Err(error)) => {
                    return Err(Status::cancelled(format!("cannot read the request: {error}")));
                }
                None => return self.splitter.finish().map(|()| None),
            }
        }
    }

    pub(super) async fn discard_rest(&mut self) {
        discard(&mut self.chunks).await;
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

/// Reads the remaining input, so that a client that is still sending receives the response.
pub(super) async fn discard(mut chunks: impl Stream<Item = Result<Bytes, axum::Error>> + Unpin) {
    let mut discarded = 0;
    while discarded < DISCARD_BYTES_MAX
        && let Some(Ok(chunk)) = chunks.next().await
    {
        discarded += chunk.len();
    }
}
