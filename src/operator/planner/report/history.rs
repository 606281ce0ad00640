//! `status.history`: the last operations and their durations. It changes only when an operation begins or ends, so a
//! steady cluster causes no writes. A sync of owned resources is not recorded, and a Pod that is recreated during
//! another operation counts as part of it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{OperationKind, OperationRecord};

use crate::condition::bounded;
use crate::observed::Observed;
use crate::reason::Reason;
use crate::step::{Plan, Step};

/// The schema's limit for `status.history`.
const HISTORY_MAX: usize = 10;

/// Returns the history after `plan`, with the newest operation first.
pub(super) fn history(observed: &Observed, plan: Option<&Plan>) -> Vec<OperationRecord> {
    let mut all = observed.last_status.history.clone();
    let Some(plan) = plan else { return all };
    let open = all.first_mut().filter(|record| record.ended.is_none());
    let begins = plan.operation.filter(|kind| is_recorded(*kind));
    match (open, begins) {
        (Some(open), Some(kind)) if continues(open.kind, kind) => return all,
        // A wait or a step without an operation belongs to the open one.
        (Some(_), None) if !is_finished(plan) => return all,
        (Some(open), _) => {
            open.seconds = Some(observed.now.duration_since(open.began.0).as_secs().max(0));
            open.ended = Some(Time(observed.now));
        }
        (None, _) => {}
    }
    if let Some(kind) = begins {
        let record = OperationRecord {
            kind,
            member: plan.member.as_ref().map(ToString::to_string),
            reason: bounded(plan.reason.to_string()),
            began: Time(observed.now),
            ended: None,
            seconds: None,
        };
        all.insert(0, record);
        all.truncate(HISTORY_MAX);
    }
    all
}

fn is_recorded(kind: OperationKind) -> bool {
    kind != OperationKind::Maintain
}

/// Any operation may have to recreate a Pod, which is what `Restore` means.
fn continues(open: OperationKind, next: OperationKind) -> bool {
    open == next || next == OperationKind::Restore
}

/// Returns whether there is nothing to do or to wait for. A pause does not end an operation.
fn is_finished(plan: &Plan) -> bool {
    let idle = plan.step == Step::Nothing && plan.waiting_on.is_none() && plan.operation.is_none();
    idle && plan.reason != Reason::Paused
}
