//! Chooses the next step: a pure function from the observed state to at most one [`Step`].
//!
//! The rules are three ordered lists: [`Cluster::ALWAYS`], and then [`Cluster::WITHOUT_QUORUM`] or
//! [`Quorum::WITH_QUORUM`]. The first rule that returns a plan wins. If a step is due but not safe yet, its rule returns
//! a plan that waits, and so blocks all later rules. `CleanUp`, `Sync` and `Review` in [`Rule`] are the exceptions,
//! together with [`update::overtake`].
//!
//! For example, a member is replaced in three parts. `health` finds that it has failed, `membership` chooses the change
//! and its next step, and `safety` makes that step wait while it would put the quorum or the data at risk. A step that stops
//! a member states its [`Basis`](crate::step::Basis), and `stops` checks that after the rules.
//!
//! Each reconcile starts from what it observes, and remembers only [`Memory`](crate::observed::Memory) and the steps that
//! have just failed. The files in `tests/transcripts/` show the resulting steps for each kind of change and repair.

mod action;
mod adoption;
mod bootstrap;
mod claims;
mod copy;
mod data;
mod deletion;
mod discard;
mod drift;
mod dry_run;
mod ephemeral;
mod file_restore;
mod halt;
mod health;
mod hibernate;
mod in_place;
mod initial_members;
mod start_options;
mod lockout;
mod membership;
mod leader_zone;
mod retime;
mod quarantine;
mod recover;
mod restart;
mod rollout;
mod rules;
mod safety;
mod steady;
mod stops;
mod strays;
mod tls;
mod update;

pub(super) use bootstrap::bootstrap_status;
pub use drift::owned_resources;
pub use dry_run::{halt_on_rejection, start_to_check};
pub(super) use ephemeral::is_held;
pub(super) use health::unreachable_since;
pub use in_place::new_member_options;
pub(super) use in_place::unproven_settings;
pub(super) use leader_zone::{leader_move, leader_zone_problem};
pub(super) use membership::{is_move_stuck, misplaced_member};
pub(super) use quarantine::{Kept, kept};
pub use recover::record_guard;
pub(super) use recover::{compare_with_backups, detection_window_end};
pub(super) use recover::{record, record_change, withdraw_proof};

use self::action::{ask, idle};
use self::membership::{Change, Progress};
use self::restart::Restarts;
use self::rules::Rule::{self, CleanUp, Decide, Otherwise, Review, Sync};
use self::rules::{evaluate, has_failed};
use crate::effective::EffectiveSpec;
use crate::hold::Scope;
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::protection;
use crate::reason::Reason;
use crate::step::{Plan, Step};
use kvorum_api::OperationKind;

/// Returns the step to take now. `drifted` names the owned resources that differ from [`owned_resources`].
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
    let plan = evaluate(Cluster::ALWAYS, &Cluster { spec: effective, observed, drifted, failed }, failed);
    stops::check(observed, plan)
}

/// The input of the rules that need no member list.
struct Cluster<'a> {
    spec: &'a EffectiveSpec,
    observed: &'a Observed,
    drifted: &'a [String],
    failed: &'a [Step],
}

/// The input of the rules for a cluster that has a quorum.
struct Quorum<'a> {
    spec: &'a EffectiveSpec,
    membership: &'a Membership<'a>,
    /// The one change of members that is due or in progress.
    change: Option<&'a Change<'a, 'a>>,
    restarts: Restarts,
    failed: &'a [Step],
}

impl<'a> Cluster<'a> {
    const ALWAYS: &'a [Rule<Self>] = &[
        // The user has deleted the resource.
        Decide(|c| deletion::plan(c.spec, c.observed)),
        // Stop the members if they run without the TLS that their data requires.
        Decide(|c| tls::follow_data(c.observed)),
        // The user has dropped a protection that the members need from the spec, or paused the operator.
        Decide(|c| protection::hold(c.observed).filter(|hold| hold.scope == Scope::Cluster).map(ask)),
        Decide(|c| c.spec.paused.then(|| idle(Reason::Paused))),
        // Members must stop if they run on retired or copied volumes, or if a restore replaces their data.
        CleanUp(|c| strays::plan(c.observed)),
        Decide(|c| copy::stop_members(c.observed)),
        Decide(|c| in_place::plan(c.observed)),
        // Hold back a step that would harm a volume that Velero is filling, or that bad certificates have provoked.
        Review(|c, plan| file_restore::guard(c.observed, plan)),
        Review(|c, plan| tls::guard(c.spec, c.observed, plan)),
        // Create the cluster, and then stop its discovery service.
        Decide(Self::bootstrap),
        CleanUp(|c| bootstrap::stop_discovery(c.observed)),
        // Keep the Services, the disruption budget, the labels and the annotations current.
        Sync(|c| drift::plan(c.spec, c.observed, c.drifted)),
        // Stop all members if the user asks for that.
        Decide(|c| hibernate::plan(c.spec, c.observed)),
        // These two causes keep members from responding, and must not be taken for a loss of the quorum.
        Decide(|c| halt::restart_too_old(c.spec, c.observed)),
        Decide(|c| lockout::plan(c.spec, c.observed)),
        Otherwise(Self::plan_by_quorum),
    ];

    const WITHOUT_QUORUM: &'a [Rule<Self>] = &[
        // New timing may be what lets the members elect a leader.
        Decide(|c| retime::plan(c.spec, c.observed)),
        // These three change only how the status explains the outage, and what it advises.
        Review(|c, plan| recover::explain(c.spec, c.observed, plan)),
        Review(|c, plan| halt::explain(c.spec, c.observed, plan)),
        Review(|c, plan| hibernate::explain_waking(c.observed, plan)),
        // Restart the members. If a quorum can never return, rebuild the cluster from one volume.
        Otherwise(|c| recover::plan(c.spec, c.observed)),
    ];
}

