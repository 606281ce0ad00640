//! Evaluates an ordered list of rules.

use super::action::idle;
use super::restart::is_restart;
use crate::reason::Reason;
use crate::step::{Plan, Step};

/// One entry of a list of rules, with the input `C`.
pub(super) enum Rule<C> {
    /// Wins if it returns a plan.
    Decide(fn(&C) -> Option<Plan>),
    /// Like `Decide`, but if its step has just failed, it yields to any later plan, unless the cluster is otherwise as
    /// specified. So it cannot block a repair.
    CleanUp(fn(&C) -> Option<Plan>),
    /// Like `Decide`, but if a sync of owned resources has just failed, it yields to the restart of a member. It yields
    /// to nothing else, because other steps rely on the labels and annotations that it writes.
    Sync(fn(&C) -> Option<Plan>),
    /// Gets the plan of the rules below it, and may replace that plan. So of two reviews, the upper one has the last
    /// word. It does not run if a rule above it wins.
    Review(fn(&C, Plan) -> Plan),
    /// Ends the list.
    Otherwise(fn(&C) -> Plan),
}

/// Returns the plan of the first rule that wins. `failed` has the steps that have just failed.
pub(super) fn evaluate<C>(rules: &[Rule<C>], input: &C, failed: &[Step]) -> Plan {
    let Some((rule, rest)) = rules.split_first() else { return idle(Reason::AsSpecified) };
    let later = || evaluate(rest, input, failed);
    match rule {
        Rule::Decide(decide) => decide(input).unwrap_or_else(later),
        Rule::CleanUp(decide) => match decide(input) {
            Some(cleanup) => clean_up_first(cleanup, failed, later),
            None => later(),
        },
        Rule::Sync(decide) => match decide(input) {
            Some(sync) if sync.is_sync() && has_failed(&sync, failed) => {
                let later = later();
                if is_restart(&later) && !has_failed(&later, failed) { later } else { sync }
            }
            sync => sync.unwrap_or_else(later),
        },
        Rule::Review(review) => review(input, later()),
        Rule::Otherwise(decide) => decide(input),
    }
}

/// Returns `cleanup`, unless it has just failed and there is other work.
pub(super) fn clean_up_first(cleanup: Plan, failed: &[Step], other: impl FnOnce() -> Plan) -> Plan {
    if !has_failed(&cleanup, failed) {
        return cleanup;
    }
    let other = other();
    if other.reason == Reason::AsSpecified { cleanup } else { other }
}

pub(super) fn has_failed(plan: &Plan, failed: &[Step]) -> bool {
    failed.iter().any(|step| step.is_same_action(&plan.step))
}
