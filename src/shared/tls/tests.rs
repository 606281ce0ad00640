//! Handshakes between an acceptor and a connector.

mod compare;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rcgen::ExtendedKeyUsagePurpose::{Any, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, GeneralSubtree};
use rcgen::{CidrSubnet, IsCa, KeyPair, KeyUsagePurpose, NameConstraints, SanType, date_time_ymd};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::sync::Arc;
use tempfile::TempDir;
use tokio::net::UnixStream;

use super::*;
use crate::reload::FromFiles;

type Issued = CertifiedIssuer<'static, KeyPair>;
type Edit = fn(&mut CertificateParams);

const KEEP: Edit = |_| {};
const CA: Edit = |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
const NOT_CA: Edit = |params| params.is_ca = IsCa::ExplicitNoCa;
const EXPIRED: Edit = |params| params.not_after = date_time_ymd(2020, 1, 1);
const SERVER_ONLY: Edit = |params| params.extended_key_usages = vec![ServerAuth];

fn issue(name: &str, issuer: Option<&Issued>, edits: &[Edit]) -> Issued {
    let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    edits.iter().for_each(|edit| edit(&mut params));
    let key = KeyPair::generate().unwrap();
    match issuer {
        Some(issuer) => Issued::signed_by(params, key, issuer).unwrap(),
        None => Issued::self_signed(params, key).unwrap(),
    }
}

fn combined(path: PathBuf) -> KeyPairFiles {
    KeyPairFiles { certificate: path.clone(), key: path }
}

fn testdata(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata").join(name)
}

/// Writes the chain and the key of its first certificate.
fn write(path: &Path, chain: &[&Issued]) {
    let certificates: String = chain.iter().map(|issued| issued.pem()).collect();
    fs::write(path, certificates + &chain[0].key().serialize_pem()).unwrap();
}

/// A server and a client that trust each other.
struct Fixture {
    directory: TempDir,
    ca: Issued,
    server: ServerOptions,
    client: ClientOptions,
}

impl Fixture {
    fn new() -> Fixture {
        let (directory, ca) = (TempDir::new().unwrap(), issue("ca", None, &[CA]));
        let file = |name: &str, issued: &Issued| {
            write(&directory.path().join(name), &[issued]);
            directory.path().join(name)
        };
        let identity = |name| combined(file(name, &issue(name, Some(&ca), &[])));
        let server = ServerOptions {
            identity: identity("server"),
            verify_clients: true,
            ca: Some(file("client-ca", &ca)),
            crl: None,
            allowed: AllowedNames::Any,
            protocols: Protocols::default(),
        };
        let client = ClientOptions {
            ca: Some(file("server-ca", &ca)),
            identity: Some(identity("client")),
            ..ClientOptions::default()
        };
        Fixture { directory, ca, server, client }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn load(&self) -> (Acceptor, Connector) {
        let acceptor = Acceptor::new(self.server.clone(), Workers::new("tls", 1)).unwrap();
        (acceptor, Connector::new(self.client.clone()).unwrap())
    }

    async fn expect(&self, expected: &str) {
        let outcome = handshake(&self.load()).await;
        assert!(outcome.contains(expected), "expected {expected:?}, got {outcome:?}");
    }
}

/// Returns `CLIENT_CN reached SERVER_CN`, or the errors.
async fn handshake((acceptor, connector): &(Acceptor, Connector)) -> String {
    let (near, far) = UnixStream::pair().unwrap();
    let name = |stream: Stream| stream.peer_names().unwrap_or_default().common_name;
    let client = async { connector.secure("localhost", Protocol::Http2, near.into()).await.map(name) };
    match tokio::join!(acceptor.accept(far.into(), &[Protocol::Http2]), client) {
        (Ok(accepted), Ok(server)) => format!("{} reached {server}", name(accepted)),
        (server, client) => format!("{:?} {:?}", server.err(), client.err()),
    }
}

/// Verifies a client's chain. A connector would refuse to load some invalid ones.
fn verify(chain: &[&Issued], roots: &[&Issued]) -> Result<(), String> {
    let bytes = roots.iter().map(|root| root.pem()).collect::<String>().into_bytes();
    let roots =
        trust::Roots::parse([&reload::Contents { path: "ca".into(), bytes }]).map_err(|error| error.0)?;
    let intermediates: Vec<_> = chain[1..].iter().map(|issued| issued.der().clone()).collect();
    let leaf = chain::parse(chain[0].der()).unwrap();
    chain::verify(&leaf, &intermediates, &roots, Usage::Client, UnixTime::now())
        .map_err(|error| error::describe_rejection(&error.into()))
}

fn add_critical(params: &mut CertificateParams, oid: &[u64], value: &[u8]) {
    let mut extension = CustomExtension::from_oid_content(oid, value.to_vec());
    extension.set_criticality(true);
    params.custom_extensions.push(extension);
}

fn constrain(params: &mut CertificateParams, permitted: &[GeneralSubtree], excluded: &[GeneralSubtree]) {
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: permitted.to_vec(),
        excluded_subtrees: excluded.to_vec(),
    });
}

