//! Opens TCP, Unix and TLS connections. Names are resolved for each one, because a Pod's address can change.

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use kvorum_core::dial;
use kvorum_tls::Socket;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use super::endpoint::Address;
use super::last_words::{Heard, LastWords};
use super::names::Names;
use super::tls::{Protocol, TlsSource};

/// A byte stream to a server.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The shortest interval between HTTP/2 pings, as in grpc-go. Servers close connections that ping too often.
pub(super) const PING_INTERVAL_MIN: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(6);

type Open = dyn Fn(&str) -> io::Result<Box<dyn Stream>> + Send + Sync;

/// Replaces the network in a simulation.
#[derive(Clone)]
pub(super) struct Transport(pub Arc<Open>);

impl std::fmt::Debug for Transport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Transport")
    }
}

/// The settings that all connections of a client share.
#[derive(Clone, Debug)]
pub(super) struct Dialer {
    pub names: Names,
    /// The timeout for one connection, including DNS and the TLS handshake.
    pub timeout: Duration,
    pub tls: TlsSource,
    /// The name to verify in server certificates instead of the endpoint's host.
    pub server_name: Option<Arc<str>>,
    /// The interval and timeout of HTTP/2 pings.
    pub pings: Option<(Duration, Duration)>,
    pub transport: Option<Transport>,
}

impl Dialer {
    pub(super) fn new(names: Names, tls: TlsSource, timeout: Duration) -> Dialer {
        Dialer {
            names,
            timeout,
            tls,
            server_name: None,
            pings: Some((PING_INTERVAL_MIN, PING_TIMEOUT)),
            transport: None,
        }
    }

    /// Adds TLS to `stream` if `address` requires it.
    pub(super) async fn secure(
        &self,
        address: &Address,
        protocol: Protocol,
        stream: impl Stream + 'static,
    ) -> io::Result<Box<dyn Stream>> {
        if !address.is_tls() {
            return Ok(Box::new(stream));
        }
        Ok(Box::new(self.tls.connect(self.server_name(address), protocol, stream).await?))
    }

    fn server_name<'a>(&'a self, address: &'a Address) -> &'a str {
        self.server_name.as_deref().unwrap_or(address.host())
    }
}

/// Connects to the first address of `host` that answers, within `timeout` all in all; TCP_NODELAY is set.
pub async fn dial(host: &str, port: u16, timeout: Duration) -> io::Result<TcpStream> {
    let attempt = async { connect_tcp(None, &lookup(&Names::default(), host, port).await?).await };
    in_time(timeout, &format!("{host}:{port}"), attempt).await
}

async fn in_time<T>(
    timeout: Duration,
    place: &str,
    attempt: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    tokio::time::timeout(timeout, attempt).await.unwrap_or_else(|_| {
        let text = format!("dial {place}: timed out after {timeout:?}");
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    })
}

async fn lookup(names: &Names, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if let Some(address) = names.override_for(host, port) {
        return Ok(vec![address]);
    }
    let not_found =
        |problem: String| io::Error::new(io::ErrorKind::NotFound, format!("lookup {host}: {problem}"));
    let addresses = names.addresses(host).await.map_err(|error| not_found(error.to_string()))?;
    addresses.into_iter().map(|address| dial::socket_address(host, address, port)).collect()
}

async fn connect_tcp(source: Option<IpAddr>, addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let stream = dial::connect_from(source, addresses).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Connects tonic and hyper to one address. It ignores their URI, which cannot name a Unix socket.
#[derive(Clone)]
pub(super) struct Connector {
    pub address: Address,
    pub dialer: Dialer,
    pub last_words: LastWords,
    protocol: Protocol,
    resolved: Vec<SocketAddr>,
}

impl Connector {
    pub(super) fn new(address: Address, dialer: Dialer, protocol: Protocol) -> Connector {
        Connector { address, dialer, protocol, last_words: LastWords::default(), resolved: Vec::new() }
    }

    /// Resolves the host now instead of for each connection.
    pub(super) async fn resolve(&mut self) -> io::Result<()> {
        if let Address::Tcp { host, port, .. } = &self.address
            && self.resolved.is_empty()
            && self.dialer.transport.is_none()
        {
            self.resolved = lookup(&self.dialer.names, host, *port).await?;
        }
        Ok(())
    }

    async fn connect(mut self) -> io::Result<TokioIo<Heard>> {
        if let Some(Transport(open)) = &self.dialer.transport {
            return Ok(TokioIo::new(self.last_words.of(open(&self.address.authority())?)));
        }
        self.resolve().await?;
        let Connector { address, dialer, last_words, protocol, resolved } = self;
        let socket: Socket = match &address {
            Address::Unix { path, .. } => UnixStream::connect(path).await?.into(),
            Address::Tcp { .. } => connect_tcp(dialer.tls.source_ip(), &resolved).await?.into(),
        };
        let stream = match &dialer.tls {
            // This keeps the handshake off a server's API thread.
            TlsSource::Shared(tls) if address.is_tls() => {
                Box::new(tls.secure(dialer.server_name(&address), protocol.alpn(), socket).await?)
            }
            _ => dialer.secure(&address, protocol, socket).await?,
        };
        Ok(TokioIo::new(last_words.of(stream)))
    }
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Heard>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (connector, timeout, authority) = (self.clone(), self.dialer.timeout, self.address.authority());
        let last_words = self.last_words.clone();
        Box::pin(async move {
            let connected = in_time(timeout, &authority, connector.connect()).await;
            connected.inspect_err(|error| last_words.record_rejection(error))
        })
    }
}
