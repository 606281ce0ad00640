//! Connecting by name: names are resolved anew at each dial, since addresses of Pods change,
//! and without the C library, since a static binary has no dependable resolver there.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use kvorum_core::dial;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use super::endpoint::Address;
use super::last_words::{Heard, LastWords};
use super::names::Names;
use super::tls::{Protocol, Tls};

/// A byte stream to a server.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// How connections are made, wherever they lead.
#[derive(Clone, Debug)]
pub(super) struct Dialer {
    pub names: Names,
    /// For one connection: name resolution, and TLS where it is spoken.
    pub timeout: Duration,
    pub tls: Arc<Tls>,
}

impl Dialer {
    pub(super) async fn dial(&self, address: &Address, protocol: Protocol) -> io::Result<Box<dyn Stream>> {
        let attempt = async {
            Ok::<Box<dyn Stream>, io::Error>(match address {
                Address::Unix { path } => Box::new(UnixStream::connect(path).await?),
                Address::Tcp { host, port, tls: false } => Box::new(connect(&self.names, host, *port).await?),
                Address::Tcp { host, port, tls: true } => {
                    let stream = connect(&self.names, host, *port).await?;
                    Box::new(self.tls.connect(host, protocol, stream).await?)
                }
            })
        };
        in_time(self.timeout, &address.authority(), attempt).await
    }
}

/// Connects to the first address of `host` that answers, within `timeout` all in all; TCP_NODELAY is set.
pub async fn dial(host: &str, port: u16, timeout: Duration) -> io::Result<TcpStream> {
    in_time(timeout, &format!("{host}:{port}"), connect(&Names::default(), host, port)).await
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

async fn connect(names: &Names, host: &str, port: u16) -> io::Result<TcpStream> {
    let not_found =
        |problem: String| io::Error::new(io::ErrorKind::NotFound, format!("lookup {host}: {problem}"));
    let addresses = names.addresses(host).await.map_err(|error| not_found(error.to_string()))?;
    let places: Vec<_> = addresses.into_iter().map(|address| SocketAddr::new(address, port)).collect();
    let stream = dial::connect(&places).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// What tonic asks for a connection whenever it has none.
#[derive(Clone)]
pub(super) struct Connector {
    pub address: Address,
    pub dialer: Dialer,
    pub last_words: LastWords,
}

impl tower::Service<Uri> for Connector {
    type Response = TokioIo<Heard>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let Connector { address, dialer, last_words } = self.clone();
        Box::pin(async move {
            let stream = dialer.dial(&address, Protocol::Http2).await?;
            Ok(TokioIo::new(last_words.of(stream)))
        })
    }
}
