//! TLS as the planner sees it: the mode that members run in, and the state of the certificates.
//!
//! The reconciler issues and rotates certificates before it plans, and summarizes them in a [`TlsView`].

mod mode;

pub use self::mode::is_in_use;
pub(crate) use self::mode::{desired, is_https, is_record_outdated, staged};
use crate::names::MemberName;
pub use crate::names::member_secret_name;
pub use crate::observed::tls::{TlsFault, TlsView};
use crate::observed::{Observed, ProbeErrorKind};
pub use crate::settings::{TlsMode, TlsSettings};

/// Returns the name of the Secret that applications mount.
pub fn client_secret_name(cluster: &str) -> String {
    format!("{cluster}-client-tls")
}

/// Returns the name of the Secret whose client certificate has no common name.
pub fn gateway_secret_name(cluster: &str) -> String {
    format!("{cluster}-gateway-tls")
}

/// Returns the error if the operator's handshake with `member` failed because of a certificate.
pub(crate) fn handshake_error<'o>(observed: &'o Observed, member: &MemberName) -> Option<&'o str> {
    observed.member(member).status.failure(ProbeErrorKind::HandshakeFailed)
}

/// Returns whether certificates may be the reason that `member` is unreachable.
pub(crate) fn may_cause_outage(observed: &Observed, member: &MemberName) -> bool {
    let has_tls = || observed.pods().any(|(_, pod)| pod.settings.tls().mode != TlsMode::Off);
    (observed.tls.is_unusable && has_tls())
        || observed.tls.outdated.contains(member)
        || handshake_error(observed, member).is_some()
}