const FOR_OTHER_HOSTS: Edit =
    |params| constrain(params, &[GeneralSubtree::DnsName("other.test".into())], &[]);

#[test]
fn ordinary_and_ca_leaves_follow_the_same_rules() {
    let unknown_critical: Edit = |params| add_critical(params, &[1, 2, 3], &[5, 0]);
    let repeated: Edit = |params| (0..2).for_each(|_| add_critical(params, &[2, 5, 29, 54], &[2, 1, 0]));
    let for_localhost: Edit = |params| constrain(params, &[GeneralSubtree::DnsName("localhost".into())], &[]);
    let other_host: Edit =
        |params| params.subject_alt_names = vec![SanType::DnsName("a".try_into().unwrap())];
    let malformed_constraint: Edit = |params| add_critical(params, &[2, 5, 29, 30], &[0x30, 3, 0xa1, 1, 0]);
    let without_10: Edit = |params| {
        constrain(params, &[], &[GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8))]);
    };
    let mapped_10: Edit =
        |params| params.subject_alt_names = vec![SanType::IpAddress("::ffff:10.0.0.1".parse().unwrap())];
    let no_cert_sign: Edit = |params| params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // The edits apply to the root, the upper of two intermediates, and the leaf.
    let cases: &[(&str, [Edit; 3], bool)] = &[
        ("valid", [KEEP, KEEP, KEEP], true),
        ("client usage", [KEEP, KEEP, |params| params.extended_key_usages = vec![ClientAuth]], true),
        ("any usage", [KEEP, KEEP, |params| params.extended_key_usages = vec![Any]], true),
        ("no SAN", [KEEP, KEEP, |params| params.subject_alt_names.clear()], true),
        ("server usage", [KEEP, KEEP, SERVER_ONLY], false),
        ("expired", [KEEP, KEEP, EXPIRED], false),
        ("not yet valid", [KEEP, KEEP, |params| params.not_before = date_time_ymd(4000, 1, 1)], false),
        ("critical extension", [KEEP, KEEP, unknown_critical], false),
        ("expired intermediate", [KEEP, EXPIRED, KEEP], false),
        ("intermediate is no CA", [KEEP, NOT_CA, KEEP], false),
        ("intermediate for servers", [KEEP, SERVER_ONLY, KEEP], false),
        ("intermediate may not sign", [KEEP, no_cert_sign, KEEP], false),
        ("constrained intermediate", [KEEP, FOR_OTHER_HOSTS, KEEP], false),
        ("satisfied constraints", [for_localhost, for_localhost, KEEP], true),
        ("constraint on an intermediate's name", [for_localhost, other_host, KEEP], false),
        ("malformed constraint", [KEEP, malformed_constraint, KEEP], false),
        ("malformed constraint in the root", [malformed_constraint, KEEP, KEEP], false),
        ("constraint on other kinds of name", [without_10, KEEP, KEEP], true),
        ("excluded address in IPv6 form", [without_10, KEEP, mapped_10], false),
        ("critical extension in an intermediate", [KEEP, unknown_critical, KEEP], false),
        ("repeated extension", [KEEP, repeated, KEEP], false),
        (
            "root allows the path",
            [|params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(2)), KEEP, KEEP],
            true,
        ),
        (
            "root forbids the path",
            [|params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1)), KEEP, KEEP],
            false,
        ),
        (
            "long path",
            [KEEP, |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), KEEP],
            false,
        ),
        ("expired root", [EXPIRED, KEEP, KEEP], false),
        ("root is no CA", [NOT_CA, KEEP, KEEP], false),
        ("constrained root", [FOR_OTHER_HOSTS, KEEP, KEEP], false),
    ];
    for (name, [root, upper, leaf], is_accepted) in cases {
        let root = issue("root", None, &[CA, *root]);
        let upper = issue("upper", Some(&root), &[CA, *upper]);
        let lower = issue("lower", Some(&upper), &[CA]);
        for kind in [NOT_CA, CA] {
            let leaf = issue("leaf", Some(&lower), &[kind, *leaf]);
            for chain in [&[&leaf, &lower, &upper][..], &[&leaf, &root, &upper, &lower]] {
                let outcome = verify(chain, &[&root]);
                assert_eq!(outcome.is_ok(), *is_accepted, "{name}: {outcome:?}");
            }
        }
    }
}

