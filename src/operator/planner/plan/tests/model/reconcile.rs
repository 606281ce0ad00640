//! One reconcile: the operator observes, decides, and then acts, even if the world has changed in between.

use jiff::SignedDuration;
use kvorum_api::KvorumClusterStatus;

use super::World;
use super::look::{Drift, Look};
use super::shared::Shared;
use crate::effective::EffectiveSpec;
use crate::plan::{owned_resources, plan_after_failures, record_guard};
use crate::reason::{Reason, RecoveryStage};
use crate::report::{Event, Report};
use crate::report::{Outcome, report};
use crate::step::{Plan, Step};
use crate::validate::validate;

/// What the operator decides from an observation, before it acts. It depends only on the observation, so an exploration
/// computes it once for all the moves that can come before the action.
pub(in crate::plan::tests) struct Decision {
    look: Look,
    pub(in crate::plan::tests) plan: Plan,
    status: Shared<KvorumClusterStatus>,
    event: Option<Event>,
}

impl World {
    /// Stops reconciles from advancing the clock, and stops recording the history.
    pub(in crate::plan::tests) fn freeze_clock(&mut self) {
        (self.seconds_per_reconcile, self.is_recorded) = (0, false);
    }

    /// Runs one reconcile. If `part` is below 1.0, the operator crashes after that fraction of its step. If `published`
    /// is false, the status is not written.
    pub(in crate::plan::tests) fn reconcile(&mut self, part: f64, published: bool) -> Plan {
        let decision = self.decide();
        self.act(&decision, part, published);
        decision.plan
    }

    /// Runs a complete reconcile on an observation that may be stale.
    pub(in crate::plan::tests) fn reconcile_seeing(&mut self, look: &Look) -> Plan {
        let decision = self.decide_on(look.clone());
        self.act_late(&decision);
        decision.plan
    }

    pub(in crate::plan::tests) fn decide(&mut self) -> Decision {
        let look = self.look();
        let decision = self.decide_on(look);
        self.assert_harmless(&decision.plan);
        decision
    }

    pub(super) fn decide_on(&self, mut look: Look) -> Decision {
        let observed = &look.seen;
        // An exploration validates each edit once, when it is made.
        if self.seconds_per_reconcile > 0 {
            validate(observed).expect("the spec is valid");
        }
        let effective = EffectiveSpec::of(observed);
        let wanted = owned_resources(&effective, observed);
        let mut drifted: Vec<_> = look.found.drifts(&wanted).iter().map(Drift::to_string).collect();
        drifted.extend(
            self.applied_budget
                .filter(|applied| *applied != wanted.min_available)
                .map(|_| "the budget".to_owned()),
        );
        if let Some(mut policy) = self.policy.clone() {
            let kinds = policy.drifted(&wanted, self.is_new(), self.now);
            drifted.extend(kinds.iter().map(|kind| format!("{kind:?}")));
            look.seen.rewritten = policy.memory.report();
        }
        let observed = &look.seen;
        let failed = self.policy.as_ref().map_or(&[][..], |policy| policy.failed.as_slice());
        let plan = plan_after_failures(&effective, observed, &drifted, failed);
        let report = match plan.is_sync() {
            // A sync reports nothing, but the next observation starts from the recorded guard, as in the reconciler.
            true => {
                let mut status = observed.last_status.clone();
                record_guard(&effective, observed, &mut status.recovery);
                Report { status, event: None }
            }
            false => {
                let outcome =
                    Outcome::Planned { effective: &effective, plan: &plan, failed: None, refused: false };
                report(observed, outcome)
            }
        };
        let mut status = self.status.clone();
        status.set(report.status);
        let event = if self.is_recorded { report.event } else { None };
        Decision { look, plan, status, event }
    }

    /// Performs a decision that was made on the current state.
    pub(in crate::plan::tests) fn act(&mut self, decision: &Decision, part: f64, published: bool) {
        let Decision { look, plan, status, event } = decision;
        self.now += SignedDuration::from_secs(self.seconds_per_reconcile);
        self.event = None;
        if published {
            self.status = status.clone();
            self.event.clone_from(event);
        }
        self.record(|| format!("reconcile, {part:.1} of: {}: {}", plan.step, plan.reason));
        let is_new = self.is_new();
        if let Some(policy) = &mut self.policy {
            // The decision has checked the writes only on a copy of the operator's memory.
            policy.drifted(&owned_resources(&EffectiveSpec::of(&look.seen), &look.seen), is_new, self.now);
            policy.memory.sweep();
        }
        // A failed status update ends a reconcile. The model still performs most steps, because they must be harmless
        // even then. A grant is the exception, because only the status remembers which volumes have one.
        let part = if published || !matches!(plan.step, Step::Grant { .. }) { part } else { 0.0 };
        if matches!(plan.reason, Reason::Recover { stage: RecoveryStage::Begun { .. }, .. }) {
            self.assert_majority_is_lost(&look.seen);
        }
        self.perform(&plan.step, part, look);
        if part < 1.0
            && let Some(policy) = &mut self.policy
        {
            policy.restart_operator();
        }
        self.check();
    }

    /// Performs a decision that was made on an earlier state.
    pub(in crate::plan::tests) fn act_late(&mut self, decision: &Decision) {
        self.is_observation_stale = true;
        self.act(decision, 1.0, true);
        self.is_observation_stale = false;
    }
}
