//! The etcd v3 client of the operator, kvorumctl and the tests.
//!
//! A [`Client`] balances calls over its endpoints round-robin and skips unreachable ones. Once a member may have
//! received a request, the client retries it only if it is idempotent.

mod calls;
mod classify;
mod credential;
mod dial;
mod drain;
mod endpoint;
mod erased;
mod error;
mod exchange;
mod http;
mod http_client;
mod import_key;
mod keep_alive;
mod kind;
mod last_words;
mod names;
mod pages;
mod response_check;
mod resume;
mod server_kind;
mod state;
mod stream;
mod switch;
mod tls;
mod unary;
mod user;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

pub use calls::{Consistency, Membership, Role};
#[doc(hidden)]
pub use classify::Observation;
pub use credential::Credential;
#[doc(hidden)]
pub use credential::{CredentialCheck, CredentialHashes, ServiceRole};
pub use dial::{Stream, dial};
pub use endpoint::Endpoint;
pub use error::{Code, Error};
pub use http::{Health, HttpAnswer};
#[doc(hidden)]
pub use http_client::HttpClient;
#[doc(hidden)]
pub use import_key::{ImportKey, KeyHash};
pub use keep_alive::KeepAlive;
pub use kind::ErrorKind;
pub use names::{Names, SrvTarget};
pub use pages::Pages;
pub use resume::{ResumingWatch, WatchError, WatchOptions, WatchProgress, WatchUpdate};
pub use server_kind::ServerKind;
pub use state::{
    Agreement, Compared, HistoryState, Link, Measured, MemberState, RepairState, ServerState, StandbyPhase,
    StandbyState, Waiting,
};
pub use stream::ResponseStream;
#[doc(hidden)]
pub use switch::describe_switch;
pub use tls::{Identity, Protocol, Tls};
pub use unary::UnaryRequest;
pub use user::User;
pub use watch::WatchStream;

use dial::{Dialer, PING_INTERVAL_MIN, Transport};
use response_check::ResponseCheck;
use tls::TlsSource;
use user::SignIn;

/// Without this limit a careless caller would meet the server's, which answers less clearly.
/// In bytes; the same as other etcd clients have.
const REQUEST_BYTES_MAX: usize = 2 * 1024 * 1024;

/// How long to wait for what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// For one attempt to connect to one endpoint, name resolution and TLS included; of several endpoints, until it says
    /// anything at all.
    pub dial: Duration,
    /// For one call with all its attempts; [`Duration::MAX`] waits for ever.
    pub call: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Timeouts { dial: Duration::from_secs(2), call: Duration::from_secs(5) }
    }
}

/// A cheap handle to one cluster's endpoints; clones share the connections.
#[derive(Clone, Debug)]
pub struct Client {
    endpoints: Arc<[Endpoint]>,
    dialer: Dialer,
    sign_in: Option<Arc<SignIn>>,
    credential: Option<Credential>,
    import_key: Option<ImportKey>,
    turn: Arc<AtomicUsize>,
    timeouts: Timeouts,
    patient: bool,
    manages: bool,
    request_bytes_max: usize,
    answer_bytes_max: usize,
    response_check: Option<ResponseCheck>,
}

impl Client {
    /// Takes endpoints as users write them (`10.0.0.1:2379`, `https://name:2379`, `unix:/path`); connects
    /// when a call needs it. Must be called inside a tokio runtime.
    pub fn connect<E>(endpoints: E, timeouts: Timeouts) -> Result<Client, Error>
    where
        E: IntoIterator,
        E::Item: AsRef<str>,
    {
        Client::connect_by(Names::default(), endpoints, timeouts)
    }

    /// The same, with names resolved by `names`.
    pub fn connect_by<E>(names: Names, endpoints: E, timeouts: Timeouts) -> Result<Client, Error>
    where
        E: IntoIterator,
        E::Item: AsRef<str>,
    {
        Client::connect_with(Tls::default(), names, endpoints, timeouts)
    }

    /// The same, with TLS as `tls` has it.
    pub fn connect_with<E>(tls: Tls, names: Names, endpoints: E, timeouts: Timeouts) -> Result<Client, Error>
    where
        E: IntoIterator,
        E::Item: AsRef<str>,
    {
        Client::new(TlsSource::Settings(Arc::new(tls)), names, endpoints, timeouts)
    }

    /// Creates a client for the HTTP routes of a member's peer URLs.
    #[doc(hidden)]
    pub fn connect_to_peer(
        names: Names,
        tls: kvorum_tls::Connector,
        urls: impl IntoIterator<Item: AsRef<str>>,
        timeouts: Timeouts,
    ) -> Result<Client, Error> {
        Client::new(TlsSource::Shared(tls), names, urls, timeouts)
    }

    fn new(
        tls: TlsSource,
        names: Names,
        endpoints: impl IntoIterator<Item: AsRef<str>>,
        timeouts: Timeouts,
    ) -> Result<Client, Error> {
        let dialer = Dialer::new(names, tls, timeouts.dial);
        let endpoints: Result<Vec<_>, _> =
            endpoints.into_iter().map(|text| Endpoint::parse(text.as_ref(), &dialer)).collect();
        let endpoints = endpoints?;
        if endpoints.is_empty() {
            return Err(Error::NoEndpoint);
        }
        Ok(Client {
            endpoints: endpoints.into(),
            dialer,
            sign_in: None,
            credential: None,
            import_key: None,
            turn: Arc::default(),
            timeouts,
            patient: false,
            manages: false,
            request_bytes_max: REQUEST_BYTES_MAX,
            answer_bytes_max: usize::MAX,
            response_check: None,
        })
    }

