//! An S3 server in memory, with faults that a real one cannot be made to show. It also serves the XML API of GCS.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use http::{HeaderMap, Method, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use kvorum_testkit::context::TestContext;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::fixture::Store;

type Body = StreamBody<BoxStream<'static, Result<Frame<Bytes>, Infallible>>>;
type Script = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    List,
    Get,
    Put,
    CreateUpload,
    PutPart,
    CompleteUpload,
    AbortUpload,
    Delete,
    BulkDelete,
}

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub operation: Operation,
    pub key: String,
    pub headers: HeaderMap,
    query: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// A status, an error code and a message.
    Error(u16, &'static str, &'static str),
    /// Performs the request and never responds.
    Stall,
    /// Performs the request, but responds as a gateway that has timed out.
    LoseResponse,
    /// Sends this much of the response's body and then nothing.
    StallAfter(usize),
}

#[derive(Default)]
pub(super) struct State {
    pub objects: BTreeMap<String, Bytes>,
    modified: BTreeMap<String, jiff::Timestamp>,
    /// The parts of the unfinished uploads, by key.
    pub uploads: BTreeMap<String, BTreeMap<u32, Bytes>>,
    pub requests: Vec<Request>,
    /// If set, every response closes its connection, so that a new certificate takes effect at once.
    pub tls: Option<Arc<ServerConfig>>,
    script: Option<Script>,
}

pub(super) struct ScriptedS3 {
    pub port: u16,
    state: Arc<Mutex<State>>,
    _listeners: JoinSet<()>,
}

impl ScriptedS3 {
    pub(super) async fn start() -> ScriptedS3 {
        let v4 = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, state, mut listeners) = (v4.local_addr().unwrap().port(), Arc::default(), JoinSet::new());
        // A name below `localhost` resolves to both addresses.
        for listener in [v4].into_iter().chain(TcpListener::bind(("::1", port)).await) {
            listeners.spawn(accept(listener, Arc::clone(&state)));
        }
        ScriptedS3 { port, state, _listeners: listeners }
    }

    pub(super) fn store<'a>(&self, ctx: &'a TestContext) -> Store<'a> {
        let flags = vec!["--store=s3://bucket/db".into(), self.endpoint("http://127.0.0.1")];
        let environment =
            vec![("AWS_ACCESS_KEY_ID", "id".into()), ("AWS_SECRET_ACCESS_KEY", "hunter2".into())];
        Store { ctx, flags, environment }
    }

    pub(super) fn endpoint(&self, origin: &str) -> String {
        format!("--store-endpoint={origin}:{}", self.port)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Replaces the script, and forgets the requests so far.
    pub(super) fn script(&self, script: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        let mut state = self.state();
        state.script = Some(Box::new(script));
        state.requests.clear();
    }

    pub(super) fn count(&self, operation: Operation) -> usize {
        self.state().requests.iter().filter(|request| request.operation == operation).count()
    }
}

async fn accept(listener: TcpListener, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        connections.spawn(serve(socket, state.clone()));
    }
}

async fn serve(socket: TcpStream, state: Arc<Mutex<State>>) -> io::Result<()> {
    let tls = state.lock().unwrap().tls.clone();
    let mut server = hyper::server::conn::http1::Builder::new();
    server.keep_alive(tls.is_none());
    let stream: Box<dyn kvorum_client::Stream> = match tls {
        Some(config) => Box::new(TlsAcceptor::from(config).accept(socket).await?),
        None => Box::new(socket),
    };
    let service = hyper::service::service_fn(move |request| respond(request, state.clone()));
    server.serve_connection(TokioIo::new(stream), service).await.map_err(io::Error::other)
}

async fn respond(
    request: http::Request<Incoming>,
    state: Arc<Mutex<State>>,
) -> hyper::Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let (request, body) = (parse(head), body.collect().await?.to_bytes());
    let (fault, response) = {
        let mut state = state.lock().unwrap();
        state.requests.push(request.clone());
        match state.script.as_mut().and_then(|script| script(&request)) {
            Some(Fault::Error(status, code, message)) => (None, error(status, code, message)),
            Some(Fault::LoseResponse) => {
                state.perform(&request, body);
                (None, error(504, "GatewayTimeout", ""))
            }
            fault => (fault, state.perform(&request, body)),
        }
    };
    let (mut head, body) = response.into_parts();
    head.headers.insert("content-length", body.len().into());
    let chunks = match fault {
        Some(Fault::Stall) => std::future::pending().await,
        Some(Fault::StallAfter(bytes)) if bytes < body.len() => {
            stream::iter([Ok(body.slice(..bytes))]).chain(stream::pending()).boxed()
        }
        _ => stream::iter([Ok(body)]).boxed(),
    };
    Ok(Response::from_parts(head, StreamBody::new(chunks.map_ok(Frame::data).boxed())))
}

