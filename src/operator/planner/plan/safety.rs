//! The preconditions of every step that changes the membership or stops a voter that may be serving.
//!
//! The cluster has `n` voters, of which `h` are healthy, and `q(n) = n / 2 + 1`.
//!
//! | Step | Requires | Why that is enough |
//! |---|---|---|
//! | Add a learner | `h >= q(n + 1)`, or `n = 1` | The quorum does not change, and the promotion can commit later |
//! | Promote it | `h + 1 >= q(n + 1)` | `h` rises by one, and the quorum by at most one |
//! | Remove a healthy voter | `h >= q(n) + 1` | The others are a quorum of both configurations |
//! | Remove an unhealthy voter | `h >= q(n - 1)` | `h` does not change |
//! | Stop a healthy voter | `h >= q(n) + 1` | The others are a quorum |
//! | Stop an unhealthy voter | `h >= q(n)` | `h` does not change |
//! | Remove or stop a learner | Nothing | It has no vote |
//!
//! One or two voters have none to spare, so they need `h = n` instead of `q(n) + 1`. A restart interrupts such a cluster.
//!
//! These checks protect availability. Consistency does not depend on them: the leader repeats etcd's strict
//! reconfiguration check, and refuses a change that was planned on an older membership. The leader counts only voters
//! that have been connected for five seconds, so the operator waits for that too.
//!
//! Four further rules protect data:
//!
//! - While the members' data differs and no majority agrees, no voter joins or leaves, and no healthy one stops.
//! - An intact voter stays while another repairs itself from it.
//! - A healthy voter stays while another voter serves but fails its state request, because that one may be damaged.
//! - A Pod whose PVC is terminating is not stopped if the remaining volumes would be fewer than a quorum.
//!
//! Each `against_*` function returns what the step must wait for, or `None` if the step is safe.

use kvorum_api::OperationKind;

use crate::advice::{Advice, VolumeProblem};
use crate::observed::Volume;
use crate::observed::membership::{ListedMember, Membership};
use crate::reason::WaitingOn;

pub(crate) fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Does not wait for all voters, because that would keep a weakened cluster from being repaired.
pub(super) fn against_adding(membership: &Membership<'_>) -> Option<WaitingOn> {
    let needed = needed_to_add(membership.voters());
    require_agreed_data(membership)
        .or_else(|| (!has_voters_to_add(membership)).then(|| wait_for_voters(membership, needed)))
        .or_else(|| require_stable_connections(membership, needed))
}

pub(super) fn has_voters_to_add(membership: &Membership<'_>) -> bool {
    membership.healthy_voters() >= needed_to_add(membership.voters())
}

fn needed_to_add(voters: usize) -> usize {
    if voters > 1 { quorum(voters + 1) } else { 1 }
}

/// Returns whether a restart would cost the quorum of a cluster whose spec asks for enough members to survive one.
pub(super) fn lacks_spare_voter(membership: &Membership<'_>, replicas: usize) -> bool {
    membership.voters() <= 2 && replicas > 2
}

pub(super) fn against_promoting(
    membership: &Membership<'_>,
    learner: &ListedMember<'_>,
) -> Option<WaitingOn> {
    let after = quorum(membership.voters() + 1);
    let healthy_after = membership.healthy_voters() + usize::from(learner.healthy());
    require_agreed_data(membership)
        .or_else(|| (healthy_after < after).then(|| wait_for_voters(membership, after)))
}

