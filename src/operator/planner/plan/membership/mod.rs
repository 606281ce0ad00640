//! Adds, replaces and removes the members of a cluster that has a quorum, one at a time.
//!
//! Scaling and replacement share four stages, which every reconcile runs from the start:
//!
//! | Stage | Question | Module |
//! |---|---|---|
//! | Choose the change | Which member joins or leaves next? | [`choose`](mod@choose), from [`failure`] and [`migration`] |
//! | Find room | Does the new member's Pod have a node and a volume? | [`room`] |
//! | Check safety | Do the quorum and the data survive the step? | [`safety`] |
//! | Act | Is the step `AddLearner`, `Promote`, `Remove` or `MoveLeader`? | [`steps`] |
//!
//! A scale-out finds room, adds a learner and promotes it. A scale-in removes a member. After every removal,
//! [`cleanup`] deletes the member's Pod. Once that is gone, it retains or deletes the PVC. The PVC of a replaced member
//! is *quarantined*: it is annotated when the replacement begins, and retained for `quarantineHours` after the removal.
//!
//! # When a member is replaced
//!
//! A replacement removes the old member and adds a *successor*, which has a new name and a new volume. The cause
//! decides when the old member is removed:
//!
//! | Cause | The old member is removed |
//! |---|---|
//! | Its data is lost or corrupt, or its volume is bound to a node that is gone | At once |
//! | Its repair has stalled for the timeout | At once |
//! | The leader cannot replicate to it for the timeout | Once the successor has room |
//! | A drain has evicted it from the node of its volume, and it is a learner or `onDrain` is `Migrate` | Once the successor has room |
//! | The user asks to replace it, and it is down | After 10 seconds, or the timeout if it has restarted since |
//! | The user asks to replace it, and it is healthy | Once the successor is a voter |
//! | It moves off a draining node, or for `spec.storage` or `rebalance` | Once the successor is a voter |
//! | It has no PVC, and its Pod is outdated | Once the successor is a voter, or lacks room. After 30 seconds if it is down |
//! | It has no PVC, and has failed in any of these ways | At once, because only that frees its room |
//!
//! The timeout is `unhealthyAfterSeconds`, or the time that a member needs to read a large store. The settings named here
//! are fields of `spec.replacement`. A failed learner, or a failed voter in excess of `spec.replicas`, waits for no
//! successor. A learner that never finds room is removed too.
//!
//! A failed voter is removed before its successor is added, as in etcd, because the strict reconfiguration check
//! refuses an addition while one of three voters is down. `plan/tests/transcripts/member-unreachable.txt` shows each step.
//!
//! # What delays a replacement
//!
//! 1. **An earlier rule in [`plan`](super) wins.** For example, the cluster is paused or has no quorum, or a Pod must be
//!    recreated. An incompatible image halts every change except a removal that is due at once.
//! 2. **The timeout has not passed.** [`health`](super::health) lists what resets its timer.
//! 3. **The spec limits it.** `enabled` and `maxPerHour` apply to lost data, a stalled repair and an unreachable
//!    member, unless the user has asked for the replacement.
//! 4. **The cluster has a member that the operator did not create.** No member is added then, and a member is removed
//!    only if its data is lost or corrupt, or its node is gone.
//! 5. **Another change goes first.** Every replacement waits for a scale-in, and for the promotion of a learner that is
//!    in sync. [`choose`](mod@choose) has the full order.
//! 6. **The successor has no room.** A rolling update may go first meanwhile. See [`Progress::Stalled`].
//! 7. **The step is not safe.** For example, too few voters are healthy, or the members' data differs. See [`safety`].
//! 8. **A member is not ready for the step.** A member that serves must first leave the client Service and transfer its
//!    leadership. A learner must catch up before its promotion. See [`steps`].

mod choose;
mod cleanup;
mod failure;
mod migration;
mod room;
mod steps;

use std::collections::BTreeSet;

use kvorum_api::OperationKind;

pub(super) use self::choose::{Change, choose};
pub(super) use self::cleanup::clean_up;
pub(super) use self::failure::{wait_for_rate_limit, wait_for_return};
pub(crate) use self::migration::{is_move_stuck, misplaced_member};
pub(super) use self::room::{
    Turn, delete_reservation_pod, delete_waiting_pod, is_overdue, next_turn, successor_needs_quota,
};
pub(super) use self::steps::transfer_leadership;

