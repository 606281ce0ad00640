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
use crate::step::{Plan, Step};

pub(super) fn plan(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    let mut behind: Vec<_> = behind(effective, membership)
        .filter(|listed_member| health::cordoned_node(membership, listed_member).is_none())
        .collect();
    // Those that are of no use as they are first, the leader last.
    behind.sort_by_key(|listed_member| {
        (membership.is_leader(listed_member.listed.id), listed_member.healthy(), listed_member.name.ordinal())
    });
    let next = *behind.first()?;
    let reason =
        Reason::SettingsDiffer { member: next.name.clone(), fields: next.outdated(&effective.settings) };
    let operation = Some(OperationKind::Roll);
    // No Pod becomes ready while the CORRUPT alarm is active.
    let alarm = safety::corrupt_alarm(membership).filter(|_| next.healthy());
    let blocker = alarm.or_else(|| unknown_release(effective, membership, next));
    if let Some(waiting_on) = blocker.or_else(|| last_one_back(effective, membership)) {
        return Some(wait(reason, Some(waiting_on), operation, Some(&next.name)));
    }
    if let Some(waiting_on) = safety::against_stopping(membership, next) {
        return Some(wait(reason, Some(waiting_on), operation, Some(&next.name)));
    }
    if membership.is_leader(next.listed.id) && membership.voters() > 1 {
        let leaving = [next.name.clone()];
        return Some(membership::transfer_leadership(membership, next, &leaving, OperationKind::Roll));
    }
    Some(act(Step::Stop { member: next.name.clone() }, reason, OperationKind::Roll, Some(&next.name)))
}

/// Another image may not be able to run beside the members, so one of them must first report what it supports.
fn unknown_release(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    next: &ListedMember<'_>,
) -> Option<WaitingOn> {
    let changes_image = next.pod?.settings.image() != effective.settings.image();
    (changes_image && old_members::is_unknown(membership.observed))
        .then(|| WaitingOn::Starting { members: vec![next.name.clone()] })
}

/// Only members are left that could not come back if they were started again: their nodes take nobody.
pub(super) fn later(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    if membership.healthy_voters() < membership.voters() {
        return None;
    }
    let cordoned_node =
        |listed_member| Some((listed_member, health::cordoned_node(membership, listed_member)?.to_owned()));
    let (listed_member, node) = behind(effective, membership).find_map(cordoned_node)?;
    let member = listed_member.name.clone();
    let reason = Reason::SettingsDiffer {
        member: member.clone(),
        fields: listed_member.outdated(&effective.settings),
    };
    let waiting_on = WaitingOn::NodeOpen { member, node };
    Some(wait(reason, Some(waiting_on), Some(OperationKind::Roll), Some(&listed_member.name)))
}

/// Members that run with other settings than they are to have.
fn behind<'r, 'o>(
    effective: &'r EffectiveSpec,
    membership: &'r Membership<'o>,
) -> impl Iterator<Item = &'r ListedMember<'o>> {
    let is_behind =
        |member: &&ListedMember<'o>| member.running() && !member.outdated(&effective.settings).is_empty();
    membership.members.iter().filter(is_behind)
}

/// A member that has the new settings, or is on its way to them, and does not serve yet.
fn last_one_back(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<WaitingOn> {
    // One that stops has what it is to have as soon as it is made again.
    let changed = |member: &&ListedMember<'_>| {
        let stops = member.pod.is_none_or(|pod| pod.state.is_stopping());
        stops || member.outdated(&effective.settings).is_empty()
    };
    // One that clients are not led to yet: if all were restarted meanwhile, clients would find none.
    let ready = |member: &ListedMember<'_>| member.pod.is_none_or(|pod| pod.ready);
    // One that has not said which release it runs may run one that does not go with the others'.
    let known = |member: &ListedMember<'_>| membership.observed.member(&member.name).release().is_some();
    let back = move |member: &ListedMember<'_>| {
        member.healthy() && membership.in_step(member) && ready(member) && known(member)
    };
    let away = |member: &&ListedMember<'_>| changed(member) && !back(member);
    // One whose disk is gone does not come back; safety counts it as missing.
    let comes_back = |member: &&ListedMember<'_>| member.volume.is_some();
    let listed_members = membership.managed_voters().filter(away).filter(comes_back);
    let members: Vec<_> = listed_members.map(|member| member.name.clone()).collect();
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
