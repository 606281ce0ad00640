//! The reasons and waits that the stages of a recovery share.

use kvorum_api::OperationKind;
use kvorum_core::recovery;

use super::classify::Members;
use crate::advice::Advice;
use crate::names::MemberName;
use crate::observed::{Observed, Volume};
use crate::plan::action::wait;
use crate::reason::{Reason, RecoveryStage, WaitingOn};
use crate::step::Plan;

/// Returns whether only its Pod keeps the PVC from being deleted.
pub(super) fn is_terminating(observed: &Observed, member: &MemberName) -> bool {
    observed.volume(member).is_some_and(Volume::is_terminating)
}

pub(super) fn wait_for_saved_source(member: &MemberName) -> WaitingOn {
    let advice = Advice::SaveSource { member: member.clone() };
    advice.into()
}

pub(super) fn recovery_reason(
    members: &Members<'_>,
    stage: RecoveryStage,
    plan: Option<recovery::Plan>,
) -> Reason {
    let voters = members.voters().count();
    Reason::Recover { lost: members.lost(), voters, stage, plan: plan.map(Box::new) }
}

pub(super) fn wait_at(
    members: &Members<'_>,
    stage: RecoveryStage,
    waiting_on: WaitingOn,
    plan: Option<recovery::Plan>,
) -> Plan {
    let reason = recovery_reason(members, stage, plan);
    wait(reason, Some(waiting_on), Some(OperationKind::Recover), None)
}
