//! The HTTP/1 client for health endpoints, peers and v2 discovery services.
//!
//! Every request gets its own connection, so that it is never sent to the previous address of a Pod or queued on a
//! stalled connection.

use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http::{Request, Response, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::rt::{TokioExecutor, TokioIo};
use kvorum_core::host_url::HostUrl;
use tokio::time::timeout;
use tower::{ServiceExt, service_fn};

use super::dial::{Connector, Dialer};
use super::endpoint::Address;
use super::exchange::root;
use super::last_words::Heard;
use super::names::Names;
use super::tls::{Protocol, TlsSource};

/// The largest response body that is read.
pub(super) const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// The timeout for resolving a name. A resolver may spend over a second on each search domain.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Sends requests to `http`, `https`, `unix` and `unixs` URLs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct HttpClient {
    dialer: Dialer,
    proxy: Option<Address>,
}

impl HttpClient {
    pub fn new(names: Names, tls: kvorum_tls::Connector, proxy: Option<&HostUrl>) -> HttpClient {
        let dialer = Dialer::new(names, TlsSource::Shared(tls), Duration::MAX);
        HttpClient { dialer, proxy: proxy.map(Address::from) }
    }

    pub fn names(&self) -> &Names {
        &self.dialer.names
    }

    /// Sends `request`, whose URI is a path, to `server`. The timeout `limit` starts after DNS resolution.
    pub async fn send(
        &self,
        server: &HostUrl,
        request: Request<Bytes>,
        limit: Duration,
    ) -> Result<Response<Bytes>, String> {
        let server = Address::from(server);
        let first_hop = self.proxy.as_ref().unwrap_or(&server);
        let mut connector = Connector::new(first_hop.clone(), self.dialer.clone(), Protocol::Http1);
        timeout(RESOLVE_TIMEOUT, connector.resolve())
            .await
            .map_err(|_| format!("DNS lookup of {} timed out after {RESOLVE_TIMEOUT:?}", first_hop.host()))?
            .map_err(|error| error.to_string())?;
        let route = Route { connector, behind_proxy: self.proxy.is_some().then_some(server) };
        let result = timeout(limit, route.send(request).boxed()).await;
        result.map_err(|_| format!("timed out after {limit:?}"))?.map_err(|error| error.reason)
    }
}

pub(super) struct HttpError {
    /// Whether the connection failed before anything was sent.
    pub is_connect: bool,
    pub reason: String,
}

/// The way to a server, either direct or through a proxy.
#[derive(Clone)]
pub(super) struct Route {
    pub connector: Connector,
    /// The server, if `connector` dials a proxy.
    pub behind_proxy: Option<Address>,
}

impl Route {
    pub(super) async fn send(self, mut request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let connection_error = self.connector.last_words.clone();
        let failed = |error: &(dyn Error + 'static)| HttpError {
            is_connect: false,
            reason: kvorum_tls::explain(&connection_error.get().unwrap_or_else(|| root(error).to_string())),
        };
        let server = self.behind_proxy.as_ref().unwrap_or(&self.connector.address);
        let uri = format!("{}{}", server.origin(), request.uri());
        *request.uri_mut() = uri.parse::<Uri>().map_err(|error| failed(&error))?;
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(0)
            .build(service_fn(move |uri| self.clone().connect(uri).boxed()));
        let response = client.request(request.map(Full::new)).await;
        let (head, body) = response
            .map_err(|error| HttpError { is_connect: error.is_connect(), ..failed(&error) })?
            .into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await.map_err(|error| failed(&*error))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    async fn connect(self, uri: Uri) -> io::Result<TokioIo<Heard>> {
        let Route { connector, behind_proxy } = self;
        let Some(server) = behind_proxy.as_ref().filter(|server| server.is_tls()) else {
            let mut stream = connector.oneshot(uri).await?;
            stream.inner_mut().is_proxied = behind_proxy.is_some();
            return Ok(stream);
        };
        // The connector knows the proxy's address and ignores the URI.
        let tunnel = Tunnel::new(Uri::default(), connector.clone()).oneshot(uri).await.map_err(|error| {
            let proxy = connector.address.origin();
            io::Error::other(match error.source() {
                Some(cause) => format!("proxy {proxy}: {cause}"),
                None => format!("proxy {proxy} refused to connect to {}: {error}", server.authority()),
            })
        })?;
        let stream = connector.dialer.secure(server, Protocol::Http1, tunnel.into_inner()).await?;
        Ok(TokioIo::new(connector.last_words.of(stream)))
    }
}
