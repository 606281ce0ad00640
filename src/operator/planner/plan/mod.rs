//! Chooses the next step: a pure function from the observed state to at most one [`Step`].
//!
//! [`plan`] runs the sub-planners in priority order, and the first plan wins. If a step is not safe yet, its
//! sub-planner returns a waiting plan, which blocks all later ones. Steps that change the membership or stop a
//! running member are checked by `safety`.
//!
//! A start or a cleanup that has just failed yields to the steps behind it, so that it cannot block a repair.
//!
//! The planner keeps no state between reconciles. For example, it finds a member that was added but never
//! started by its peer URL in the member list.

mod action;
mod adoption;
mod bootstrap;
mod claims;
mod copy;
mod data;
mod drift;
mod dry_run;
mod file_restore;
mod halt;
mod health;
mod hibernate;
mod in_place;
mod initial_members;
mod start_options;
mod lockout;
mod membership;
mod omission;
mod leader_zone;
mod retime;
mod quarantine;
mod recover;
mod restart;
mod rollout;
mod safety;
mod steady;
mod tls;

pub(super) use bootstrap::founding;
pub use drift::owned_resources;
pub use dry_run::{halt_on_rejection, start_to_check};
pub(super) use health::unreachable_since;
pub use in_place::new_member_options;
pub(super) use in_place::unproven_settings;
pub(super) use leader_zone::{leader_move, leader_zone_problem};
pub(super) use membership::{is_move_stuck, misplaced_member};
pub(super) use quarantine::{Kept, kept};
pub(super) use recover::compare_with_backups;
pub use recover::record_guard;
pub(super) use recover::{record, record_change, take_back};

use self::action::{act, idle, wait};
use self::membership::{Change, Progress};
use self::restart::is_restart;
use super::observed::Observed;
use super::observed::membership::Membership;
use super::reason::{Reason, WaitingOn};
use super::step::{Plan, Step};
use super::validate::EffectiveSpec;
use kvorum_api::{OperationKind, RetentionPolicy};

/// The step to take now. `drifted` names what the platform found to differ from
/// [`owned_resources`].
pub fn plan(effective: &EffectiveSpec, observed: &Observed, drifted: &[String]) -> Plan {
    plan_after_failures(effective, observed, drifted, &[])
}

/// Like [`plan`], but puts other work before the steps that have recently `failed`.
pub fn plan_after_failures(
    effective: &EffectiveSpec,
    observed: &Observed,
    drifted: &[String],
    failed: &[Step],
) -> Plan {
    let first =
        deletion(effective, observed).or_else(|| omission::plan(observed)).or_else(|| paused(effective));
    if let Some(plan) = first.or_else(|| copy::stop_members(observed)).or_else(|| in_place::plan(observed)) {
        return plan;
    }
    file_restore::guard(
        observed,
        tls::guard(effective, observed, plan_cluster(effective, observed, drifted, failed)),
    )
}

fn plan_cluster(effective: &EffectiveSpec, observed: &Observed, drifted: &[String], failed: &[Step]) -> Plan {
    if let Some(plan) = bootstrap::plan(effective, observed, drifted) {
        let is_forming = plan.operation == Some(OperationKind::Form);
        let cleanup = claims::discard_abandoned(observed).filter(|_| is_forming);
        return clean_up_first(cleanup, failed, || plan);
    }
    clean_up_first(bootstrap::discovery_over(observed), failed, || {
        let members = || plan_members(effective, observed, failed);
        match drift::plan(effective, observed, drifted) {
            // Only restarts may overtake a sync. Other steps rely on the labels and annotations that it writes.
            Some(sync) if sync.is_sync() && has_failed(&sync, failed) => {
                Some(members()).filter(|plan| is_restart(plan) && !has_failed(plan, failed)).unwrap_or(sync)
            }
            sync => sync.unwrap_or_else(members),
        }
    })
}

fn plan_members(effective: &EffectiveSpec, observed: &Observed, failed: &[Step]) -> Plan {
    if let Some(plan) =
        hibernate::plan(effective, observed).or_else(|| halt::restart_too_old(effective, observed))
    {
        return plan;
    }
    if let Some(plan) = lockout::plan(effective, observed) {
        return plan;
    }
    let Some(membership) = Membership::of(observed) else {
        if let Some(plan) = retime::plan(effective, observed) {
            return plan;
        }
        let plan = hibernate::woken(observed, recover::plan(effective, observed));
        return recover::explain(effective, observed, halt::explain(effective, observed, plan));
    };
    let change = membership::choose(effective, &membership);
    let change = change.as_ref();
    let release = membership::release_pod(&membership, change.and_then(Change::new_member));
    let restarts = restart::pods(effective, &membership, change);
    let plan = clean_up_first(release, failed, || {
        restarts.due.or_else(|| restart::quorum(&membership)).unwrap_or_else(|| {
            let cleanup = membership::clean_up(effective, &membership, change);
            clean_up_first(cleanup, failed, || plan_changes(effective, &membership, change))
        })
    });
    let is_stuck = plan.step == Step::Nothing || has_failed(&plan, failed);
    halt::explain(effective, observed, restarts.retry.filter(|_| is_stuck).unwrap_or(plan))
}

