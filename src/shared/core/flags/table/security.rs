//! TLS, auth and whom to let in.

use super::TLS_LATER;
use crate::flags::{Flag, Kind, Releases};

pub(super) const SECURITY: &[Flag] = &[
    Flag::text("cert-file", "").refused(TLS_LATER).help("Server certificate of the client port."),
    Flag::text("key-file", "").refused(TLS_LATER).help("Private key file of the corresponding certificate."),
    Flag::bool("client-cert-auth", "false").refused(TLS_LATER).help("Require client certificates."),
    Flag::text("client-cert-file", "")
        .refused(TLS_LATER)
        .help("Certificate for the server's own calls to its client port."),
    Flag::text("client-key-file", "")
        .refused(TLS_LATER)
        .help("Private key file of the corresponding certificate."),
    Flag::text("client-crl-file", "").refused(TLS_LATER).help("Revocation list for client certificates."),
    Flag::list("client-cert-allowed-hostname", "")
        .refused(TLS_LATER)
        .help("Allowed host names in client certificates."),
    Flag::text("trusted-ca-file", "").refused(TLS_LATER).help("CA of client certificates."),
    Flag::bool("auto-tls", "false")
        .refused(TLS_LATER)
        .help("Generate a self-signed certificate for the client port."),
    Flag::text("peer-cert-file", "").refused(TLS_LATER).help("Certificate of the peer port."),
    Flag::text("peer-key-file", "")
        .refused(TLS_LATER)
        .help("Private key file of the corresponding certificate."),
    Flag::bool("peer-client-cert-auth", "false").refused(TLS_LATER).help("Require peer certificates."),
    Flag::text("peer-client-cert-file", "").refused(TLS_LATER).help("Certificate for calls to peers."),
    Flag::text("peer-client-key-file", "")
        .refused(TLS_LATER)
        .help("Private key file of the corresponding certificate."),
    Flag::text("peer-trusted-ca-file", "").refused(TLS_LATER).help("CA of peer certificates."),
    Flag::list("peer-cert-allowed-cn", "")
        .refused(TLS_LATER)
        .help("Allowed common names in peer certificates."),
    Flag::list("peer-cert-allowed-hostname", "")
        .refused(TLS_LATER)
        .help("Allowed host names in peer certificates."),
    Flag::bool("peer-auto-tls", "false")
        .refused(TLS_LATER)
        .help("Generate a self-signed certificate for the peer port."),
    Flag::uint("self-signed-cert-validity", "1")
        .accepted("set the validity of self-signed certificates; Kvorum generates none yet")
        .help("Validity of self-signed certificates, in years."),
    Flag::text("peer-crl-file", "").refused(TLS_LATER).help("Revocation list for peer certificates."),
    Flag::bool("peer-skip-client-san-verification", "false")
        .releases(Releases::Since36)
        .refused(TLS_LATER)
        .help("Skip SAN verification of peer client certificates."),
    Flag::list("cipher-suites", "").refused(TLS_LATER).help("Cipher suites of both ports."),
    Flag::text("tls-min-version", "TLS1.2")
        .range("TLS1.2 or TLS1.3")
        .refused(TLS_LATER)
        .help("Minimum TLS version."),
    Flag::text("tls-max-version", "")
        .range("TLS1.2 or TLS1.3")
        .refused(TLS_LATER)
        .help("Maximum TLS version."),
    Flag::new("cors", Kind::Origins, "*").help("Allowed CORS origins; * allows all."),
    Flag::list("host-whitelist", "*").help("Allowed Host headers in HTTP requests; * or empty allows all."),
];

pub(super) const AUTH: &[Flag] = &[
    Flag::text("auth-token", "simple")
        .range("simple")
        .refused("authentication is not supported yet; use the default, simple")
        .help("Kind of authentication token and its options."),
    Flag::uint("bcrypt-cost", "10")
        .range("4 to 31")
        .accepted("set the bcrypt cost; Kvorum does not support authentication yet")
        .help("bcrypt cost of password hashes."),
    Flag::uint("auth-token-ttl", "300")
        .range("seconds")
        .accepted("set the token TTL; Kvorum does not support authentication yet")
        .help("TTL of simple tokens, in seconds."),
];
