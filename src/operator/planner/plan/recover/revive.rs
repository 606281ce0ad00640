//! Restarts the members while a quorum may still return.

use kvorum_api::OperationKind;

use super::classify::{Fate, Members};
use super::stage::{is_terminating, wait_at, wait_for_saved_source};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Observed, Response};
use crate::plan::action::{act, wait};
use crate::plan::{ephemeral, restart};
use crate::reason::{Reason, RecoveryStage};
use crate::step::{Basis, Plan, Step};

/// Restarts all members, and releases those in inspect-only mode once they could form a quorum.
pub(super) fn revive(effective: &EffectiveSpec, observed: &Observed, members: &Members<'_>) -> Plan {
    if members.quorum_is_present() {
        let inspected = members.all.iter().filter(|member| matches!(member.fate, Fate::Held(_)));
        let inspected = inspected
            .filter_map(|member| Some((member.name.clone()?, release(observed, member.name.as_ref()?)?)));
        if let Some((name, step)) = inspected.min_by_key(|(name, _)| is_terminating(observed, name)) {
            let reason = Reason::EndInspection { member: name.clone() };
            if is_terminating(observed, &name) {
                return wait(
                    reason,
                    Some(wait_for_saved_source(&name)),
                    Some(OperationKind::Restore),
                    Some(&name),
                );
            }
            return act(step, reason, OperationKind::Restore, Some(&name));
        }
    }
    let plan = restart::without_list(effective, observed);
    let lost = members.lost();
    let unknown = members.unknown();
    let has_stopped_node = observed.volumes().any(|(name, volume)| {
        observed.stopped_node_of(volume).is_some() && unknown.contains(&name.to_string())
    });
    let has_evidence = !lost.is_empty() || has_stopped_node;
    if plan.step != Step::Nothing || !has_evidence || unknown.is_empty() || members.quorum_is_present() {
        return plan;
    }
    let advice = members.ask_for_unknown(observed, String::new());
    wait_at(members, RecoveryStage::Unknown { members: unknown }, advice.into(), None)
}

/// Returns the step that ends the inspection, or `None` while the member has yet to restart in its Pod. A member that
/// has refused a token restarts only for another mode, so it is held first.
fn release(observed: &Observed, name: &MemberName) -> Option<Step> {
    if !observed.member(name).is_ephemeral() {
        return Some(Step::Stop { member: name.clone(), basis: Basis::NoQuorum });
    }
    let hold = matches!(observed.response(name), Some(Response::Held { refused: Some(_), .. }));
    ephemeral::restart(observed, name, hold)
        .filter(|_| observed.pod(name).is_some_and(|pod| pod.is_inspect_only != hold))
}
