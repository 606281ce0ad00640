//! Decides which voter *moves*: it is replaced, but is removed only after its successor has been promoted.
//!
//! One voter moves at a time. The causes are, in order of priority:
//!
//! 1. The user has asked to replace it.
//! 2. Its volume is bound to a node that is being drained, and `spec.replacement.onDrain` is `Migrate`.
//!    A voter without a PVC always moves then. Among fewer than three, a cordon is enough, because no drain may evict it.
//! 3. `spec.storage` asks for another storage class or a smaller volume, or it has no PVC and its Pod is outdated.
//! 4. It shares its node or zone with too many voters, and `spec.replacement.rebalance` is on.

use std::cmp::Reverse;

use jiff::SignedDuration;
use kvorum_api::OnDrain;

use crate::effective::EffectiveSpec;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Avoid, Volume};
use crate::placement::{Placement, Risk, rebalances};
use crate::plan::{claims, health};
use crate::reason::Reason;
use crate::resize;

/// A rebalancing move is optional, so it is postponed if its successor gets no node within this time.
const SCHEDULING_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);

/// A voter that moves.
pub(super) struct Migration<'r, 'o> {
    pub(super) member: &'r ListedMember<'o>,
    pub(super) reason: Reason,
    /// Where its successor must not run, if the move is for rebalancing.
    pub(super) destination: Option<Avoid>,
}

/// Returns `spec.replicas`, plus one while a voter moves.
pub(super) fn target_size(effective: &EffectiveSpec, migration: Option<&Migration<'_, '_>>) -> usize {
    effective.replicas + usize::from(migration.is_some())
}

/// Returns the voter that moves next.
pub(super) fn next<'r, 'o>(
    effective: &EffectiveSpec,
    membership: &'r Membership<'o>,
) -> Option<Migration<'r, 'o>> {
    let required = requested(membership)
        .or_else(|| on_drained_node(effective, membership))
        .or_else(|| on_outdated_volume(effective, membership));
    if let Some((member, reason)) = required {
        return Some(Migration { member, reason, destination: None });
    }
    let Misplaced { member, risk, avoid } = misplaced_member(effective, membership)?;
    let reason = Reason::Misplaced { member: member.name.clone(), domain: risk.to_string() };
    Some(Migration { member, reason, destination: Some(avoid) })
}

fn requested<'r, 'o>(membership: &'r Membership<'o>) -> Option<(&'r ListedMember<'o>, Reason)> {
    let member = membership.observed.member_to_replace()?;
    let voter = membership.managed_voters().find(|voter| voter.name == member)?;
    Some((voter, Reason::ReplacementRequested { member }))
}

fn on_drained_node<'r, 'o>(
    effective: &EffectiveSpec,
    membership: &'r Membership<'o>,
) -> Option<(&'r ListedMember<'o>, Reason)> {
    let migrates = effective.spec.replacement.on_drain == OnDrain::Migrate;
    let movable = membership.managed_voters().filter(|voter| migrates || voter.record.is_ephemeral());
    movable.filter(|voter| voter.healthy()).find_map(|voter| {
        let member = voter.name.clone();
        if let Some(node) = health::draining_node(membership, voter) {
            return Some((voter, Reason::NodeDrained { member, node: node.to_owned() }));
        }
        let node = health::cordoned_node(membership, voter)?.to_owned();
        (voter.record.is_ephemeral() && effective.replicas < 3)
            .then_some((voter, Reason::NodeCordoned { member, node }))
    })
}

/// Returns the next voter to move to the storage class, the smaller size or the settings in the spec. A voter that is
/// down goes first, and the leader goes last.
///
/// The successor's node is chosen for one particular voter, so the choice must survive a restart or an election. The
/// quarantine annotation on that voter's PVC records it.
fn on_outdated_volume<'r, 'o>(
    effective: &EffectiveSpec,
    membership: &'r Membership<'o>,
) -> Option<(&'r ListedMember<'o>, Reason)> {
    let observed = membership.observed;
    let outdated = membership.managed_voters().filter_map(|voter| {
        let member = voter.name.clone();
        if voter.record.is_ephemeral() {
            let fields = voter.outdated(&effective.settings);
            return (!fields.is_empty()).then_some((voter, Reason::SettingsDiffer { member, fields }));
        }
        let claim = voter.volume?.claim.as_ref()?;
        if resize::is_too_large(observed, claim) && resize::shrink_blocker(observed).is_none() {
            return Some((voter, Reason::VolumeTooLarge { member, size: effective.claim_size().to_owned() }));
        }
        let class = effective.spec.storage.class_name.clone()?;
        claims::has_other_class(effective, claim)
            .then_some((voter, Reason::StorageClassChanged { member, class }))
    });
    outdated.min_by_key(|(voter, _)| {
        let is_down = health::is_down_for(observed, voter, health::RESTARTED_WITHIN);
        let is_chosen = voter.volume.is_some_and(Volume::is_quarantined);
        (!is_down, !is_chosen, membership.is_leader(voter.listed.id))
    })
}

/// A voter that shares its node or zone with too many others.
pub(crate) struct Misplaced<'r, 'o> {
    pub(crate) member: &'r ListedMember<'o>,
    pub(crate) risk: Risk,
    /// Where its successor must not run.
    pub(crate) avoid: Avoid,
}

/// Returns the voter that `spec.replacement.rebalance` moves. A move starts only if all members are healthy and up to
/// date. If the move is abandoned before the promotion, the learner is removed.
pub(crate) fn misplaced_member<'r, 'o>(
    effective: &EffectiveSpec,
    membership: &'r Membership<'o>,
) -> Option<Misplaced<'r, 'o>> {
    let observed = membership.observed;
    let is_postponed = observed.memory().rebalance_retry_time.is_some_and(|time| observed.now < time);
    if is_postponed || membership.voters() < effective.replicas {
        return None;
    }
    let placement = Placement::of(membership, effective.replicas)?;
    let risk = placement.risk()?;
    if !rebalances(observed) {
        return None;
    }
    let members = risk.members.iter().filter_map(|name| membership.member(name));
    let member = members.min_by_key(|member| {
        (member.healthy(), membership.is_leader(member.listed.id), Reverse(member.name.ordinal()))
    })?;
    if membership.voters() > effective.replicas {
        return Some(Misplaced { member, risk, avoid: Avoid::default() });
    }
    let has_started = membership.members.len() > effective.replicas;
    let is_settled =
        |member: &ListedMember<'_>| member.healthy() && member.outdated(&effective.settings).is_empty();
    let may_start = risk.is_avoidable == Some(true) && membership.members.iter().all(is_settled);
    if !has_started && !may_start {
        return None;
    }
    let is_placed = membership.learners().any(|learner| learner.pod.is_some_and(|pod| pod.node.is_some()));
    let avoid = placement.destination(&risk, &member.name).or_else(|| is_placed.then(Avoid::default))?;
    Some(Misplaced { member, risk, avoid })
}

/// Returns whether the successor of a misplaced member finds no node, for example because none has enough memory.
pub(crate) fn is_move_stuck(effective: &EffectiveSpec, membership: &Membership<'_>) -> bool {
    let observed = membership.observed;
    let mut pods = observed.reservations().filter_map(|(name, _)| observed.pod(name));
    pods.any(|pod| pod.node.is_none() && pod.is_older(observed.now, SCHEDULING_TIMEOUT))
        && misplaced_member(effective, membership).is_some()
}
