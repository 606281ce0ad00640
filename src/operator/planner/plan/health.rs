//! The failure detector: classifies each member of a cluster that has a quorum.
//!
//! The operator may be partitioned from a healthy member, so a failed request of its own is no evidence. This
//! module finds two kinds of failure:
//!
//! - **At once**, if its data is gone: its volume is missing, empty or corrupt, or is bound to a deleted node. A member
//!   whose PVC is terminating serves until its Pod stops, for example in a rolling update. It fails only then. A
//!   member on a node that is out of service also fails at once, but keeps its vote until its successor has room.
//! - **After a timeout**, if the leader cannot replicate to it. The timer starts at `unreachableSince` in the member's
//!   status, and runs for `spec.replacement.unhealthyAfterSeconds`. [`unreachable_since`] lists what resets it.
//!
//! For example, if the network cuts db-2 off at 10:00, db-2 is [`Health::Unreachable`] since 10:00, and fails at 10:05
//! by default. `membership::failure` adds stalled repairs, drains and the user's requests, and decides on the replacement.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::assess::assess;
use crate::feature::incompatible_members;
use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{DataFault, MemberPod, Node, Observed, PodState, Volume};
use crate::reason::WaitingOn;

/// A member that is down for a shorter time may only be restarting.
pub(super) const RESTARTED_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// The usual time for a Pod to be scheduled and for its PVC to bind.
const SCHEDULED_WITHIN: SignedDuration = SignedDuration::from_secs(10);

/// Members report the age of each peer connection, but only up to a limit. They always report at least this age.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(300);

/// The reported age of a connection can be lower than its real age by this much.
const CONNECTION_AGE_ERROR: Duration = Duration::from_secs(30);

/// The health of a listed member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// It serves, or follows the leader as a learner.
    Running,
    /// It does not serve, but its timer does not run, because it is expected to return.
    Restarting,
    /// The leader has been unable to replicate to it since this time.
    Unreachable { since: Timestamp },
    /// Its volume is missing, is empty, holds another member's data, or is terminating without a Pod.
    VolumeLost { detail: String },
    /// Its data has failed a checksum or a comparison.
    Corrupt { detail: String },
    /// Its volume is a copy, or has diverged. Only the user can decide which data is wanted.
    Copied,
    /// Its volume is bound to this node, which is gone.
    NodeGone { node: String },
    /// Its volume is bound to this node, which is out of service. The member has stopped, but its data may return.
    NodeOutOfService { node: String },
    /// Its volume is bound to this node, which has evicted its Pod and accepts no new one.
    Drained { node: String },
    /// It does not serve, and the operator does not know whether the leader can replicate to it.
    Unknown,
}

/// Classifies a member by the first of these that shows a fault: its volume, its response, its node, its connection.
pub(crate) fn classify(membership: &Membership<'_>, member: &ListedMember<'_>) -> Health {
    if member.healthy() {
        return Health::Running;
    }
    classify_volume(member)
        .or_else(|| classify_response(member))
        .or_else(|| classify_node(membership, member))
        .unwrap_or_else(|| classify_connection(membership, member))
}

fn classify_volume(member: &ListedMember<'_>) -> Option<Health> {
    let has_started = member.listed.started();
    // A new member has no data to lose, so its missing or unbound PVC is simply created again.
    let may_have_data =
        |volume: &Volume| has_started || volume.claim.as_ref().is_none_or(|claim| claim.ever_bound);
    let detail = match member.volume {
        None if has_started => "its volume is missing",
        Some(volume) if may_have_data(volume) && member.record.has_terminating_pvc_and_no_pod() => {
            "its volume is being deleted"
        }
        _ => return None,
    };
    Some(Health::VolumeLost { detail: detail.to_owned() })
}

