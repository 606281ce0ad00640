//! Failure detection for single members.
//!
//! A member that the operator cannot reach has not necessarily failed, because the operator may be partitioned.
//! Failure is inferred from the leader's connection to the member, and from the state of its volume and node.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::feature::incompatible_members;
use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{DataFault, MemberPod, Node, Observed, PodState, Response, Uninitialized, Volume};
use crate::reason::WaitingOn;

/// A member that is down for a shorter time may only be restarting.
pub(super) const RESTARTED_WITHIN: SignedDuration = SignedDuration::from_secs(30);

/// The usual time for a Pod to be scheduled and for its PVC to bind.
const SCHEDULED_WITHIN: SignedDuration = SignedDuration::from_secs(10);

/// Members tell for how long they have measured each other, up to ten minutes; so much they surely remember, ...
const REMEMBERED: Duration = Duration::from_secs(300);

/// ... and so long it may take until two that are connected have begun to.
const MEASURED_WITHIN: Duration = Duration::from_secs(30);

/// How a member stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Health {
    /// It serves, or as a learner follows.
    Running,
    /// It does not serve and may do so soon: the leader has contact with it; or it does not come up with
    /// settings that nobody serves with; or it is too old for its disk; or it is new and waits for a node.
    Restarting,
    /// The leader has had no contact with it since then.
    Unreachable { since: Timestamp },
    /// Its disk is gone, or another one stands in its place.
    VolumeLost { detail: String },
    /// Its disk cannot be read as it was written.
    Corrupt { detail: String },
    /// Its volume is a copy, or has diverged. Only the user can decide which data is wanted.
    Copied,
    /// Its disk can be used on this node only, and the node is gone.
    NodeGone { node: String },
    /// Its disk can be used on this node only, which takes no new processes, and its own is gone
    /// or on its way.
    Drained { node: String },
    /// Nobody has told.
    Unknown,
}

/// Returns how long a member may be out of contact. It contacts no leader before it has read its data.
pub(super) fn timeout(observed: &Observed) -> SignedDuration {
    SignedDuration::from_secs(observed.spec.replacement.unhealthy_after_seconds.into())
        .max(observed.read_time())
}

/// Returns when a member that has been unreachable `since` then counts as failed.
pub(super) fn failure_time(observed: &Observed, since: Timestamp) -> Timestamp {
    since.saturating_add(timeout(observed)).unwrap_or(Timestamp::MAX)
}

/// Classifies the health of a listed member.
pub(crate) fn classify(membership: &Membership<'_>, member: &ListedMember<'_>) -> Health {
    if member.healthy() {
        return Health::Running;
    }
    if member.volume.is_none() && member.listed.started() {
        return Health::VolumeLost { detail: "its volume is missing".to_owned() };
    }
    // The unbound PVC of a new member is recreated.
    let has_data = |volume: &&Volume| {
        member.listed.started() || volume.claim.as_ref().is_none_or(|claim| claim.ever_bound)
    };
    if member.volume.filter(has_data).is_some_and(Volume::is_terminating)
        && member.pod.is_none_or(|pod| pod.state.is_terminated())
    {
        return Health::VolumeLost { detail: "its volume is being deleted".to_owned() };
    }
    match membership.observed.responses.get(&member.name) {
        Some(Response::Unusable { fault: DataFault::Lost, detail, .. }) => {
            return Health::VolumeLost { detail: detail.clone() };
        }
        Some(Response::Unusable { fault: DataFault::Corrupt, detail, .. }) => {
            return Health::Corrupt { detail: detail.clone() };
        }
        Some(Response::Unusable { fault: DataFault::Copied | DataFault::Diverged, .. }) => {
            return Health::Copied;
        }
        // A founder that has yet to hear that the cluster is formed is no other disk.
        Some(Response::Uninitialized(uninitialized))
            if member.listed.started() && !is_initial_member_on(member, uninitialized) =>
        {
            return Health::VolumeLost { detail: "its volume is empty".to_owned() };
        }
        // By its disk it knows who it is.
        Some(Response::Running(status)) if status.member != member.listed.id => {
            let detail = format!("its volume contains the data of member {}", status.member);
            return Health::VolumeLost { detail };
        }
        Some(
            Response::Running(_)
            | Response::TooOld { .. }
            | Response::Uninitialized(_)
            | Response::Held { .. }
            | Response::Silent { .. },
        )
        | None => {}
    }
    match node_of(membership, member) {
        Some((node, Node::Gone)) => return Health::NodeGone { node: node.to_owned() },
        Some((node, Node::Cordoned | Node::Draining)) if !member.is_scheduled() => {
            return Health::Drained { node: node.to_owned() };
        }
        Some((_, Node::Usable | Node::Cordoned | Node::Draining)) | None => {}
    }
    match (is_linked(membership, member), unreachable_since(membership, member)) {
        (Some(false), Some(since)) => Health::Unreachable { since },
        (Some(_), _) => Health::Restarting,
        (None, _) => Health::Unknown,
    }
}

