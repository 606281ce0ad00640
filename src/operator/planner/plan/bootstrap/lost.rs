//! Handles the loss of a quorum of the initial members after their grants, before any has reported a cluster ID.

use kvorum_api::{ConditionReason, OperationKind};

use super::attempt::{Attempt, lost_after_grant};
use crate::advice::Advice;
use crate::assess::assess;
use crate::hold::{Hold, Scope};
use crate::names::MemberName;
use crate::observed::Observed;
use crate::plan::action::{ask, wait};
use crate::plan::{claims, recover, safety};
use crate::reason::{Reason, WaitingOn, join_names};
use crate::step::{Basis, Plan};

/// The members may have served clients, so even `AcceptLoss` cannot simply bootstrap again, unless they were a standby.
pub(super) fn plan(observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let lost = lost_after_grant(observed, &attempt.names);
    if lost.len() < safety::quorum(attempt.names.len()) {
        return None;
    }
    let mut detail = format!(
        "the volume of {} was lost after its bootstrap grant and may have contained data; refusing to bootstrap an \
         empty cluster",
        join_names(&lost)
    );
    if observed.accepts_loss() {
        match accept(observed, attempt, &lost) {
            Ok(plan) => return Some(plan),
            Err(cause) => detail = format!("{detail}, because {cause}"),
        }
    }
    let reason = ConditionReason::FoundingDiskLost;
    Some(ask(Hold { reason, detail, advice: Advice::RecreateCluster, scope: Scope::Bootstrap }))
}

fn accept(observed: &Observed, attempt: &Attempt, lost: &[MemberName]) -> Result<Plan, String> {
    let kind = OperationKind::Form;
    if assess(observed).origin().imports_data() {
        let discard = |name| claims::discard(observed, name, Basis::Requested, Reason::StandbyLost, kind);
        let next = attempt.names.iter().find_map(discard);
        return Ok(next.unwrap_or_else(|| wait(Reason::StandbyLost, None, Some(kind), None)));
    }
    let may_have_data = |name: &&MemberName| {
        !lost.contains(name)
            && observed.volume(name).is_some()
            && observed.member(name).uninitialized().is_none()
    };
    let members = Vec::from_iter(attempt.names.iter().filter(may_have_data).cloned());
    if !members.is_empty() {
        return Ok(wait(attempt.reason(), Some(WaitingOn::Starting { members }), Some(kind), None));
    }
    recover::without_survivor(observed, lost.iter().map(MemberName::to_string).collect(), attempt.names.len())
}