#[test]
fn the_restrictions_of_a_trusted_ca_apply() {
    const UNKNOWN: Edit = |params| add_critical(params, &[1, 2, 3, 4], &[5, 0]);
    for (edit, is_accepted) in [(KEEP, true), (SERVER_ONLY, false), (UNKNOWN, false)] {
        let root = issue("root", None, &[CA, edit]);
        assert_eq!(verify(&[&issue("leaf", Some(&root), &[])], &[&root]).is_ok(), is_accepted);
    }
}

#[test]
fn a_required_policy_must_run_through_the_whole_path() {
    const ONE: Edit = |params| add_critical(params, &[2, 5, 29, 32], b"\x30\x06\x30\x04\x06\x02\x2a\x01");
    const TWO: Edit = |params| add_critical(params, &[2, 5, 29, 32], b"\x30\x06\x30\x04\x06\x02\x2a\x02");
    const ANY: Edit =
        |params| add_critical(params, &[2, 5, 29, 32], b"\x30\x08\x30\x06\x06\x04\x55\x1d\x20\x00");
    const REQUIRE: Edit = |params| add_critical(params, &[2, 5, 29, 36], b"\x30\x03\x80\x01\x01");
    const REQUIRE_LATER: Edit = |params| add_critical(params, &[2, 5, 29, 36], b"\x30\x03\x80\x01\x02");
    const INHIBIT_ANY: Edit = |params| add_critical(params, &[2, 5, 29, 54], &[2, 1, 0]);
    const MAP_ONE_TO_TWO: Edit =
        |params| add_critical(params, &[2, 5, 29, 33], b"\x30\x0a\x30\x08\x06\x02\x2a\x01\x06\x02\x2a\x02");
    let cases: &[(&[Edit], Edit, bool)] = &[
        (&[ONE, INHIBIT_ANY, MAP_ONE_TO_TWO], TWO, true),
        (&[ONE, REQUIRE_LATER], KEEP, true),
        (&[ONE, REQUIRE], ONE, true),
        (&[ANY, REQUIRE], TWO, true),
        (&[ONE, REQUIRE], ANY, true),
        (&[ONE, REQUIRE, MAP_ONE_TO_TWO], TWO, true),
        (&[ONE, REQUIRE], TWO, false),
        (&[ONE, REQUIRE], KEEP, false),
        (&[REQUIRE], ONE, false),
        (&[ANY, REQUIRE, INHIBIT_ANY], ANY, false),
        (&[ONE, REQUIRE, MAP_ONE_TO_TWO], ONE, false),
    ];
    let root = issue("root", None, &[CA]);
    for (case, (edits, leaf, is_accepted)) in cases.iter().enumerate() {
        let ca = issue("ca", Some(&root), &[edits, &[CA][..]].concat());
        let outcome = verify(&[&issue("leaf", Some(&ca), &[*leaf]), &ca], &[&root]);
        assert_eq!(outcome.is_ok(), *is_accepted, "case {case}: {outcome:?}");
        assert!(outcome.err().is_none_or(|error| error.contains("requires an explicit policy")));
    }
}