/// Returns the member's damage if its repair has made no progress for `timeout`, and a new member could get intact
/// data. A peer that has only just connected may still end the stall.
pub(super) fn stalled_repair<'o>(
    membership: &Membership<'o>,
    member: &ListedMember<'o>,
    timeout: SignedDuration,
) -> Option<&'o str> {
    let health = member.volume_health.filter(|health| health.stalled_for >= timeout.unsigned_abs())?;
    let has_source = membership.managed_voters().any(|other| other.healthy() && !other.is_damaged());
    let mut links = membership.observed.measured.iter().filter(|link| link.from == member.listed.id);
    let has_new_peer = links.any(|link| link.measured_for < MEASURED_WITHIN);
    health.damage.as_deref().filter(|_| has_source && !has_new_peer)
}

/// Whether this very disk had leave to found the cluster.
fn is_initial_member_on(member: &ListedMember<'_>, uninitialized: &Uninitialized) -> bool {
    let grant = member.volume.and_then(|volume| volume.annotations.as_ref()?.grant.as_ref());
    grant.is_some() && uninitialized.directory_id.as_ref() == grant
}

/// The node that a member which still runs is being driven from, with its disk staying behind.
pub(crate) fn driven_from<'o>(membership: &Membership<'o>, member: &ListedMember<'o>) -> Option<&'o str> {
    match node_of(membership, member)? {
        (node, Node::Draining) => Some(node),
        (node, Node::Cordoned) if !member.is_scheduled() => Some(node),
        (_, Node::Usable | Node::Cordoned | Node::Gone) => None,
    }
}

/// The only node on which its disk can be used, as far as nodes were looked at.
fn node_of<'o>(membership: &Membership<'o>, member: &ListedMember<'o>) -> Option<(&'o str, Node)> {
    membership.observed.node_of(member.volume?)
}

/// The node to which the member could not come back if it were started again now.
pub(crate) fn kept_on<'o>(membership: &Membership<'o>, member: &ListedMember<'o>) -> Option<&'o str> {
    membership.observed.closed_node_of(member.volume?)
}

