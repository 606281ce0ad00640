//! TLS as the planner sees it: the mode that members run in, and the state of the certificates.
//!
//! The reconciler issues and rotates certificates before it plans, and summarizes them in a [`TlsView`].

mod mode;

use std::collections::BTreeSet;

use kvorum_api::{CertificateStatus, ConditionReason};

pub(crate) use self::mode::{FEATURE_LEVEL, is_https, staged, with_scheme};
pub use self::mode::{TlsMode, TlsSettings, is_in_use};
use crate::names::MemberName;
use crate::observed::{Answer, Observed};

/// Returns the name of the Secret that applications mount.
pub fn client_secret_name(cluster: &str) -> String {
    format!("{cluster}-client-tls")
}

/// Returns the name of the Secret that members mount. It has `ROLE.crt`, `ROLE.key` and `ROLE-ca.crt` for the
/// roles `peer`, `server` and `client`.
pub fn member_secret_name(cluster: &str) -> String {
    format!("{cluster}-member-tls")
}

/// The state of a cluster's certificates.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsView {
    /// The valid certificates in the member Secret.
    pub certificates: Vec<CertificateStatus>,
    /// The most serious problem.
    pub fault: Option<TlsFault>,
    /// The member Secret is missing, or one of its certificates is invalid. `fault` gives the cause.
    pub is_unusable: bool,
    /// The member Secret is complete, so Pods can mount it.
    pub is_deployed: bool,
    /// Members that reported other certificates than those in the member Secret.
    pub outdated: BTreeSet<MemberName>,
    /// Members that did not respond because they rejected the operator's certificate, or it rejected theirs.
    pub handshake_failed: BTreeSet<MemberName>,
    /// What a CA rotation is waiting for.
    pub rotation: Option<String>,
}

/// A problem with a certificate. The message names the Secret and the fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFault {
    pub reason: ConditionReason,
    pub message: String,
}

/// Returns the error if the operator's handshake with `member` failed because of a certificate.
pub(crate) fn handshake_error<'o>(observed: &'o Observed, member: &MemberName) -> Option<&'o str> {
    let Answer::Silent { detail } = observed.answers.get(member)? else { return None };
    observed.tls.handshake_failed.contains(member).then_some(detail)
}

/// Returns whether certificates may be the reason that `member` is unreachable.
pub(crate) fn may_cause_outage(observed: &Observed, member: &MemberName) -> bool {
    let has_tls = || observed.processes.values().any(|process| process.settings.tls().mode != TlsMode::Off);
    (observed.tls.is_unusable && has_tls())
        || observed.tls.outdated.contains(member)
        || handshake_error(observed, member).is_some()
}