pub(super) fn against_removing(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<WaitingOn> {
    if member.listed.learner {
        return None;
    }
    let after = quorum(membership.voters() - 1);
    let healthy_after = membership.healthy_voters() - usize::from(member.healthy());
    let spare = if member.healthy() { require_spare_voter(membership) } else { None };
    let is_connected = membership.is_leader(member.listed.id) || membership.has_link(member.listed.id);
    // The leader checks only the removal of a connected member, and counts that member.
    let strict_check = || {
        if is_connected {
            require_stable_connections(membership, (membership.voters() - 1) / 2 + 2)
        } else {
            None
        }
    };
    require_agreed_data(membership)
        .or(spare)
        .or_else(|| needed_for_repair(membership, member))
        .or_else(|| require_known_states(membership, member))
        .or_else(|| (healthy_after < after).then(|| wait_for_voters(membership, after)))
        .or_else(strict_check)
}

pub(super) fn against_stopping(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<WaitingOn> {
    if member.listed.learner {
        return None;
    }
    if let Some(waiting_on) = against_losing_volumes(membership, |stopped| stopped.name == member.name) {
        return Some(waiting_on);
    }
    if !member.healthy() {
        let needed = quorum(membership.voters());
        return (membership.healthy_voters() < needed).then(|| wait_for_voters(membership, needed));
    }
    require_agreed_data(membership)
        .or_else(|| require_spare_voter(membership))
        .or_else(|| needed_for_repair(membership, member))
        .or_else(|| require_known_states(membership, member))
}

/// Keeps a Pod running if its PVC is terminating and too few volumes would remain for a quorum. Kubernetes deletes such a
/// PVC as soon as its Pod has stopped.
pub(super) fn against_losing_volumes(
    membership: &Membership<'_>,
    is_stopped: impl Fn(&ListedMember<'_>) -> bool,
) -> Option<WaitingOn> {
    let loses_volume = |voter: &&ListedMember<'_>| voter.volume.is_none_or(Volume::is_terminating);
    let member = &membership.managed_voters().filter(loses_volume).find(|voter| is_stopped(voter))?.name;
    let remaining = membership.voters() - membership.managed_voters().filter(loses_volume).count();
    (remaining < quorum(membership.voters()))
        .then(|| Advice::ReplaceMember { member: member.clone(), volume: VolumeProblem::Terminating }.into())
}

/// Waits while the members' data differs, because a new member could copy the wrong data, and a removed one could hold
/// the right data. The user decides by asking for a replacement.
fn require_agreed_data(membership: &Membership<'_>) -> Option<WaitingOn> {
    let observed = membership.observed;
    // If the member is down, it is removed first, and the decision must last until its successor has joined.
    let is_decided = observed.member_to_replace().is_some_and(|requested| {
        membership.member(&requested).is_some() || observed.memory().was_doing(OperationKind::Replace)
    });
    (observed.data_are_disputed() && !is_decided).then(|| Advice::ChooseData.into())
}

/// Returns the manual action for an active CORRUPT alarm. Disputed data has its own, which comes first.
pub(super) fn corrupt_alarm(membership: &Membership<'_>) -> Option<WaitingOn> {
    let is_active = membership
        .members
        .iter()
        .filter_map(|member| member.status)
        .any(|status| status.healthy && status.corrupt);
    (is_active && !membership.observed.data_are_disputed()).then(|| Advice::DisarmCorruptAlarm.into())
}

/// An intact member stays while a voter is damaged, because that voter repairs itself from it.
fn needed_for_repair(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<WaitingOn> {
    let damaged = membership.managed_voters().find(|voter| voter.record.is_damaged())?;
    (member.healthy() && !member.record.is_damaged())
        .then(|| WaitingOn::Repair { member: damaged.name.clone() })
}

/// Keeps a healthy voter while another fails its state request. The user ends this wait by asking for a replacement, so
/// it does not apply to the requested member.
fn require_known_states(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<WaitingOn> {
    if !member.healthy() || membership.observed.member_to_replace().as_ref() == Some(&member.name) {
        return None;
    }
    let may_serve = |other: &ListedMember<'_>| other.healthy() || membership.has_link(other.listed.id);
    let mut others =
        membership.managed_voters().filter(|other| other.name != member.name && may_serve(other));
    others.find_map(|other| {
        Some(WaitingOn::State {
            member: other.name.clone(),
            error: other.record.state.error()?.message.clone(),
        })
    })
}

fn require_spare_voter(membership: &Membership<'_>) -> Option<WaitingOn> {
    let voters = membership.voters();
    let needed = if voters <= 2 { voters } else { quorum(voters) + 1 };
    (membership.healthy_voters() < needed).then(|| wait_for_voters(membership, needed))
}

/// Mirrors the leader's strict reconfiguration check.
fn require_stable_connections(membership: &Membership<'_>, needed: usize) -> Option<WaitingOn> {
    let counted = membership.settled_voters()?;
    let others = membership.managed_voters().filter(|member| !counted.contains(&member.listed.id));
    let members = others.map(|member| member.name.clone()).collect();
    (counted.len() < needed).then_some(WaitingOn::Settled { members, counted: counted.len(), needed })
}

fn wait_for_voters(membership: &Membership<'_>, needed: usize) -> WaitingOn {
    WaitingOn::Health { members: membership.unhealthy_voters(), healthy: membership.healthy_voters(), needed }
}
