//! Compares PVCs with `spec.storage`.
//!
//! The class of a PVC is immutable and its size cannot shrink. A PVC that never bound contains no data, so it is
//! deleted and recreated. A member whose bound PVC has another class, or is to shrink, migrates; see `membership`.

use kvorum_api::{OperationKind, RetentionPolicy};

use super::action::{act, wait};
use super::health;
use crate::assess::{VolumeRole, assess};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Claim, Observed, Volume};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, Step};
use crate::validate::bytes;

/// Returns whether the volume is a PVC that was never bound.
pub(super) fn is_unbound(volume: &Volume) -> bool {
    volume.claim.as_ref().is_some_and(|claim| !claim.ever_bound)
}

/// Returns whether the spec names a storage class and the PVC was created for another.
pub(super) fn has_other_class(effective: &EffectiveSpec, claim: &Claim) -> bool {
    let desired = &effective.spec.storage.class_name;
    desired.is_some() && claim.class != *desired && claim.requested_class != *desired
}

fn is_outdated(effective: &EffectiveSpec, claim: &Claim) -> bool {
    let storage = &effective.spec.storage;
    let class_removed = storage.class_name.is_none() && claim.requested_class.is_some();
    // Kubernetes rounds fractional quantities.
    let resized =
        bytes(effective.claim_size()).is_some_and(|size| (size as u64).abs_diff(claim.requested_bytes) > 1);
    class_removed || resized || has_other_class(effective, claim)
}

/// Plans the next step towards deleting the member's PVC if it never bound and differs from the spec.
///
/// The member must never have started. Otherwise an unbound PVC may be a pending restore from a snapshot.
pub(super) fn discard_outdated(
    effective: &EffectiveSpec,
    observed: &Observed,
    member: &MemberName,
    operation: OperationKind,
) -> Option<Plan> {
    let volume = observed.volume(member).filter(|volume| is_unbound(volume))?;
    // An admission webhook may have changed the request, so a new PVC gets time to bind.
    let is_new = observed.pod(member).is_some_and(|pod| health::is_new(observed, pod));
    let discards = volume.is_terminating()
        || effective.spec.storage.medium.is_some()
        || (!is_new && is_outdated(effective, volume.claim.as_ref()?));
    let reason = Reason::UnboundClaim { member: member.clone() };
    discards.then(|| discard(observed, member, Basis::NotServing, reason, operation))?
}

/// Plans the next step towards deleting the member's Pod and then its PVC. Returns `None` once both are gone.
pub(super) fn discard(
    observed: &Observed,
    name: &MemberName,
    basis: Basis,
    reason: Reason,
    operation: OperationKind,
) -> Option<Plan> {
    let member = name.clone();
    let waiting_on = match observed.pod(name) {
        Some(pod) if pod.state.is_stopping() => WaitingOn::Stopping { members: vec![member] },
        Some(_) => return Some(act(Step::Stop { member, basis }, reason, operation, Some(name))),
        None if observed.volume(name)?.is_terminating() => WaitingOn::VolumeTerminating { member },
        None => {
            let step = Step::ReleaseVolume { member, policy: RetentionPolicy::Delete };
            return Some(act(step, reason, operation, Some(name)));
        }
    };
    Some(wait(reason, Some(waiting_on), Some(operation), Some(name)))
}

/// Deletes a PVC of a previous resource with this name that never bootstrapped, if it is unbound or was found empty.
pub(super) fn discard_abandoned(observed: &Observed) -> Option<Plan> {
    let volumes = assess(observed).volumes().filter(|found| !found.volume.is_terminating());
    let plans = volumes.clone().filter(|found| found.role == VolumeRole::FoundEmpty).filter_map(|found| {
        discard(
            observed,
            found.name,
            Basis::NotServing,
            Reason::UnusedVolume { member: found.name.clone() },
            OperationKind::Form,
        )
    });
    if let Some(plan) = plans.min_by_key(|plan| plan.step == Step::Nothing) {
        return Some(plan);
    }
    let mut unused = volumes.filter(|found| found.role == VolumeRole::Unused);
    let member = unused.find(|found| is_unbound(found.volume) && observed.pod(found.name).is_none())?.name;
    discard(
        observed,
        member,
        Basis::NotServing,
        Reason::UnboundClaim { member: member.clone() },
        OperationKind::Form,
    )
}
