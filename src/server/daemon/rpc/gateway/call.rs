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
use tokio::time::{Instant, timeout, timeout_at};
use tonic::{Code, Status};
use tower::ServiceExt;

use super::convert::{ReservedData, convert};
use super::metadata::{self, Metadata};
use super::receive::Receiver;
use super::reply::Reply;
use super::split::Splitter;
use super::table::Route;
use super::{Options, decode};
use crate::rpc::limits::memory::{self, Upload, Uploads};
use crate::rpc::limits::reads::{RESPONSE_STALL_TIMEOUT, ResponseBudget};
use crate::rpc::limits::shares::{Account, Line};
use crate::rpc::pipeline::observe::Origin;
use crate::rpc::wire::refusals::RefusalCause;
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
    /// For the messages that are sent whole.
    memory: ResponseBudget,
}

impl Gateway {
    pub(super) fn new(grpc: Router, options: Options) -> Gateway {
        let limit = if options.calls_max == 0 { usize::MAX } else { options.calls_max as usize };
        let memory = ResponseBudget::new(options.memory_bytes, RESPONSE_STALL_TIMEOUT);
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

/// The limits on the time and memory in which one object arrives.
#[derive(Default)]
struct Arrival {
    /// `None` between the objects of a stream, which may be idle for any time.
    deadline: Option<Instant>,
    /// The size of the object when the deadline was last postponed.
    postponed_at_bytes: usize,
    allocated_bytes: usize,
    /// Under a memory limit, a large object has this instead of the deadline.
    upload: Option<Upload>,
}

impl Arrival {
    /// Starts the deadline at the object's first byte, and postpones it whenever the object has grown enough.
    fn note_progress(&mut self, buffered_bytes: usize) {
        if buffered_bytes >= self.postponed_at_bytes + memory::SMALL_BYTES {
            self.postponed_at_bytes = buffered_bytes;
            self.deadline = None;
        }
        if buffered_bytes > 0 && self.deadline.is_none() {
            self.deadline = Some(Instant::now() + memory::TIMEOUT);
        }
    }

    async fn receive<T>(&mut self, input: impl Future<Output = T>) -> Result<T, Status> {
        match (&mut self.upload, self.deadline) {
            (Some(upload), _) => upload.receive(self.allocated_bytes, input).await,
            (None, Some(deadline)) => timeout_at(deadline, input).await.map_err(|_| status::slow_upload()),
            (None, None) => Ok(input.await),
        }
    }
}

impl Input {
    /// Reads the next JSON object and returns it as a gRPC frame. A large frame holds its memory until it is dropped.
    pub(super) async fn next_frame(&mut self) -> Result<Option<Bytes>, Status> {
        let mut arrival = Arrival::default();
        let json =
            self.next_object(&mut arrival).await.inspect_err(|_| self.splitter = Splitter::default())?;
        to_frame(self.route, self.account.line(), json, arrival.upload).await
    }

    /// Like [`Self::next_frame`], for a body with a single request. The time limit applies from now to the body's end.
    pub(super) async fn only_frame(&mut self) -> Result<Option<Bytes>, Status> {
        let mut arrival = Arrival { deadline: Some(Instant::now() + memory::TIMEOUT), ..Arrival::default() };
        let json = self.next_object(&mut arrival).await;
        self.splitter = Splitter::default();
        match json {
            Ok(json) => {
                arrival.receive(discard(&mut self.chunks)).await?;
                to_frame(self.route, self.account.line(), json, arrival.upload).await
            }
            Err(status) => {
                drop(arrival);
                if !is_late(&status) {
                    let _ = timeout(memory::TIMEOUT, discard(&mut self.chunks)).await;
                }
                Err(status)
            }
        }
    }

    async fn next_object(&mut self, arrival: &mut Arrival) -> Result<Option<Bytes>, Status> {
        loop {
            tokio::task::consume_budget().await;
            arrival.allocated_bytes = self.splitter.allocated_bytes();
            if let Some(json) = self.splitter.next_object()? {
                return Ok(Some(json));
            }
            arrival.note_progress(self.splitter.buffered_bytes());
            if let Some(uploads) = &self.uploads
                && arrival.upload.is_none()
                && self.splitter.buffered_bytes() > memory::SMALL_BYTES
            {
                let bytes = self.object_bytes_max;
                arrival.upload =
                    Some(uploads.reserve(&self.account, bytes, bytes.saturating_mul(REQUEST_COPIES)).await?);
            }
            match arrival.receive(self.chunks.next()).await? {
                Some(Ok(chunk)) => self.splitter.push(&chunk),
                Some(Err(error)) => {
                    return Err(Status::cancelled(format!("cannot read the request: {error}")));
                }
                None => return self.splitter.finish().map(|()| None),
            }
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

async fn to_frame(
    route: &'static Route,
    line: Line,
    json: Option<Bytes>,
    upload: Option<Upload>,
) -> Result<Option<Bytes>, Status> {
    let Some(json) = json else { return Ok(None) };
    let descriptor = route.method.input();
    let permit = upload.and_then(Upload::into_permit);
    let convert = convert(line, json.len(), move || {
        let data = decode::frame(descriptor, &json)?;
        Ok(Bytes::from_owner(ReservedData { data, _memory: permit }))
    });
    convert.await.map(Some)
}

/// Returns whether the request has failed because its client has stalled. The rest of its body is not read.
pub(super) fn is_late(status: &Status) -> bool {
    matches!(RefusalCause::of(status), Some(RefusalCause::SlowUpload | RefusalCause::UploadEvicted))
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::table;
    use super::*;
    use crate::rpc::limits::memory::TIMEOUT;

    /// Returns the input of a client that pauses before each chunk.
    fn input(path: &str, chunks: Vec<(Duration, String)>, uploads: Option<Arc<Uploads>>) -> Input {
        let chunks = stream::iter(chunks).then(|(pause, chunk)| async move {
            tokio::time::sleep(pause).await;
            Ok::<_, axum::Error>(Bytes::from(chunk))
        });
        Input {
            account: Arc::default(),
            route: table::find(path).unwrap(),
            chunks: chunks.boxed().fuse(),
            splitter: Splitter::new(4 << 20),
            uploads,
            object_bytes_max: 4 << 20,
        }
    }

    fn stall_after(sent: &str) -> Vec<(Duration, String)> {
        vec![(Duration::ZERO, sent.to_owned()), (100 * TIMEOUT, " ".to_owned())]
    }

    #[tokio::test(start_paused = true)]
    async fn a_single_request_times_out_wherever_its_body_stalls() {
        let large = format!(r#"{{"key":"{}"#, "A".repeat(100_000));
        for uploads in [None, Some(Arc::new(Uploads::for_json(128 << 20, 256 << 10)))] {
            for sent in ["", r#"{"key":"AAAA"#, "{}", large.as_str()] {
                let started = Instant::now();
                let mut input = input("/v3/kv/put", stall_after(sent), uploads.clone());
                let status = input.only_frame().await.unwrap_err();
                assert_eq!(RefusalCause::of(&status), Some(RefusalCause::SlowUpload), "{sent:.20}");
                assert_eq!(started.elapsed().as_secs(), 30, "{sent:.20}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_malformed_request_gets_its_error_although_its_body_stalls() {
        let started = Instant::now();
        let status = input("/v3/kv/put", stall_after("x"), None).only_frame().await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(started.elapsed().as_secs(), 30);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_may_be_idle_between_messages_but_not_within_one() {
        let chunks = ["{}\n", "{}\n", "{", "}"].map(|chunk| (10 * TIMEOUT, chunk.to_owned()));
        let mut input = input("/v3/watch", chunks.to_vec(), None);
        for _ in 0..2 {
            assert!(input.next_frame().await.unwrap().is_some());
        }
        assert!(is_late(&input.next_frame().await.unwrap_err()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_may_take_long_only_if_it_advances() {
        for (chunk_bytes, is_accepted) in [(memory::SMALL_BYTES, true), (4, false)] {
            let mut chunks = vec![(Duration::ZERO, r#"{"key":""#.to_owned())];
            chunks.extend(vec![(TIMEOUT / 2, "A".repeat(chunk_bytes)); 5]);
            chunks.push((Duration::ZERO, r#""}"#.to_owned()));
            let frame = input("/v3/kv/put", chunks, None).only_frame().await;
            assert_eq!(frame.is_ok(), is_accepted, "{chunk_bytes}");
        }
    }
}
