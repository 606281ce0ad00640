//! A port that speaks HTTP/1 and HTTP/2: accept, serve, and stop gracefully.

use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use axum::Router;
use axum::body::Body;
use bytes::BytesMut;
use futures::future::OptionFuture;
use futures::{FutureExt, TryFutureExt};
use hyper::body::Incoming;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use kvorum_telemetry::http_guard::{Encrypted, Loopback};
use kvorum_telemetry::logs;
use kvorum_tls::{PeerIdentity, Protocol, Socket, Stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::coalesce;
use super::config::Keepalive;
use super::connection::{Connection, ConnectionSlot};
use super::handshake::Handshakes;
use super::header_timer::HeaderTimer;
use super::hold::Hold;
use super::overload::Clients;
use super::socket::Listener;
use super::unread_body::drain_on_drop;
use super::{authority, header_trace, hold};
use crate::rpc::refusals::Reconnect;
use crate::rpc::{self, MethodTable, Recipient};

/// The protocol's maximum, so that only the stream windows slow a client.
///
/// h2 charges each unread DATA frame up to 256 bytes against half of this window, and closes the connection beyond that.
/// One stream window of the smallest messages costs 50 MiB. `rpc::footprint` counts that memory instead.
const CONNECTION_WINDOW_BYTES: u32 = (1 << 31) - 1;
/// The size limit for a call's metadata, as in grpc-go.
const METADATA_BYTES_MAX: u32 = 16 << 20;
/// hyper's default is 100, and etcd limits only their size.
const HTTP1_HEADERS_MAX: usize = 1000;
/// hyper's default. A connection keeps its read buffer, which also limits the size of its headers.
const HTTP1_BUFFER_BYTES_MAX: usize = 408 << 10;
/// h2 closes a connection that has cancelled this many calls before they begin. `backlog` pauses it much earlier.
const CANCELLED_CALLS_MAX: usize = 65_536;
/// Responses outside the etcd API, such as the metrics, have no memory budget. A connection may have this many unsent.
pub(super) const UNBUDGETED_CALLS_MAX: u32 = 32;
const EVICTION_INTERVAL: Duration = Duration::from_millis(10);
const LIMIT_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// How connections are served.
#[derive(Clone, Copy, Debug)]
pub(super) struct Http {
    /// h2 counts a stream until its response has been written.
    pub(super) streams_max: u32,
    /// The memory limit, which sizes the buffers.
    pub(super) memory_bytes: Option<u64>,
    /// `--max-request-bytes`, which sizes the stream window.
    pub(super) request_bytes_max: usize,
    pub(super) keepalive: Keepalive,
    /// The time for sending the HTTP/2 preface, or the headers of an HTTP/1 request from their first byte.
    pub(super) header_timeout: Duration,
}

impl Http {
    /// Returns the size limit for the headers of an HTTP/2 request.
    fn header_bytes_max(self) -> u32 {
        METADATA_BYTES_MAX.min(rpc::unmetered_bytes_max(self.memory_bytes))
    }
}

/// The HTTP versions that a port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Versions {
    /// A gRPC client fails to connect, and so sends its calls to other members. Each response has `Connection: close`,
    /// because the next stage would close an idle connection just when its client tries again.
    Http1Only,
    Any,
}

/// The routes that a port currently serves. Replacing them gracefully closes the existing connections.
#[derive(Clone)]
pub(super) struct Stage(Arc<ArcSwap<Current>>);

struct Current {
    routes: Router,
    /// Checked before `routes`.
    methods: Arc<MethodTable>,
    versions: Versions,
    hold: Option<Hold>,
    over: CancellationToken,
    connections: TaskTracker,
}

impl Stage {
    pub(super) fn new(routes: Router, versions: Versions) -> Self {
        let current = Current {
            routes,
            methods: Arc::default(),
            versions,
            hold: None,
            over: CancellationToken::new(),
            connections: TaskTracker::new(),
        };
        Self(Arc::new(ArcSwap::from_pointee(current)))
    }

