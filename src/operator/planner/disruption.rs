//! Finds the steps that must not coincide with an eviction.
//!
//! The planner stops or removes a healthy voter only if the cluster can spare one. The PodDisruptionBudget grants an
//! eviction for the same reason. If both act on the same spare voter, a cluster of three loses its quorum. So the
//! platform closes the budget before such a step, and gives the step up if an eviction came first.

use crate::names::MemberName;
use crate::observed::Observed;
use crate::observed::membership::Membership;
use crate::step::Step;

/// A step that takes a healthy voter away.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disruption {
    pub member: MemberName,
    /// All voters that the operator manages, including `member`.
    pub voters: Vec<MemberName>,
}

impl Disruption {
    /// Returns `None` for a learner, for a member that does not serve, and for a cluster without a quorum. Hibernation and
    /// deletion stop all members on purpose.
    pub fn of(step: &Step, observed: &Observed) -> Option<Self> {
        let (Step::Stop { member } | Step::Remove { member, .. }) = step else { return None };
        let membership = Membership::of(observed)?;
        let is_healthy_voter =
            membership.managed_voters().any(|voter| voter.name == *member && voter.healthy());
        if !is_healthy_voter || membership.voters() == 1 {
            return None;
        }
        let voters = membership.managed_voters().map(|voter| voter.name.clone()).collect();
        Some(Self { member: member.clone(), voters })
    }

    /// Returns the voters whose Pods the step relies on.
    pub fn others(&self) -> impl Iterator<Item = &MemberName> {
        self.voters.iter().filter(|voter| **voter != self.member)
    }
}
