//! gRPC over HTTP, as much of it as a server of this API needs: framing, the three call shapes, trailers.
//!
//! Written by hand instead of through tonic's server because a put costs little more than its framing:
//! a request that came in one DATA frame is decoded where it lies, an answer is one DATA frame and its
//! trailers, and there are no layers between. Requests may be compressed; responses never are.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::Future;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::body::Body;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::Stream;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use http_body::{Body as _, Frame};
use kvorum_telemetry::metrics::{Metrics, RpcKind, RpcMetrics};
use prometheus::IntCounter;
use prost::Message;
use tokio::time::{Sleep, sleep_until, timeout_at};
use tonic::{Code, Status};

use super::{protocol, status};

/// Bytes before each message: the compression flag and the length.
const PREFIX_BYTES: usize = 5;

/// No larger message goes out, as from etcd.
const SENT_BYTES_MAX: usize = i32::MAX as usize;

/// A response header that only some calls set.
pub(super) type Extra = Option<(HeaderName, HeaderValue)>;

/// An answer with what it carries beside its message.
pub(super) struct Reply<M> {
    pub(super) message: M,
    pub(super) header: Extra,
}

impl<M> From<M> for Reply<M> {
    fn from(message: M) -> Self {
        Reply { message, header: None }
    }
}

/// An answer's message as it goes out; large ones come in parts that were encoded elsewhere.
pub(super) enum Encoded {
    Whole(Bytes),
    Parts(VecDeque<Bytes>),
}

/// The counters of one call; a call that ends without a code was broken off by the client.
#[derive(Clone)]
pub(super) struct Meter {
    method: RpcMetrics,
    sent_bytes: IntCounter,
    received_bytes: IntCounter,
}

impl Meter {
    pub(super) fn new(metrics: &Metrics, kind: RpcKind, service: &'static str, method: &'static str) -> Self {
        Meter {
            method: metrics.rpc(kind, service, method),
            sent_bytes: metrics.network.client_grpc_sent_bytes.clone(),
            received_bytes: metrics.network.client_grpc_received_bytes.clone(),
        }
    }

    fn begin(self) -> Running {
        self.method.started.inc();
        Running { meter: self, begun: Instant::now(), code: Code::Cancelled }
    }
}

/// A call under way; counted as ended when it is dropped.
struct Running {
    meter: Meter,
    begun: Instant,
    code: Code,
}

impl Running {
    /// Returns when the call's `grpc-timeout` expires.
    fn deadline(&self, headers: &HeaderMap) -> Result<Option<Instant>, Status> {
        Ok(protocol::timeout(headers)?.and_then(|timeout| self.begun.checked_add(timeout)))
    }

    fn fail(mut self, status: &Status) -> Response<Body> {
        self.code = status.code();
        refuse(status)
    }

    fn received(&self, bytes: usize) {
        self.meter.method.received.inc();
        self.meter.received_bytes.inc_by(bytes as u64);
    }

    fn sent(&self, bytes: usize) {
        self.meter.method.sent.inc();
        self.meter.sent_bytes.inc_by(bytes as u64);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.meter.method.handled(self.code as i32, self.begun.elapsed());
    }
}

/// Serves a call of one request and one answer, which the call encodes: with [`frame`], or in parts.
pub(super) async fn unary<Q, F>(
    meter: Meter,
    request: Request<Body>,
    bytes_max: usize,
    call: impl FnOnce(HeaderMap, Q) -> F,
) -> Response<Body>
where
    Q: Message + Default,
    F: Future<Output = Result<(Encoded, Extra), Status>>,
{
    let mut running = meter.begin();
    let (parts, body) = request.into_parts();
    let deadline = match running.deadline(&parts.headers) {
        Ok(deadline) => deadline,
        Err(status) => return running.fail(&status),
    };
    let answer = {
        let work = pin!(async {
            let message = read_one(&running, &parts.headers, body, bytes_max).await?;
            call(parts.headers, message).await
        });
        with_deadline(deadline, work).await
    };
    let (encoded, extra) = match answer {
        Ok(answer) => answer,
        Err(status) => return running.fail(&status),
    };
    running.code = Code::Ok;
    let parts = match encoded {
        Encoded::Whole(bytes) => Parts::One(bytes),
        Encoded::Parts(parts) => Parts::Many(parts),
    };
    running.sent(parts.len());
    let mut response = Response::new(Body::new(UnaryBody { parts }));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, GRPC);
    if let Some((name, value)) = extra {
        headers.insert(name, value);
    }
    response
}

