//! One endpoint: the text a user wrote, the address it means, its one HTTP/2 connection.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Uri;
use parking_lot::Mutex;
use tonic::transport::Channel;

use super::dial::{Connector, Dialer, Stream};
use super::error::Error;
use super::last_words::LastWords;
use super::tls::Protocol;

/// How long an endpoint that could not be reached is passed over while others are at hand.
const PASSED_OVER: Duration = Duration::from_secs(1);

/// Servers end connections that are pinged more often than every five seconds.
const KEEPALIVE: Duration = Duration::from_secs(10);
const KEEPALIVE_ANSWER: Duration = Duration::from_secs(6);

/// Large answers must not wait for window updates.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

/// Where an endpoint's text leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Address {
    Tcp { host: String, port: u16, tls: bool },
    Unix { path: String },
}

impl Address {
    /// As a URL writes it, and the header `Host`.
    pub(super) fn authority(&self) -> String {
        match self {
            Address::Tcp { host, port, .. } if host.contains(':') => format!("[{host}]:{port}"),
            Address::Tcp { host, port, .. } => format!("{host}:{port}"),
            Address::Unix { .. } => "localhost".to_owned(),
        }
    }

    pub(super) fn is_tls(&self) -> bool {
        matches!(self, Address::Tcp { tls: true, .. })
    }
}

/// One endpoint of a [`super::Client`].
#[derive(Clone, Debug)]
pub struct Endpoint {
    text: Arc<str>,
    address: Address,
    dialer: Dialer,
    channel: Channel,
    last_words: LastWords,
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
        let address = parse_address(text, dialer.tls.by_default).map_err(bad)?;
        // Servers that see no https here pass over the client's certificate.
        let scheme = if address.is_tls() { "https" } else { "http" };
        let uri = format!("{scheme}://{}", address.authority());
        let uri: Uri = uri.parse().map_err(|error| bad(format!("{error}")))?;
        let last_words = LastWords::default();
        let connector =
            Connector { address: address.clone(), dialer: dialer.clone(), last_words: last_words.clone() };
        let channel = tonic::transport::Endpoint::from(uri)
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE_ANSWER)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .connect_with_connector_lazy(connector);
        let (text, dialer) = (text.into(), dialer.clone());
        Ok(Endpoint { text, address, dialer, channel, last_words, standing: Arc::default() })
    }

    /// The endpoint as the user wrote it.
    pub fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn address(&self) -> &Address {
        &self.address
    }

    /// A connection of its own for HTTP/1.
    pub(super) async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        self.dialer.dial(&self.address, Protocol::Http1).await
    }

    pub(super) fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// What ended its last connection.
    pub(super) fn last_words(&self) -> Option<String> {
        self.last_words.get()
    }

    pub(super) fn note_answered(&self) {
        *self.standing.lock() = Standing::Answered;
    }

    /// It has yet to show that it is still there.
    pub(super) fn note_silent(&self) {
        *self.standing.lock() = Standing::NotAsked;
    }

    pub(super) fn note_failed(&self) {
        *self.standing.lock() = Standing::FailedAt(Instant::now());
    }

    pub(super) fn has_answered(&self) -> bool {
        *self.standing.lock() == Standing::Answered
    }

    pub(super) fn failed_lately(&self) -> bool {
        matches!(*self.standing.lock(), Standing::FailedAt(at) if at.elapsed() < PASSED_OVER)
    }
}

/// `host:port`, `http://host:port[/...]`, `https://...`, `unix:path`, `unix://path`, `unix:///path`.
pub(super) fn parse_address(text: &str, tls_by_default: bool) -> Result<Address, String> {
    if let Some(path) = text.strip_prefix("unix://").or_else(|| text.strip_prefix("unix:")) {
        return Ok(Address::Unix { path: path.to_owned() });
    }
    let (tls, rest) = match text.split_once("://") {
        None => (tls_by_default, text),
        Some(("http", rest)) => (false, rest),
        Some(("https", rest)) => (true, rest),
        Some((scheme, _)) => {
            return Err(format!("unsupported scheme {scheme:?}; use http, https or unix"));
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
