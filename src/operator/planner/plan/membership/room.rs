//! Finds *room* for a new member, which is a node and a volume, before the membership changes.
//!
//! Only the scheduler knows whether there is room. So the operator creates the member's PVC and Pod first, as a
//! *reservation*, and the server in it waits to be added. A reservation has no vote and no data, so its Pod can be
//! deleted at any time.
//!
//! The scheduler prefers older Pods, but a Pod that it has rejected may be in a backoff when a node becomes free. So the
//! operator arranges which Pod gets a node:
//!
//! - A reservation's pending Pod could take the node of a restarting voter, so it is deleted until that voter is scheduled.
//! - If a successor needs the node of the failed voter, both Pods are deleted, and the successor's is created first. If
//!   it still does not fit, the failed voter's next Pod returns to that node.

use jiff::SignedDuration;
use kvorum_api::OperationKind;

use crate::assess::{AssessedVolume, VolumeRole, assess};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership, outdated};
use crate::observed::{Avoid, Observed, Topology, Volume};
use crate::plan::action::{act, wait};
use crate::plan::health::{self, Health};
use crate::plan::{claims, safety, start_options};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, StartOptions, Step};

/// A Pod normally gets its node within this time, including the provisioning of a volume.
const PLACED_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// A member that needs room.
pub(crate) struct NewMember {
    pub(super) reason: Reason,
    pub(super) operation: OperationKind,
    /// Where its Pod must not be scheduled.
    pub(super) avoid: Avoid,
    /// The failed voter that is removed before this member is added.
    pub(super) replaces: Option<MemberName>,
}

/// The state of the search for room.
pub(super) enum Room {
    /// The Pod with this name has a node and a volume. It may not run yet.
    Found(MemberName),
    /// The search is making progress.
    Pending(Plan),
    /// Kubernetes rejects the Pod or the PVC, or the Pod has been pending for longer than [`health::slow_start`] allows.
    Missing(Plan),
}

/// Plans the next step towards a node and a volume for `new`.
pub(super) fn find(effective: &EffectiveSpec, membership: &Membership<'_>, new: &NewMember) -> Room {
    let observed = membership.observed;
    let name =
        reservation(observed).cloned().unwrap_or_else(|| observed.member_name(observed.next_ordinal()));
    let subject = new.replaces.as_ref().or(Some(&name));
    let wait_for = |waiting_on| wait(new.reason.clone(), Some(waiting_on), Some(new.operation), subject);
    if let Some(plan) = claims::discard_outdated(effective, observed, &name, new.operation) {
        return Room::Pending(plan);
    }
    if let Some(voter) = voter_without_room(membership, &name, new) {
        return Room::Pending(wait_for(WaitingOn::Starting { members: vec![voter.clone()] }));
    }
    let no_room = |plan, cause| {
        let waiting_on = Some(describe_missing_room(effective, membership, &name, cause));
        Room::Missing(delete_failed_pod(membership, &name, new).unwrap_or(Plan { waiting_on, ..plan }))
    };
    let Some(pod) = observed.pod(&name).filter(|pod| !pod.state.is_terminated()) else {
        let start_options = start_options::reserve(effective, membership, &name, new.replaces.as_ref());
        let step = Step::Start(StartOptions { avoid: new.avoid.clone(), ..start_options });
        let start = act(step, new.reason.clone(), new.operation, subject);
        return match rejection(observed, &name) {
            Some(error) => no_room(start, error.to_owned()),
            None => Room::Pending(start),
        };
    };
    if pod.state.is_stopping() {
        return Room::Pending(wait_for(WaitingOn::Stopping { members: vec![name.clone()] }));
    }
    let fields = outdated(pod, &effective.settings);
    if !fields.is_empty() {
        let reason = Reason::SettingsDiffer { member: name.clone(), fields };
        return Room::Pending(act(
            Step::Stop { member: name.clone(), basis: Basis::NotVoter },
            reason,
            new.operation,
            subject,
        ));
    }
    if is_placed(observed, &name) {
        return Room::Found(name);
    }
    let starting = wait_for(WaitingOn::Starting { members: vec![name.clone()] });
    match health::slow_start(observed, &name) {
        Some(WaitingOn::Pod { detail, .. }) if is_overdue(observed, &name) => no_room(starting, detail),
        Some(waiting_on) => Room::Missing(wait_for(waiting_on)),
        None => Room::Pending(starting),
    }
}

/// Returns the reservation that can still become a member.
pub(super) fn reservation(observed: &Observed) -> Option<&MemberName> {
    observed
        .reservations()
        .filter(|(name, volume)| is_usable(observed, name, volume))
        .map(|(name, _)| name)
        .last()
}