    /// A patient client keeps trying endpoints that cannot be reached until the call's deadline, as
    /// command-line tools do. Without it, a call fails once every endpoint was tried.
    pub fn patient(mut self, patient: bool) -> Client {
        self.patient = patient;
        self
    }

    /// A client that says of itself that it manages the membership, see [`kvorum_core::types::MANAGER_HEADER`].
    #[doc(hidden)]
    pub fn as_manager(mut self) -> Client {
        self.manages = true;
        self
    }

    /// The same connections with another limit for each call; [`Duration::MAX`] for none.
    pub fn with_call_timeout(mut self, call: Duration) -> Client {
        self.timeouts.call = call;
        self
    }

    /// Limits of one message, in bytes.
    pub fn with_message_limits(mut self, request_bytes_max: usize, answer_bytes_max: usize) -> Client {
        self.request_bytes_max = request_bytes_max;
        self.answer_bytes_max = answer_bytes_max;
        self
    }

    /// Sets the interval and timeout of HTTP/2 pings. The interval is at least 10 s, and zero disables pings.
    pub fn with_keepalive(mut self, interval: Duration, timeout: Duration) -> Client {
        let is_enabled = !interval.is_zero() && !timeout.is_zero();
        self.dialer.pings = is_enabled.then_some((interval.max(PING_INTERVAL_MIN), timeout));
        self.reconnect()
    }

    /// Verifies server certificates for `name` instead of each endpoint's host.
    pub fn with_server_name(mut self, name: &str) -> Client {
        self.dialer.server_name = Some(name.into());
        self.reconnect()
    }

    /// Gets each connection from `open`, which receives `HOST:PORT`, instead of from the network.
    #[doc(hidden)]
    pub fn with_transport(
        mut self,
        open: impl Fn(&str) -> std::io::Result<Box<dyn Stream>> + Send + Sync + 'static,
    ) -> Client {
        self.dialer.transport = Some(Transport(Arc::new(open)));
        self.reconnect()
    }

    /// Returns a client of the same endpoints that has neither credentials nor a certificate.
    #[doc(hidden)]
    pub fn as_stranger(&self) -> Client {
        let mut client = Client { sign_in: None, credential: None, import_key: None, ..self.clone() };
        if let TlsSource::Settings(tls) = &mut client.dialer.tls {
            Arc::make_mut(tls).identity = None;
        }
        client.reconnect()
    }

    /// Returns whether the client presents a certificate.
    #[doc(hidden)]
    pub fn has_certificate(&self) -> bool {
        self.uses_tls() && self.dialer.tls.has_identity_files()
    }

    /// Returns whether every endpoint uses TLS.
    #[doc(hidden)]
    pub fn uses_tls(&self) -> bool {
        self.endpoints.iter().all(Endpoint::is_tls)
    }

    /// Returns a client of the endpoints that `is_kept` selects, over the same connections.
    #[doc(hidden)]
    pub fn select(&self, is_kept: impl Fn(&str) -> bool) -> Option<Client> {
        let endpoints: Arc<[_]> = self.endpoints.iter().filter(|one| is_kept(one.text())).cloned().collect();
        (!endpoints.is_empty()).then(|| Client { endpoints, ..self.clone() })
    }

    /// Returns the same client with connections of its own, which it opens when a call needs them.
    pub fn reconnect(mut self) -> Client {
        self.endpoints = self.endpoints.iter().map(|endpoint| endpoint.with_dialer(&self.dialer)).collect();
        self
    }

    /// The endpoints as they were given.
    pub fn endpoints(&self) -> impl Iterator<Item = &str> {
        self.endpoints.iter().map(Endpoint::text)
    }

    /// Returns and clears the latest certificate error of the first endpoint that has one. It covers the gRPC and
    /// HTTP requests of this client and its clones.
    #[doc(hidden)]
    pub fn take_certificate_rejection(&self) -> Option<kvorum_tls::CertificateRejection> {
        self.endpoints.iter().find_map(Endpoint::take_certificate_rejection)
    }

    /// A client of one endpoint only, over the same connection when the endpoint is one of ours.
    pub fn only(&self, endpoint: &str) -> Result<Client, Error> {
        let one = match self.endpoints.iter().find(|ours| ours.text() == endpoint) {
            Some(ours) => ours.clone(),
            None => Endpoint::parse(endpoint, &self.dialer)?,
        };
        Ok(Client { endpoints: Arc::from([one]), turn: Arc::default(), ..self.clone() })
    }

    /// One client for each endpoint, in the order given.
    pub fn each(&self) -> impl Iterator<Item = Client> + '_ {
        self.endpoints.iter().map(|one| Client {
            endpoints: Arc::from([one.clone()]),
            turn: Arc::default(),
            ..self.clone()
        })
    }

    /// Connects to the next endpoint for a caller with its own HTTP/2 client, such as a load generator.
    /// Returns the connection, and the origin and credential headers for its requests.
    #[doc(hidden)]
    pub async fn dial_http2(&self) -> Result<(Box<dyn Stream>, String, ::http::HeaderMap), Error> {
        let (stream, origin) = self.next_endpoint().dial().await?;
        let mut metadata = tonic::metadata::MetadataMap::new();
        self.add_token(&mut metadata);
        Ok((stream, origin, metadata.into_headers()))
    }

    /// The next endpoint in turn; those that could not be reached a moment ago come last.
    fn next_endpoint(&self) -> &Endpoint {
        let count = self.endpoints.len();
        let first = self.turn.fetch_add(1, Ordering::Relaxed);
        (0..count)
            .map(|step| &self.endpoints[(first + step) % count])
            .find(|endpoint| !endpoint.failed_lately())
            .unwrap_or(&self.endpoints[first % count])
    }
}

#[cfg(test)]
mod tests;