impl<'a> Quorum<'a> {
    const WITH_QUORUM: &'a [Rule<Self>] = &[
        // Report an update that has halted. Retry a failed start only if there is no other work.
        Review(|c, plan| halt::explain(c.spec, c.membership.observed, plan)),
        Review(Self::retry_start_if_stuck),
        // Delete a new member's Pod if it is unneeded or in a voter's way. Then recreate the missing Pods.
        CleanUp(|c| membership::delete_reservation_pod(c.membership, c.change.and_then(Change::new_member))),
        Decide(|c| c.restarts.due.clone()),
        // One member has returned the list, but the others may show that the leader or the quorum has been lost since.
        Decide(|c| restart::wait_for_quorum(c.membership)),
        // Delete the Pod of a member that has left, and then retain or delete its volume.
        CleanUp(|c| membership::clean_up(c.spec, c.membership, c.change)),
        // A cluster that was rebuilt from a copied volume needs its own peer URL before another member joins.
        Decide(|c| copy::update_peer_url(c.spec, c.membership)),
        // Add, replace or remove one member, unless `spec.image` is incompatible with the other members.
        Decide(Self::halt_for_incompatible_image),
        Decide(Self::change_members),
        // Restart one member with new settings, or change its peer URL for TLS.
        Decide(|c| update::plan(c.spec, c.membership)),
        // Delete the volumes of replaced members whose quarantine has ended.
        Decide(|c| quarantine::plan(c.spec, c.membership)),
        // Report an outdated member that cannot restart, because its node is cordoned.
        Decide(|c| rollout::wait_for_cordoned_node(c.spec, c.membership)),
        // If the last rule finds nothing to report, move the leader to a preferred zone.
        Review(Self::move_leader_if_idle),
        // Report unhealthy members.
        Otherwise(|c| steady::check_health(c.spec, c.membership)),
    ];
}

impl Cluster<'_> {
    /// The volumes of an abandoned bootstrap attempt are deleted before the next attempt.
    fn bootstrap(&self) -> Option<Plan> {
        let plan = bootstrap::plan(self.spec, self.observed, self.drifted)?;
        if plan.operation == Some(OperationKind::Form)
            && let Some(cleanup) = claims::discard_abandoned(self.observed)
        {
            return Some(rules::clean_up_first(cleanup, self.failed, || plan));
        }
        Some(plan)
    }

    /// The cluster has a quorum if a member has returned a linearizable member list.
    fn plan_by_quorum(&self) -> Plan {
        let Self { spec, observed, failed, .. } = *self;
        let Some(membership) = &Membership::of(observed) else {
            return evaluate(Self::WITHOUT_QUORUM, self, failed);
        };
        let change = membership::choose(spec, membership);
        let change = change.as_ref();
        let restarts = restart::with_list(spec, membership, change);
        evaluate(Quorum::WITH_QUORUM, &Quorum { spec, membership, change, restarts, failed }, failed)
    }
}

impl Quorum<'_> {
    fn retry_start_if_stuck(&self, plan: Plan) -> Plan {
        match &self.restarts.retry {
            Some(retry) if plan.step == Step::Nothing || has_failed(&plan, self.failed) => retry.clone(),
            _ => plan,
        }
    }

    /// An image that cannot run with the other members halts every change except a removal that is due at once.
    fn halt_for_incompatible_image(&self) -> Option<Plan> {
        match self.change {
            Some(Change::RemoveAtOnce(_)) => None,
            _ => halt::check_versions(self.spec, self.membership),
        }
    }

    fn change_members(&self) -> Option<Plan> {
        Some(match membership::advance(self.spec, self.membership, self.change?) {
            Progress::Active(plan) => plan,
            Progress::Stalled(plan) => update::overtake(self.spec, self.membership, &plan).unwrap_or(plan),
        })
    }

    fn move_leader_if_idle(&self, plan: Plan) -> Plan {
        if plan.reason == Reason::AsSpecified {
            leader_zone::plan(self.membership).unwrap_or(plan)
        } else {
            plan
        }
    }
}

#[cfg(test)]
mod tests;