/// Since when a leader has had no contact with the member: from this look on if the last status
/// did not know of it. A look that tells nothing changes nothing.
///
/// Time in which it could not come does not count, so that it then gets as long as any other: while nobody makes its
/// process, or the spec forbids it; while it waits for a node, its own or the first; while its settings are on trial, or
/// its release is too old for its disk; and while no majority served and there was no leader to miss it, as `report`
/// tells, or the members themselves if the operator was away as well.
pub(crate) fn unreachable_since(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<Timestamp> {
    let observed = membership.observed;
    let before = published_unreachable_since(observed, &member.name);
    // A new Pod does not reset the clock of a failed member, or its successor would be given up.
    let has_failed = member.volume.is_some_and(Volume::is_quarantined)
        && before.is_some_and(|since| observed.now >= failure_time(observed, since));
    match is_linked(membership, member) {
        _ if member.healthy() || driven_from(membership, member).is_some() => None,
        Some(true) => None,
        // Neither has failed: one returns by itself, and the other waits for the user.
        _ if member.has_volume_fault() || observed.is_set_aside(&member.name) => None,
        _ if crate::tls::may_cause_outage(observed, &member.name) => None,
        Some(false) if observed.spec.paused || has_yet_no_node(member) => None,
        Some(false) if !has_failed && (member.pod.is_none() || is_on_trial(membership, member)) => None,
        Some(false) if incompatible_members(observed).any(|name| *name == member.name) => None,
        Some(false) => Some(before.filter(|since| were_together(observed, *since)).unwrap_or(observed.now)),
        None => before,
    }
}

/// Whether any two members have been connected since then, as far as they remember. A leader that has nobody to be
/// connected to was there.
fn were_together(observed: &Observed, since: Timestamp) -> bool {
    let alone = observed.links.as_ref().is_none_or(|links| links.up.is_empty());
    let longest = observed.measured.iter().map(|measured| measured.measured_for).max().unwrap_or_default();
    alone || covers(observed, longest, since)
}

/// Returns whether the leader can replicate to the member, or `None` if that is unknown. A member whose disk hangs
/// stays connected, and only its own state shows that it takes no entries.
fn is_linked(membership: &Membership<'_>, member: &ListedMember<'_>) -> Option<bool> {
    let is_connected = membership.observed.links.as_ref()?.up.contains(&member.listed.id);
    if is_connected && member.state_error.is_some() && may_still_hang(membership, member) {
        return None;
    }
    Some(is_connected && member.hung_disk().is_none())
}

/// Returns whether the member has counted as unreachable although its current connection was already up.
fn may_still_hang(membership: &Membership<'_>, member: &ListedMember<'_>) -> bool {
    let observed = membership.observed;
    let Some(since) = published_unreachable_since(observed, &member.name) else { return false };
    let links = observed.measured.iter().filter(|link| link.to == member.listed.id);
    covers(observed, links.map(|link| link.measured_for).max().unwrap_or_default(), since)
}

/// Returns whether a connection that has been measured for this long was up at `since`.
fn covers(observed: &Observed, measured_for: Duration, since: Timestamp) -> bool {
    measured_for + MEASURED_WITHIN >= observed.now.duration_since(since).unsigned_abs().min(REMEMBERED)
}

fn published_unreachable_since(observed: &Observed, name: &MemberName) -> Option<Timestamp> {
    let name = name.to_string();
    let member = observed.status.members.iter().find(|member| member.name == name)?;
    member.unreachable_since.as_ref().map(|since| since.0)
}

/// There is no room for it. There would be none for another in its place either.
fn has_yet_no_node(member: &ListedMember<'_>) -> bool {
    let waits = |pod: &MemberPod| pod.state.is_starting() && pod.node.is_none();
    !member.listed.started() && member.pod.is_some_and(waits)
}

/// It does not come up, or only for a moment each time, and nobody serves with its settings: they may be to
/// blame, and a new member would do no better.
fn is_on_trial(membership: &Membership<'_>, member: &ListedMember<'_>) -> bool {
    let Some(pod) = member.pod else { return false };
    let comes_up = match pod.state {
        PodState::Running => !pod.has_restarted,
        PodState::Stopping => true,
        PodState::Starting { .. } | PodState::Failing { .. } | PodState::Terminated { .. } => false,
    };
    !comes_up && is_untried(membership.observed, pod)
}

/// Returns whether no healthy member runs with the settings of `process`.
pub(super) fn is_untried(observed: &Observed, pod: &MemberPod) -> bool {
    let serves = |name: &MemberName| observed.status_of(name).is_some_and(|status| status.healthy);
    let mut same = observed.pods.iter().filter(|(_, other)| other.settings == pod.settings);
    !same.any(|(name, other)| !other.holds && serves(name))
}

/// Returns whether the Pod was created moments ago.
pub(super) fn is_new(observed: &Observed, pod: &MemberPod) -> bool {
    pod.created.is_some_and(|created| observed.now.duration_since(created) < SCHEDULED_WITHIN)
}

/// Returns the platform's explanation if the member's Pod has been pending for longer than usual.
pub(super) fn slow_start(observed: &Observed, member: &MemberName) -> Option<WaitingOn> {
    let pod = observed.pods.get(member)?;
    let PodState::Starting { detail } = &pod.state else { return None };
    (observed.now.duration_since(pod.created?) >= SCHEDULED_WITHIN)
        .then(|| WaitingOn::MemberPod { member: member.clone(), detail: detail.clone() })
}

/// Returns when the member became unhealthy, according to the last status.
pub(super) fn unhealthy_since(observed: &Observed, name: &MemberName) -> Option<Timestamp> {
    let name = name.to_string();
    let status = observed.status.members.iter().find(|status| status.name == name)?;
    status.unhealthy_since.as_ref().map(|since| since.0)
}

/// Returns whether the member has been unhealthy for at least `time`.
pub(super) fn is_down_for(observed: &Observed, member: &ListedMember<'_>, time: SignedDuration) -> bool {
    !member.healthy()
        && unhealthy_since(observed, &member.name)
            .is_some_and(|since| observed.now.duration_since(since) >= time)
}

/// Returns what the first of these unhealthy `members` is known to wait for.
pub(super) fn unhealthy_waits(membership: &Membership<'_>, members: &[MemberName]) -> Option<WaitingOn> {
    let mut listed_members = members.iter().filter_map(|name| membership.member(name));
    listed_members.find_map(|listed_member| {
        let member = listed_member.name.clone();
        match &listed_member.pod?.state {
            PodState::Starting { detail } | PodState::Failing { detail } => {
                Some(WaitingOn::MemberPod { member, detail: detail.clone() })
            }
            PodState::Stopping => Some(WaitingOn::Stopping { members: vec![member] }),
            PodState::Running if listed_member.is_damaged() => Some(WaitingOn::Repair { member }),
            PodState::Running if listed_member.has_volume_fault() => Some(WaitingOn::FreeSpace { member }),
            PodState::Running if listed_member.status.is_none() => {
                Some(WaitingOn::Starting { members: vec![member] })
            }
            PodState::Running => {
                Some(WaitingOn::MemberPod { member, detail: listed_member.pod?.sidecar_failure.clone()? })
            }
            PodState::Terminated { .. } => None,
        }
    })
}