/// Serves a call of one request and a stream of answers.
pub(super) async fn server_stream<Q, A, M, F>(
    meter: Meter,
    request: Request<Body>,
    bytes_max: usize,
    call: impl FnOnce(HeaderMap, Q) -> F,
) -> Response<Body>
where
    Q: Message + Default,
    A: Message + 'static,
    M: Stream<Item = Result<A, Status>> + Send + 'static,
    F: Future<Output = Result<M, Status>>,
{
    let running = meter.begin();
    let (parts, body) = request.into_parts();
    let deadline = match running.deadline(&parts.headers) {
        Ok(deadline) => deadline,
        Err(status) => return running.fail(&status),
    };
    let answer = {
        let work = pin!(async {
            let message = read_one(&running, &parts.headers, body, bytes_max).await?;
            call(parts.headers, message).await
        });
        with_deadline(deadline, work).await
    };
    match answer {
        Ok(messages) => stream_of(running, deadline, messages),
        Err(status) => running.fail(&status),
    }
}

/// Runs `work` until the deadline. It is taken pinned so that the call's future does not hold it twice.
async fn with_deadline<T>(
    deadline: Option<Instant>,
    work: Pin<&mut impl Future<Output = Result<T, Status>>>,
) -> Result<T, Status> {
    match deadline {
        Some(deadline) => timeout_at(deadline.into(), work).await.map_err(|_| status::deadline_exceeded())?,
        None => work.await,
    }
}

/// The answer to a call whose requests are read beside it. Errors of `messages` end it with their status.
pub(super) fn streaming<A>(
    meter: Meter,
    headers: &HeaderMap,
    messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
) -> Response<Body>
where
    A: Message + 'static,
{
    let running = meter.begin();
    match running.deadline(headers) {
        Ok(deadline) => stream_of(running, deadline, messages),
        Err(status) => running.fail(&status),
    }
}

fn stream_of<A>(
    running: Running,
    deadline: Option<Instant>,
    messages: impl Stream<Item = Result<A, Status>> + Send + 'static,
) -> Response<Body>
where
    A: Message + 'static,
{
    let expiry = deadline.map(|deadline| Box::pin(sleep_until(deadline.into())));
    let mut response =
        Response::new(Body::new(StreamBody { running, expiry, messages: Box::pin(messages), ended: false }));
    response.headers_mut().insert(header::CONTENT_TYPE, GRPC);
    response
}

const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");

/// An answer that is nothing but its status, in the headers.
pub(super) fn refuse(status: &Status) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.headers_mut() = trailers(status);
    response.headers_mut().insert(header::CONTENT_TYPE, GRPC);
    response
}

fn trailers(status: &Status) -> HeaderMap {
    let mut map = HeaderMap::with_capacity(2);
    match status.code() {
        Code::Ok => {
            map.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
        }
        // Texts hold what a client sent (a URL, a method's name); what no header can carry is left out.
        _ => {
            if status.add_header(&mut map).is_err() {
                map.insert(Status::GRPC_STATUS, HeaderValue::from(status.code() as i32));
            }
        }
    }
    map
}

/// One message with its prefix.
///
/// # Errors
/// When it is larger than any that goes out.
pub(super) fn frame(message: &impl Message) -> Result<Bytes, Status> {
    let length = message.encoded_len();
    let prefix = frame_prefix(length)?;
    let mut out = BytesMut::with_capacity(prefix.len() + length);
    out.put_slice(&prefix);
    message.encode_raw(&mut out);
    Ok(out.freeze())
}

/// The prefix of a message of `length` bytes.
///
/// # Errors
/// As [`frame`].
pub(super) fn frame_prefix(length: usize) -> Result<[u8; PREFIX_BYTES], Status> {
    let told = u32::try_from(length).ok().filter(|_| length <= SENT_BYTES_MAX);
    let [a, b, c, d] = told.ok_or_else(|| status::too_large(length, SENT_BYTES_MAX))?.to_be_bytes();
    Ok([0, a, b, c, d])
}

/// Reads the only message of a unary call.
async fn read_one<Q>(
    running: &Running,
    headers: &HeaderMap,
    body: Body,
    bytes_max: usize,
) -> Result<Q, Status>
where
    Q: Message + Default,
{
    let mut messages = Messages::new(headers, body, bytes_max);
    let message = std::future::poll_fn(|context| messages.poll_bytes(context)).await?;
    let message = message.ok_or_else(|| Status::internal("the request contains no message"))?;
    running.received(message.len());
    decode(message)
}

