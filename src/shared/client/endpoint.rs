//! One endpoint: the text a user wrote, the address it means, its one HTTP/2 connection.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::Uri;
use kvorum_core::host_url::{HostUrl, split_zone};
use kvorum_tls::CertificateRejection;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::transport::Channel;
use tower::ServiceExt;

use super::dial::{Connector, Dialer, Stream};
use super::error::Error;
use super::exchange::unreachable;
use super::http_client::Route;
use super::last_words::LastWords;
use super::tls::Protocol;

/// How long an endpoint that could not be reached is passed over while others are at hand.
const PASSED_OVER: Duration = Duration::from_secs(1);

/// Large answers must not wait for window updates.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Where an endpoint's text leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Address {
    Tcp { host: String, port: u16, tls: bool },
    Unix { path: String, tls: bool },
}

impl Address {
    /// As a URL writes it, and the header `Host`. A zone is left out, because it means nothing to the server.
    pub(super) fn authority(&self) -> String {
        match self {
            Address::Tcp { host, port, .. } if host.contains(':') => format!("[{}]:{port}", self.host()),
            Address::Tcp { host, port, .. } => format!("{host}:{port}"),
            Address::Unix { .. } => "localhost".to_owned(),
        }
    }

    /// Returns the scheme and authority for request URIs. etcd ignores client certificates unless this is `https`.
    pub(super) fn origin(&self) -> String {
        format!("{}://{}", if self.is_tls() { "https" } else { "http" }, self.authority())
    }

    /// Returns the name to verify in the certificate. For a socket, etcd uses the file name without `:PORT`.
    pub(super) fn host(&self) -> &str {
        match self {
            Address::Tcp { host, .. } => split_zone(host).0,
            Address::Unix { path, .. } => {
                let file = path.rsplit_once('/').map_or(path.as_str(), |(_, file)| file);
                file.rsplit_once(':').map_or(file, |(host, _)| host)
            }
        }
    }

    pub(super) fn is_tls(&self) -> bool {
        matches!(self, Address::Tcp { tls: true, .. } | Address::Unix { tls: true, .. })
    }
}

impl From<&HostUrl> for Address {
    fn from(url: &HostUrl) -> Address {
        let (host, tls) = (url.host().to_owned(), url.scheme().is_tls());
        match url.scheme().is_unix() {
            true => Address::Unix { path: host, tls },
            false => Address::Tcp { host, port: url.port(), tls },
        }
    }
}

/// One endpoint of a [`super::Client`].
#[derive(Clone, Debug)]
pub struct Endpoint {
    text: Arc<str>,
    address: Address,
    uri: Uri,
    dialer: Dialer,
    channel: Arc<Mutex<Channel>>,
    pub(super) last_words: LastWords,
    standing: Arc<Mutex<Standing>>,
}

/// What came of the last that was asked of an endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Standing {
    #[default]
    NotAsked,
    Answered,
    FailedAt(Instant),
}

impl Endpoint {
    pub(super) fn parse(text: &str, dialer: &Dialer) -> Result<Endpoint, Error> {
        let text = text.trim();
        let bad = |reason: String| Error::BadEndpoint { endpoint: text.to_owned(), reason };
        let address = parse_address(text, dialer.tls.by_default()).map_err(bad)?;
        let uri: Uri = address.origin().parse().map_err(|error| bad(format!("{error}")))?;
        Ok(Endpoint::new(text.into(), address, uri, dialer.clone()))
    }

    /// Returns the same endpoint with other settings and no connection.
    pub(super) fn with_dialer(&self, dialer: &Dialer) -> Endpoint {
        Endpoint::new(self.text.clone(), self.address.clone(), self.uri.clone(), dialer.clone())
    }

    fn new(text: Arc<str>, address: Address, uri: Uri, dialer: Dialer) -> Endpoint {
        let connector = Connector::new(address.clone(), dialer.clone(), Protocol::Http2);
        let last_words = connector.last_words.clone();
        let channel = Arc::new(Mutex::new(lazy_channel(&uri, connector)));
        Endpoint { text, address, uri, dialer, channel, last_words, standing: Arc::default() }
    }

    /// The endpoint as the user wrote it.
    pub fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn is_tls(&self) -> bool {
        self.address.is_tls()
    }

