//! Guards a rolling update with a dry run, so that no member is stopped for a Pod that cannot be created.

use std::time::Duration;

use kvorum_api::OperationKind;

use super::action::wait;
use super::start_options;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::reason::{Halt, Reason};
use crate::step::{Plan, StartOptions, Step};

/// A change to a quota or an admission policy causes no watch event, so the dry run is repeated.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Returns the start options that must pass a dry run before `plan` is performed, if any.
pub fn start_to_check(effective: &EffectiveSpec, observed: &Observed, plan: &Plan) -> Option<StartOptions> {
    let member = match (&plan.step, &plan.reason) {
        (Step::Stop { member, .. }, Reason::SettingsDiffer { .. }) => member,
        (Step::MoveLeader { from, .. }, _) if plan.operation == Some(OperationKind::Roll) => from,
        _ => return None,
    };
    let membership = Membership::of(observed)?;
    Some(start_options::join(effective, &membership, membership.member(member)?))
}

/// Returns the plan that replaces a step whose dry run failed.
pub fn halt_on_rejection(member: &MemberName, detail: String) -> Plan {
    let why = Halt::Rejected { detail };
    let waiting_on = why.manual_action();
    let reason = Reason::Halted { member: member.clone(), why };
    Plan {
        check_again_after: RETRY_AFTER,
        ..wait(reason, waiting_on, Some(OperationKind::Roll), Some(member))
    }
}