fn is_usable(observed: &Observed, name: &MemberName, volume: &Volume) -> bool {
    // On a dead node, a Pod never finishes terminating.
    let is_stuck = observed.pod(name).is_some_and(|pod| {
        pod.state.is_stopping() && pod.node.is_some() && pod.is_older(observed.now, health::timeout(observed))
    });
    let is_unavailable =
        observed.is_out_of_reach(volume) || (volume.is_terminating() && !claims::is_unbound(volume));
    name.ordinal() >= observed.first_unused_ordinal() && !is_stuck && !is_unavailable
}

fn is_placed(observed: &Observed, name: &MemberName) -> bool {
    observed.pod(name).is_some_and(|pod| pod.is_scheduled())
        && observed.volume(name).is_some_and(|volume| !claims::is_unbound(volume))
}

/// Returns whether the Pod has waited for a node or a volume for longer than usual.
pub(crate) fn is_overdue(observed: &Observed, name: &MemberName) -> bool {
    let pod = observed.pod(name).filter(|pod| pod.state.is_starting());
    pod.is_some_and(|pod| pod.is_older(observed.now, PLACED_WITHIN)) && !is_placed(observed, name)
}

/// Returns whether the next member has waited for a node for longer than usual, or exceeds a ResourceQuota.
pub(super) fn is_missing(observed: &Observed) -> bool {
    match reservation(observed) {
        Some(name) => is_overdue(observed, name),
        None => observed.lacks_quota(&observed.member_name(observed.next_ordinal())),
    }
}

/// Returns why the member's Pod or PVC could not be created.
pub(super) fn rejection<'o>(observed: &'o Observed, name: &MemberName) -> Option<&'o str> {
    let member = observed.member(name);
    if member.pod.is_some() { None } else { member.start_failure.as_deref() }
}

/// Returns a voter whose node or ResourceQuota the `reserved` Pod could take, or has taken.
fn voter_without_room<'r>(
    membership: &'r Membership<'_>,
    reserved: &MemberName,
    new: &NewMember,
) -> Option<&'r MemberName> {
    let observed = membership.observed;
    let is_being_placed = observed.pod(reserved).is_some() && !is_overdue(observed, reserved);
    let needs_room = |voter: &&ListedMember<'_>| {
        if new.replaces.as_ref() == Some(&voter.name) {
            observed.lacks_quota(&voter.name) && !is_being_placed
        } else {
            observed.lacks_quota(&voter.name) || is_restarting(membership, voter, reserved)
        }
    };
    membership.managed_voters().find(needs_room).map(|voter| &voter.name)
}

/// Returns whether the voter is expected back and waits for a node. If it still has none after [`PLACED_WITHIN`], it no
/// longer delays the search, unless it needs the same node as the reservation.
fn is_restarting(membership: &Membership<'_>, voter: &ListedMember<'_>, reserved: &MemberName) -> bool {
    let observed = membership.observed;
    let is_expected_back = || match health::classify(membership, voter) {
        Health::Unreachable { since } => observed.now < health::failure_time(observed, since),
        health => matches!(health, Health::Restarting | Health::Unknown),
    };
    if voter.is_scheduled() || !is_expected_back() {
        return false;
    }
    let is_recent = |time| observed.now.duration_since(time) < PLACED_WITHIN;
    let is_new = match voter.pod {
        Some(pod) => pod.created.is_some_and(is_recent),
        None => rejection(observed, &voter.name).is_none(),
    };
    let node = observed.volume(reserved).and_then(|volume| volume.node.as_deref());
    is_new
        || health::unhealthy_since(observed, &voter.name).is_none_or(is_recent)
        || (node.is_some() && node == voter.node())
}

/// Deletes the Pod of a reservation if no change needs it, or if a voter needs its room.
pub(crate) fn delete_reservation_pod(membership: &Membership<'_>, new: Option<&NewMember>) -> Option<Plan> {
    let observed = membership.observed;
    observed.reservations().find_map(|(name, _)| {
        let pod = observed.pod(name).filter(|pod| !pod.state.is_stopping())?;
        let member = name.clone();
        let reason = match new {
            Some(new) if reservation(observed) == Some(name) && !pod.is_inspect_only => {
                voter_without_room(membership, name, new).map(|_| Reason::VotersGoFirst { member })?
            }
            _ => Reason::ReservationUnused { member },
        };
        Some(act(
            Step::Stop { member: name.clone(), basis: Basis::NotVoter },
            reason,
            OperationKind::Restore,
            Some(name),
        ))
    })
}

/// Deletes the Pod of a reservation that still waits for a node or a volume.
pub(crate) fn delete_waiting_pod(observed: &Observed, operation: OperationKind) -> Option<Plan> {
    let is_waiting = |name: &&MemberName| {
        observed.pod(name).is_some_and(|pod| pod.state.is_starting()) && !is_placed(observed, name)
    };
    let name = observed.reservations().map(|(name, _)| name).find(is_waiting)?;
    let reason = Reason::VotersGoFirst { member: name.clone() };
    Some(act(Step::Stop { member: name.clone(), basis: Basis::NotVoter }, reason, operation, Some(name)))
}

