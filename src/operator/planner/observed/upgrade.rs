//! Takes over the status of an operator of 0.7, which has no `status.facts`. The first reconcile then records them.

use kvorum_api::{ConditionReason, ConditionType, Facts, KvorumClusterStatus, Phase};

use crate::condition::Conditions;

/// Returns the facts that the phase, the conditions and the pending changes of `status` show.
pub(super) fn facts_of(status: &KvorumClusterStatus) -> Facts {
    let conditions = Conditions(&status.conditions);
    let since = |kind| conditions.if_true(kind).map(|condition| condition.last_transition_time.clone());
    let has_reason = |reason| status.conditions.iter().any(|condition| condition.reason == reason);
    let blocked = |field: &str| {
        status.pending_changes.iter().find(|change| change.field == field && change.because.is_some())
    };
    Facts {
        serving: conditions.if_true(ConditionType::Available).is_some(),
        established_uid: None,
        idle_since: since(ConditionType::Ready),
        hibernated: status.phase == Some(Phase::Hibernated),
        update_halted: status.phase == Some(Phase::Halted),
        start_failing: has_reason(ConditionReason::MemberCannotStart),
        refused_since: None,
        data_disputed: has_reason(ConditionReason::NoMajority),
        tls_enforced: conditions.if_true(ConditionType::TLSReady).is_some(),
        tenants_managed: conditions.get(ConditionType::TenantsReady).is_some(),
        tenants_inherited: blocked("spec.tenants").is_some(),
        old_members: blocked("spec.image").map(|change| change.members.clone()).unwrap_or_default(),
    }
}
