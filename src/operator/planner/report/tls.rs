//! `status.endpoints`, `status.tls` and the TLSReady condition.

use kvorum_api::{ConditionReason, ConditionStatus, DefaultTls, MemberRole, MemberStatus, TlsStatus};

use crate::assess::assess;
use crate::condition::Verdict;
use crate::feature::{TLS_LEVEL, cluster_level};
use crate::names::{Addressing, CLIENT_PORT, MemberName, with_scheme};
use crate::observed::Observed;
use crate::tls::{TlsMode, client_secret_name, gateway_secret_name, handshake_error, is_in_use, staged};

/// Returns the client URLs. The scheme changes once every member serves the new one.
pub(super) fn endpoints(observed: &Observed, members: &[MemberStatus]) -> Vec<String> {
    let https = match assess(observed).protections() {
        protections if protections.default_tls == Some(DefaultTls::Peers) => false,
        protections if protections.has_tls() => modes(observed).all(|mode| !mode.is_off()),
        _ => modes(observed).any(|mode| mode == TlsMode::Strict),
    };
    let cluster = &observed.cluster.name;
    let urls = match &observed.addressing {
        Addressing::Service { namespace, .. } => {
            vec![format!("{cluster}-client.{namespace}.svc:{CLIENT_PORT}")]
        }
        loopback @ Addressing::Loopback { .. } => {
            let voters = members.iter().filter(|member| member.role == MemberRole::Voter);
            voters
                .filter_map(|member| Some(loopback.client_url(&MemberName::parse(cluster, &member.name)?)))
                .collect()
        }
    };
    urls.iter().map(|url| with_scheme(url, https)).collect()
}

/// Returns the modes of the existing Pods and of the next one.
fn modes(observed: &Observed) -> impl Iterator<Item = TlsMode> {
    observed.pods().map(|(_, pod)| pod.settings.tls().mode).chain([staged(observed).mode])
}

pub(super) fn status(observed: &Observed) -> Option<TlsStatus> {
    is_in_use(observed).then(|| TlsStatus {
        client_secret_name: Some(client_secret_name(&observed.cluster.name)),
        gateway_secret_name: observed
            .tls
            .has_gateway_secret
            .then(|| gateway_secret_name(&observed.cluster.name)),
        certificates: observed.tls.certificates.clone(),
    })
}

/// Returns `None` for a cluster without TLS.
pub(super) fn condition(observed: &Observed) -> Option<Verdict> {
    if !is_in_use(observed) {
        return None;
    }
    let fault = observed.tls.fault.clone().map(|fault| (fault.reason, fault.message));
    let problem = fault.or_else(|| failed_handshake(observed)).or_else(|| transition(observed));
    Some(match (problem, &observed.tls.rotation) {
        (Some((reason, message)), _) => Verdict::new(ConditionStatus::False, reason, message),
        (None, Some(progress)) => {
            Verdict::new(ConditionStatus::True, ConditionReason::RotatingCA, progress.clone())
        }
        (None, None) => {
            let message = match &observed.tls.gateway_problem {
                None => "all certificates are valid".to_owned(),
                Some(problem) => {
                    format!("all certificates are valid, except that for JSON gateway clients: {problem}")
                }
            };
            Verdict::new(ConditionStatus::True, ConditionReason::CertificatesValid, message)
        }
    })
}

/// Returns whether all members require TLS, and no change of that is in progress.
pub(super) fn is_enforced(observed: &Observed) -> bool {
    is_in_use(observed) && transition(observed).is_none()
}

/// Returns the Degraded condition if certificates block the operator.
pub(super) fn degraded(observed: &Observed) -> Option<Verdict> {
    let fault =
        observed.tls.fault.as_ref().filter(|fault| observed.tls.is_unusable && is_warning(fault.reason))?;
    Some(Verdict::new(ConditionStatus::True, fault.reason, fault.message.clone()))
}

/// Names the certificates in the Available condition if they may be why the cluster does not respond.
pub(super) fn explain_outage(observed: &Observed, available: Verdict) -> Verdict {
    let invalid = degraded(observed).map(|fault| (fault.reason, fault.message));
    let handshake = || failed_handshake(observed).map(|(_, message)| (available.reason, message));
    let Some((reason, cause)) = invalid.or_else(handshake) else { return available };
    match available.reason {
        ConditionReason::StaleView => Verdict::new(
            available.status,
            reason,
            format!("the operator cannot connect to any member: {cause}"),
        ),
        ConditionReason::QuorumLost => {
            Verdict { message: format!("{}: {cause}", available.message), ..available }
        }
        _ => available,
    }
}

pub(super) fn is_warning(reason: ConditionReason) -> bool {
    use ConditionReason::{CertificateExpired, CertificateExpiring, CertificateInvalid, CertificateMissing};
    matches!(reason, CertificateExpired | CertificateExpiring | CertificateInvalid | CertificateMissing)
}

fn failed_handshake(observed: &Observed) -> Option<(ConditionReason, String)> {
    let member = observed.members.keys().find(|name| handshake_error(observed, name).is_some())?;
    let message =
        format!("{member} has not loaded the current certificates; if this lasts, check its kubelet");
    Some((ConditionReason::CertificatePending, message))
}

fn transition(observed: &Observed) -> Option<(ConditionReason, String)> {
    if !assess(observed).protections().has_tls() {
        return Some((ConditionReason::DisablingTLS, "turning TLS off".to_owned()));
    }
    let wanted = staged(observed);
    let message = match wanted.mode {
        TlsMode::Strict if observed.pods().all(|(_, pod)| pod.settings.tls() == wanted) => {
            return None;
        }
        _ if modes(observed).all(|mode| mode == TlsMode::Strict) => {
            "restarting members with the new spec.tls"
        }
        TlsMode::Off if cluster_level(observed).is_some_and(|level| level < TLS_LEVEL) => {
            "spec.tls needs feature level 1; see the condition FeatureLevelReady"
        }
        TlsMode::Off => "waiting for a running cluster with quorum and no unmanaged members",
        TlsMode::Permissive => "step 1 of 2: enabling TLS alongside plaintext",
        TlsMode::Strict => "step 2 of 2: requiring TLS between members",
    };
    Some((ConditionReason::EnablingTLS, message.to_owned()))
}
