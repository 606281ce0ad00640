//! A minimal gRPC client on hyper's HTTP/2. The load generator shares the machine with the servers, so it reuses
//! encoded requests and decodes responses only if it needs them.

use std::convert::Infallible;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::channel::mpsc;
use http::{HeaderMap, HeaderValue, Request, Response, Uri};
use http_body_util::{BodyExt, Collected, Either, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::SendRequest;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvorum_client::Client;
use prost::Message;

/// The compression flag and the length before each message.
const PREFIX_BYTES: usize = 5;

type BodyFrame = Result<Frame<Bytes>, Infallible>;
type Body = Either<Full<Bytes>, StreamBody<mpsc::UnboundedReceiver<BodyFrame>>>;

pub struct Connection {
    send: SendRequest<Body>,
    origin: String,
    headers: HeaderMap,
}

impl Connection {
    /// Connects with the client's TLS settings and current token.
    pub async fn open(client: &Client) -> Result<Connection, String> {
        let (stream, origin, mut headers) = client.dial_http2().await.map_err(|error| error.to_string())?;
        headers.insert(http::header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.insert(http::header::TE, HeaderValue::from_static("trailers"));
        let (send, connection) = hyper::client::conn::http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| format!("connecting to {origin}: {error}"))?;
        // If the connection fails, its requests report the error.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Connection { send, origin, headers })
    }

    /// Returns a method of the `etcdserverpb` package, such as `KV/Put`.
    pub fn method(&self, name: &str) -> Result<Method, String> {
        let uri =
            format!("{}/etcdserverpb.{name}", self.origin).parse().map_err(|error| format!("{error}"))?;
        Ok(Method { send: self.send.clone(), uri, headers: self.headers.clone() })
    }
}

/// One RPC on one connection.
pub struct Method {
    send: SendRequest<Body>,
    uri: Uri,
    headers: HeaderMap,
}

impl Method {
    /// Sends a framed message and returns the undecoded response.
    pub async fn call(&mut self, framed: Bytes) -> Result<Collected<Bytes>, String> {
        let (head, body) = self.start(Either::Left(Full::new(framed))).await?.into_parts();
        let body = body.collect().await.map_err(|error| error.to_string())?;
        check_status(body.trailers().unwrap_or(&head.headers))?;
        Ok(body)
    }

    pub(super) async fn call_and_decode<A: Message + Default>(
        &mut self,
        request: &impl Message,
    ) -> Result<A, String> {
        decode(self.call(frame(request)).await?.to_bytes())
    }

    /// Opens a bidirectional stream with its first request.
    pub(super) async fn stream(mut self, first: &impl Message) -> Result<Duplex, String> {
        let (requests, outgoing) = mpsc::unbounded();
        let _ = requests.unbounded_send(Ok(Frame::data(frame(first))));
        let (head, responses) = self.start(Either::Right(StreamBody::new(outgoing))).await?.into_parts();
        if head.headers.contains_key("grpc-status") {
            check_status(&head.headers)?;
        }
        Ok(Duplex { requests, responses, buffer: BytesMut::new() })
    }

    async fn start(&mut self, body: Body) -> Result<Response<Incoming>, String> {
        self.send.ready().await.map_err(|error| error.to_string())?;
        let mut request = Request::new(body);
        *request.method_mut() = http::Method::POST;
        *request.uri_mut() = self.uri.clone();
        *request.headers_mut() = self.headers.clone();
        self.send.send_request(request).await.map_err(|error| error.to_string())
    }
}

pub(super) struct Duplex {
    requests: mpsc::UnboundedSender<BodyFrame>,
    responses: Incoming,
    buffer: BytesMut,
}

impl Duplex {
    /// Queues a request. If the stream has ended, [`Duplex::receive`] reports it.
    pub(super) fn send(&self, request: &impl Message) {
        let _ = self.requests.unbounded_send(Ok(Frame::data(frame(request))));
    }

    pub(super) async fn receive<A: Message + Default>(&mut self) -> Result<A, String> {
        loop {
            let size =
                self.buffer.get(1..PREFIX_BYTES).map(|mut length| PREFIX_BYTES + length.get_u32() as usize);
            if let Some(size) = size.filter(|size| *size <= self.buffer.len()) {
                return decode(self.buffer.split_to(size).freeze());
            }
            let frame = self.responses.frame().await.ok_or("the server closed the stream")?;
            match frame.map_err(|error| error.to_string())?.into_data() {
                Ok(data) => self.buffer.put(data),
                Err(frame) => frame.trailers_ref().map_or(Ok(()), check_status)?,
            }
        }
    }
}

fn check_status(trailers: &HeaderMap) -> Result<(), String> {
    match trailers.get("grpc-status").map(HeaderValue::as_bytes) {
        Some(b"0") => Ok(()),
        code => {
            let code = String::from_utf8_lossy(code.unwrap_or(b"none"));
            let text = trailers.get("grpc-message").map_or(&b""[..], HeaderValue::as_bytes);
            Err(format!("code {code}: {}", percent_encoding::percent_decode(text).decode_utf8_lossy()))
        }
    }
}

fn decode<A: Message + Default>(framed: Bytes) -> Result<A, String> {
    A::decode(framed.slice(PREFIX_BYTES.min(framed.len())..)).map_err(|error| error.to_string())
}

/// Encodes a message with its prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let size = message.encoded_len();
    let mut out = BytesMut::with_capacity(PREFIX_BYTES + size);
    out.put_u8(0);
    out.put_u32(u32::try_from(size).expect("a benchmark's message is far below 4 GiB"));
    message.encode(&mut out).expect("the buffer grows as needed");
    out.freeze()
}