#[test]
fn the_search_tries_every_issuer_within_its_limit() {
    let (root, untrusted) = (issue("root", None, &[CA]), issue("untrusted", None, &[CA]));
    let ca = issue("ca", Some(&root), &[CA]);
    let leaf = issue("leaf", Some(&ca), &[]);
    let cross_sign = |issuer: &Issued, edit: Edit| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "ca");
        [CA, edit].iter().for_each(|edit| edit(&mut params));
        Issued::signed_by(params, KeyPair::from_pem(&ca.key().serialize_pem()).unwrap(), issuer).unwrap()
    };
    let (foreign, expired) = (cross_sign(&untrusted, KEEP), cross_sign(&root, EXPIRED));
    assert_eq!(verify(&[&leaf, &foreign, &untrusted, &expired, &ca], &[&root]), Ok(()));
    assert!(verify(&[&leaf, &foreign, &untrusted, &expired], &[&root]).unwrap_err().contains("expired"));
    // Each of these is an issuer of all the others.
    let cycle: Vec<_> = (0..12).map(|_| cross_sign(&ca, KEEP)).collect();
    let chain: Vec<_> = [&leaf].into_iter().chain(&cycle).collect();
    assert!(verify(&chain, &[&root]).unwrap_err().contains("too many possible issuers"));
}

#[tokio::test]
async fn a_reloaded_certificate_that_breaks_a_constraint_waits_until_the_ca_allows_it() {
    let fixture = Fixture::new();
    let sides = fixture.load();
    let constrained = issue("new", None, &[CA, FOR_OTHER_HOSTS]);
    write(&fixture.path("client-ca"), &[&fixture.ca, &constrained]);
    write(&fixture.path("server"), &[&issue("renewed", Some(&constrained), &[])]);
    assert_eq!(handshake(&sides).await, "client reached server");
    let errors = || sides.0.reload().into_iter().filter_map(|file| Some(file.error?.0)).collect::<String>();
    assert!(errors().contains("the name constraints of CN=new do not permit"), "{}", errors());

    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "new");
    CA(&mut params);
    let unconstrained =
        Issued::self_signed(params, KeyPair::from_pem(&constrained.key().serialize_pem()).unwrap());
    for file in ["client-ca", "server-ca"] {
        write(&fixture.path(file), &[&fixture.ca, unconstrained.as_ref().unwrap()]);
    }
    assert_eq!(errors(), "");
    assert_eq!(handshake(&sides).await, "client reached renewed");
}

#[tokio::test]
async fn p521_keys_work_with_both_versions() {
    for version in ["TLS1.2", "TLS1.3"] {
        let mut fixture = Fixture::new();
        fixture.server.protocols = Protocols::parse(version, version, &[]).unwrap();
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "p521");
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512).unwrap();
        let issued = Issued::signed_by(params, key, &fixture.ca).unwrap();
        ["client", "server"].iter().for_each(|file| write(&fixture.path(file), &[&issued]));
        fixture.expect("p521 reached p521").await;
    }
}

#[test]
fn an_http_client_gets_a_rejection_in_words() {
    let fixture = Fixture::new();
    let ca = issue("ca", None, &[CA, FOR_OTHER_HOSTS]);
    write(&fixture.path("server-ca"), &[&ca]);
    let (leaf, name) = (issue("leaf", Some(&ca), &[]), "localhost".try_into().unwrap());
    let trust = WebTrust::load(Some(fixture.path("server-ca"))).unwrap();
    let error =
        trust.verify_server_cert(leaf.der(), &[], &name, &[], UnixTime::now()).unwrap_err().to_string();
    assert!(error.contains("rejected: certificate CN=leaf has the DNS name \"localhost\""), "{error}");
}

#[tokio::test]
async fn a_self_signed_certificate_is_accepted_only_if_it_is_in_the_ca_file() {
    for kind in [NOT_CA, CA] {
        // It has the name of the trusted CA.
        let (fixture, own) = (Fixture::new(), issue("ca", None, &[kind]));
        write(&fixture.path("client"), &[&own, &fixture.ca]);
        fixture.expect("signed by unknown authority (CN=ca").await;
        write(&fixture.path("client-ca"), &[&own]);
        write(&fixture.path("server"), &[&own]);
        fixture.expect("not signed by a trusted CA").await;
        write(&fixture.path("server-ca"), &[&own]);
        fixture.expect("ca reached ca").await;
    }
}

#[tokio::test]
async fn a_ca_file_may_have_any_label_but_no_trust_settings() {
    let fixture = Fixture::new();
    for label in ["TRUSTED CERTIFICATE", "X509 CERTIFICATE"] {
        let other = issue("other", None, &[CA]).pem();
        fs::write(fixture.path("client-ca"), other + &fixture.ca.pem().replace("CERTIFICATE", label))
            .unwrap();
        fixture.expect("client reached server").await;
    }
    // OpenSSL appends the settings to the certificate. These reject it for clients.
    let with_settings =
        [fixture.ca.der(), &b"\x30\x0c\xa0\x0a\x06\x08\x2b\x06\x01\x05\x05\x07\x03\x02"[..]].concat();
    let body = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, with_settings);
    let bytes =
        format!("-----BEGIN TRUSTED CERTIFICATE-----\n{body}\n-----END TRUSTED CERTIFICATE-----\n").into();
    let error = trust::Roots::parse([&reload::Contents { path: "ca".into(), bytes }]).unwrap_err();
    assert!(error.0.contains("has trust settings"), "{error}");
}

