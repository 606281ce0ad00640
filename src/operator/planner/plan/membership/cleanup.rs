//! Deletes the Pods of removed members, and retains or deletes their PVCs. Also deletes the PVC of an unused
//! reservation (see [`room`]).
//!
//! No change of members waits for a terminating Pod, because a Pod on a dead node never finishes terminating. Only the
//! release of its PVC does.

use kvorum_api::{OperationKind, RetentionPolicy};

use super::choose::Change;
use super::room;
use crate::assess::{VolumeRole, assess};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::observed::{Observed, Volume};
use crate::plan::action::act;
use crate::plan::claims;
use crate::reason::Reason;
use crate::step::{Basis, Plan, Step};

/// Plans the next cleanup. `change` is the change of members that is in progress.
pub(crate) fn clean_up(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    change: Option<&Change<'_, '_>>,
) -> Option<Plan> {
    let observed = membership.observed;
    let operation = |removed: &MemberName| reported_operation(observed, removed, change);
    for (name, pod) in observed.pods() {
        if is_removed(membership, name) && !pod.state.is_stopping() && !may_be_reverted_to(observed, name) {
            let reason = Reason::PodWithoutMember { member: name.clone() };
            return Some(act(
                Step::Stop { member: name.clone(), basis: Basis::NotVoter },
                reason,
                operation(name),
                Some(name),
            ));
        }
    }
    // A deleted local volume may not become available again, so a reservation also stays while a voter is unhealthy.
    let may_need_room = change.is_some() || membership.healthy_voters() < membership.voters();
    let reserved = if may_need_room { room::reservation(observed) } else { None };
    let mut unused = observed.volumes().filter(|(name, volume)| {
        observed.pod(name).is_none() && !volume.is_terminating() && Some(*name) != reserved
    });
    unused.find_map(|(name, volume)| {
        let release = |policy, reason, operation| {
            act(Step::ReleaseVolume { member: name.clone(), policy }, reason, operation, Some(name))
        };
        let member = name.clone();
        if observed.is_reservation(name) {
            let reason = Reason::ReservationUnused { member };
            return Some(release(RetentionPolicy::Delete, reason, OperationKind::Maintain));
        }
        if !is_removed(membership, name) {
            return None;
        }
        let policy = retention(effective, observed, name, volume)?;
        Some(release(policy, Reason::VolumeWithoutMember { member }, operation(name)))
    })
}

/// Returns whether the restore in progress has set the member aside.
fn may_be_reverted_to(observed: &Observed, name: &MemberName) -> bool {
    observed.current_restore().is_some() && assess(observed).is_set_aside(name)
}

/// Returns whether the name belongs neither to a listed member nor to a reservation.
fn is_removed(membership: &Membership<'_>, name: &MemberName) -> bool {
    // SRV records can give an initial member any URL. Until its ID is known, it looks like an unmanaged member.
    let annotations = membership.observed.member(name).annotations();
    let may_be_listed = !membership.unmanaged.is_empty()
        && annotations.is_some_and(|annotations| annotations.member_id.is_none());
    membership.member(name).is_none() && !may_be_listed && !membership.observed.is_reservation(name)
}

/// Returns what happens to the PVC of a removed member, or `None` if it must stay as it is.
fn retention(
    effective: &EffectiveSpec,
    observed: &Observed,
    name: &MemberName,
    volume: &Volume,
) -> Option<RetentionPolicy> {
    // On the local platform, the directory outlasts its process.
    if volume.is_ephemeral {
        return observed.current_restore().is_none().then_some(RetentionPolicy::Delete);
    }
    let annotations = volume.annotations.as_ref()?;
    let role = assess(observed).role(name)?;
    let predates_recovery = role == VolumeRole::EarlierEpoch;
    // Until a recovered cluster has all its members, an older volume may be needed for another recovery.
    let recovery = observed.memory().recovery.and_then(|recovery| recovery.history.last());
    let has_recovered = recovery.is_none_or(|recovery| recovery.whole_at.is_some());
    let policy = if claims::is_unbound(volume) && !annotations.voters.contains(&name.ordinal()) {
        RetentionPolicy::Delete
    } else if volume.is_quarantined() || predates_recovery {
        RetentionPolicy::Retain
    } else {
        effective.retention.on_scale_in
    };
    (role.is_in_use() || (predates_recovery && has_recovered)).then_some(policy)
}

/// Returns the operation that a cleanup is reported under. The cleanup of a scale-in can outlast the start of the next
/// operation, which it must not appear to interrupt.
fn reported_operation(
    observed: &Observed,
    removed: &MemberName,
    change: Option<&Change<'_, '_>>,
) -> OperationKind {
    let was_replaced = observed.memory().was_doing(OperationKind::Replace)
        || observed.volume(removed).is_some_and(Volume::is_quarantined);
    if observed.member(removed).is_ephemeral() && observed.memory().was_doing(OperationKind::Roll) {
        OperationKind::Roll
    } else if was_replaced {
        OperationKind::Replace
    } else if change.is_some_and(Change::is_scale_out) {
        OperationKind::ScaleOut
    } else if change.is_none() && observed.memory().is_rolling() {
        OperationKind::Roll
    } else {
        OperationKind::ScaleIn
    }
}
