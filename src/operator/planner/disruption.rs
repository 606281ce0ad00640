//! Finds the steps that must not coincide with an eviction.
//!
//! The planner stops or removes a healthy voter only if the cluster can spare one. The PodDisruptionBudget grants an
//! eviction for the same reason. If both act on the same spare voter, a cluster of three loses its quorum. So the
//! platform closes the budget before such a step, and gives the step up if an eviction came first.

use jiff::{SignedDuration, Timestamp};

use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Observed, Probe};
use crate::step::Step;

/// Older responses do not show that the cluster can spare a voter. No server checks the deletion of a Pod.
const RESPONSE_AGE_MAX: SignedDuration = SignedDuration::from_secs(10);

/// A step that takes away a voter that may be serving.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Disruption {
    pub member: MemberName,
    /// All voters that the operator manages, including `member`.
    pub voters: Vec<MemberName>,
    /// The time of the oldest response that the step relies on.
    pub probed_at: Timestamp,
}

impl Disruption {
    /// Returns `None` for a learner, for a member that is neither healthy nor ready, and for a cluster without a quorum. Hibernation and
    /// deletion stop all members on purpose.
    pub fn of(step: &Step, observed: &Observed) -> Option<Self> {
        let (Step::Stop { member, .. } | Step::Remove { member, .. }) = step else { return None };
        let membership = Membership::of(observed)?;
        let voter = membership.managed_voters().find(|voter| voter.name == *member)?;
        // The budget counts a ready Pod, even if the operator cannot reach it.
        let is_counted = voter.pod.is_some_and(|pod| pod.ready && !pod.state.is_stopping());
        if !(voter.healthy() || is_counted) || membership.voters() == 1 {
            return None;
        }
        let voters = membership.managed_voters().map(|voter| voter.name.clone()).collect();
        let times = membership.managed_voters().filter_map(|voter| match voter.record.status {
            Probe::Ok { at, .. } => Some(at),
            Probe::Failed(_) | Probe::NotAsked => None,
        });
        Some(Self { member: member.clone(), voters, probed_at: times.min()? })
    }

    /// Returns whether the members must be queried again before the step, as after a slow dry run.
    pub fn is_outdated(&self, now: Timestamp) -> bool {
        now.duration_since(self.probed_at) > RESPONSE_AGE_MAX
    }

    /// Returns the voters whose Pods the step relies on.
    pub fn others(&self) -> impl Iterator<Item = &MemberName> {
        self.voters.iter().filter(|voter| **voter != self.member)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::look;

    #[test]
    fn a_disruption_is_outdated_ten_seconds_after_its_oldest_response() {
        let mut observed = look(&[]);
        let Probe::Ok { at, .. } = &mut observed.member_mut(&MemberName::new("db", 2)).status else {
            panic!()
        };
        *at -= SignedDuration::from_secs(4);
        let disruption = Disruption::of(
            &Step::Stop { member: observed.member_name(1), basis: crate::step::Basis::Spare },
            &observed,
        )
        .unwrap();
        let is_outdated = |seconds| disruption.is_outdated(observed.now + SignedDuration::from_secs(seconds));
        assert_eq!([0, 6, 7].map(is_outdated), [false, false, true]);
    }
}