#[tokio::test]
async fn openssl_v1_certificates_keys_and_crls_work_with_both_versions() {
    for version in ["TLS1.2", "TLS1.3"] {
        let mut fixture = Fixture::new();
        fixture.server.protocols = Protocols::parse(version, version, &[]).unwrap();
        fixture.client.identity = Some(combined(testdata("rsa.pem")));
        fixture.expect("unknown authority").await;
        fixture.server.ca = Some(testdata("ca.pem"));
        fixture.expect("rsa reached server").await;
        fixture.server.crl = Some(testdata("rsa-revoked.pem"));
        fixture.expect("certificate revoked").await;
        fixture.client.identity = Some(combined(testdata("ecdsa.pem")));
        fixture.expect("ecdsa reached server").await;
    }
}

#[tokio::test]
async fn a_certificate_without_its_key_is_rejected() {
    let fixture = Fixture::new();
    let (acceptor, _) = fixture.load();
    for version in rustls::ALL_VERSIONS {
        for (key, is_accepted) in [("client", true), ("server", false)] {
            let key = PrivateKeyDer::from_pem_file(fixture.path(key)).unwrap();
            let chain = vec![CertificateDer::from_pem_file(fixture.path("client")).unwrap()];
            let pair =
                CertifiedKey::new(chain, rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap());
            let config = rustls::ClientConfig::builder_with_provider(Protocols::default().provider())
                .with_protocol_versions(&[version])
                .unwrap()
                .dangerous()
                .with_custom_certificate_verifier(Arc::new(verifier::SkipVerification))
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
            let (near, far) = UnixStream::pair().unwrap();
            let client =
                tokio_rustls::TlsConnector::from(Arc::new(config)).connect("a".try_into().unwrap(), near);
            assert_eq!(tokio::join!(acceptor.accept(far.into(), &[]), client).0.is_ok(), is_accepted);
        }
    }
}

#[tokio::test]
async fn names_are_checked_in_both_directions() {
    let mut fixture = Fixture::new();
    let list = |name: &str| vec!["other".to_owned(), name.to_owned()];
    for (allowed, expected) in [
        (AllowedNames::CommonNames(list("localhost")), "client certificate authentication failed"),
        (AllowedNames::Hosts(list("client")), "client certificate authentication failed"),
        (AllowedNames::CommonNames(list("client")), "client reached server"),
        (AllowedNames::Hosts(list("localhost")), "client reached server"),
    ] {
        fixture.server.allowed = allowed;
        fixture.expect(expected).await;
    }
    fixture.client.identity = None;
    fixture.expect("didn't provide a certificate").await;
    fixture.client.server_name = Some("server".to_owned());
    fixture.expect("only valid for localhost").await;
    fixture.client.allowed = AllowedNames::CommonNames(list("client"));
    fixture.expect("the server's certificate has none of the allowed names").await;
}

#[test]
fn a_wildcard_matches_one_label() {
    let names = CertificateNames {
        common_name: "cn".to_owned(),
        dns_names: ["*.db.test", "10.0.0.2"].map(String::from).into(),
        ip_addresses: vec![[10, 0, 0, 1].into()],
    };
    for host in ["a.db.test", "A.DB.test.", "10.0.0.1", "[::ffff:10.0.0.1]"] {
        assert!(names.is_valid_for(host), "{host}");
    }
    for host in ["db.test", ".db.test", "a.b.db.test", "adb.test", "10.0.0.2", "cn"] {
        assert!(!names.is_valid_for(host), "{host}");
    }
}

