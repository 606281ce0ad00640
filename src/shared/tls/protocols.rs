//! TLS versions, cipher suites and application protocols.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{CipherSuite, SupportedProtocolVersion};

use crate::Error;

/// The suites that Go has and rustls lacks. They use CBC, RC4 or RSA key exchange.
const LEGACY_SUITES: &[&str] = &[
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// An application protocol, negotiated with ALPN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    Http2,
    Raft,
}

impl Protocol {
    /// Returns the IDs that a server accepts. A client offers the first.
    pub(crate) fn ids(self) -> &'static [&'static [u8]] {
        match self {
            Protocol::Http1 => &[b"http/1.1", b"http/1.0"],
            Protocol::Http2 => &[b"h2"],
            Protocol::Raft => &[b"kvorum-raft"],
        }
    }
}

/// The enabled TLS versions and cipher suites. The default enables all that rustls has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocols {
    pub(crate) versions: Vec<&'static SupportedProtocolVersion>,
    /// Empty enables all. As in Go, the TLS 1.3 suites cannot be disabled.
    suites: Vec<CipherSuite>,
    skipped_suites: Vec<String>,
}

impl Default for Protocols {
    fn default() -> Self {
        Protocols { versions: vec![&TLS13, &TLS12], suites: Vec::new(), skipped_suites: Vec::new() }
    }
}

impl Protocols {
    /// Parses the values of `--tls-min-version`, `--tls-max-version` and `--cipher-suites`, which may be empty.
    pub fn parse(min: &str, max: &str, suite_names: &[String]) -> Result<Protocols, Error> {
        let mut has_tls12 = parse_version(min)? != Some(&TLS13);
        let has_tls13 = parse_version(max)? != Some(&TLS12);
        if !has_tls12 && !has_tls13 {
            return Err(Error(format!("min version ({min}) is greater than max version ({max})")));
        }
        if !has_tls12 && !suite_names.is_empty() {
            return Err(Error("cipher suites cannot be configured when only TLS1.3 is enabled".to_owned()));
        }
        let (skipped_suites, names): (Vec<_>, Vec<_>) =
            suite_names.iter().cloned().partition(|name| LEGACY_SUITES.contains(&name.as_str()));
        let suites = names.iter().map(|name| parse_suite(name)).collect::<Result<Vec<_>, _>>()?;
        if !suite_names.is_empty() {
            has_tls12 = suites.iter().any(|suite| suite.tls13().is_none());
            if suites.is_empty() || !(has_tls12 || has_tls13) {
                return Err(Error(format!(
                    "--cipher-suites={} has no suite that Kvorum supports for the enabled TLS versions; add an \
                     ECDHE suite with GCM or CHACHA20, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                    suite_names.join(",")
                )));
            }
        }
        Ok(Protocols {
            versions: has_tls13.then_some(&TLS13).into_iter().chain(has_tls12.then_some(&TLS12)).collect(),
            suites: suites.iter().map(|suite| suite.suite()).collect(),
            skipped_suites,
        })
    }

    /// Returns the configured suites that etcd supports and rustls does not.
    pub fn skipped_suites(&self) -> &[String] {
        &self.skipped_suites
    }

    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
        if !self.suites.is_empty() {
            provider
                .cipher_suites
                .retain(|suite| suite.tls13().is_some() || self.suites.contains(&suite.suite()));
        }
        Arc::new(provider)
    }
}

fn parse_version(text: &str) -> Result<Option<&'static SupportedProtocolVersion>, Error> {
    match text {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(&TLS12)),
        "TLS1.3" => Ok(Some(&TLS13)),
        _ => Err(Error(format!("unexpected TLS version {text:?} (must be one of: TLS1.2, TLS1.3)"))),
    }
}

fn parse_suite(name: &str) -> Result<rustls::SupportedCipherSuite, Error> {
    // Older Go releases named these suites without the hash.
    let iana_name = if name.ends_with("WITH_CHACHA20_POLY1305") { &format!("{name}_SHA256") } else { name };
    let mut suites = aws_lc_rs::ALL_CIPHER_SUITES.iter().copied();
    suites
        .find(|suite| suite.suite().as_str().is_some_and(|own| own.replace("TLS13_", "TLS_") == iana_name))
        .ok_or_else(|| Error(format!("unexpected TLS cipher suite {name:?}")))
}
