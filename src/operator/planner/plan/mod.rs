//! Chooses the next step: a pure function from the observed state to at most one [`Step`].
//!
//! [`plan`] runs the sub-planners in priority order, and the first plan wins. If a step is not safe yet, its
//! sub-planner returns a waiting plan, which blocks all later ones. Steps that change the membership or stop a
//! running member are checked by `safety`.
//!
//! The planner keeps no state between reconciles. For example, it finds a member that was added but never
//! started by its peer URL in the member list.

mod action;
mod adoption;
mod bootstrap;
mod drift;
mod halt;
mod health;
mod hibernate;
mod initial_members;
mod quarantine;
mod recover;
mod removal;
mod replace;
mod restart;
mod rollout;
mod roster;
mod safety;
mod scale;

pub(super) use bootstrap::founding;
pub use drift::surroundings;
pub(super) use health::unreachable_since;
pub(super) use quarantine::{Kept, kept};
#[doc(hidden)]
pub use recover::record_guard;
pub(super) use recover::{record, record_change, take_back};
pub(super) use roster::{Roster, Seat};

use self::action::{act, idle, wait};
use super::observed::Observed;
use super::reason::{Reason, WaitingOn};
use super::step::{Plan, Step};
use super::validate::Validated;
use kvorum_api::{OperationKind, RetentionPolicy};

/// The step to take now. `drifted` names what the platform found to differ from
/// [`surroundings`].
pub fn plan(validated: &Validated, observed: &Observed, drifted: &[String]) -> Plan {
    let first = deletion(validated, observed)
        .or_else(|| paused(validated))
        .or_else(|| bootstrap::plan(validated, observed, drifted))
        .or_else(|| bootstrap::discovery_over(observed))
        .or_else(|| drift::plan(validated, observed, drifted))
        .or_else(|| hibernate::plan(validated, observed))
        .or_else(|| halt::restart_too_old(validated, observed));
    if let Some(plan) = first {
        return plan;
    }
    let Some(roster) = Roster::of(observed) else {
        let plan = hibernate::woken(observed, recover::plan(validated, observed));
        return halt::explain(validated, observed, plan);
    };
    let plan = restart::processes(validated, &roster)
        .or_else(|| restart::quorum(&roster))
        .or_else(|| restart::leftovers(validated, &roster))
        .or_else(|| replace::plan(validated, &roster))
        .or_else(|| halt::check_versions(validated, &roster))
        .or_else(|| scale::plan(validated, &roster))
        .or_else(|| replace::later(validated, &roster))
        .or_else(|| rollout::plan(validated, &roster))
        .or_else(|| quarantine::plan(validated, &roster))
        .or_else(|| rollout::later(validated, &roster))
        .unwrap_or_else(|| restart::check_health(validated, &roster));
    halt::explain(validated, observed, plan)
}

fn deletion(validated: &Validated, observed: &Observed) -> Option<Plan> {
    if !observed.deleting {
        return None;
    }
    let policy = validated.retention.on_delete;
    let ours = |owner: &str| owner == observed.cluster.uid;
    let processes = &observed.processes;
    let running = processes.values().any(|process| !process.state.is_stopping());
    let disks = policy == RetentionPolicy::Delete
        && processes.is_empty()
        && observed
            .disks
            .values()
            .any(|disk| !disk.is_leaving() && disk.mark.as_ref().is_some_and(|mark| ours(&mark.owner)));
    if running || disks {
        return Some(act(Step::Dismantle { policy }, Reason::Deleting, OperationKind::Delete, None));
    }
    let stopping: Vec<_> = processes.keys().cloned().collect();
    let waiting_on = (!stopping.is_empty()).then_some(WaitingOn::Stopping { members: stopping });
    Some(wait(Reason::Deleting, waiting_on, Some(OperationKind::Delete), None))
}

fn paused(validated: &Validated) -> Option<Plan> {
    validated.paused.then(|| idle(Reason::Paused))
}

#[cfg(test)]
mod tests;
