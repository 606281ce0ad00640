//! Tells the user what to do if a wait during quorum loss does not end by itself.

use super::judge::{Members, Window, response_timeout};
use crate::observed::Observed;
use crate::reason::{Reason, RecoveryStage, WaitingOn};
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// Replaces an overdue wait for members with the manual action that ends it.
pub(in crate::plan) fn explain(validated: &Validated, observed: &Observed, plan: Plan) -> Plan {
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
    let unknown = Members::of(validated, observed).unknown().join(", ");
    let what = match unknown.is_empty() {
        true => format!("check the members' logs and the network between their peer ports{cause}"),
        false => format!(
            "bring {unknown} back{cause}, or list permanently lost members in spec.recovery.treatAsLost"
        ),
    };
    Plan { waiting_on: Some(WaitingOn::Person { what }), ..plan }
}
