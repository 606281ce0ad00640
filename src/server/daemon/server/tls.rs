//! The member's TLS acceptors and its connector for peers.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use axum::routing::get;
use axum::{Json, Router};
use kvorum_core::host_url::HostUrl;
use kvorum_telemetry::metrics::Metrics;
use kvorum_tls::{
    Acceptor, ClientOptions, Connector, Error, FileStatus, KeyPairFiles, ServerOptions, Workers,
};

use super::config::tls::{Certificate, TransportSecurity};
use super::config::{Config, Listen};

/// How often the files are checked between handshakes, so that a bad one is reported on a quiet member too.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const CLIENT_THREADS_MAX: usize = 4;

/// Each part has its own threads, so that a burst of client handshakes cannot delay those of peers.
#[derive(Clone)]
pub(super) struct MemberTls {
    /// None if no client or metrics URL uses TLS.
    pub(super) client: Option<Acceptor>,
    /// None if no peer listen URL uses TLS.
    pub(super) peer: Option<Acceptor>,
    pub(super) connector: Connector,
}

impl MemberTls {
    /// Loads the files, after generating any self-signed certificates.
    pub(super) fn load(config: &Config) -> Result<MemberTls, Error> {
        let (tls, Listen { peer, client, client_http, metrics }) = (&config.tls, &config.listen);
        let client = [client.as_slice(), client_http, metrics].concat();
        let fixtures = config.data_dir.join("fixtures");
        let client_identity =
            identity(&tls.client, fixtures.join("client"), [&client, &config.advertise_client])?;
        let peer_identity = identity(&tls.peer, fixtures.join("peer"), [peer, &config.advertise_peer])?;
        let acceptor =
            |security: &TransportSecurity, identity: Option<KeyPairFiles>, urls: &[HostUrl], workers| {
                let identity = identity.filter(|_| urls.iter().any(|url| url.scheme().is_tls()))?;
                let options = ServerOptions {
                    identity,
                    verify_clients: security.verifies_clients(),
                    ca: security.ca.clone(),
                    crl: security.crl.clone(),
                    allowed: security.allowed.clone(),
                    protocols: tls.protocols.clone(),
                };
                Some(Acceptor::new(options, workers))
            };
        let connector = Connector::new(ClientOptions {
            ca: tls.peer.ca.clone(),
            crl: tls.peer.crl.clone(),
            allowed: tls.peer.allowed.clone(),
            skip_verify: matches!(tls.peer.certificate, Some(Certificate::SelfSigned { .. })),
            identity: tls.peer_client_identity.clone().or(peer_identity.clone()),
            server_name: tls.peer_server_name.clone(),
            source_ip: tls.peer_source_ip,
            protocols: tls.protocols.clone(),
        })?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let client_workers = Workers::new("tls-client", (cores / 2).clamp(1, CLIENT_THREADS_MAX));
        Ok(MemberTls {
            client: acceptor(&tls.client, client_identity, &client, client_workers).transpose()?,
            peer: acceptor(&tls.peer, peer_identity, peer, Workers::new("tls-peer", 1)).transpose()?,
            connector: connector.with_workers(Workers::new("tls-dial", 1)),
        })
    }

    /// Keeps the metrics of the files up to date. Returns at once if there are no files.
    pub(super) async fn monitor(self, metrics: Metrics) {
        let mut files = self.reload();
        while !files.is_empty() {
            for file in &files {
                let label = [file.path.to_string_lossy()];
                // A file may have several uses, and may be unusable for only one.
                let has_failed = files.iter().any(|other| other.path == file.path && other.error.is_some());
                metrics.tls.reload_failed.with_label_values(&label).set(has_failed.into());
                if let Some(not_after) = file.not_after {
                    metrics.tls.certificate_expiry.with_label_values(&label).set(not_after);
                }
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            let tls = self.clone();
            files = tokio::task::spawn_blocking(move || tls.reload()).await.unwrap_or_default();
        }
    }

    /// Serves the digests of the files in use. The operator checks them before each step of a CA rotation.
    pub(super) fn digest_route(&self) -> Router {
        let tls = self.clone();
        let digests = move || async move {
            let files = tokio::task::spawn_blocking(move || tls.reload()).await.unwrap_or_default();
            let digests = files.into_iter().map(|file| (file.path, file.digest.unwrap_or_default()));
            Json(digests.collect::<BTreeMap<_, _>>())
        };
        Router::new().route(kvorum_tls::DIGESTS_PATH, get(digests))
    }

    fn reload(&self) -> Vec<FileStatus> {
        self.client
            .iter()
            .chain(&self.peer)
            .flat_map(Acceptor::reload)
            .chain(self.connector.reload())
            .collect()
    }
}

/// Returns the configured files, or those of a self-signed certificate for `urls` in `directory`.
fn identity(
    security: &TransportSecurity,
    directory: PathBuf,
    urls: [&[HostUrl]; 2],
) -> Result<Option<KeyPairFiles>, Error> {
    match &security.certificate {
        None => Ok(None),
        Some(Certificate::Files(files)) => Ok(Some(files.clone())),
        Some(Certificate::SelfSigned { years }) => {
            let mut hosts: Vec<_> =
                urls.into_iter().flatten().map(|url| url.server_name().to_owned()).collect();
            hosts.sort();
            hosts.dedup();
            kvorum_tls::ensure_self_signed(&directory, hosts, *years).map(Some)
        }
    }
}
