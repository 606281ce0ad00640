//! The rules for members whose data ends with their Pod, as with `spec.storage.medium`.
//!
//! | With a PVC, the operator | Without one, it |
//! |---|---|
//! | Recreates an outdated Pod | Replaces the member, and adds the successor first. See `membership` |
//! | Recreates a Pod to inspect or recover its volume | Restarts the server in that Pod, with [`Step::Restart`] |
//! | Stops the old members of a restore in place | Sets them aside in inspect-only mode |
//!
//! A restart takes effect only when the kubelet has passed the Pod's annotations on. Until then the member responds
//! as before, so `is_inspect_only` alone does not prove that it has stopped voting.

use crate::assess::{VolumeRole, assess};
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{DataFault, Observed, Response};
use crate::step::Step;

/// Returns whether deleting the member's Pod would destroy data that the cluster may need.
pub(super) fn stop_loses_data(observed: &Observed, name: &MemberName) -> bool {
    let member = observed.member(name);
    let Some(volume) = member.volume.as_ref().filter(|volume| volume.is_ephemeral) else { return false };
    if member.explain(DataFault::Lost).is_some() || observed.is_gone(volume) {
        return false;
    }
    if let Some(membership) = Membership::of(observed) {
        return membership.managed_voters().any(|voter| voter.name == *name);
    }
    let is_unused = match assess(observed).role(name) {
        Some(VolumeRole::Initial) => {
            assess(observed).grant(name).is_none() || member.uninitialized().is_some()
        }
        Some(role) => !role.is_active() || observed.is_reservation(name),
        None => true,
    };
    let is_given_up =
        observed.response(name).is_none() && observed.spec.recovery.treat_as_lost.contains(&name.to_string());
    !is_unused && !is_given_up
}

/// Returns the step that enters or leaves inspect-only mode in the member's Pod, if it has no PVC.
pub(super) fn restart(observed: &Observed, name: &MemberName, hold: bool) -> Option<Step> {
    let member = observed.member(name);
    let annotations = Box::new(member.annotations().filter(|_| member.is_ephemeral())?.clone());
    Some(Step::Restart { member: name.clone(), hold, annotations })
}

/// Returns whether the member has confirmed that it does not vote, and would not after a restart.
pub(crate) fn is_held(observed: &Observed, name: &MemberName) -> bool {
    observed.member(name).is_ephemeral()
        && observed.pod(name).is_some_and(|pod| pod.is_inspect_only)
        && matches!(observed.response(name), Some(Response::Held { .. } | Response::Unusable { .. }))
}
