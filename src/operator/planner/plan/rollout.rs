//! Rolling updates: restarts outdated members one at a time, the leader last after a leadership transfer.
//!
//! Each member must be healthy again before the next one stops, so a bad setting breaks only one member.
//! A member whose volume is bound to a cordoned node is skipped until the node is uncordoned.

use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::{health, membership, safety};
use crate::effective::EffectiveSpec;
use crate::observed::membership::{ListedMember, Membership};
use crate::old_members;
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, Step};

pub(super) fn plan(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    let restartable = outdated_members(effective, membership)
        .filter(|member| health::cordoned_node(membership, member).is_none());
    // Unhealthy members go first, and the leader goes last.
    let next = restartable.min_by_key(|member| {
        (membership.is_leader(member.listed.id), member.healthy(), member.name.ordinal())
    })?;
    let reason =
        Reason::SettingsDiffer { member: next.name.clone(), fields: next.outdated(&effective.settings) };
    let operation = Some(OperationKind::Roll);
    // No Pod becomes ready while the CORRUPT alarm is active.
    let alarm = if next.healthy() { safety::corrupt_alarm(membership) } else { None };
    let blocker = alarm.or_else(|| wait_for_release(effective, membership, next));
    if let Some(waiting_on) = blocker.or_else(|| wait_for_updated_voters(effective, membership)) {
        return Some(wait(reason, Some(waiting_on), operation, Some(&next.name)));
    }
    if let Some(waiting_on) = safety::against_stopping(membership, next) {
        return Some(wait(reason, Some(waiting_on), operation, Some(&next.name)));
    }
    if membership.is_leader(next.listed.id) && membership.voters() > 1 {
        let leaving = [next.name.clone()];
        return Some(membership::transfer_leadership(membership, next, &leaving, OperationKind::Roll));
    }
    Some(act(
        Step::Stop { member: next.name.clone(), basis: Basis::Spare },
        reason,
        OperationKind::Roll,
        Some(&next.name),
    ))
}

/// A new image may be incompatible with the members, so one of them must first report which feature levels it supports.
fn wait_for_release(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    next: &ListedMember<'_>,
) -> Option<WaitingOn> {
    let changes_image = next.pod?.settings.image() != effective.settings.image();
    (changes_image && old_members::is_unknown(membership.observed))
        .then(|| WaitingOn::Starting { members: vec![next.name.clone()] })
}

/// Returns a waiting plan if all voters are healthy, and an outdated member cannot restart because its node is cordoned.
pub(super) fn wait_for_cordoned_node(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    if membership.healthy_voters() < membership.voters() {
        return None;
    }
    let (member, node) = outdated_members(effective, membership)
        .find_map(|member| Some((member, health::cordoned_node(membership, member)?)))?;
    let name = &member.name;
    let reason =
        Reason::SettingsDiffer { member: name.clone(), fields: member.outdated(&effective.settings) };
    let waiting_on = WaitingOn::NodeOpen { member: name.clone(), node: node.to_owned() };
    Some(wait(reason, Some(waiting_on), Some(OperationKind::Roll), Some(name)))
}

/// Returns the members whose Pods run with outdated settings. `membership` replaces those without a PVC.
fn outdated_members<'r, 'o>(
    effective: &'r EffectiveSpec,
    membership: &'r Membership<'o>,
) -> impl Iterator<Item = &'r ListedMember<'o>> {
    let is_outdated = |member: &&ListedMember<'o>| {
        member.running() && !member.record.is_ephemeral() && !member.outdated(&effective.settings).is_empty()
    };
    membership.members.iter().filter(is_outdated)
}

/// Waits for the voters that have the new settings, or are restarting with them, and are not fully back yet.
fn wait_for_updated_voters(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<WaitingOn> {
    // A Pod that is missing or terminating is recreated with the new settings.
    let is_updated = |voter: &ListedMember<'_>| {
        voter.pod.is_none_or(|pod| pod.state.is_stopping()) || voter.outdated(&effective.settings).is_empty()
    };
    let is_back = |voter: &ListedMember<'_>| {
        voter.healthy()
            && membership.is_in_sync(voter)
            // Otherwise the update could leave the client Service without any ready endpoint.
            && voter.pod.is_none_or(|pod| pod.ready)
            // An unknown release may be incompatible with those of the other members.
            && voter.record.release().is_some()
    };
    // A voter without a volume does not return, so only `safety` accounts for it.
    let awaited = membership
        .managed_voters()
        .filter(|voter| is_updated(voter) && !is_back(voter) && voter.volume.is_some());
    let members: Vec<_> = awaited.map(|voter| voter.name.clone()).collect();
    if members.is_empty() {
        return None;
    }
    Some(health::unhealthy_waits(membership, &members).unwrap_or(WaitingOn::Starting { members }))
}

/// Returns whether a voter does not serve clients, and has been down for no longer than a restart takes.
pub(super) fn is_restart_in_progress(membership: &Membership<'_>) -> bool {
    let observed = membership.observed;
    membership.managed_voters().any(|member| match member.pod {
        Some(pod) if member.healthy() => !pod.ready && !pod.is_older(observed.now, health::RESTARTED_WITHIN),
        _ => !health::is_down_for(observed, member, health::RESTARTED_WITHIN),
    })
}