fn decode<Q: Message + Default>(bytes: Bytes) -> Result<Q, Status> {
    Q::decode(bytes).map_err(|error| {
        // The error has no kind, and names every level on the way down.
        let text = error.to_string();
        match text.ends_with("recursion limit reached") {
            true => status::nested_too_deeply(),
            false => Status::internal(format!("grpc: error unmarshalling request: {text}")),
        }
    })
}

/// The messages of a request's body, one after the other.
pub(super) struct Messages {
    body: Body,
    /// What has come and is not yet a whole message.
    unread: Bytes,
    bytes_max: usize,
    encoding: Option<HeaderValue>,
    ended: bool,
}

impl Messages {
    pub(super) fn new(headers: &HeaderMap, body: Body, bytes_max: usize) -> Self {
        let encoding = headers.get("grpc-encoding").cloned();
        Messages { body, unread: Bytes::new(), bytes_max, encoding, ended: false }
    }

    /// The next message; None when the client has no more to say.
    pub(super) async fn next<Q: Message + Default>(&mut self) -> Result<Option<Q>, Status> {
        let bytes = std::future::poll_fn(|context| self.poll_bytes(context)).await?;
        bytes.map(decode).transpose()
    }

    fn poll_bytes(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Bytes>, Status>> {
        loop {
            if let Some(message) = self.take_message()? {
                return Poll::Ready(Ok(Some(message)));
            }
            if self.ended {
                return Poll::Ready(match self.unread.is_empty() {
                    true => Ok(None),
                    false => Err(Status::internal("the request ends in the middle of a message")),
                });
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                None => self.ended = true,
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        self.add(data);
                    }
                }
                Some(Err(error)) => return Poll::Ready(Err(Status::cancelled(error.to_string()))),
            }
        }
    }

    fn add(&mut self, data: Bytes) {
        if self.unread.is_empty() {
            self.unread = data;
        } else {
            let mut joined = BytesMut::from(std::mem::take(&mut self.unread));
            joined.extend_from_slice(&data);
            self.unread = joined.freeze();
        }
    }

    fn take_message(&mut self) -> Result<Option<Bytes>, Status> {
        if self.unread.len() < PREFIX_BYTES {
            return Ok(None);
        }
        let length = u32::from_be_bytes([self.unread[1], self.unread[2], self.unread[3], self.unread[4]]);
        let length = length as usize;
        if length > self.bytes_max {
            let text = format!("grpc: received message larger than max ({length} vs. {})", self.bytes_max);
            return Err(Status::resource_exhausted(text));
        }
        if self.unread.len() < PREFIX_BYTES + length {
            return Ok(None);
        }
        let is_compressed = self.unread[0] != 0;
        self.unread.advance(PREFIX_BYTES);
        let message = self.unread.split_to(length);
        match is_compressed {
            true => protocol::decompress(self.encoding.as_ref(), &message, self.bytes_max).map(Some),
            false => Ok(Some(message)),
        }
    }
}

/// One message, then the trailers of a call that went well.
struct UnaryBody {
    parts: Parts,
}

enum Parts {
    One(Bytes),
    Many(VecDeque<Bytes>),
    Trailers,
    Ended,
}

impl Parts {
    fn len(&self) -> usize {
        match self {
            Parts::One(bytes) => bytes.len(),
            Parts::Many(parts) => parts.iter().map(Bytes::len).sum(),
            Parts::Trailers | Parts::Ended => 0,
        }
    }
}

impl http_body::Body for UnaryBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let frame = match std::mem::replace(&mut self.parts, Parts::Trailers) {
            Parts::One(bytes) => Frame::data(bytes),
            Parts::Many(mut parts) => match parts.pop_front() {
                Some(bytes) => {
                    self.parts = Parts::Many(parts);
                    Frame::data(bytes)
                }
                None => self.end(),
            },
            Parts::Trailers => self.end(),
            Parts::Ended => {
                self.parts = Parts::Ended;
                return Poll::Ready(None);
            }
        };
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.parts, Parts::Ended)
    }
}

impl UnaryBody {
    fn end(&mut self) -> Frame<Bytes> {
        self.parts = Parts::Ended;
        Frame::trailers(trailers(&Status::new(Code::Ok, "")))
    }
}

struct StreamBody<S> {
    running: Running,
    expiry: Option<Pin<Box<Sleep>>>,
    messages: Pin<Box<S>>,
    ended: bool,
}