#[tokio::test]
async fn versions_and_cipher_suites_are_enforced() {
    const AES: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    const CHACHA: &str = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305";
    let only = |max, suite: &str| Protocols::parse("", max, &[suite.to_owned()]).unwrap();
    let tls13 = Protocols::parse("TLS1.3", "", &[]).unwrap();
    let mut fixture = Fixture::new();
    for (server, client, expected) in [
        (only("", CHACHA), only("TLS1.2", CHACHA), "client reached server"),
        (only("", CHACHA), only("TLS1.2", AES), "NoCipherSuitesInCommon"),
        (only("", CHACHA), tls13.clone(), "client reached server"),
        (only("", "TLS_AES_128_GCM_SHA256"), only("TLS1.2", AES), "ProtocolVersion"),
        (only("TLS1.2", AES), tls13.clone(), "ProtocolVersion"),
        (tls13, only("TLS1.2", AES), "ProtocolVersion"),
    ] {
        (fixture.server.protocols, fixture.client.protocols) = (server, client);
        fixture.expect(expected).await;
    }
}

#[tokio::test]
async fn a_bad_file_is_reported_and_the_previous_one_stays_in_use() {
    let fixture = Fixture::new();
    let (sides, renewed) = (fixture.load(), issue("renewed", Some(&fixture.ca), &[]));
    let errors = || sides.0.reload().into_iter().filter_map(|file| Some(file.error?.0)).collect::<String>();
    let key =
        |label: &str| format!("{}-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n", renewed.pem());
    for (contents, expected) in [
        (String::new(), "is empty"),
        ("text".to_owned(), "contains no PEM certificate"),
        (renewed.pem()[..100].to_owned(), "truncated or malformed"),
        (renewed.pem(), "contains no PEM private key"),
        (key("ENCRYPTED PRIVATE KEY"), "an encrypted private key"),
        (key("PRIVATE KEY"), "malformed private key"),
        (renewed.pem() + &fixture.ca.key().serialize_pem(), "does not match the certificate"),
    ] {
        fs::write(fixture.path("server"), contents).unwrap();
        assert_eq!(handshake(&sides).await, "client reached server");
        assert!(errors().contains(expected), "{}", errors());
    }
    // One bad file does not hold back another.
    fs::remove_file(fixture.path("client-ca")).unwrap();
    write(&fixture.path("server"), &[&renewed]);
    assert_eq!(handshake(&sides).await, "client reached renewed");
    assert!(errors().contains("client-ca cannot be read"));
    write(&fixture.path("client-ca"), &[&fixture.ca]);
    assert_eq!(errors(), "");
}

/// Returns the text as Windows PowerShell saves it with `-Encoding utf8`.
fn as_marked_utf_8(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes()
}

/// Returns the text as Windows PowerShell saves it with `>`.
fn as_utf_16(text: &str) -> Vec<u8> {
    str::from_utf8(&as_marked_utf_8(text)).unwrap().encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[tokio::test]
async fn files_from_windows_work_alone_and_concatenated() {
    for save in [as_marked_utf_8, as_utf_16] {
        let mut fixture = Fixture::new();
        let saved = |path: PathBuf| save(&fs::read_to_string(path).unwrap());
        let intermediate = issue("intermediate", Some(&fixture.ca), &[CA]);
        let leaf = issue("windows", Some(&intermediate), &[]);
        let parts = [leaf.pem(), intermediate.pem(), leaf.key().serialize_pem()];
        fs::write(fixture.path("server"), parts.map(|part| save(&part)).concat()).unwrap();
        fs::write(fixture.path("server-ca"), save(&fixture.ca.pem())).unwrap();
        fs::write(fixture.path("client"), saved(testdata("rsa.pem"))).unwrap();
        fs::write(fixture.path("client-ca"), [save(&fixture.ca.pem()), saved(testdata("ca.pem"))].concat())
            .unwrap();
        fixture.expect("rsa reached windows").await;

        fs::write(fixture.path("crl"), saved(testdata("rsa-revoked.pem"))).unwrap();
        fixture.server.crl = Some(fixture.path("crl"));
        fixture.expect("certificate revoked").await;
    }
}

#[test]
fn no_ca_is_skipped_because_of_its_encoding() {
    let ca = issue("ca", None, &[CA]);
    let pem = ca.pem();
    let count = |parts: &[&[u8]]| {
        let file = reload::Contents { path: "ca".into(), bytes: parts.concat() };
        file.ca_certificates().map(|all| all.len()).map_err(|error| error.0)
    };
    let plain = pem.as_bytes();
    let utf_16 = as_utf_16(&pem);
    assert_eq!(count(&[plain, &as_marked_utf_8(&pem)]), Ok(2));
    assert_eq!(count(&[b"subject=M\xfcller\n", plain, b"\0"]), Ok(1));
    for parts in [[plain, &utf_16], [plain, &utf_16[2..]], [&utf_16, plain], [b"", &utf_16[2..]]] {
        assert!(count(&parts).unwrap_err().ends_with("save each of its parts as UTF-8"));
    }
    assert!(count(&[ca.der()]).unwrap_err().ends_with("convert it with `openssl x509 -inform DER`"));
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("  {line}\n")).collect()
}

