//! Decides when a rolling update runs, relative to the changes of members.

use kvorum_api::OperationKind;

use super::{membership, quarantine, rollout, safety, tls};
use crate::effective::EffectiveSpec;
use crate::observed::membership::Membership;
use crate::step::{Plan, Step};

/// Returns the next step of a rolling update, or of a change between plaintext and TLS. Both wait while a failed
/// member waits for `spec.replacement.maxPerHour`.
pub(super) fn plan(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    membership::wait_for_rate_limit(effective, membership)
        .or_else(|| rollout::plan(effective, membership))
        .or_else(|| tls::update_peer_url(effective, membership))
}

/// An exception to the order of the rules. If a change of members has `stalled` because the new member has no
/// room, this returns later work that goes first: an update, or the deletion of a quarantined volume. Either may make
/// room, and neither should wait for a node that may never come.
pub(super) fn overtake(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    stalled: &Plan,
) -> Option<Plan> {
    let observed = membership.observed;
    // Only an update can free the ResourceQuota that the voters' Pods hold.
    let needs_quota = stalled
        .member
        .as_ref()
        .is_some_and(|new| observed.volume(new).is_some() && observed.lacks_quota(new));
    let may_restart = needs_quota || !safety::lacks_spare_voter(membership, effective.replicas);
    // A blocked update must not hold back the new member in turn.
    let is_advancing = |update: &Plan| {
        update.step != Step::Nothing
            || (observed.memory().is_rolling() && rollout::is_restart_in_progress(membership))
    };
    match plan(effective, membership) {
        Some(update) if may_restart && is_advancing(&update) => {
            membership::delete_waiting_pod(observed, OperationKind::Roll).or(Some(update))
        }
        _ => quarantine::plan(effective, membership),
    }
}