fn parse(head: http::request::Parts) -> Request {
    let decode = |text: &str| text.replace("%2F", "/").replace("%2E", ".").replace("%2D", "-");
    let pairs = head
        .uri
        .query()
        .unwrap_or_default()
        .split('&')
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    let query: BTreeMap<_, _> = pairs.map(|(name, value)| (name.to_owned(), decode(value))).collect();
    let has = |name| query.contains_key(name);
    let operation = match head.method {
        Method::GET if has("list-type") => Operation::List,
        Method::PUT if has("partNumber") => Operation::PutPart,
        Method::PUT => Operation::Put,
        Method::POST if has("uploads") => Operation::CreateUpload,
        Method::POST if has("uploadId") => Operation::CompleteUpload,
        Method::POST => Operation::BulkDelete,
        Method::DELETE if has("uploadId") => Operation::AbortUpload,
        Method::DELETE => Operation::Delete,
        _ => Operation::Get,
    };
    let key = decode(head.uri.path().trim_start_matches("/bucket").trim_start_matches('/'));
    Request { operation, key, headers: head.headers, query }
}

impl State {
    fn perform(&mut self, request: &Request, body: Bytes) -> Response<Bytes> {
        let key = request.key.clone();
        let text = match request.operation {
            Operation::Get => return self.get(request),
            Operation::List => self.list(&request.query["prefix"]),
            Operation::Put
                if request.headers.contains_key("if-none-match") && self.objects.contains_key(&key) =>
            {
                return error(412, "PreconditionFailed", "The object exists");
            }
            Operation::Put => {
                self.objects.insert(key, body);
                String::new()
            }
            Operation::CreateUpload => {
                self.uploads.insert(key, BTreeMap::new());
                "<Result><UploadId>1</UploadId></Result>".into()
            }
            Operation::PutPart => {
                self.uploads
                    .entry(key)
                    .or_default()
                    .insert(request.query["partNumber"].parse().unwrap(), body);
                String::new()
            }
            Operation::CompleteUpload => {
                let Some(parts) = self.uploads.remove(&key) else { return error(404, "NoSuchUpload", "") };
                self.objects.insert(key, parts.into_values().collect::<Vec<_>>().concat().into());
                "<Result><ETag>1</ETag></Result>".into()
            }
            Operation::AbortUpload => {
                self.uploads.remove(&key);
                String::new()
            }
            Operation::Delete => {
                self.objects.remove(&key);
                String::new()
            }
            Operation::BulkDelete => {
                let keys = str::from_utf8(&body).unwrap().replace("Object>", "Deleted>");
                self.objects.retain(|key, _| !keys.contains(&format!("<Key>{key}</Key>")));
                format!(
                    "<DeleteResult>{}</DeleteResult>",
                    keys.split_once('>').unwrap().1.replace("</Delete>", "")
                )
            }
        };
        if matches!(request.operation, Operation::Put | Operation::CompleteUpload) {
            self.modified.insert(request.key.clone(), jiff::Timestamp::now());
        }
        success("1").body(text.into()).unwrap()
    }

    fn get(&self, request: &Request) -> Response<Bytes> {
        let Some(object) = self.objects.get(&request.key) else { return error(404, "NoSuchKey", "") };
        let (response, size) = (success(&crc32c::crc32c(object).to_string()), object.len());
        let Some(range) = request.headers.get("range") else { return response.body(object.clone()).unwrap() };
        let start: usize = range.to_str().unwrap().split(['=', '-']).nth(1).unwrap().parse().unwrap();
        let range = format!("bytes {start}-{}/{size}", size - 1);
        response.status(206).header("content-range", range).body(object.slice(start..)).unwrap()
    }

    fn list(&self, prefix: &str) -> String {
        let now = jiff::Timestamp::now();
        let rows = self.objects.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(key, object)| {
            let size = object.len();
            let modified = self.modified.get(key).unwrap_or(&now);
            format!(
                "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{modified}</LastModified></Contents>"
            )
        });
        format!("<ListBucketResult>{}</ListBucketResult>", rows.collect::<String>())
    }
}

fn success(tag: &str) -> http::response::Builder {
    Response::builder().header("etag", tag).header("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")
}

fn error(status: u16, code: &str, message: &str) -> Response<Bytes> {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    Response::builder().status(status).body(body.into()).unwrap()
}

/// Returns a server's settings and its certificate, which has the CA flag as with `openssl req -x509`.
pub(super) fn self_signed(name: &str) -> (Arc<ServerConfig>, String) {
    let mut params = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let config = ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key.serialize_der().try_into().unwrap());
    (Arc::new(config.unwrap()), certificate.pem())
}
