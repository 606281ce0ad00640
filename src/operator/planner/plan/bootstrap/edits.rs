//! Applies spec edits that correct a stuck bootstrap. Only volumes that never had a grant are deleted.

use kvorum_api::OperationKind;

use super::attempt::{Attempt, granted_directory};
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Observed, PodState};
use crate::plan::claims;
use crate::reason::Reason;
use crate::step::{Basis, PeerDiscovery, Plan};

/// Deletes unbound PVCs that differ from `spec.storage`.
pub(super) fn recreate_claims(
    effective: &EffectiveSpec,
    observed: &Observed,
    attempt: &Attempt,
) -> Option<Plan> {
    // The PVCs record the member names, so each is recreated before the next is deleted, if possible.
    let is_due = |name| observed.volume(name).is_none() && observed.member(name).start_failure.is_none();
    if attempt.names.iter().any(is_due) && effective.spec.storage.medium.is_none() {
        return None;
    }
    let mut ungranted = attempt.names.iter().filter(|name| granted_directory(observed, name).is_none());
    ungranted.find_map(|name| claims::discard_outdated(effective, observed, name, OperationKind::Form))
}

/// Deletes the initial members if Kubernetes cannot run them all and `spec.replicas` was lowered. Bootstrap then
/// starts over. Discovery is excluded, because a token or the DNS records fix the cluster size.
pub(super) fn shrink(effective: &EffectiveSpec, observed: &Observed, attempt: &Attempt) -> Option<Plan> {
    let names = &attempt.names;
    let runs = |name: &MemberName| observed.pod(name).is_some_and(|pod| pod.state == PodState::Running);
    let starts_over = effective.replicas < names.len()
        && attempt.way == PeerDiscovery::List
        && assess(observed).volumes().any(|found| {
            found.role.is_active() && (found.volume.claim.is_some() || found.volume.is_ephemeral)
        })
        && !names.iter().all(runs)
        && names.iter().all(|name| granted_directory(observed, name).is_none());
    if !starts_over {
        return None;
    }
    let reason = Reason::TooMany { have: names.len(), want: effective.replicas };
    names.iter().find_map(|name| {
        claims::discard(observed, name, Basis::NoQuorum, reason.clone(), OperationKind::Form)
    })
}
