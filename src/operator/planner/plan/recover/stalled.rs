//! Tells the user what to do if a wait during quorum loss does not end by itself.

use super::classify::{Members, Window, response_timeout};
use crate::advice::Advice;
use crate::observed::Observed;
use crate::reason::{Reason, RecoveryStage, WaitingOn};
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// Replaces an overdue wait for members with the manual action that ends it.
pub(crate) fn explain(validated: &Validated, observed: &Observed, plan: Plan) -> Plan {
    let waits_for_members = matches!(
        plan.reason,
        Reason::QuorumLost { .. } | Reason::Recover { stage: RecoveryStage::Holding, .. }
    );
    let is_overdue =
        observed.now.duration_since(Window::of(validated, observed).end) >= response_timeout(observed);
    if plan.step != Step::Nothing || !waits_for_members || !is_overdue {
        return plan;
    }
    let cause = match &plan.waiting_on {
        Some(WaitingOn::Process { member, detail }) => format!(" ({member}: {detail})"),
        Some(WaitingOn::Starting { .. } | WaitingOn::Quorum) => String::new(),
        _ => return plan,
    };
    let members = Members::of(validated, observed).unknown();
    let advice = match members.is_empty() {
        true => Advice::RestoreElection { cause },
        false => Advice::ReturnMembers { members, cause },
    };
    Plan { waiting_on: Some(advice.into()), ..plan }
}
