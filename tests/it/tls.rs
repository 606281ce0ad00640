//! TLS and Unix sockets on running servers.

mod listeners;
mod peers;
mod sets;

use std::sync::Arc;
use std::time::Duration;

use kvorum_testkit::address::Address;
use kvorum_testkit::context::TestContext;
use kvorum_testkit::member::Member;
use kvorum_testkit::tools::server;
use kvorum_testkit::wait::{WAIT_TIMEOUT, holds, until};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, HandshakeKind, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::certificates::{Authority, Papers};

const LIMIT: Duration = Duration::from_secs(60);

/// Returns the flags for mutual TLS. `prefix` is empty for the client port and `peer-` for the peer port.
fn tls_flags(prefix: &str, ca: &Authority, identity: &Papers) -> Vec<String> {
    vec![
        format!("--{prefix}cert-file={}", identity.certificate.display()),
        format!("--{prefix}key-file={}", identity.key.display()),
        format!("--{prefix}trusted-ca-file={}", ca.file.display()),
    ]
}

/// Starts a single member whose usual client address serves both schemes. Its TLS-only ports are 2380 for peers and
/// 2381 for metrics. It runs in a subdirectory of `ctx.dir()`.
async fn start_member(ctx: &TestContext, address: &Address, ca: &Authority, extra_flags: &str) -> Member {
    let (ip, identity) = (address.ip(), ca.issue("server", &["localhost", &address.ip().to_string()]));
    let mut flags =
        [Member::url_flags("m", address), tls_flags("", ca, &identity), tls_flags("peer-", ca, &identity)]
            .concat();
    let urls = format!(
        "--listen-client-urls=http://{ip}:2379,https://{ip}:2379 --listen-metrics-urls=https://{ip}:2381
         --listen-peer-urls=https://{ip}:2380 --initial-advertise-peer-urls=https://{ip}:2380 {extra_flags}"
    );
    flags.extend(urls.split_whitespace().map(str::to_owned));
    let mut member = Member::new(&ctx.cluster_dir(), &server(), "m", address, flags);
    member.start();
    wait_for_log(&member, "ready to serve client requests").await;
    member
}

async fn wait_for_log(member: &Member, text: &str) {
    until(text, WAIT_TIMEOUT, async || holds(member.log_text().contains(text), "not logged")).await;
}

/// An HTTPS client on plain rustls. It would resume sessions if the server allowed that.
struct Https(TlsConnector);

impl Https {
    fn new(ca: &Authority, identity: &Papers) -> Https {
        Https::with_version(ca, identity, &rustls::version::TLS13)
    }

    fn with_version(
        ca: &Authority,
        identity: &Papers,
        version: &'static rustls::SupportedProtocolVersion,
    ) -> Https {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(&ca.file).unwrap()).unwrap();
        let chain = vec![CertificateDer::from_pem_file(&identity.certificate).unwrap()];
        let config =
            ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
                .with_protocol_versions(&[version])
                .unwrap()
                .with_root_certificates(roots)
                .with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(&identity.key).unwrap());
        Https(Arc::new(config.unwrap()).into())
    }

    /// Returns the whole response, or the text of the error.
    async fn get(&self, address: &Address, port: u16, path: &str) -> String {
        let exchange = async {
            let socket = TcpStream::connect((address.ip(), port)).await?;
            let mut stream = self.0.connect("localhost".try_into().unwrap(), socket).await?;
            assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Full));
            stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n").as_bytes()).await?;
            let mut response = String::new();
            stream.read_to_string(&mut response).await.map(|_| response)
        };
        exchange.await.unwrap_or_else(|error| error.to_string())
    }

    async fn expect(&self, address: &Address, port: u16, expected: &str) {
        let response = self.get(address, port, if port == 2381 { "/livez" } else { "/version" }).await;
        assert!(response.contains(expected), "port {port}: expected {expected:?}, got {response:?}");
    }
}
