//! The TLS settings that a member starts with, and their flags.

use kvorum_api::TlsSpec;
use serde::{Deserialize, Serialize};

use crate::names::{MemberName, member_secret_name, with_scheme};

/// The schemes that a member serves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TlsMode {
    #[default]
    Off,
    /// Both `http` and `https`.
    Permissive,
    Strict,
}

impl TlsMode {
    pub fn is_off(&self) -> bool {
        *self == TlsMode::Off
    }

    /// Returns `url` with a scheme that every member can use while the cluster is in this mode.
    pub(crate) fn url(self, url: &str) -> String {
        with_scheme(url, self == TlsMode::Strict)
    }
}

/// The TLS settings that only a restart can change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TlsSettings {
    pub mode: TlsMode,
    pub require_client_certificate: bool,
    pub allow_plaintext_clients: bool,
    /// Members advertise `http` to clients, because only their peers are expected to use TLS.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub advertise_plaintext: bool,
}

impl TlsSettings {
    /// Returns the settings that members have once `spec` is fully applied.
    pub(crate) fn of(spec: Option<&TlsSpec>) -> Self {
        spec.map_or_else(Self::default, |spec| Self {
            mode: TlsMode::Strict,
            require_client_certificate: spec.require_client_certificate,
            allow_plaintext_clients: spec.allow_plaintext_clients,
            advertise_plaintext: false,
        })
    }

    /// Returns whether members advertise `https` to clients.
    pub fn advertises_https(&self) -> bool {
        self.mode == TlsMode::Strict && !self.advertise_plaintext
    }

    pub(crate) fn listen_peer_urls(&self, url: &str) -> String {
        match self.mode {
            TlsMode::Permissive => both_schemes(url),
            mode => mode.url(url),
        }
    }

    pub(crate) fn listen_client_urls(&self, url: &str) -> String {
        if self.allow_plaintext_clients { both_schemes(url) } else { self.listen_peer_urls(url) }
    }

    /// Returns the certificate flags of `member`, which is reachable at `host` and finds Secrets in `secrets`.
    pub(crate) fn flags(
        &self,
        member: &MemberName,
        host: &str,
        secrets: &str,
    ) -> Vec<(&'static str, Option<String>)> {
        if self.mode.is_off() {
            return Vec::new();
        }
        let file = |key: &str| Some(format!("{secrets}/{}/{key}", member_secret_name(member.cluster())));
        let enabled = || Some("true".to_owned());
        vec![
            ("cert-file", file("server.crt")),
            ("key-file", file("server.key")),
            ("trusted-ca-file", if self.require_client_certificate { file("client-ca.crt") } else { None }),
            ("client-cert-auth", if self.require_client_certificate { enabled() } else { None }),
            ("peer-cert-file", file("peer.crt")),
            ("peer-key-file", file("peer.key")),
            ("peer-trusted-ca-file", file("peer-ca.crt")),
            ("peer-client-cert-auth", enabled()),
            // Keeps out clients and other clusters even if they share the CA. All members have the same
            // wildcard certificate, so it is valid for this member's own name.
            ("peer-cert-allowed-hostname", Some(host.to_owned())),
            // Matching a wildcard to a source address needs PTR records, which lag behind new Pods.
            ("peer-skip-client-san-verification", enabled()),
        ]
    }
}

fn both_schemes(url: &str) -> String {
    format!("{},{}", with_scheme(url, true), with_scheme(url, false))
}
