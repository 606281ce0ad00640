//! The last operations, with how long they took. Written when one begins and when it ends, so that a
//! steady cluster writes nothing. Upkeep of the objects around the members is no operation of its own,
//! and a member that is started again in the middle of one is a part of it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{OperationKind, OperationRecord};

use crate::condition::bounded;
use crate::observed::Observed;
use crate::reason::Reason;
use crate::step::{Plan, Step};

/// As the schema bounds `status.history`.
const HISTORY_MAX: usize = 10;

/// The history with what this plan begins and ends, the newest first.
pub(super) fn history(observed: &Observed, plan: Option<&Plan>) -> Vec<OperationRecord> {
    let mut all = observed.last_status.history.clone();
    let Some(plan) = plan else { return all };
    let open = all.first_mut().filter(|record| record.ended.is_none());
    let begins = plan.operation.filter(|kind| is_recorded(*kind));
    match (open, begins) {
        (Some(open), Some(kind)) if goes_on(open.kind, kind) => return all,
        // What is waited for without a name belongs to what is under way.
        (Some(_), None) if !rests(plan) => return all,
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

/// Members are started again in the course of everything else.
fn goes_on(open: OperationKind, now: OperationKind) -> bool {
    open == now || now == OperationKind::Restore
}

/// Nothing is to be done, and nothing is waited for. What is paused in the middle is not over.
fn rests(plan: &Plan) -> bool {
    let idle = plan.step == Step::Nothing && plan.waiting_on.is_none() && plan.operation.is_none();
    idle && plan.reason != Reason::Paused
}
