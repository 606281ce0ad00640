//! The client side of a handshake.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::key_pair::KeyPair;
use crate::reload::Reloading;
use crate::trust::Trust;
use crate::verifier::SkipVerification;
use crate::{
    AllowedNames, Bundle, CertificateRejection, Error, FileStatus, KeyPairFiles, Protocol, Protocols, Socket,
    Stream, Usage, Workers, explain,
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientOptions {
    /// None selects the system's CAs.
    pub ca: Option<PathBuf>,
    pub crl: Option<PathBuf>,
    pub allowed: AllowedNames,
    /// Accepts any server, and ignores the three fields above.
    pub skip_verify: bool,
    pub identity: Option<KeyPairFiles>,
    /// The name to verify instead of the host.
    pub server_name: Option<String>,
    /// The address to dial from. Peers compare it with the SANs of `identity`.
    pub source_ip: Option<IpAddr>,
    pub protocols: Protocols,
}

/// Opens TLS connections. It is cheap to clone. The default trusts the system's CAs and has no certificate.
#[derive(Clone, Debug, Default)]
pub struct Connector {
    client: Arc<Client>,
    workers: Option<Workers>,
}

#[derive(Debug, Default)]
struct Client {
    options: ClientOptions,
    identity: Option<Reloading<KeyPair, 2>>,
    trust: Trust,
}

/// A connector equals only its clones.
impl PartialEq for Connector {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.client, &other.client)
    }
}

impl Connector {
    /// Loads the files, and fails if one is unusable. The system's CAs are loaded on first use.
    pub fn new(options: ClientOptions) -> Result<Connector, Error> {
        let trust = match options.skip_verify {
            true => Trust::default(),
            false => Trust::load(options.ca.clone(), options.crl.clone(), options.allowed.clone())?,
        };
        let identity =
            options.identity.as_ref().map(|files| files.load_checked(&trust, Usage::Client)).transpose()?;
        Ok(Connector { client: Arc::new(Client { options, identity, trust }), workers: None })
    }

    /// Presents the bundle's certificate, and verifies every server for `server_name` with the bundle's CAs.
    pub fn from_bundle(bundle: &Bundle, server_name: String) -> Result<Connector, Error> {
        let [certificate, key, ca] = bundle.contents();
        let options = ClientOptions { server_name: Some(server_name), ..ClientOptions::default() };
        let (identity, trust) = (Some(Reloading::fixed([certificate, key])?), Trust::fixed(ca)?);
        Ok(Connector { client: Arc::new(Client { options, identity, trust }), workers: None })
    }

    /// Moves the handshakes of [`Connector::secure`] to `workers`.
    pub fn with_workers(self, workers: Workers) -> Connector {
        Connector { workers: Some(workers), ..self }
    }

    /// Fails if the system's CAs are needed and there are none.
    pub fn check(&self) -> Result<(), Error> {
        self.client.config(Protocol::Http2).map(drop)
    }

    pub fn source_ip(&self) -> Option<IpAddr> {
        self.client.options.source_ip
    }

    /// Performs a handshake with `host`, a name or an IP address, on the current thread.
    pub async fn connect<S>(&self, host: &str, protocol: Protocol, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let name = self.client.server_name(host)?;
        let config = self.client.config(protocol).map_err(io::Error::other)?;
        let connected = TlsConnector::from(Arc::new(config)).connect(name, stream).await;
        connected.map_err(|error| match CertificateRejection::of(&error) {
            Some(rejection) => io::Error::new(error.kind(), rejection),
            None => io::Error::new(error.kind(), explain(&error.to_string())),
        })
    }

    /// Like [`Connector::connect`], but uses the workers if there are any.
    pub async fn secure(&self, host: &str, protocol: Protocol, socket: Socket) -> io::Result<Stream> {
        let (connector, host) = (self.clone(), host.to_owned());
        let handshake = Box::pin(async move {
            connector.connect(&host, protocol, socket).await.map(|stream| Stream::encrypted(stream.into()))
        });
        match &self.workers {
            Some(workers) => workers.run(handshake).await,
            None => handshake.await,
        }
    }

    /// Rereads the files and returns their state. It blocks on file I/O.
    pub fn reload(&self) -> Vec<FileStatus> {
        self.client.trust.status().chain(self.client.identity.iter().map(Reloading::status)).collect()
    }
}

impl Client {
    fn server_name(&self, host: &str) -> io::Result<ServerName<'static>> {
        let host = self.options.server_name.as_deref().unwrap_or(host);
        // SRV targets end in a dot, but names in certificates do not.
        match ServerName::try_from(host.trim_end_matches('.').to_owned()) {
            Ok(name) => Ok(name),
            // An IP address suppresses SNI.
            Err(_) if self.options.skip_verify => Ok(IpAddr::from([0; 4]).into()),
            Err(_) => Err(io::Error::other(format!("{host:?} is not a valid TLS server name"))),
        }
    }

    fn config(&self, protocol: Protocol) -> Result<ClientConfig, Error> {
        let verifier: Arc<dyn ServerCertVerifier> = match self.options.skip_verify {
            true => Arc::new(SkipVerification),
            false => self.trust.verifier()?,
        };
        let builder = ClientConfig::builder_with_provider(self.options.protocols.provider())
            .with_protocol_versions(&self.options.protocols.versions)
            .map_err(|error| Error(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = match &self.identity {
            Some(identity) => builder.with_client_cert_resolver(identity.get().resolver.clone()),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![protocol.ids()[0].to_vec()];
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