fn classify_response(member: &ListedMember<'_>) -> Option<Health> {
    if let Some(status) = member.record.running()
        && status.member != member.listed.id
    {
        return Some(Health::VolumeLost {
            detail: format!("its volume contains the data of member {}", status.member),
        });
    }
    // A new member is empty until it has joined.
    if member.record.uninitialized().is_some() && !member.listed.started() {
        return None;
    }
    Some(match member.record.data_fault()? {
        (DataFault::Lost, detail) => Health::VolumeLost { detail: detail.to_owned() },
        (DataFault::Corrupt, detail) => Health::Corrupt { detail: detail.to_owned() },
        (DataFault::Copied | DataFault::Diverged, _) => Health::Copied,
    })
}

fn classify_node(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<Health> {
    match bound_node(membership, member)? {
        (node, Node::Gone) => Some(Health::NodeGone { node: node.to_owned() }),
        (node, Node::OutOfService) => Some(Health::NodeOutOfService { node: node.to_owned() }),
        (node, Node::Cordoned | Node::Draining) if !member.is_scheduled() => {
            Some(Health::Drained { node: node.to_owned() })
        }
        (_, Node::Usable | Node::Cordoned | Node::Draining) => None,
    }
}

fn classify_connection(membership: &Membership<'_>, member: &ListedMember<'_>) -> Health {
    match (replication(membership, member), unreachable_since(membership, member)) {
        (Replication::Unknown, _) => Health::Unknown,
        (Replication::Broken, Some(since)) => Health::Unreachable { since },
        (Replication::Broken | Replication::Works, _) => Health::Restarting,
    }
}

/// Returns how long a member may be unreachable. A large store extends the timeout, because a starting member
/// contacts no leader before it has read its data.
pub(super) fn timeout(observed: &Observed) -> SignedDuration {
    SignedDuration::from_secs(observed.spec.replacement.unhealthy_after_seconds.into())
        .max(observed.read_time())
}

/// Returns when a member that has been unreachable `since` then counts as failed.
pub(super) fn failure_time(observed: &Observed, since: Timestamp) -> Timestamp {
    since.saturating_add(timeout(observed)).unwrap_or(Timestamp::MAX)
}

/// Returns when the member's timer started, or `None` if it does not run. The status stores the result.
///
/// The timer starts in the first reconcile in which replication is broken, and continues while that is unknown. It
/// survives a restart of the operator and an election. It starts again from zero after any time in which the member had
/// no fair chance to connect:
///
/// - It had one of the excuses in [`is_excused`] or [`cannot_start`]. For example, its Pod was gone before its
///   replacement had begun. A Pod that is still terminating is no excuse.
/// - The cluster had no quorum for 30 seconds or more. `report::members` resets the timer then. If the operator was down
///   too, the age of the other members' connections shows the outage.
pub(crate) fn unreachable_since(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<Timestamp> {
    let observed = membership.observed;
    if member.healthy() || is_excused(membership, member) {
        return None;
    }
    let previous = remembered_timer(observed, &member.name);
    match replication(membership, member) {
        Replication::Works => None,
        Replication::Unknown => previous,
        Replication::Broken if cannot_start(membership, member, previous) => None,
        Replication::Broken => match previous {
            Some(since) if have_peers_stayed_connected_since(observed, since) => Some(since),
            _ => Some(observed.now),
        },
    }
}

/// Returns whether the member is down for a known reason that is no failure of its own.
fn is_excused(membership: &Membership<'_>, member: &ListedMember<'_>) -> bool {
    // `spec.replacement.onDrain` decides what happens after a drain.
    draining_node(membership, member).is_some()
        // It returns once it has repaired its files, or once its volume has space.
        || member.has_volume_fault()
        // It waits for the user.
        || member.record.is_set_aside()
        // Its certificates may be the cause, and a successor would get the same ones.
        || crate::tls::may_cause_outage(membership.observed, &member.name)
}

/// Returns whether something outside the member keeps it from starting, which would also stop its replacement.
fn cannot_start(membership: &Membership<'_>, member: &ListedMember<'_>, previous: Option<Timestamp>) -> bool {
    let observed = membership.observed;
    // Once a replacement has begun, a new Pod for the failed member must not reset the timer and cancel it.
    let is_being_replaced = member.volume.is_some_and(Volume::is_quarantined)
        && previous.is_some_and(|since| observed.now >= failure_time(observed, since));
    let has_no_working_pod = member.pod.is_none_or(|pod| fails_with_untried_settings(observed, pod));
    assess(observed).is_paused()
        || waits_for_first_node(member)
        || (has_no_working_pod && !is_being_replaced)
        || incompatible_members(observed).any(|name| *name == member.name)
}

/// Returns whether a new member's Pod has not been scheduled yet.
fn waits_for_first_node(member: &ListedMember<'_>) -> bool {
    !member.listed.started() && member.pod.is_some_and(|pod| pod.state.is_starting() && pod.node.is_none())
}

/// Returns whether the Pod does not stay up, and its settings may be the cause.
fn fails_with_untried_settings(observed: &Observed, pod: &MemberPod) -> bool {
    let stays_up = match pod.state {
        PodState::Running => !pod.has_restarted,
        PodState::Stopping => true,
        PodState::Starting { .. } | PodState::Failing { .. } | PodState::Terminated { .. } => false,
    };
    !stays_up && is_untried(observed, pod)
}

/// Returns whether no healthy member runs with the settings of `pod`.
pub(super) fn is_untried(observed: &Observed, pod: &MemberPod) -> bool {
    !observed.members.values().any(|other| {
        other.pod.as_ref().is_some_and(|other| other.settings == pod.settings && !other.is_inspect_only)
            && other.running().is_some_and(|status| status.healthy)
    })
}

/// Whether the leader can replicate to a member.
#[derive(Clone, Copy)]
enum Replication {
    Works,
    /// The member is not connected to the leader, or its disk hangs.
    Broken,
    /// The leader's state request has failed, or the member's has while its disk may still hang.
    Unknown,
}

fn replication(membership: &Membership<'_>, member: &ListedMember<'_>) -> Replication {
    let Some(links) = &membership.observed.links else { return Replication::Unknown };
    // A member whose disk hangs stays connected, and only its own state shows that it takes no entries.
    if !links.up.contains(&member.listed.id) || member.record.hung_disk().is_some() {
        Replication::Broken
    } else if member.record.state.error().is_some() && may_still_hang(membership.observed, member) {
        Replication::Unknown
    } else {
        Replication::Works
    }
}

/// Returns whether the member's timer started while its current connection was already up. Only a hung disk does that.
fn may_still_hang(observed: &Observed, member: &ListedMember<'_>) -> bool {
    let Some(since) = remembered_timer(observed, &member.name) else { return false };
    let links = observed.measured.iter().filter(|link| link.to == member.listed.id);
    was_connected_at(observed, links.map(|link| link.measured_for).max().unwrap_or_default(), since)
}

/// Returns whether any two members have been connected ever since that time. A leader without peers needs no connection.
fn have_peers_stayed_connected_since(observed: &Observed, since: Timestamp) -> bool {
    let is_alone = observed.links.as_ref().is_none_or(|links| links.up.is_empty());
    let oldest = observed.measured.iter().map(|link| link.measured_for).max().unwrap_or_default();
    is_alone || was_connected_at(observed, oldest, since)
}

/// Returns whether a connection of this reported age was already up at `time`.
fn was_connected_at(observed: &Observed, age: Duration, time: Timestamp) -> bool {
    age + CONNECTION_AGE_ERROR >= observed.now.duration_since(time).unsigned_abs().min(CONNECTION_AGE_MAX)
}

fn remembered_timer(observed: &Observed, name: &MemberName) -> Option<Timestamp> {
    observed.memory().members.get(name)?.unreachable_since
}

/// Returns the member's damage if its repair has made no progress for `timeout`, and a new member could get intact
/// data. A peer that has only just connected may still end the stall.
pub(super) fn stalled_repair<'o>(
    membership: &Membership<'o>,
    member: &ListedMember<'o>,
    timeout: SignedDuration,
) -> Option<&'o str> {
    let repair = &member.record.running_state()?.repair;
    let has_source = membership.managed_voters().any(|other| other.healthy() && !other.record.is_damaged());
    let mut links = membership.observed.measured.iter().filter(|link| link.from == member.listed.id);
    let has_new_peer = links.any(|link| link.measured_for < CONNECTION_AGE_ERROR);
    if repair.stalled_for < timeout.unsigned_abs() || !has_source || has_new_peer {
        return None;
    }
    repair.damage.as_deref()
}

