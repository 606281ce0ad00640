//! How a failed handshake reaches the planner, with real TLS on loopback.

use kvorum_client::{Client, Names, Timeouts};
use kvorum_planner::observed::ProbeErrorKind;
use kvorum_planner::{MemberPod, PodState, Settings};
use kvorum_tls::{Acceptor, KeyPairFiles, Protocol, Protocols, ServerOptions, Side, Workers};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::*;

const RUNNING: &[Protocol] = &[Protocol::Http2, Protocol::Http1];
/// A member that is starting refuses HTTP/2 before it looks at any certificate.
const STARTING: &[Protocol] = &[Protocol::Http1];

/// Returns a certificate for `localhost` from a new CA.
fn issue(ca_name: &str) -> Bundle {
    let mut ca = CertificateParams::default();
    ca.distinguished_name.push(DnType::CommonName, ca_name);
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(ca, KeyPair::generate().unwrap()).unwrap();
    let key = KeyPair::generate().unwrap();
    let certificate = CertificateParams::new(["localhost".to_owned()]).unwrap().signed_by(&key, &ca).unwrap();
    Bundle { certificate: certificate.pem(), key: key.serialize_pem(), ca: ca.pem() }
}

/// A server that closes each connection after the handshake.
struct Server {
    url: String,
    files: TempDir,
    _task: AbortOnDropHandle<()>,
}

impl Server {
    async fn start(bundle: &Bundle, version: &str, offered: &'static [Protocol]) -> Self {
        let files = tempfile::tempdir().unwrap();
        let write = |name: &str, pem: &str| {
            let path = files.path().join(name);
            std::fs::write(&path, pem).unwrap();
            path
        };
        let options = ServerOptions {
            identity: KeyPairFiles {
                certificate: write("tls.crt", &bundle.certificate),
                key: write("tls.key", &bundle.key),
            },
            verify_clients: true,
            ca: Some(write("ca.crt", &bundle.ca)),
            crl: None,
            allowed: Default::default(),
            protocols: Protocols::parse(version, version, &[]).unwrap(),
        };
        let acceptor = Acceptor::new(options, Workers::new("tls", 1)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let task = tokio::spawn(async move {
            loop {
                let socket = listener.accept().await.unwrap().0;
                let acceptor = acceptor.clone();
                tokio::spawn(async move { drop(acceptor.accept(socket.into(), offered).await) });
            }
        });
        Self { url, files, _task: AbortOnDropHandle::new(task) }
    }
}

fn connector(bundle: &Bundle) -> Connector {
    Connector::from_bundle(bundle, "localhost".to_owned()).unwrap()
}

/// Observes one member in the order of a reconcile. Returns its error if the planner sees a failed handshake.
async fn handshake_error(members: &Members, url: &str) -> Option<String> {
    let mut cluster = Cluster::new();
    let member = cluster.observed.member_name(0);
    let pod = MemberPod {
        state: PodState::Running,
        has_restarted: false,
        settings: Settings::default(),
        is_inspect_only: false,
        client_url: Some(url.to_owned()),
        ready: true,
        left_service_at: None,
        node: None,
        created: None,
        has_default_compaction: true,
        quota_outdated: false,
        restart: None,
        sidecar_failure: None,
        file_restore: None,
    };
    cluster.observed.member_mut(&member).pod = Some(pod);
    cluster.observed = *members.probe(Box::new(cluster.observed.clone())).await;
    let status = &cluster.observed.member(&member).status;
    assert!(status.error().is_some(), "the member responded");
    status.failure(ProbeErrorKind::HandshakeFailed).map(str::to_owned)
}

#[tokio::test]
async fn a_rejected_certificate_of_either_side_reaches_the_planner() {
    let (member, other) = (issue("cluster CA"), issue("other CA"));
    let cases = [
        (member.with_ca(&other.ca), Some((Side::Server, "UnknownIssuer"))),
        (other.with_ca(&member.ca), Some((Side::Client, "UnknownCA"))),
        (member.clone(), None),
    ];
    for (version, offered) in [("TLS1.3", RUNNING), ("TLS1.3", STARTING), ("TLS1.2", RUNNING)] {
        let server = Server::start(&member, version, offered).await;
        for (operator, expected) in &cases {
            let case = format!("{version} {offered:?} {expected:?}");
            let members = Members::default();
            members.set_tls(Some(connector(operator)));
            match (handshake_error(&members, &server.url).await, expected) {
                (Some(error), Some((_, cause))) => assert!(error.contains(cause), "{case}: {error}"),
                (None, None) => {}
                (error, _) => panic!("{case}: {error:?}"),
            }

            let client = Client::connect_to_peer(
                Names::default(),
                connector(operator),
                [&server.url],
                Timeouts::default(),
            )
            .unwrap();
            client.status().await.unwrap_err();
            if offered == STARTING {
                assert_eq!(client.take_certificate_rejection(), None, "{case}");
                client.state().await.unwrap_err();
            }
            let rejected = client.take_certificate_rejection().map(|rejection| rejection.rejected);
            assert_eq!(rejected, expected.map(|(side, _)| side), "{case}");
        }
    }
}

#[tokio::test]
async fn a_failed_handshake_is_forgotten_once_the_member_trusts_the_operator() {
    let (member, operator) = (issue("old CA"), issue("new CA"));
    let server = Server::start(&member, "TLS1.3", RUNNING).await;
    let members = Members::default();
    members.set_tls(Some(connector(&operator.with_ca(&member.ca))));
    assert!(handshake_error(&members, &server.url).await.is_some());
    std::fs::write(server.files.path().join("ca.crt"), &operator.ca).unwrap();
    assert_eq!(handshake_error(&members, &server.url).await, None);
}
