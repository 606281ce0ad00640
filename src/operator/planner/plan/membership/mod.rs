//! Changes the members of a cluster that has a quorum, one at a time.
//!
//! Scaling, replacement and migration share one flow, which every reconcile runs from the start:
//!
//! | Stage | Question | Module |
//! |---|---|---|
//! | Choose the change | Which member joins or leaves next? | [`choose`](mod@choose), from [`failure`] and [`migration`] |
//! | Find room | Does the new member have a node and a volume? | [`room`] |
//! | Check safety | Does the quorum survive the step? | [`safety`] |
//! | Act | Is it `MemberAdd`, `MemberPromote`, `MemberRemove` or `MoveLeader`? | [`steps`] |
//!
//! | Cause | Order |
//! |---|---|
//! | Scale-out | Find room, add a learner, promote it |
//! | Scale-in | Remove |
//! | A healthy member moves | Find room, add a learner, promote it, remove the old member |
//! | A voter is unreachable | Find room, remove the voter, add a learner, promote it |
//! | A member's data is lost or damaged | Remove it, find room, add a learner, promote it |
//!
//! A failed voter is removed before its successor is added, as in etcd, because the strict reconfiguration check
//! refuses an addition while one of three voters is down. [`cleanup`] then deletes its Pod and releases its PVC.
//!
//! In this directory, a [`Membership`] is the result of a linearizable `MemberList`, and a `Seat` is one member of it with
//! its Pod (`process`), its PVC (`disk`) and its response to `Status` (`told`).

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
pub(super) use self::room::{delete_waiting_pod, release_pod, successor_needs_quota};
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
    /// The change goes before rolling updates.
    Active(Plan),
    /// The new member has no room, so other work goes first.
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
        Change::Replace { failed, successor } => {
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
        Change::RemoveFailed(failed) => Progress::Active(steps::remove_failed(membership, failed)),
        Change::Remove { members, reason, operation } => {
            Progress::Active(steps::remove_gracefully(membership, members, reason.clone(), *operation))
        }
        Change::MoveLeader(leader) => {
            Progress::Active(transfer_leadership(membership, leader, &[], OperationKind::Replace))
        }
    }
}

/// Finds room for `new`, and calls `act` with its name once the safety check reports no `obstacle`.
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
        // Connections become stable within seconds, so the search goes on meanwhile.
        (Room::Pending(plan), None | Some(WaitingOn::Settled { .. })) => plan,
        (Room::Missing(plan), None | Some(WaitingOn::Settled { .. })) => return Progress::Stalled(plan),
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

/// Returns the voters to take out of the client Service. There are none until the first removal is safe.
pub(super) fn leaving_voters(effective: &EffectiveSpec, membership: &Membership<'_>) -> BTreeSet<MemberName> {
    let members = match choose(effective, membership) {
        Some(Change::Remove { members, .. }) => members,
        Some(Change::RemoveFailed(failed)) if failed.may_have_clients() => vec![failed.member.name.clone()],
        _ => Vec::new(),
    };
    let first = members.first().and_then(|name| membership.member(name));
    if first.is_none_or(|first| safety::against_removing(membership, first).is_some()) {
        return BTreeSet::new();
    }
    members.into_iter().filter(|name| steps::ready_voter_pod(membership, name).is_some()).collect()
}

/// Returns the members that have failed or are moving. Their PVCs are quarantined when they leave.
pub(super) fn replaced_members(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
) -> BTreeSet<MemberName> {
    let failed = failure::failed_members(effective, membership).map(|failed| failed.member);
    let moving = migration::next(effective, membership).map(|migration| migration.member);
    failed.chain(moving).map(|member| member.name.clone()).collect()
}