/// Returns the node that the member's volume is bound to, if a drain is evicting the member or has evicted it.
pub(crate) fn draining_node<'o>(membership: &Membership<'o>, member: &ListedMember<'o>) -> Option<&'o str> {
    match bound_node(membership, member)? {
        (node, Node::Draining) => Some(node),
        (node, Node::Cordoned) if !member.is_scheduled() => Some(node),
        (_, Node::Usable | Node::Cordoned | Node::OutOfService | Node::Gone) => None,
    }
}

/// Returns the node that the member's volume is bound to, if that node would not accept the member's next Pod.
pub(crate) fn cordoned_node<'o>(membership: &Membership<'o>, member: &ListedMember<'o>) -> Option<&'o str> {
    membership.observed.closed_node_of(member.volume?)
}

/// Returns the only node that can mount the member's volume, if there is one and nodes were read.
fn bound_node<'o>(membership: &Membership<'o>, member: &ListedMember<'o>) -> Option<(&'o str, Node)> {
    membership.observed.node_of(member.volume?)
}

/// Returns whether the Pod was created moments ago.
pub(super) fn is_new(observed: &Observed, pod: &MemberPod) -> bool {
    pod.created.is_some_and(|created| observed.now.duration_since(created) < SCHEDULED_WITHIN)
}

