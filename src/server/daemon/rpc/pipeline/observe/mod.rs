//! Who called, for which keys, and with which result. The slow-request log, the audit log, `top` and spans share this.
//!
//! The meter creates a [`Trace`] for each call, because it sees every call, its bytes and its end. The dispatcher
//! adds what only it knows: the decoded request (`describe`), the user and the response. The meter then passes the
//! trace to `activity`, `audit` and `spans`.
//!
//! Clients choose keys and names. A trace keeps a bounded copy of them, and [`printable`] escapes them for the logs.

mod activity;
mod audit;
mod describe;
mod heavy_hitters;
mod otlp;
mod spans;
mod trace;

use std::net::SocketAddr;
use std::sync::Arc;

use kvorum_tls::CertificateNames;

pub(in crate::rpc) use self::activity::Activity;
pub(crate) use self::audit::AuditLog;
pub(in crate::rpc) use self::describe::{Describe, Outcome};
pub(crate) use self::otlp::TracingOptions;
pub(crate) use self::spans::SAMPLING_RATE_MAX;
pub(in crate::rpc) use self::spans::{CallSpan, Tracer};
pub(in crate::rpc) use self::trace::Trace;
use crate::rpc::limits::shares::LastShare;
use crate::rpc::wire::refusals::Reconnect;

/// Keys and names are cut at this length.
const TEXT_BYTES_MAX: usize = 512;
/// Stands for the address of a client on a Unix socket or in this process.
const LOCAL: &str = "local";
/// The credential of a login.
const LOGIN: &str = "password";

/// What receives the traces of a member's calls.
#[derive(Clone)]
pub(in crate::rpc) struct Observers {
    pub(in crate::rpc) activity: Arc<Activity>,
    pub(in crate::rpc) audit: Option<AuditLog>,
    pub(in crate::rpc) tracer: Option<Tracer>,
}

/// A request extension that says where the request came from.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    address: Option<SocketAddr>,
    /// The printable name of the verified client certificate, whether or not it decides the permissions.
    certificate: Option<Arc<str>>,
    connection: Arc<ConnectionState>,
    is_gateway: bool,
}

/// What the calls of one connection share.
#[derive(Debug, Default)]
struct ConnectionState {
    last_share: LastShare,
    reconnect: Option<Reconnect>,
}

impl Origin {
    /// Returns the origin of a new connection.
    pub(crate) fn new(
        address: Option<SocketAddr>,
        certificate: Option<&CertificateNames>,
        reconnect: Reconnect,
    ) -> Origin {
        let certificate = certificate.map(|names| printable(certificate_name(names)).into());
        let connection =
            Arc::new(ConnectionState { last_share: LastShare::default(), reconnect: Some(reconnect) });
        Origin { address, certificate, connection, is_gateway: false }
    }

    pub(in crate::rpc) fn last_share(&self) -> &LastShare {
        &self.connection.last_share
    }

    pub(in crate::rpc) fn reconnect(&self) -> Option<&Reconnect> {
        self.connection.reconnect.as_ref()
    }

    pub(in crate::rpc) fn of(extensions: &http::Extensions) -> Origin {
        extensions.get().cloned().unwrap_or_default()
    }

    pub(in crate::rpc) fn has_certificate(&self) -> bool {
        self.certificate.is_some()
    }

    pub(in crate::rpc) fn through_gateway(self) -> Origin {
        Origin { is_gateway: true, ..self }
    }

    fn remote(&self) -> String {
        self.address.map_or_else(|| LOCAL.to_owned(), |address| address.to_string())
    }
}

/// Returns the common name, or else the first DNS name or IP address.
fn certificate_name(names: &CertificateNames) -> String {
    let common_name = Some(names.common_name.clone()).filter(|name| !name.is_empty());
    common_name
        .or_else(|| names.dns_names.first().cloned())
        .or_else(|| names.ip_addresses.first().map(ToString::to_string))
        .unwrap_or_default()
}

/// The caller as the logs name it.
#[derive(Clone, Debug)]
pub(in crate::rpc) struct Principal {
    /// Empty if the credential names no user.
    user: Box<[u8]>,
    /// The kind of credential, which tells a service from a user of the same name.
    credential: &'static str,
}

impl Principal {
    pub(in crate::rpc) fn new(user: &str, credential: &'static str) -> Principal {
        Principal { user: cut(user.as_bytes()).into(), credential }
    }

    /// Returns whether the user only claims the name, by logging in.
    fn is_login(&self) -> bool {
        self.credential == LOGIN
    }

    fn printable_user(&self) -> Option<String> {
        (!self.user.is_empty()).then(|| printable(&self.user))
    }
}

fn cut(text: &[u8]) -> &[u8] {
    &text[..text.len().min(TEXT_BYTES_MAX)]
}

/// Returns the start of a client's text in printable ASCII, with escapes such as `\n` and `\x1b`.
pub(in crate::rpc) fn printable(text: impl AsRef<[u8]>) -> String {
    cut(text.as_ref()).escape_ascii().to_string()
}