    pub(super) fn replace(&self, routes: Router, versions: Versions) {
        self.swap(routes, Arc::default(), versions, None);
    }

    /// Like [`Stage::replace`], but calls the gRPC methods without the cost of the router.
    pub(super) fn serve_grpc(&self, routes: Router, methods: MethodTable, ready: CancellationToken) {
        self.swap(routes, Arc::new(methods), Versions::Any, Some(Hold { release: ready, offer_after: None }));
    }

    fn swap(&self, routes: Router, methods: Arc<MethodTable>, versions: Versions, hold: Option<Hold>) {
        let next = Current {
            routes,
            methods,
            versions,
            hold,
            over: CancellationToken::new(),
            connections: TaskTracker::new(),
        };
        self.0.swap(Arc::new(next)).over.cancel();
    }

    /// Keeps the routes, but holds new connections. Closes and returns the existing ones.
    pub(super) fn hold(&self, hold: Hold) -> TaskTracker {
        let current = self.0.load();
        self.swap(current.routes.clone(), current.methods.clone(), current.versions, Some(hold));
        current.connections.clone()
    }

    /// Keeps the routes, but accepts only HTTP/1 from now on.
    pub(super) fn refuse_http2(&self) {
        self.replace(self.0.load().routes.clone(), Versions::Http1Only);
    }

    /// Returns the protocols to offer in a TLS handshake.
    fn protocols(&self) -> &'static [Protocol] {
        match self.0.load().versions {
            Versions::Http1Only => &[Protocol::Http1],
            Versions::Any => &[Protocol::Http2, Protocol::Http1],
        }
    }

    /// Ends the stage without another: connections finish.
    pub(super) fn end(&self) {
        self.0.load().over.cancel();
    }
}

/// Connections that share a limit and are closed together.
#[derive(Clone)]
pub(super) struct Pool {
    pub(super) permits: Arc<Semaphore>,
    pub(super) stop: CancellationToken,
    pub(super) tracker: TaskTracker,
    pub(super) clients: Arc<Clients>,
    /// Whether its connections slow down when memory is short.
    pub(super) is_paced: bool,
}

