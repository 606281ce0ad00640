//! Keeps retired members out of the cluster's state.
//!
//! Other programs create Pods too. For example, a Velero restore over a live namespace recreates the Pods of members that
//! a restore in place has replaced. Those members still have their old data, and would serve it as a second cluster.

use crate::names::MemberName;
use crate::observed::{Observed, Probe};

/// Returns whether the member has a Pod that could serve from a retired volume.
pub(crate) fn has_stray_pod(observed: &Observed, name: &MemberName) -> bool {
    let member = observed.member(name);
    // A replaced volume lacks the annotation if a backup has reverted it.
    let is_retired = member.annotations().is_some_and(|annotations| annotations.retired)
        || (observed.replaced_volumes.contains_key(name) && observed.current_restore().is_none());
    // Both ways to discard the data stop the Pods themselves. Until then, a quorum that returns cancels a confirmed loss.
    let is_discarding = observed.is_discarding() || observed.is_data_loss_confirmed();
    is_retired && member.pod.as_ref().is_some_and(|pod| !pod.is_inspect_only) && !is_discarding
}

/// Hides the addresses and the responses of stray Pods, so that their cluster is never taken for this one.
pub fn view(mut observed: Observed) -> Observed {
    let strays =
        Vec::from_iter(observed.members.keys().filter(|name| has_stray_pod(&observed, name)).cloned());
    for name in strays {
        let member = observed.member_mut(&name);
        (member.status, member.state) = (Probe::NotAsked, Probe::NotAsked);
        member.pod.iter_mut().for_each(|pod| pod.client_url = None);
    }
    observed
}
