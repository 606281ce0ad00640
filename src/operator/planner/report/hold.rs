//! How a [`Hold`] shows in the conditions.

use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{ConditionReason, ConditionType, Protection};

use super::outcome::Outcome;
use crate::assess::assess;
use crate::condition::Verdict;
use crate::hold::{Hold, Scope};
use crate::observed::Observed;

/// Returns the hold that the plan waits for, or else one that stops no plan.
pub(super) fn find(observed: &Observed, outcome: Outcome<'_>) -> Option<Hold> {
    outcome
        .plan()?
        .hold()
        .cloned()
        .or_else(|| crate::protection::hold(observed).filter(|hold| hold.scope == Scope::Section))
}

/// Names the hold as the cause of every condition that follows from it, such as members that were not started.
pub(super) fn adjust(
    observed: &Observed,
    hold: Option<&Hold>,
    kind: ConditionType,
    verdict: Verdict,
) -> Verdict {
    use ConditionReason as Reason;
    use ConditionType as Type;
    let Some(hold) = hold else { return verdict };
    let waits_for_auth = || {
        matches!(verdict.reason, Reason::AuthPending | Reason::TenantsPending)
            && assess(observed).omits(Protection::Auth)
    };
    let status = match (hold.scope, kind) {
        // Repairs go on, and their own conditions come first.
        (Scope::Section, Type::Degraded) if !verdict.is_true() => True,
        (Scope::Section, Type::Ready) if verdict.is_true() => False,
        (Scope::Section, _) if waits_for_auth() => False,
        (Scope::Section, _) => return verdict,
        (_, Type::Degraded) | (Scope::Recovery, Type::DataLost) => True,
        (_, Type::Ready) => False,
        (_, Type::MembershipDrift) if hold.reason == Reason::MembershipDrift => True,
        (_, Type::Available | Type::QuorumLost) if hold.reason == Reason::RestorePointDiffers => False,
        (Scope::Cluster, Type::Progressing) => False,
        (
            Scope::Cluster,
            Type::Available
            | Type::AuthReady
            | Type::TLSReady
            | Type::ConnectionSecretsReady
            | Type::TenantsReady,
        ) if !verdict.is_true() => False,
        // Volumes that were never adopted have lost no quorum. A cluster that has served must still raise the alert.
        (Scope::Cluster, Type::QuorumLost)
            if verdict.is_true() && observed.last_status.cluster_id.is_none() =>
        {
            Unknown
        }
        _ => return verdict,
    };
    hold.verdict(status)
}
