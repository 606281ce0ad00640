//! Chooses the next change of members. The first rule that applies wins:
//!
//! 1. Remove a failed member that is not worth waiting for.
//! 2. Remove surplus members.
//! 3. Promote the learner.
//! 4. Add a member that `spec.replicas` asks for.
//! 5. Replace an unreachable voter. This goes before rule 4 if too few voters are healthy for an addition.
//! 6. Add the successor of a member that moves, and then remove that member.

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

/// How long a scale-in waits for the list of nodes, before it chooses without the zones.
const NODE_LIST_TIMEOUT: SignedDuration = SignedDuration::from_secs(10);

/// A change of members.
pub(crate) enum Change<'r, 'o> {
    /// Adds a learner once it has room.
    Add(NewMember),
    Promote {
        learner: &'r ListedMember<'o>,
        operation: OperationKind,
    },
    /// Removes `members` in this order. The list is empty while the facts for the choice are being read.
    Remove {
        members: Vec<MemberName>,
        reason: Reason,
        operation: OperationKind,
    },
    /// Removes a failed member at once.
    RemoveFailed(Failure<'r, 'o>),
    /// Removes a failed voter once its successor has room. Until then it keeps its vote, and may return.
    Replace {
        failed: Failure<'r, 'o>,
        successor: NewMember,
    },
    /// Takes the leadership from a member with wrong data, which a new member would copy.
    MoveLeader(&'r ListedMember<'o>),
}

impl Change<'_, '_> {
    /// Returns the member that this change needs room for.
    pub(crate) fn new_member(&self) -> Option<&NewMember> {
        match self {
            Self::Add(new) | Self::Replace { successor: new, .. } => Some(new),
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

/// Returns `None` if the members are as the spec asks, or if the operator must leave them alone.
pub(crate) fn choose<'r, 'o>(
    effective: &'r EffectiveSpec,
    membership: &'r Membership<'o>,
) -> Option<Change<'r, 'o>> {
    let mut unreachable = None;
    for failed in failure::due_now(effective, membership) {
        if !failed.may_return() || membership.voters() > effective.replicas {
            return Some(Change::RemoveFailed(failed));
        }
        unreachable.get_or_insert(failed);
    }
    // An unmanaged member means that the user is changing the membership too.
    if !membership.foreign.is_empty() {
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
    let operation = if is_replacing { OperationKind::Replace } else { OperationKind::ScaleOut };
    if let Some(learner) = membership.learners().next() {
        return Some(finish_learner(membership, learner, operation));
    }
    if let Some(failed) = unreachable.filter(|_| have >= want || !safety::has_voters_to_add(membership)) {
        return Some(replace(membership, failed));
    }
    if have < want {
        let reason = Reason::TooFew { have, want };
        return Some(Change::Add(NewMember { reason, operation, avoid: Avoid::default(), replaces: None }));
    }
    let migration::Migration { member, reason, destination } = migration?;
    if have < target {
        let avoid = destination.unwrap_or_else(|| placement::for_successor(membership, &member.name));
        return Some(Change::Add(NewMember { reason, operation, avoid, replaces: None }));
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
    Change::Replace { failed, successor }
}

/// A learner that has no node and never started is removed, so that the search for room begins again outside the
/// cluster. It has lost its node since it was added, or an operator before 0.6 added it.
fn finish_learner<'r, 'o>(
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

/// If the members' data differs, the user names the wrong one by asking for its replacement.
fn leader_with_wrong_data<'r, 'o>(membership: &'r Membership<'o>) -> Option<&'r ListedMember<'o>> {
    let requested =
        membership.observed.member_to_replace().filter(|_| membership.observed.data_are_disputed())?;
    membership.member(&requested).filter(|member| membership.is_leader(member.listed.id))
}

/// Chooses `count` members to remove: unhealthy ones, learners, damaged ones, those in the fullest zone and on the
/// fullest node, and the newest. A chosen leader leaves last. The place of a `moving` member counts as free.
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
            // No other voter may leave before a member whose state is unknown.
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

/// An operator that has just started has not listed the nodes yet.
fn are_zones_loading(observed: &Observed) -> bool {
    let scale_in = observed.memory().operation_of(OperationKind::ScaleIn);
    let start = scale_in.and_then(|last| last.started_at.as_ref());
    observed.topology == Topology::Pending
        && start.is_none_or(|start| observed.now.duration_since(start.0) < NODE_LIST_TIMEOUT)
}
