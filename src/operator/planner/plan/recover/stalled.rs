//! Tells the user what to do if a wait during quorum loss does not end by itself.

use super::classify::{Members, Window, response_timeout};
use crate::advice::Advice;
use crate::effective::EffectiveSpec;
use crate::observed::Observed;
use crate::reason::{Reason, RecoveryStage, WaitingOn};
use crate::step::{Plan, Step};

/// Replaces an overdue wait for members with the manual action that ends it.
pub(crate) fn explain(effective: &EffectiveSpec, observed: &Observed, plan: Plan) -> Plan {
    let is_overdue = observed.now.duration_since(Window::of(observed).end) >= response_timeout(observed);
    if plan.step != Step::Nothing || !is_overdue {
        return plan;
    }
    let advice = match plan.reason {
        Reason::QuorumLost { .. } | Reason::Recover { stage: RecoveryStage::Holding, .. } => {
            for_members(effective, observed, &plan)
        }
        Reason::Recover { stage: RecoveryStage::Rebuilding { .. }, .. } => for_source(observed, &plan),
        _ => None,
    };
    Plan { waiting_on: advice.map(WaitingOn::from).or(plan.waiting_on), ..plan }
}

/// The plan may have waited long for its confirmation, so the source's new Pod gets its own time to respond.
fn for_source(observed: &Observed, plan: &Plan) -> Option<Advice> {
    if !matches!(plan.waiting_on, Some(WaitingOn::Starting { .. })) {
        return None;
    }
    let member = plan.member.as_ref()?;
    let created = observed.pod(member)?.created;
    let is_new = created.is_some_and(|time| observed.now.duration_since(time) < response_timeout(observed));
    let is_silent = observed.response(member).is_none();
    (is_silent && !is_new).then(|| Advice::ReachSource { member: member.clone() })
}

fn for_members(effective: &EffectiveSpec, observed: &Observed, plan: &Plan) -> Option<Advice> {
    let cause = match &plan.waiting_on {
        Some(WaitingOn::Pod { member, detail }) => format!(" ({member}: {detail})"),
        Some(WaitingOn::Starting { .. } | WaitingOn::Quorum) => String::new(),
        _ => return None,
    };
    let members = Members::of(effective, observed);
    Some(match members.unknown().is_empty() {
        true => Advice::RestoreElection { cause },
        false => members.ask_for_unknown(observed, cause),
    })
}