/// Returns whether the reservation has given up its Pod for the rolling update in progress.
pub(super) fn has_yielded_to_update(observed: &Observed) -> bool {
    let has_no_pod = |name| observed.pod(name).is_none_or(|pod| pod.state.is_stopping());
    observed.memory().is_rolling() && reservation(observed).is_some_and(has_no_pod)
}

/// Deletes the Pod of the failed voter if it may hold the node or the ResourceQuota that its successor lacks. Each
/// Pod of the failed voter first gets the whole replacement timeout to rejoin.
fn delete_failed_pod(membership: &Membership<'_>, successor: &MemberName, new: &NewMember) -> Option<Plan> {
    let observed = membership.observed;
    let failed = new.replaces.as_ref()?;
    let pod = observed.pod(failed).filter(|pod| !pod.state.is_stopping())?;
    let holds_node = pod.node.as_ref().is_some_and(|node| match &observed.topology {
        Topology::Known(nodes) => nodes.suitable.contains(node),
        _ => true,
    });
    let holds_room =
        (holds_node && is_overdue(observed, successor)) || successor_needs_quota(observed, new, failed);
    let has_had_time = pod.is_older(observed.now, health::timeout(observed).max(PLACED_WITHIN));
    let reason = Reason::SuccessorNeedsRoom { member: failed.clone(), successor: successor.clone() };
    let stop = Step::Stop { member: failed.clone(), basis: Basis::NotServing };
    (holds_room && has_had_time).then(|| act(stop, reason, new.operation, Some(failed)))
}

/// Which Pod is created next while a failed voter has none.
#[expect(clippy::large_enum_variant, reason = "each reconcile creates only one")]
pub(crate) enum Turn {
    FailedVoter,
    /// The successor's Pod is being recreated. Contains the step that deletes the old one, if that is still due.
    Successor(Option<Plan>),
}

/// A new Pod has no backoff, so the successor gets one before the failed voter does.
pub(crate) fn next_turn(observed: &Observed, new: &NewMember, failed: &ListedMember<'_>) -> Turn {
    let is_about_to_start = new.replaces.as_ref() == Some(&failed.name)
        && failed.pod.is_none()
        && failed.record.start_failure.is_none();
    let successor = match reservation(observed) {
        Some(successor) if is_about_to_start && !has_yielded_to_update(observed) => successor,
        _ => return Turn::FailedVoter,
    };
    if is_overdue(observed, successor) {
        let reason = Reason::SuccessorNeedsRoom { member: failed.name.clone(), successor: successor.clone() };
        let stop = Step::Stop { member: successor.clone(), basis: Basis::NotVoter };
        return Turn::Successor(Some(act(stop, reason, new.operation, Some(&failed.name))));
    }
    let has_no_pod = observed.pod(successor).is_none_or(|pod| pod.state.is_stopping() && pod.node.is_none());
    if has_no_pod && rejection(observed, successor).is_none() {
        Turn::Successor(None)
    } else {
        Turn::FailedVoter
    }
}

/// Returns whether `new` replaces `member`, has its PVC, and lacks the ResourceQuota for its Pod.
pub(crate) fn successor_needs_quota(observed: &Observed, new: &NewMember, member: &MemberName) -> bool {
    new.replaces.as_ref() == Some(member)
        && !observed.lacks_quota(member)
        && reservation(observed).is_some_and(|successor| observed.lacks_quota(successor))
}

/// Describes why the member has no room. Extends the `cause` from Kubernetes with advice on PVCs that the user could
/// delete, and on a rolling update that is blocked.
fn describe_missing_room(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    name: &MemberName,
    cause: String,
) -> WaitingOn {
    let observed = membership.observed;
    let lacks_volume = cause.contains("PVC");
    let mut parts = vec![cause];
    // A restore in place that is canceled returns to the replaced volumes.
    let deletable = assess(observed).volumes().filter(|found| found.role != VolumeRole::Replaced);
    for AssessedVolume { name: former, volume, .. } in deletable {
        if lacks_volume && former != name && membership.member(former).is_none() && !volume.is_terminating() {
            let state = if volume.is_quarantined() { "quarantined" } else { "retained" };
            parts.push(format!(
                "the {state} PVC {former} holds a volume, so delete it if you do not need its data"
            ));
        }
    }
    if observed.pod(name).is_some()
        && let Some(node) = observed.volume(name).and_then(|volume| volume.node.as_ref())
    {
        parts.push(format!(
            "the empty PVC {name} is bound to node {node}, so delete it to allow another node"
        ));
    }
    let is_outdated = |voter: &ListedMember<'_>| !voter.outdated(&effective.settings).is_empty();
    if safety::lacks_spare_voter(membership, effective.replicas)
        && membership.managed_voters().any(is_outdated)
    {
        let voters = membership.voters();
        parts.push(format!(
            "the rolling update would interrupt the cluster, so set spec.replicas to {voters} to allow it"
        ));
    }
    WaitingOn::Room { member: name.clone(), detail: parts.join("; ") }
}
