//! Ensures that the old epoch has no quorum before the new one begins.

use kvorum_api::OperationKind;
use kvorum_core::recovery;

use super::classify::{Classified, Fate, Members};
use super::stage::{is_terminating, recovery_reason, wait_at, wait_for_saved_source};
use crate::advice::Advice;
use crate::names::MemberName;
use crate::observed::{MemberPod, Observed, Response};
use crate::plan::action::act;
use crate::plan::ephemeral;
use crate::plan::safety::quorum;
use crate::reason::RecoveryStage;
use crate::step::{Basis, Plan, Step};

/// Stops every old voter that can be stopped. If the rest are no quorum, it stops the source, which starts the
/// rebuild.
pub(super) fn fence(
    observed: &Observed,
    members: &Members<'_>,
    plan: recovery::Plan,
    automatic: bool,
) -> Plan {
    let source = MemberName::parse(&observed.cluster.name, &plan.source.name);
    let Some(source) = source else {
        let advice = Advice::ChooseManagedSource;
        return wait_at(members, RecoveryStage::Planned, advice.into(), Some(plan));
    };
    if is_terminating(observed, &source) {
        return wait_at(members, RecoveryStage::Planned, wait_for_saved_source(&source), Some(plan));
    }
    let unfenced: Vec<_> = members.voters().filter(|voter| may_vote(observed, voter)).collect();
    let mut steps = unfenced.iter().filter_map(|voter| {
        let name = voter.name.as_ref().filter(|name| !is_terminating(observed, name))?;
        let pod = observed.pod(name).filter(|pod| !pod.state.is_stopping())?;
        let step = match ephemeral::stop_loses_data(observed, name) {
            true if pod.is_inspect_only => None,
            true => ephemeral::restart(observed, name, true),
            false => Some(Step::Stop { member: name.clone(), basis: Basis::NoQuorum }),
        };
        Some((name, step?))
    });
    if let Some((name, step)) = steps.next() {
        let reason = recovery_reason(members, RecoveryStage::Fencing, Some(plan));
        return act(step, reason, OperationKind::Recover, Some(name));
    }
    if unfenced.len() >= quorum(members.voters().count()) {
        let names: Vec<_> = unfenced.iter().map(|voter| voter.display_name.clone()).collect();
        let pods = unfenced.iter().filter_map(|voter| observed.pod(voter.name.as_ref()?));
        let nodes = pods.filter(|pod| pod.state.is_stopping()).filter_map(|pod| pod.node.clone()).collect();
        let advice = Advice::FenceMembers { members: names, nodes };
        return wait_at(members, RecoveryStage::Fencing, advice.into(), Some(plan));
    }
    let reason = recovery_reason(members, RecoveryStage::Begun { automatic }, Some(plan));
    let stop = Step::Stop { member: source.clone(), basis: Basis::NoQuorum };
    act(
        ephemeral::restart(observed, &source, true).unwrap_or(stop),
        reason,
        OperationKind::Recover,
        Some(&source),
    )
}

/// Returns whether the member may vote in the old epoch, now or after a partition ends.
fn may_vote(observed: &Observed, voter: &Classified<'_>) -> bool {
    // Only the user can know that an unmanaged member is gone.
    let Some(name) = &voter.name else { return voter.fate != Fate::TreatedAsLost };
    if observed.member(name).is_ephemeral() && observed.pod(name).is_some() {
        return !ephemeral::is_held(observed, name);
    }
    // These members report that they do not vote.
    let does_not_vote = match observed.response(name) {
        Some(Response::Held { .. } | Response::Unusable { .. }) => true,
        Some(Response::Uninitialized(_)) => voter.fate == Fate::Lost,
        Some(Response::Running(_) | Response::TooOld { .. }) | None => false,
    };
    // A Pod on a lost node may still run until Kubernetes removes it. Without a Pod, only the operator could start
    // the member again.
    let may_run = |pod: &MemberPod| !pod.is_inspect_only && !pod.state.is_terminated();
    !does_not_vote && observed.pod(name).is_some_and(may_run)
}
