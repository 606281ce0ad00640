//! Constructors for the four kinds of [`Plan`]: act now, wait, ask the user, or stay idle.

use std::time::Duration;

use kvorum_api::OperationKind;

use crate::hold::{Hold, Scope};
use crate::names::MemberName;
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};

/// Poll interval for progress that causes no watch event, such as a learner catching up.
const CHECK_WAITING_AFTER: Duration = Duration::from_millis(500);

/// The user may answer a hold by editing a schedule, which causes no reconcile of the cluster.
const CHECK_HELD_AFTER: Duration = Duration::from_secs(2);

/// Health check interval of an idle cluster.
const CHECK_STEADY_AFTER: Duration = Duration::from_secs(10);

/// Returns a plan that performs `step` now.
pub(super) fn act(step: Step, reason: Reason, operation: OperationKind, member: Option<&MemberName>) -> Plan {
    Plan {
        waiting_on: step.leads_to(),
        step,
        reason,
        operation: Some(operation),
        member: member.cloned(),
        check_again_after: Duration::ZERO,
    }
}

/// Returns a plan that waits, which blocks all work of lower priority.
pub(super) fn wait(
    reason: Reason,
    waiting_on: Option<WaitingOn>,
    operation: Option<OperationKind>,
    member: Option<&MemberName>,
) -> Plan {
    Plan {
        step: Step::Nothing,
        reason,
        waiting_on,
        operation,
        member: member.cloned(),
        check_again_after: CHECK_WAITING_AFTER,
    }
}

/// Returns a plan that waits for the user's answer.
pub(super) fn ask(hold: Hold) -> Plan {
    let waiting_on = Some(hold.advice.clone().into());
    let operation = match hold.scope {
        Scope::Bootstrap => Some(OperationKind::Form),
        Scope::Recovery => Some(OperationKind::Recover),
        Scope::Section | Scope::Volumes | Scope::Cluster => None,
    };
    Plan {
        check_again_after: CHECK_HELD_AFTER,
        ..wait(Reason::Held(Box::new(hold)), waiting_on, operation, None)
    }
}

/// Returns a plan with nothing to do.
pub(super) fn idle(reason: Reason) -> Plan {
    Plan {
        step: Step::Nothing,
        reason,
        waiting_on: None,
        operation: None,
        member: None,
        check_again_after: CHECK_STEADY_AFTER,
    }
}
