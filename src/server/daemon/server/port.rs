//! A port that speaks HTTP/1 and HTTP/2: accept, serve, and stop gracefully.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use axum::Router;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use kvorum_core::flags::HostUrl;
use kvorum_core::types::to_listen_on;
use socket2::{Domain, Protocol, Socket, TcpKeepalive, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::config::{Keepalive, SocketOptions};

/// Above h2's default: it charges unread small frames against half of this window, and a client that
/// opens thousands of watches on one stream sends many (h2 0.4.16 and later).
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const BACKLOG: i32 = 1024;
/// The size limit for a call's metadata, as in grpc-go.
const METADATA_BYTES_MAX: u32 = 16 << 20;
/// Calls that a client may cancel while the server is stalled. Beyond this, h2 closes the connection.
const CANCELLED_CALLS_MAX: usize = 65_536;
/// The idle time before a TCP keepalive probe, and the time between probes, as in etcd.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);
const LIMIT_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// How connections are served.
#[derive(Clone, Copy, Debug)]
pub(super) struct Http {
    /// Zero means no limit.
    pub(super) streams_max: u32,
    pub(super) keepalive: Keepalive,
}

/// The HTTP versions that a port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Versions {
    /// A gRPC client fails to connect, and so sends its calls to other members.
    Http1Only,
    Any,
}

/// The routes that a port currently serves. Replacing them gracefully closes the existing connections.
#[derive(Clone)]
pub(super) struct Stage(Arc<ArcSwap<Current>>);

struct Current {
    routes: Router,
    versions: Versions,
    over: CancellationToken,
}

impl Stage {
    pub(super) fn new(routes: Router, versions: Versions) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(Current { routes, versions, over: CancellationToken::new() })))
    }

    pub(super) fn replace(&self, routes: Router, versions: Versions) {
        self.0.swap(Arc::new(Current { routes, versions, over: CancellationToken::new() })).over.cancel();
    }

    /// Keeps the routes, but accepts only HTTP/1 from now on.
    pub(super) fn refuse_http2(&self) {
        self.replace(self.0.load().routes.clone(), Versions::Http1Only);
    }

    /// Ends the stage without another: connections finish.
    pub(super) fn end(&self) {
        self.0.load().over.cancel();
    }
}

/// Opens the listening socket of a URL. The host is an address or `localhost` (config saw to it).
pub(super) fn listen(url: &HostUrl, options: SocketOptions) -> io::Result<TcpListener> {
    let ip = url.ip().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    let bind = |address: SocketAddr| {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        // A restarted member must get its port back at once, connections in TIME_WAIT or not (as Go does).
        socket.set_reuse_address(true)?;
        if options.reuse_port {
            socket.set_reuse_port(true)?;
        }
        // Accepted sockets inherit this.
        socket
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_KEEPALIVE).with_interval(TCP_KEEPALIVE))?;
        socket.set_nonblocking(true)?;
        socket.bind(&address.into())?;
        socket.listen(BACKLOG)?;
        TcpListener::from_std(socket.into())
    };
    let addresses = to_listen_on(SocketAddr::new(ip, url.port()));
    let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in addresses {
        bound = bind(address);
        if bound.is_ok() {
            break;
        }
    }
    bound.map_err(|error| io::Error::new(error.kind(), format!("listen {url}: {error}")))
}

/// The next connection. Errors of single connections are no reason to stop; a shortage of file
/// descriptors passes, so accepting goes on after a pause.
pub(super) async fn accept(listener: &TcpListener) -> TcpStream {
    const PAUSE: Duration = Duration::from_millis(50);
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                // Without it small answers wait for the acknowledgement of the one before.
                if stream.set_nodelay(true).is_ok() {
                    return stream;
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Connections that share a limit and are closed together.
#[derive(Clone)]
pub(super) struct Pool {
    pub(super) permits: Arc<Semaphore>,
    pub(super) stop: CancellationToken,
    pub(super) tracker: TaskTracker,
}

impl Pool {
    pub(super) fn new(limit: usize) -> Pool {
        let permits = Arc::new(Semaphore::new(limit.min(Semaphore::MAX_PERMITS)));
        Pool { permits, stop: CancellationToken::new(), tracker: TaskTracker::new() }
    }

    /// Closes the listeners and waits for the connections to finish their requests.
    pub(super) async fn drain(&self) {
        self.stop.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// Serves HTTP until the pool is drained. While the pool is full, new connections wait in the listen backlog.
pub(super) async fn serve(listener: TcpListener, stage: Stage, http: Http, pool: Pool) {
    let accepting = async {
        let mut warned: Option<Instant> = None;
        loop {
            let stream = accept(&listener).await;
            if pool.permits.available_permits() == 0
                && warned.is_none_or(|at| at.elapsed() > LIMIT_WARNING_INTERVAL)
            {
                warned = Some(Instant::now());
                tracing::warn!(
                    address = listener.local_addr().ok().map(tracing::field::display),
                    connections = pool.tracker.len(),
                    "connection limit reached; close idle clients or raise the file descriptor limit"
                );
            }
            let Ok(permit) = pool.permits.clone().acquire_owned().await else { return };
            let stage = stage.clone();
            pool.tracker.spawn(async move {
                serve_connection(stream, stage, http).await;
                drop(permit);
            });
        }
    };
    pool.stop.run_until_cancelled(accepting).await;
    stage.end();
}

/// Serves one connection for as long as its stage lasts; HTTP/1 or HTTP/2 is told by its first bytes.
pub(super) async fn serve_connection(stream: TcpStream, stage: Stage, http: Http) {
    let current = stage.0.load_full();
    let mut builder = Builder::new(TokioExecutor::new());
    if current.versions == Versions::Http1Only {
        builder = builder.http1_only();
    }
    builder
        .http2()
        .timer(TokioTimer::new())
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .max_concurrent_streams((http.streams_max > 0).then_some(http.streams_max))
        .max_header_list_size(METADATA_BYTES_MAX)
        .max_pending_accept_reset_streams(CANCELLED_CALLS_MAX)
        // h2 counts these over the connection's lifetime, so a long-lived client would reach any limit.
        .max_local_error_reset_streams(None)
        .keep_alive_interval(http.keepalive.interval)
        .keep_alive_timeout(http.keepalive.timeout);
    builder.http1().timer(TokioTimer::new());
    let service = TowerToHyperService::new(current.routes.clone());
    let connection = builder.serve_connection(TokioIo::new(stream), service);
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = current.over.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "connection ended");
    }
}