fn plan_changes(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    change: Option<&Change<'_, '_>>,
) -> Plan {
    // An incompatible image halts every change of members except the removal of a failed one.
    let may_halt = !matches!(change, Some(Change::RemoveFailed(_)));
    copy::update_peer_url(effective, membership)
        .or_else(|| halt::check_versions(effective, membership).filter(|_| may_halt))
        .or_else(|| match membership::advance(effective, membership, change?) {
            Progress::Active(plan) => Some(plan),
            Progress::Stalled(plan) => overtake(effective, membership, &plan).or(Some(plan)),
        })
        .or_else(|| plan_update(effective, membership))
        .or_else(|| quarantine::plan(effective, membership))
        .or_else(|| rollout::later(effective, membership))
        .unwrap_or_else(|| {
            let health = steady::check_health(effective, membership);
            leader_zone::plan(membership).filter(|_| health.reason == Reason::AsSpecified).unwrap_or(health)
        })
}

fn plan_update(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    membership::wait_for_rate_limit(effective, membership)
        .or_else(|| rollout::plan(effective, membership))
        .or_else(|| tls::update_peer_url(effective, membership))
}

/// Returns the work that goes before a change of members that has `stalled` for lack of room.
fn overtake(effective: &EffectiveSpec, membership: &Membership<'_>, stalled: &Plan) -> Option<Plan> {
    let observed = membership.observed;
    // Only an update can free the ResourceQuota that the voters' Pods hold.
    let needs_quota = stalled
        .member
        .as_ref()
        .is_some_and(|new| observed.volume(new).is_some() && observed.lacks_quota(new));
    let may_restart = needs_quota || !safety::lacks_spare_voter(membership, effective.replicas);
    // A blocked update must not hold back the new member in turn.
    let is_advancing = |update: &Plan| {
        update.step != Step::Nothing
            || (observed.memory().is_rolling() && rollout::is_restart_in_progress(membership))
    };
    match plan_update(effective, membership).filter(|update| may_restart && is_advancing(update)) {
        Some(update) => membership::delete_waiting_pod(observed, OperationKind::Roll).or(Some(update)),
        None => quarantine::plan(effective, membership),
    }
}

/// Returns `cleanup`, unless it has just failed and there is other work.
fn clean_up_first(cleanup: Option<Plan>, failed: &[Step], other: impl FnOnce() -> Plan) -> Plan {
    match cleanup {
        Some(cleanup) if has_failed(&cleanup, failed) => {
            Some(other()).filter(|plan| plan.reason != Reason::AsSpecified).unwrap_or(cleanup)
        }
        cleanup => cleanup.unwrap_or_else(other),
    }
}

fn has_failed(plan: &Plan, failed: &[Step]) -> bool {
    failed.iter().any(|step| step.is_same_action(&plan.step))
}

fn deletion(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    if !observed.deleting {
        return None;
    }
    if observed.orphaning {
        return Some(wait(Reason::Deleting, None, Some(OperationKind::Delete), None));
    }
    let policy = effective.retention.on_delete;
    let ours = |owner: &str| owner == observed.cluster.uid;
    let running = observed.pods().any(|(_, pod)| !pod.state.is_stopping());
    let volumes = policy == RetentionPolicy::Delete
        && !observed.has_pods()
        && observed.volumes().any(|(_, volume)| {
            !volume.is_terminating()
                && volume.annotations.as_ref().is_some_and(|annotations| ours(&annotations.owner))
        });
    if running || volumes {
        return Some(act(Step::Dismantle { policy }, Reason::Deleting, OperationKind::Delete, None));
    }
    let stopping: Vec<_> = observed.names_of(|member| member.pod.is_some());
    let waiting_on = (!stopping.is_empty()).then_some(WaitingOn::Stopping { members: stopping });
    Some(wait(Reason::Deleting, waiting_on, Some(OperationKind::Delete), None))
}

fn paused(effective: &EffectiveSpec) -> Option<Plan> {
    effective.paused.then(|| idle(Reason::Paused))
}

#[cfg(test)]
mod tests;