    /// Returns the route for HTTP/1 requests, which do not depend on the gRPC connection.
    pub(super) fn http_route(&self) -> Route {
        let mut connector = Connector::new(self.address.clone(), self.dialer.clone(), Protocol::Http1);
        connector.last_words = self.last_words.fork();
        Route { connector, behind_proxy: None }
    }

    /// Opens a separate HTTP/2 connection. Returns it with the origin for its requests.
    pub(super) async fn dial(&self) -> Result<(Box<dyn Stream>, String), Error> {
        let connector = Connector::new(self.address.clone(), self.dialer.clone(), Protocol::Http2);
        let stream = connector.oneshot(self.uri.clone()).await.map_err(|error| unreachable(self, &error))?;
        Ok((Box::new(stream.into_inner()), self.address.origin()))
    }

    pub(super) fn channel(&self) -> Channel {
        self.channel.lock().clone()
    }

    /// Makes later calls use a new connection, which presents the certificate that is on disk by then. Open
    /// streams keep the old connection. Does nothing if there is no client certificate.
    pub(super) fn reload_identity(&self) {
        if self.address.is_tls() && self.dialer.tls.has_identity_files() {
            self.replace_connection();
        }
    }

    /// Makes later calls use a new connection. Calls in flight keep the old one.
    pub(super) fn replace_connection(&self) {
        let mut connector = Connector::new(self.address.clone(), self.dialer.clone(), Protocol::Http2);
        connector.last_words = self.last_words.clone();
        *self.channel.lock() = lazy_channel(&self.uri, connector);
    }

    /// What ended its last connection.
    pub(super) fn last_words(&self) -> Option<String> {
        self.last_words.get()
    }

    pub(super) fn take_certificate_rejection(&self) -> Option<CertificateRejection> {
        self.last_words.take_rejection()
    }

    pub(super) fn note_answered(&self) {
        self.last_words.has_closed.store(false, Ordering::Relaxed);
        *self.standing.lock() = Standing::Answered;
    }

    /// It has yet to show that it is still there.
    pub(super) fn note_silent(&self) {
        *self.standing.lock() = Standing::NotAsked;
    }

    pub(super) fn note_failed(&self) {
        *self.standing.lock() = Standing::FailedAt(Instant::now());
    }

    /// A response counts only for its connection. A member that is stopping can accept the next one and then reset it.
    pub(super) fn has_answered(&self) -> bool {
        *self.standing.lock() == Standing::Answered && !self.last_words.has_closed.load(Ordering::Relaxed)
    }

    pub(super) fn failed_lately(&self) -> bool {
        matches!(*self.standing.lock(), Standing::FailedAt(at) if at.elapsed() < PASSED_OVER)
    }
}

fn lazy_channel(uri: &Uri, connector: Connector) -> Channel {
    let mut builder = tonic::transport::Endpoint::from(uri.clone())
        // h2 counts the late frames of cancelled calls over the connection's lifetime, and would close it at this limit.
        .http2_max_local_error_reset_streams(None)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    if let Some((interval, timeout)) = connector.dialer.pings {
        builder = builder.http2_keep_alive_interval(interval).keep_alive_timeout(timeout);
    }
    builder.connect_with_connector_lazy(connector)
}

/// Parses `HOST:PORT`, `http[s]://HOST:PORT[/...]`, `unix[s]:PATH` or `unix[s]://PATH`.
pub(super) fn parse_address(text: &str, tls_by_default: bool) -> Result<Address, String> {
    if let Some((scheme @ ("unix" | "unixs"), path)) = text.split_once(':') {
        let path = path.strip_prefix("//").unwrap_or(path).to_owned();
        return Ok(Address::Unix { path, tls: scheme == "unixs" });
    }
    let (tls, rest) = match text.split_once("://") {
        None => (tls_by_default, text),
        Some(("http", rest)) => (false, rest),
        Some(("https", rest)) => (true, rest),
        Some((scheme, _)) => {
            return Err(format!("unsupported scheme {scheme:?}; use http, https, unix or unixs"));
        }
    };
    let authority = rest.split('/').next().unwrap_or_default();
    let (host, port) = authority.rsplit_once(':').ok_or("has no port; use HOST:PORT")?;
    let port = port.parse().map_err(|_| format!("port {port:?} is not a number from 0 to 65535"))?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    // etcd listens on all addresses when the host is left out; a caller then means this machine.
    let host = if host.is_empty() { "localhost" } else { host };
    Ok(Address::Tcp { host: host.to_owned(), port, tls })
}
