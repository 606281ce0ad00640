//! The server side of a handshake.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;
use tokio::io::AsyncWriteExt;
use tokio_rustls::TlsAcceptor;

use crate::error::describe_rejection;
use crate::key_pair::KeyPair;
use crate::reload::Reloading;
use crate::trust::Trust;
use crate::verifier::Verifier;
use crate::{
    AllowedNames, Error, FileStatus, KeyPairFiles, Protocol, Protocols, Socket, Stream, Usage, Workers,
};

/// How long a rejected client has to read the alert.
const LINGER: Duration = Duration::from_millis(500);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerOptions {
    pub identity: KeyPairFiles,
    /// Requires a client certificate. The next three fields apply only if this is set.
    pub verify_clients: bool,
    /// None selects the system's CAs.
    pub ca: Option<PathBuf>,
    pub crl: Option<PathBuf>,
    pub allowed: AllowedNames,
    pub protocols: Protocols,
}

/// Accepts TLS connections. It is cheap to clone.
#[derive(Clone, Debug)]
pub struct Acceptor {
    server: Arc<Server>,
    workers: Workers,
}

#[derive(Debug)]
struct Server {
    identity: Reloading<KeyPair, 2>,
    trust: Option<Trust>,
    protocols: Protocols,
}

impl Acceptor {
    /// Loads the files, and fails if one is unusable.
    pub fn new(options: ServerOptions, workers: Workers) -> Result<Acceptor, Error> {
        let ServerOptions { identity, verify_clients, ca, crl, allowed, protocols } = options;
        let trust = verify_clients.then(|| Trust::load(ca, crl, allowed)).transpose()?;
        let identity = identity.load_checked(trust.as_ref().unwrap_or(&Trust::default()), Usage::Server)?;
        Ok(Acceptor { server: Arc::new(Server { identity, trust, protocols }), workers })
    }

    /// Performs a handshake on the workers, preferring the first of the `offered` protocols. The caller sets the
    /// deadline.
    ///
    /// # Errors
    /// The kind is `InvalidData` if either side rejected the other, and `Unsupported` if the client asked only for
    /// other protocols.
    pub async fn accept(&self, socket: Socket, offered: &'static [Protocol]) -> io::Result<Stream> {
        let server = Arc::clone(&self.server);
        self.workers.run(async move { server.accept(socket, offered).await }).await
    }

    /// Rereads the files and returns their state. It blocks on file I/O.
    pub fn reload(&self) -> Vec<FileStatus> {
        self.server.trust.iter().flat_map(Trust::status).chain([self.server.identity.status()]).collect()
    }
}

impl Server {
    async fn accept(&self, socket: Socket, offered: &[Protocol]) -> io::Result<Stream> {
        let verifier = self.trust.as_ref().map(Trust::verifier).transpose().map_err(io::Error::other)?;
        let config = self.config(verifier.clone(), offered).map_err(io::Error::other)?;
        let (error, socket) = match TlsAcceptor::from(Arc::new(config)).accept(socket).into_fallible().await {
            Ok(stream) => return Ok(Stream::encrypted(stream.into())),
            Err(failure) => failure,
        };
        let _ = tokio::time::timeout(LINGER, linger(socket)).await;
        let reason = match error.downcast::<rustls::Error>()? {
            error @ rustls::Error::NoApplicationProtocol => {
                return Err(io::Error::new(io::ErrorKind::Unsupported, error));
            }
            error => describe_rejection(&error),
        };
        let reason = match verifier.as_ref().and_then(|verifier| verifier.presented.get()) {
            Some(certificate) => format!("{reason} ({certificate})"),
            None => reason,
        };
        Err(io::Error::new(io::ErrorKind::InvalidData, reason))
    }

    fn config(
        &self,
        verifier: Option<Arc<Verifier>>,
        offered: &[Protocol],
    ) -> Result<ServerConfig, rustls::Error> {
        let builder = ServerConfig::builder_with_provider(self.protocols.provider())
            .with_protocol_versions(&self.protocols.versions)?;
        let builder = match verifier {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(self.identity.get().resolver.clone());
        config.alpn_protocols =
            offered.iter().flat_map(|protocol| protocol.ids()).map(|id| id.to_vec()).collect();
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }
}

/// Waits for the client to close. Closing a socket with unread data resets it, which can hide the alert.
async fn linger(mut socket: Socket) -> io::Result<u64> {
    socket.shutdown().await?;
    tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
}
