//! Chooses the next change of members. The first rule that applies wins:
//!
//! 1. Remove a failed member, unless it is a voter that may return and that `spec.replicas` still needs. No member
//!    counts as failed during a scale-in, or while a learner is ready for its promotion.
//! 2. Change nothing else while the cluster has a member that the operator did not create.
//! 3. Remove the members in excess of `spec.replicas`.
//! 4. Transfer the leadership if the user has declared the leader's data wrong.
//! 5. Promote the learner, or remove it if it finds no room.
//! 6. Add a member that `spec.replicas` asks for.
//! 7. Replace the voter that rule 1 has left. This goes before rule 6 if too few voters are healthy for an addition.
//! 8. Add the successor of a voter that moves, and then remove that voter. If an update without PVCs finds no room,
//!    one of three or more voters is removed first.

use std::cmp::Reverse;

use jiff::SignedDuration;
use kvorum_api::OperationKind;

use super::failure::{self, Failure};
use super::migration;
use super::room::{self, NewMember};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Avoid, Observed, Topology};
use crate::placement;
use crate::plan::safety;
use crate::reason::Reason;

/// How long a scale-in waits for the list of nodes. After that, it chooses members without knowing their zones.
const NODE_LIST_TIMEOUT: SignedDuration = SignedDuration::from_secs(10);

/// A change of members.
pub(crate) enum Change<'r, 'o> {
    /// Adds a learner once it has room.
    Add(NewMember),
    /// Promotes the learner once it is in sync.
    Promote { learner: &'r ListedMember<'o>, operation: OperationKind },
    /// Removes `members` in this order. The list is empty while a scale-in waits for the list of nodes.
    Remove { members: Vec<MemberName>, reason: Reason, operation: OperationKind },
    /// Removes a failed member at once.
    RemoveAtOnce(Failure<'r, 'o>),
    /// Removes a failed voter once its successor has room. Until then it keeps its vote, and may return.
    RemoveOnceSuccessorHasRoom { failed: Failure<'r, 'o>, successor: NewMember },
    /// Removes an outdated voter, so that its successor gets its room.
    MakeRoom { member: MemberName, successor: NewMember },
    /// Transfers the leadership away from a member with wrong data, because a new member would copy that data.
    MoveLeader(&'r ListedMember<'o>),
}

impl Change<'_, '_> {
    /// Returns the member that this change needs room for.
    pub(crate) fn new_member(&self) -> Option<&NewMember> {
        match self {
            Self::Add(new)
            | Self::RemoveOnceSuccessorHasRoom { successor: new, .. }
            | Self::MakeRoom { successor: new, .. } => Some(new),
            _ => None,
        }
    }

    pub(super) fn is_scale_out(&self) -> bool {
        match self {
            Self::Add(NewMember { operation, .. }) | Self::Promote { operation, .. } => {
                *operation == OperationKind::ScaleOut
            }
            _ => false,
        }
    }

    /// Returns whether this is a planned removal of `member`.
    pub(crate) fn removes(&self, member: &MemberName) -> bool {
        matches!(self, Self::Remove { members, .. } if members.contains(member))
    }
}

/// Returns the next change, or `None` if no change is due.
pub(crate) fn choose<'r, 'o>(
    effective: &'r EffectiveSpec,
    membership: &'r Membership<'o>,
) -> Option<Change<'r, 'o>> {
    let mut may_return = None;
    for failed in failure::replaceable_members(effective, membership) {
        if !failed.may_return() || membership.voters() > effective.replicas {
            return Some(Change::RemoveAtOnce(failed));
        }
        may_return.get_or_insert(failed);
    }
    // An unmanaged member means that the user is changing the membership too.
    if !membership.unmanaged.is_empty() {
        return None;
    }
    let migration = migration::next(effective, membership);
    let have = membership.members.len();
    let want = effective.replicas;
    let target = migration::target_size(effective, migration.as_ref());
    if have > target {
        let moving = migration.map(|migration| &migration.member.name);
        let members = surplus_members(membership, have - target, moving);
        let reason = Reason::TooMany { have, want };
        return Some(Change::Remove { members, reason, operation: OperationKind::ScaleIn });
    }
    if let Some(leader) = leader_with_wrong_data(membership) {
        return Some(Change::MoveLeader(leader));
    }
    let is_replacing = migration.is_some() || membership.observed.memory().was_doing(OperationKind::Replace);
    let is_update =
        migration.as_ref().is_some_and(|next| matches!(next.reason, Reason::SettingsDiffer { .. }));
    let operation = match is_replacing {
        _ if is_update => OperationKind::Roll,
        true => OperationKind::Replace,
        false => OperationKind::ScaleOut,
    };
    if let Some(learner) = membership.learners().next() {
        return Some(promote_or_remove(membership, learner, operation));
    }
    if let Some(failed) = may_return
        && (have >= want || !safety::has_voters_to_add(membership))
    {
        return Some(replace(membership, failed));
    }
    if have < want {
        let reason = Reason::TooFew { have, want };
        return Some(Change::Add(NewMember { reason, operation, avoid: Avoid::default(), replaces: None }));
    }
    let migration::Migration { member, reason, destination } = migration?;
    if have < target {
        let avoid = destination.unwrap_or_else(|| placement::for_successor(membership, &member.name));
        let successor = NewMember { reason, operation, avoid, replaces: None };
        let has_spare = membership.voters() >= 3 && membership.healthy_voters() == membership.voters();
        // A PVC that cannot be bound would not get the voter's room.
        let takes_room = is_update && has_spare && effective.spec.storage.medium.is_some();
        return Some(match takes_room && room::is_missing(membership.observed) {
            true => Change::MakeRoom { member: member.name.clone(), successor },
            false => Change::Add(successor),
        });
    }
    Some(Change::Remove { members: vec![member.name.clone()], reason, operation })
}