impl Pool {
    pub(super) fn new(limit: usize) -> Pool {
        let permits = Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS)));
        Pool {
            permits,
            stop: CancellationToken::new(),
            tracker: TaskTracker::new(),
            clients: Arc::default(),
            is_paced: false,
        }
    }

    /// Idle clients can fill the pool, so it evicts them rather than starve probes and renewals.
    async fn wait_for_place(&self) -> Option<OwnedSemaphorePermit> {
        loop {
            match tokio::time::timeout(EVICTION_INTERVAL, self.permits.clone().acquire_owned()).await {
                Ok(permit) => return permit.ok(),
                Err(_) => self.clients.evict_one(),
            }
        }
    }

    pub(super) fn slot(&self, permit: OwnedSemaphorePermit, socket: &Socket) -> ConnectionSlot {
        let host = socket.remote_address().ok().flatten().map(|address| address.ip());
        ConnectionSlot { _permit: permit, client: self.clients.add(host), is_paced: self.is_paced }
    }

    /// Closes the listeners and waits for the connections to finish their requests.
    pub(super) async fn drain(&self) {
        self.stop.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// Serves HTTP until the pool is drained. While the pool is full, each new connection evicts an old one.
pub(super) async fn serve(
    listener: Listener,
    handshakes: Arc<Handshakes>,
    stage: Stage,
    http: Http,
    pool: Pool,
) {
    let accepting = async {
        let mut warned: Option<Instant> = None;
        loop {
            let socket = listener.accept().await;
            if pool.permits.available_permits() == 0
                && warned.is_none_or(|at| at.elapsed() > LIMIT_WARNING_INTERVAL)
            {
                warned = Some(Instant::now());
                tracing::warn!(
                    address = listener.address(),
                    connections = pool.tracker.len(),
                    "connection limit reached; close idle clients or raise the file descriptor limit or the memory limit"
                );
            }
            let Some(permit) = pool.wait_for_place().await else { return };
            let place = pool.slot(permit, &socket);
            if handshakes.is_plain_only() {
                pool.tracker.spawn(serve_connection(socket.into(), place, stage.clone(), http));
                continue;
            }
            let free_connections = pool.permits.available_permits();
            let (handshakes, stage, stop) = (Arc::clone(&handshakes), stage.clone(), pool.stop.clone());
            pool.tracker.spawn(async move {
                let client = place.client.clone();
                let remote = socket.remote_address().ok().flatten();
                let slot = client.unless_shed(handshakes.reserve_in_turn(remote, free_connections));
                let Some(Ok(slot)) = stop.run_until_cancelled(slot).await else { return };
                let handshake = client.unless_shed(handshakes.negotiate(socket, stage.protocols()));
                let handshake = handshakes.supervise(slot, handshake);
                if let Some(Some(stream)) = stop.run_until_cancelled(handshake).await {
                    serve_connection(stream, place, stage, http).await;
                }
            });
        }
    };
    pool.stop.run_until_cancelled(accepting).await;
    stage.end();
}

/// Serves one connection until its stage ends. The first bytes select HTTP/1 or HTTP/2.
pub(super) async fn serve_connection(mut stream: Stream, slot: ConnectionSlot, stage: Stage, http: Http) {
    let current = stage.0.load_full();
    let _counted = current.connections.token();
    let mut received = BytesMut::new();
    let mut is_offered = false;
    if let Some(Hold { release, offer_after }) =
        current.hold.as_ref().filter(|hold| !hold.release.is_cancelled())
    {
        let request = slot.client.unless_shed(hold::wait_for_request(&mut stream, &mut received, release));
        let request = tokio::time::timeout(offer_after.unwrap_or(http.header_timeout), request);
        match current.over.run_until_cancelled(request).await {
            Some(Ok(Ok(()))) => {}
            // An HTTP/1 client has sent nothing yet, and is served as usual.
            Some(Err(_)) if offer_after.is_some() => is_offered = !received.is_empty(),
            _ => return,
        }
    }
    let close = current.over.child_token();
    let over = async {
        if is_offered { tokio::time::sleep(hold::OFFER_TIME).await } else { close.cancelled().await }
    };
    let is_tls = stream.is_tls();
    let is_plain_loopback = !is_tls && is_to_loopback(stream.socket());
    let certificate = stream.peer_names();
    let remote = stream.socket().remote_address().ok().flatten();
    let origin = rpc::Origin::new(remote, certificate.as_ref(), Reconnect::new(close.clone()));
    let identity = certificate.map(|names| PeerIdentity { common_name: names.common_name.into() });
    let routes = TowerToHyperService::new(current.routes.clone());
    let (methods, footprint) = (current.methods.clone(), slot.client.footprint.clone());
    let client = slot.client.clone();
    let turns = Arc::new(Semaphore::new(UNBUDGETED_CALLS_MAX as usize));
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        header_trace::trace(&request);
        request.extensions_mut().insert(origin.clone());
        if is_tls {
            request.extensions_mut().insert(Encrypted);
        }
        if let Some(identity) = &identity {
            request.extensions_mut().insert(identity.clone());
        }
        let (request, call) = footprint.open(request);
        let method = methods.get(request.uri().path());
        let has_budget = method.is_some() || request.uri().path().starts_with("/v3");
        let turn = (!has_budget).then(|| call.clone().take_turn(turns.clone()));
        let respond = |response: http::Response<Body>| response.map(|body| call.respond(body));
        let mut request = drain_on_drop(request.map(Body::new));
        if is_offered && request.uri().path() != hold::KEEP_ALIVE_PATH {
            return Box::pin(hold::refuse(request)).map_ok(respond).left_future();
        }
        let response = match method {
            Some(method) => Box::pin(method.clone().serve(request)).left_future(),
            None => {
                if is_plain_loopback {
                    request.extensions_mut().insert(Loopback);
                }
                if request.version() != http::Version::HTTP_2 {
                    let recipient: Arc<dyn Recipient> = client.clone();
                    request.extensions_mut().insert(recipient);
                }
                let response = routes.call(request);
                Box::pin(OptionFuture::from(turn).then(|_| response)).right_future()
            }
        };
        response.map_ok(respond).map_err(|never| match never {}).right_future()
    });
    let unsent_bytes_max = rpc::socket_buffer_bytes(http.memory_bytes) / 2;
    let connection = Connection::new(
        stream,
        received.freeze(),
        slot,
        http.header_timeout,
        unsent_bytes_max,
        http.header_bytes_max(),
        http.streams_max,
    );
    let builder = builder(http, connection.header_timer());
    let (stream, output) = coalesce::wrap(connection);
    let io = TokioIo::new(stream);
    let ended = match current.versions {
        // `serve_connection_with_upgrades` would ignore `http1_only`.
        Versions::Http1Only => {
            let mut builder = builder.http1_only();
            builder.http1().keep_alive(false);
            let connection = pin!(builder.serve_connection(io, service));
            drive(connection, output, remote, over, |connection| connection.graceful_shutdown()).await
        }
        Versions::Any => {
            let connection = pin!(builder.serve_connection_with_upgrades(io, service));
            drive(connection, output, remote, over, |connection| connection.graceful_shutdown()).await
        }
    };
    if let Err(error) = ended.unwrap_or_else(|error| Err(error.into())) {
        tracing::debug!(remote_addr = remote.map(tracing::field::display), %error, "connection ended");
    }
}