use self::room::{NewMember, Room};
use super::action::wait;
use super::safety;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::Membership;
use crate::reason::WaitingOn;
use crate::step::Plan;

/// The next step of a change.
pub(super) enum Progress {
    /// The change is advancing or waiting, and holds back rolling updates.
    Active(Plan),
    /// The new member has no room, so `update::overtake` may put other work first.
    Stalled(Plan),
}

/// Plans the next step of `change`.
pub(super) fn advance(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    change: &Change<'_, '_>,
) -> Progress {
    match change {
        Change::Add(new) => {
            with_room(effective, membership, new, safety::against_adding(membership), |name| {
                steps::add_learner(effective, membership, name, new)
            })
        }
        Change::RemoveOnceSuccessorHasRoom { failed, successor } => {
            let obstacle = safety::against_removing(membership, failed.member);
            with_room(effective, membership, successor, obstacle, |_| {
                steps::remove_failed(membership, failed)
            })
        }
        Change::Promote { learner, operation } => {
            let plan = steps::promote(effective, membership, learner, *operation);
            let is_rejected = room::rejection(membership.observed, &learner.name).is_some();
            if is_rejected { Progress::Stalled(plan) } else { Progress::Active(plan) }
        }
        Change::RemoveAtOnce(failed) => Progress::Active(steps::remove_failed(membership, failed)),
        Change::Remove { members, reason, operation } => {
            Progress::Active(steps::remove_gracefully(membership, members, reason.clone(), *operation))
        }
        Change::MakeRoom { member, successor } => {
            let (reason, leaving) = (successor.reason.clone(), std::slice::from_ref(member));
            Progress::Active(steps::remove_gracefully(membership, leaving, reason, successor.operation))
        }
        Change::MoveLeader(leader) => {
            Progress::Active(transfer_leadership(membership, leader, &[], OperationKind::Replace))
        }
    }
}

/// Finds room for `new`. Calls `act` with its name once it has room and the safety check reports no `obstacle`.
fn with_room(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    new: &NewMember,
    obstacle: Option<WaitingOn>,
    act: impl FnOnce(MemberName) -> Plan,
) -> Progress {
    let wait_for = |obstacle| wait(new.reason.clone(), Some(obstacle), Some(new.operation), None);
    let plan = match (room::find(effective, membership, new), obstacle) {
        (Room::Found(name), None) => return Progress::Active(act(name)),
        // Connections become stable within seconds, so the search for room continues meanwhile.
        (Room::Pending(plan), None | Some(WaitingOn::Settled { .. })) => plan,
        (Room::Missing(plan), None | Some(WaitingOn::Settled { .. })) => return Progress::Stalled(plan),
        // While the change is blocked, a pending Pod must not take a node that a voter needs.
        (_, Some(obstacle)) => {
            delete_waiting_pod(membership.observed, new.operation).unwrap_or_else(|| wait_for(obstacle))
        }
    };
    if room::has_yielded_to_update(membership.observed) {
        Progress::Stalled(plan)
    } else {
        Progress::Active(plan)
    }
}

/// Returns the voters to take out of the client Service before their removal. There are none until the first of those
/// removals is safe.
pub(super) fn leaving_voters(effective: &EffectiveSpec, membership: &Membership<'_>) -> BTreeSet<MemberName> {
    let members = match choose(effective, membership) {
        Some(Change::Remove { members, .. }) => members,
        Some(Change::MakeRoom { member, .. }) => vec![member],
        Some(Change::RemoveAtOnce(failed)) if failed.may_have_clients() => vec![failed.member.name.clone()],
        _ => Vec::new(),
    };
    let first = members.first().and_then(|name| membership.member(name));
    if first.is_none_or(|first| safety::against_removing(membership, first).is_some()) {
        return BTreeSet::new();
    }
    members.into_iter().filter(|name| steps::ready_voter_pod(membership, name).is_some()).collect()
}

/// Returns the members that have failed or are moving. Their PVCs get the quarantine annotation at once.
pub(super) fn replaced_members(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
) -> BTreeSet<MemberName> {
    let failed = failure::failed_members(effective, membership).map(|failed| failed.member);
    let moving = migration::next(effective, membership).map(|migration| migration.member);
    failed.chain(moving).map(|member| member.name.clone()).collect()
}
