//! TLS, authentication and HTTP access flags.

use crate::{Flag, Kind, Releases};

const NO_SELF_CALLS: &str =
    "authenticate the JSON gateway to the client port; Kvorum's gateway runs in process";

pub(super) const SECURITY: &[Flag] = &[
    Flag::text("cert-file", "").help("Certificate for https and unixs client and metrics URLs."),
    Flag::text("key-file", "").help("Private key for --cert-file."),
    Flag::bool("client-cert-auth", "false")
        .help("Require client certificates, and use their common name as the user name."),
    Flag::text("client-cert-file", "")
        .accepted(NO_SELF_CALLS)
        .help("Certificate for the server's own calls to its client port."),
    Flag::text("client-key-file", "").accepted(NO_SELF_CALLS).help("Private key for --client-cert-file."),
    Flag::text("client-crl-file", "").help("Revocation list for client certificates, DER or PEM."),
    Flag::list("client-cert-allowed-hostname", "")
        .help("Accept only client certificates that are valid for one of these hosts."),
    Flag::text("trusted-ca-file", "").help("CAs of client certificates. If set, clients must present one."),
    Flag::bool("auto-tls", "false").help("Generate a self-signed certificate for the client port."),
    Flag::text("peer-cert-file", "").help("Certificate for https and unixs peer URLs."),
    Flag::text("peer-key-file", "").help("Private key for --peer-cert-file."),
    Flag::bool("peer-client-cert-auth", "false").help("Require peer certificates."),
    Flag::text("peer-client-cert-file", "")
        .help("Certificate for dialing peers. Defaults to --peer-cert-file."),
    Flag::text("peer-client-key-file", "").help("Private key for --peer-client-cert-file."),
    Flag::text("peer-trusted-ca-file", "").help("CAs of peer certificates. If set, peers must present one."),
    Flag::list("peer-cert-allowed-cn", "")
        .help("Accept only peer certificates with one of these common names."),
    Flag::list("peer-cert-allowed-hostname", "")
        .help("Accept only peer certificates that are valid for one of these hosts."),
    Flag::bool("peer-auto-tls", "false")
        .help("Generate a self-signed certificate for the peer port, and do not verify peers."),
    Flag::uint("self-signed-cert-validity", "1")
        .range("> 0")
        .help("Validity of self-signed certificates, in years."),
    Flag::text("peer-crl-file", "").help("Revocation list for peer certificates, DER or PEM."),
    Flag::bool("peer-skip-client-san-verification", "false")
        .releases(Releases::Since36)
        .help("Do not compare a peer's source address with the SANs of its certificate."),
    Flag::list("cipher-suites", "")
        .help("TLS 1.2 cipher suites. Those with CBC, RC4 or RSA key exchange are skipped."),
    Flag::text("tls-min-version", "TLS1.2").range("TLS1.2 or TLS1.3").help("Minimum TLS version."),
    Flag::text("tls-max-version", "").range("TLS1.2 or TLS1.3").help("Maximum TLS version."),
    Flag::new("cors", Kind::Origins, "").help(
        "Other origins whose web pages may use the JSON gateway, as SCHEME://HOST:PORT. * allows all, as etcd does by default.",
    ),
    Flag::list("host-whitelist", "*")
        .help("Allowed Host headers in HTTP requests without TLS; * or empty allows all."),
];

pub(super) const AUTH: &[Flag] = &[
    Flag::text("auth-token", "simple")
        .range("simple, or jwt,sign-method=ALG,priv-key=FILE,pub-key=FILE,ttl=DURATION")
        .help("Kind of authentication token and its options."),
    Flag::uint("bcrypt-cost", "10").range("4 to 31").help("bcrypt cost of password hashes."),
    Flag::uint("auth-token-ttl", "300").range("seconds").help("TTL of simple tokens, in seconds."),
];
