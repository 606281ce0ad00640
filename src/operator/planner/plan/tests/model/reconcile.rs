//! A pass of the operator: it looks, makes up its mind, and acts on that, whatever has happened since.

use jiff::SignedDuration;
use kvorum_api::KvorumClusterStatus;

use super::World;
use super::look::{Drift, Look};
use super::shared::Shared;
use crate::effective::EffectiveSpec;
use crate::plan::{owned_resources, plan, record_guard};
use crate::reason::{Reason, RecoveryStage};
use crate::report::{Event, Report};
use crate::report::{Outcome, report};
use crate::step::{Plan, Step};
use crate::validate::validate;

/// What the operator makes of a look, before it does anything. All that depends on nothing else stands here, so that
/// whoever tries what may happen in between makes it out once.
pub(in crate::plan::tests) struct Decision {
    look: Look,
    pub(in crate::plan::tests) plan: Plan,
    status: (Shared<KvorumClusterStatus>, Option<Event>),
}

impl World {
    /// From now on time passes only when it is told to, and nobody takes down what happens.
    pub(in crate::plan::tests) fn stand_still(&mut self) {
        (self.seconds_per_reconcile, self.is_recorded) = (0, false);
    }

    /// One pass of the operator. `part` below 1.0 stops it in the middle of performing, as a crash
    /// does; `published` tells whether it came to write its status.
    pub(in crate::plan::tests) fn reconcile(&mut self, part: f64, published: bool) -> Plan {
        let decision = self.decide();
        self.act(&decision, part, published);
        decision.plan
    }

    /// A whole pass that acts on what was seen, which may be over.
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

    pub(super) fn decide_on(&self, look: Look) -> Decision {
        let observed = &look.seen;
        // An exploration validates each edit once, when it is made.
        if self.seconds_per_reconcile > 0 {
            validate(observed).expect("the spec is valid");
        }
        let effective = EffectiveSpec::of(observed);
        let wanted = owned_resources(&effective, observed);
        let drifted: Vec<_> = look.found.drifts(&wanted).iter().map(Drift::to_string).collect();
        let plan = plan(&effective, observed, &drifted);
        let report = match plan.is_sync() {
            // Nobody is told of it, but the next look goes on from this one, see `reconcile`.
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
        let reported = (status, report.event.filter(|_| self.is_recorded));
        Decision { look, plan, status: reported }
    }

    /// Performs what was decided on this very world.
    pub(in crate::plan::tests) fn act(&mut self, decision: &Decision, part: f64, published: bool) {
        let Decision { look, plan, status } = decision;
        self.now += SignedDuration::from_secs(self.seconds_per_reconcile);
        self.event = None;
        if published {
            (self.status, self.event) = status.clone();
        }
        self.tell(|| format!("pass, {part:.1} of: {}: {}", plan.step, plan.reason));
        // A status that cannot be written ends a pass. Most steps do no harm all the same; whose disks have
        // leave, nothing else remembers.
        let part = if published || !matches!(plan.step, Step::Grant { .. }) { part } else { 0.0 };
        if matches!(plan.reason, Reason::Recover { stage: RecoveryStage::Begun { .. }, .. }) {
            self.assert_majority_is_lost(&look.seen);
        }
        self.perform(&plan.step, part, look);
        self.check();
    }

    /// Something has happened since the operator looked.
    pub(in crate::plan::tests) fn act_late(&mut self, decision: &Decision) {
        self.overtaken = true;
        self.act(decision, 1.0, true);
        self.overtaken = false;
    }
}