fn replace<'r, 'o>(membership: &Membership<'o>, failed: Failure<'r, 'o>) -> Change<'r, 'o> {
    let successor = NewMember {
        reason: failed.reason(),
        operation: OperationKind::Replace,
        avoid: placement::for_successor(membership, &failed.member.name),
        replaces: Some(failed.member.name.clone()),
    };
    Change::RemoveOnceSuccessorHasRoom { failed, successor }
}

/// Promotes the learner, unless it has never started and finds no room. That learner is removed, so that the search for
/// room starts again with a reservation. Either it has lost its node, or an operator before 0.6 added it without one.
fn promote_or_remove<'r, 'o>(
    membership: &Membership<'o>,
    learner: &'r ListedMember<'o>,
    operation: OperationKind,
) -> Change<'r, 'o> {
    if learner.listed.started() || !room::is_overdue(membership.observed, &learner.name) {
        return Change::Promote { learner, operation };
    }
    let reason = Reason::LearnerWithoutRoom { member: learner.name.clone() };
    Change::Remove { members: vec![learner.name.clone()], reason, operation }
}

/// Returns the leader if the members' data differs and the user has asked to replace the leader. That request declares
/// its data wrong.
fn leader_with_wrong_data<'r, 'o>(membership: &'r Membership<'o>) -> Option<&'r ListedMember<'o>> {
    if !membership.observed.data_are_disputed() {
        return None;
    }
    let requested = membership.observed.member_to_replace()?;
    membership.member(&requested).filter(|member| membership.is_leader(member.listed.id))
}

/// Chooses `count` members to remove. It prefers unhealthy members, then learners, then damaged members, then those in
/// the fullest zone and on the fullest node, and then the newest. If the leader is chosen, it is removed last.
///
/// The `moving` member does not count towards its zone and node, because it is about to leave them.
fn surplus_members(
    membership: &Membership<'_>,
    count: usize,
    moving: Option<&MemberName>,
) -> Vec<MemberName> {
    if are_zones_loading(membership.observed) {
        return Vec::new();
    }
    let mut staying: Vec<_> = membership.members.iter().collect();
    let mut leaving = Vec::new();
    for _ in 0..count {
        let next = staying.iter().copied().min_by_key(|member| {
            let others = staying.iter().copied().filter(|other| Some(&other.name) != moving);
            let neighbors = placement::neighbors(membership.observed, member, others);
            // `safety` removes no other healthy voter while the state of this member is unknown.
            let blocks_others = member.record.state.error().is_some() && Some(&member.name) == moving;
            let fitness =
                (member.healthy(), !member.listed.learner, !member.record.is_damaged() && !blocks_others);
            (fitness, Reverse(neighbors), Reverse(member.name.ordinal()))
        });
        let Some(next) = next else { break };
        staying.retain(|member| member.name != next.name);
        leaving.push(next);
    }
    leaving.sort_by_key(|member| membership.is_leader(member.listed.id));
    leaving.into_iter().map(|member| member.name.clone()).collect()
}

/// Returns whether a scale-in must wait for the list of nodes, which an operator lacks just after its start.
fn are_zones_loading(observed: &Observed) -> bool {
    let scale_in = observed.memory().operation_of(OperationKind::ScaleIn);
    let start = scale_in.and_then(|last| last.started_at.as_ref());
    observed.topology == Topology::Pending
        && start.is_none_or(|start| observed.now.duration_since(start.0) < NODE_LIST_TIMEOUT)
}
