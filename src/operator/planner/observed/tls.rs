//! The state of a cluster's certificates.

use std::collections::BTreeSet;

use kvorum_api::{CertificateStatus, ConditionReason};

use crate::condition::Cause;
use crate::names::MemberName;

/// The state of a cluster's certificates.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TlsView {
    /// The certificates in the member Secret that are valid, or were until they expired.
    pub certificates: Vec<CertificateStatus>,
    /// The most serious problem.
    pub fault: Option<TlsFault>,
    /// The member Secret is missing, or one of its certificates is invalid. `fault` gives the cause.
    pub is_unusable: bool,
    /// The member Secret is complete, so Pods can mount it.
    pub is_deployed: bool,
    /// Members that reported other certificates than those in the member Secret.
    pub outdated: BTreeSet<MemberName>,
    /// What a CA rotation is waiting for.
    pub rotation: Option<String>,
    /// The common name of the shared client certificate, if it is valid.
    pub client_common_name: Option<String>,
    /// Whether the Secret with the gateway certificate is kept current.
    pub has_gateway_secret: bool,
    /// Why the gateway certificate cannot be issued. It is not a fault, because few clusters use it.
    pub gateway_problem: Option<String>,
}

/// A problem with a certificate. The message names the Secret and the fix.
pub type TlsFault = Cause<ConditionReason>;
