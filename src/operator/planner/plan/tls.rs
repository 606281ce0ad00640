//! Moves peer URLs between `http` and `https`, and holds back steps that are unsafe without valid certificates.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_api::{OperationKind, Protection};

use super::action::{act, wait};
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::with_scheme;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Member, Observed, ProtectionRecord, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, Step};
use crate::tls::{TlsMode, handshake_error, is_https, is_record_outdated};

/// Not every fix causes a watch event, for example installing cert-manager.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Corrects the PVCs of members that run without the TLS of their data, and then stops those members. They return with
/// TLS, if the spec has it. Otherwise the status asks for that section.
pub(super) fn follow_data(observed: &Observed) -> Option<Plan> {
    if observed.spec.paused || !is_record_outdated(observed) {
        return None;
    }
    let outdated = assess(observed).in_use().filter(|(_, annotations)| annotations.tls.is_off());
    // Members that restart while TLS is being turned off may show outdated peer URLs. That request stays valid.
    let requested = observed.memory().disabled_protections;
    let was_reverted = requested.iter().all(|disabled| disabled.name != Protection::Tls.name());
    let corrected = outdated.map(|(name, annotations)| {
        let protections = ProtectionRecord { was_reverted, ..annotations.protections.clone() };
        (name.clone(), VolumeAnnotations { tls: TlsMode::Strict, protections, ..annotations.clone() })
    });
    let volume_annotations: BTreeMap<_, _> = corrected.collect();
    let step = if volume_annotations.is_empty() {
        let is_open = |member: &Member| {
            !member.is_stopping() && member.pod.as_ref().is_some_and(|pod| pod.settings.tls().mode.is_off())
        };
        Step::Hibernate { members: observed.names_of(is_open), basis: Basis::WithoutTls }
    } else {
        Step::Annotate { volume_annotations }
    };
    Some(act(step, Reason::DataRequiresTls, OperationKind::Maintain, None))
}

/// Updates one peer URL once all members serve both schemes.
pub(super) fn update_peer_url(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    let is_permissive = |member: &ListedMember<'_>| {
        member.healthy() && member.pod.is_some_and(|pod| pod.settings.tls().mode == TlsMode::Permissive)
    };
    if effective.settings.tls().mode != TlsMode::Permissive || !membership.members.iter().all(is_permissive) {
        return None;
    }
    let enable = effective.spec.tls.is_some();
    // An unmanaged member has no certificate to dial with.
    if enable && !membership.unmanaged.is_empty() {
        return None;
    }
    let member = membership.members.iter().find(|member| is_https(member.listed) != enable)?;
    let peer_url = with_scheme(&membership.observed.addressing.peer_url(&member.name), enable);
    let step = Step::UpdatePeerUrl { member: member.name.clone(), id: member.listed.id, peer_url };
    Some(act(step, Reason::TlsChanged { enable }, OperationKind::Roll, Some(&member.name)))
}

/// Replaces `plan` with a wait if a certificate problem makes healthy members look failed.
pub(super) fn guard(effective: &EffectiveSpec, observed: &Observed, plan: Plan) -> Plan {
    if effective.settings.tls().mode.is_off() || effective.spec.hibernate {
        return plan;
    }
    let view = &observed.tls;
    let is_recovery = plan.operation == Some(OperationKind::Recover);
    // Such a wait would advise the user to declare members lost, although they may only fail the handshake.
    let suspects_members = matches!(plan.reason, Reason::QuorumLost { .. })
        && matches!(plan.waiting_on, Some(WaitingOn::ManualAction { .. }));
    let detail = match &plan.step {
        Step::Apply { .. } => None,
        // If only the client certificate has expired, members still serve and their Pods must be recreated.
        Step::Start(_) if view.is_deployed && !is_recovery => None,
        _ if view.is_unusable => view.fault.as_ref().map(|fault| fault.message.clone()),
        _ if is_recovery || suspects_members => observed.members.keys().find_map(|member| {
            Some(format!("the TLS handshake with {member} failed: {}", handshake_error(observed, member)?))
        }),
        _ => None,
    };
    let Some(detail) = detail else { return plan };
    let operation = plan.operation.filter(|kind| matches!(kind, OperationKind::Form | OperationKind::Wake));
    Plan { check_again_after: RETRY_AFTER, ..wait(Reason::Certificates { detail }, None, operation, None) }
}