impl<S, A> http_body::Body for StreamBody<S>
where
    S: Stream<Item = Result<A, Status>>,
    A: Message,
{
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let is_expired = self.expiry.as_mut().is_some_and(|expiry| expiry.as_mut().poll(context).is_ready());
        let next = match is_expired {
            true => Some(Err(status::deadline_exceeded())),
            false => ready!(self.messages.as_mut().poll_next(context)),
        };
        let status = match next {
            Some(message) => match message.and_then(|message| frame(&message)) {
                Ok(bytes) => {
                    self.running.sent(bytes.len());
                    return Poll::Ready(Some(Ok(Frame::data(bytes))));
                }
                Err(status) => status,
            },
            None => Status::new(Code::Ok, ""),
        };
        self.ended = true;
        self.running.code = status.code();
        Poll::Ready(Some(Ok(Frame::trailers(trailers(&status)))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_proto::etcdserverpb::PutRequest;

    fn message(value: &'static str) -> (PutRequest, Bytes) {
        let message = PutRequest { key: "k".into(), value: value.into(), ..Default::default() };
        let bytes = frame(&message).expect("it is small");
        (message, bytes)
    }

    fn messages(parts: Vec<Bytes>, bytes_max: usize) -> Messages {
        let parts = futures::stream::iter(parts.into_iter().map(Ok::<_, Infallible>));
        Messages::new(&HeaderMap::new(), Body::from_stream(parts), bytes_max)
    }

    async fn read_all(mut messages: Messages) -> Result<Vec<PutRequest>, Status> {
        let mut all = Vec::new();
        while let Some(message) = messages.next().await? {
            all.push(message);
        }
        Ok(all)
    }

    #[test]
    fn what_no_client_would_take_is_refused() {
        assert_eq!(frame_prefix(258).expect("it is small"), [0, 0, 0, 1, 2]);
        for length in [SENT_BYTES_MAX + 1, usize::MAX] {
            assert_eq!(frame_prefix(length).expect_err("it is too large").code(), Code::ResourceExhausted);
        }
    }

    #[tokio::test]
    async fn messages_are_read_however_the_bytes_are_cut() {
        let ((a, a_bytes), (b, b_bytes)) = (message("one"), message("two"));
        let mut joined = BytesMut::from(a_bytes.as_ref());
        joined.extend_from_slice(&b_bytes);
        let joined = joined.freeze();
        for cut in 0..joined.len() {
            let parts = vec![joined.slice(..cut), joined.slice(cut..)];
            let read = read_all(messages(parts, 100)).await.expect("whole messages");
            assert_eq!(read, [a.clone(), b.clone()], "cut at {cut}");
        }
        let bytes = joined.iter().map(|byte| Bytes::copy_from_slice(&[*byte])).collect();
        assert_eq!(read_all(messages(bytes, 100)).await.expect("whole messages"), [a, b]);
    }

    #[tokio::test]
    async fn what_is_no_message_is_refused_with_grpcs_code() {
        let (_, bytes) = message("long enough to be too large");
        let mut compressed = BytesMut::from(bytes.as_ref());
        compressed[0] = 1;
        let table = [
            (messages(vec![bytes.clone()], 10), Code::ResourceExhausted),
            (messages(vec![compressed.freeze()], 100), Code::Unimplemented),
            (messages(vec![bytes.slice(..bytes.len() - 1)], 100), Code::Internal),
            (messages(vec![Bytes::from_static(b"\0\0\0\0\x02\xff\xff")], 100), Code::Internal),
        ];
        for (messages, code) in table {
            assert_eq!(read_all(messages).await.expect_err("no message").code(), code);
        }
    }

    #[test]
    fn what_is_nested_too_deeply_is_refused_in_one_sentence() {
        use kvorum_proto::etcdserverpb::{RequestOp, TxnRequest, request_op::Request};
        let around = |inner| {
            let op = RequestOp { request: Some(Request::RequestTxn(inner)) };
            TxnRequest { success: vec![op], ..Default::default() }
        };
        let deep = (0..51).fold(TxnRequest::default(), |inner, _| around(inner));
        let refusal = decode::<TxnRequest>(deep.encode_to_vec().into()).expect_err("one level too many");
        assert_eq!(refusal.code(), Code::InvalidArgument);
        assert!(refusal.message().ends_with("the limit is 49 levels below the first"), "{refusal}");
    }
}