/// Returns the platform's explanation if the member's Pod has been pending for longer than usual.
pub(super) fn slow_start(observed: &Observed, member: &MemberName) -> Option<WaitingOn> {
    let pod = observed.pod(member)?;
    match &pod.state {
        PodState::Starting { detail } if pod.is_older(observed.now, SCHEDULED_WITHIN) => {
            Some(WaitingOn::Pod { member: member.clone(), detail: detail.clone() })
        }
        _ => None,
    }
}

/// Returns when the member became unhealthy, according to the last status.
pub(super) fn unhealthy_since(observed: &Observed, name: &MemberName) -> Option<Timestamp> {
    observed.memory().members.get(name)?.unhealthy_since
}

/// Returns whether the member has been unhealthy for at least `time`.
pub(super) fn is_down_for(observed: &Observed, member: &ListedMember<'_>, time: SignedDuration) -> bool {
    !member.healthy()
        && unhealthy_since(observed, &member.name)
            .is_some_and(|since| observed.now.duration_since(since) >= time)
}

/// Returns what the first of these unhealthy members is known to wait for.
pub(super) fn unhealthy_waits(membership: &Membership<'_>, names: &[MemberName]) -> Option<WaitingOn> {
    names.iter().filter_map(|name| membership.member(name)).find_map(|unhealthy| {
        let pod = unhealthy.pod?;
        let member = unhealthy.name.clone();
        match &pod.state {
            PodState::Starting { detail } | PodState::Failing { detail } => {
                Some(WaitingOn::Pod { member, detail: detail.clone() })
            }
            PodState::Stopping => Some(WaitingOn::Stopping { members: vec![member] }),
            PodState::Running if unhealthy.record.is_damaged() => Some(WaitingOn::Repair { member }),
            PodState::Running if unhealthy.record.has_full_volume() => Some(WaitingOn::FreeSpace { member }),
            PodState::Running if unhealthy.status.is_none() => {
                Some(WaitingOn::Starting { members: vec![member] })
            }
            PodState::Running => Some(WaitingOn::Pod { member, detail: pod.sidecar_failure.clone()? }),
            PodState::Terminated { .. } => None,
        }
    })
}