/// Returns whether the client has connected to a loopback address, which a listener on all addresses also has.
fn is_to_loopback(socket: &Socket) -> bool {
    let Socket::Tcp(socket) = socket else { return false };
    socket.local_addr().is_ok_and(|address| address.ip().to_canonical().is_loopback())
}

/// Polls `connection` to its end, and calls `shut_down` when `over` resolves.
async fn drive<C: Future>(
    mut connection: Pin<&mut C>,
    output: coalesce::Output<Connection>,
    remote: Option<SocketAddr>,
    over: impl Future<Output = ()>,
    shut_down: fn(Pin<&mut C>),
) -> std::io::Result<C::Output> {
    tokio::select! {
        ended = logs::with_client(remote, output.drive(connection.as_mut())) => return ended,
        () = over => shut_down(connection.as_mut()),
    }
    logs::with_client(remote, output.drive(connection)).await
}

fn builder(http: Http, header_timer: HeaderTimer) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .http2()
        .timer(TokioTimer::new())
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_stream_window_size(rpc::stream_window_bytes(http.memory_bytes, http.request_bytes_max))
        .max_send_buf_size(rpc::FRAME_BYTES)
        .max_concurrent_streams(http.streams_max)
        .max_header_list_size(http.header_bytes_max())
        .max_frame_size(authority::PAYLOAD_BYTES_MAX as u32)
        .max_pending_accept_reset_streams(CANCELLED_CALLS_MAX)
        // h2 counts these over the connection's lifetime, so a long-lived client would reach any limit. `backlog`
        // bounds those that are unsent.
        .max_local_error_reset_streams(None)
        .keep_alive_interval(http.keepalive.interval)
        .keep_alive_timeout(http.keepalive.timeout);
    builder
        .http1()
        .timer(header_timer)
        .header_read_timeout(http.header_timeout)
        .max_buf_size(HTTP1_BUFFER_BYTES_MAX.min(rpc::socket_buffer_bytes(http.memory_bytes) as usize))
        .max_headers(HTTP1_HEADERS_MAX);
    builder
}

#[cfg(test)]
mod tests;
