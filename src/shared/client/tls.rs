//! A client's TLS settings. The files are read for each connection, because certificates are renewed in place.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use kvorum_tls::{ClientOptions, Connector, KeyPairFiles};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::client::TlsStream;

/// The application protocol to negotiate with ALPN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    Http2,
}

impl Protocol {
    pub(super) fn alpn(self) -> kvorum_tls::Protocol {
        match self {
            Protocol::Http1 => kvorum_tls::Protocol::Http1,
            Protocol::Http2 => kvorum_tls::Protocol::Http2,
        }
    }
}

/// TLS settings. The default trusts the system's CAs and presents no client certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    /// A PEM file with the CAs to trust instead of the system's.
    pub ca: Option<PathBuf>,
    pub identity: Option<Identity>,
    /// Accepts any server certificate, which allows man-in-the-middle attacks.
    pub skip_verify: bool,
    /// Also uses TLS for endpoints without a scheme.
    pub by_default: bool,
}

/// The PEM files of a client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, followed by any intermediates.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl Tls {
    /// Checks that the files can be loaded.
    ///
    /// # Errors
    /// Names the unusable file, or reports that the system has no CAs.
    pub fn check(&self) -> Result<(), String> {
        self.connector()?.check().map_err(|error| error.to_string())
    }

    /// Performs the handshake on `stream` and verifies the server's certificate for `host`, a name or an IP address.
    #[doc(hidden)]
    pub async fn connect<S>(&self, host: &str, protocol: Protocol, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.connector().map_err(io::Error::other)?.connect(host, protocol.alpn(), stream).await
    }

    fn connector(&self) -> Result<Connector, String> {
        let options = ClientOptions {
            ca: self.ca.clone(),
            identity: self
                .identity
                .clone()
                .map(|Identity { certificate, key }| KeyPairFiles { certificate, key }),
            skip_verify: self.skip_verify,
            ..ClientOptions::default()
        };
        Connector::new(options).map_err(|error| error.to_string())
    }
}

/// Where a dialer gets its TLS configuration.
#[derive(Clone, Debug)]
pub(super) enum TlsSource {
    Settings(Arc<Tls>),
    /// A server's connector, which also carries its peer flags.
    Shared(Connector),
}

impl TlsSource {
    pub(super) fn by_default(&self) -> bool {
        matches!(self, TlsSource::Settings(tls) if tls.by_default)
    }

    pub(super) fn has_identity_files(&self) -> bool {
        matches!(self, TlsSource::Settings(tls) if tls.identity.is_some())
    }

    pub(super) fn source_ip(&self) -> Option<IpAddr> {
        match self {
            TlsSource::Settings(_) => None,
            TlsSource::Shared(connector) => connector.source_ip(),
        }
    }

    pub(super) async fn connect<S>(
        &self,
        host: &str,
        protocol: Protocol,
        stream: S,
    ) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        match self {
            TlsSource::Settings(tls) => tls.connect(host, protocol, stream).await,
            TlsSource::Shared(connector) => connector.connect(host, protocol.alpn(), stream).await,
        }
    }
}