#[test]
fn no_ca_is_skipped_because_of_how_its_file_was_joined() {
    let ca = issue("ca", None, &[CA]);
    let pem = ca.pem();
    let count = |parts: [&[u8]; 2]| {
        let file = reload::Contents { path: "ca".into(), bytes: parts.concat() };
        file.ca_certificates().map(|all| all.len()).map_err(|error| error.0)
    };
    for save in [|text: &str| text.as_bytes().to_vec(), as_marked_utf_8, as_utf_16] {
        assert_eq!(count([&save(pem.trim_end()), &save(&pem)]), Ok(2));
        assert_eq!(count([&save(&pem), &save(&indented(&pem))]), Ok(2));
    }
    let disabled: String = pem.lines().map(|line| format!("# {line}\n")).collect();
    assert_eq!(count([pem.as_bytes(), disabled.as_bytes()]), Ok(1));
    for parts in [[pem.as_bytes(), ca.der()], [ca.der(), pem.as_bytes()]] {
        assert!(count(parts).unwrap_err().starts_with("ca mixes PEM with DER"));
    }
    // The operator compares the text that it derives from a Secret with what it has stored.
    let ordinary = format!("Certificate:\r\n    Data:\r\n{pem}");
    assert_eq!(decode_pem(ordinary.as_bytes()), Ok(ordinary));
}

#[test]
fn no_revocation_list_is_skipped_because_of_how_its_file_was_joined() {
    let revoking = fs::read_to_string(testdata("rsa-revoked.pem")).unwrap();
    let revoking_der =
        rustls::pki_types::CertificateRevocationListDer::from_pem_slice(revoking.as_bytes()).unwrap();
    let certificate = CertificateDer::from_pem_slice(&fs::read(testdata("rsa.pem")).unwrap()).unwrap();
    let (_, certificate) = x509_parser::parse_x509_certificate(&certificate).unwrap();
    let empty = rcgen::CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2021, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: Vec::new(),
        key_identifier_method: rcgen::KeyIdMethod::Sha256,
    };
    let empty = empty.signed_by(&issue("other", None, &[CA])).unwrap();
    let empty_pem = empty.pem().unwrap();
    let is_revoked = |parts: [&[u8]; 2]| {
        let file = reload::Contents { path: "crl".into(), bytes: parts.concat() };
        trust::RevokedSerials::parse([&file])
            .map(|serials| serials.contains(&certificate))
            .map_err(|error| error.0)
    };
    assert_eq!(is_revoked([empty.der(), b"\n"]), Ok(false));
    assert_eq!(is_revoked([empty.der(), &revoking_der]), Ok(true));
    assert_eq!(is_revoked([empty_pem.trim_end().as_bytes(), revoking.as_bytes()]), Ok(true));
    assert_eq!(is_revoked([empty_pem.as_bytes(), indented(&revoking).as_bytes()]), Ok(true));
    assert!(is_revoked([empty_pem.as_bytes(), &revoking_der]).unwrap_err().contains("mixes PEM with DER"));
    assert!(is_revoked([empty.der(), revoking.as_bytes()]).unwrap_err().contains("mixes PEM with DER"));
    assert!(
        is_revoked([empty.der(), &revoking_der[..50]])
            .unwrap_err()
            .contains("not a certificate revocation list")
    );
}

#[test]
fn a_generated_certificate_is_private_and_is_kept_until_it_expires() {
    let directory = TempDir::new().unwrap();
    let generate = |years| {
        let files = ensure_self_signed(&directory.path().join("a/b"), vec!["::1".to_owned()], years).unwrap();
        assert_eq!(fs::metadata(files.key).unwrap().permissions().mode() & 0o777, 0o600);
        fs::read(files.certificate).unwrap()
    };
    let [expired, renewed, kept] = [0, u64::MAX, 1].map(generate);
    assert!(expired != renewed && renewed == kept);
}
