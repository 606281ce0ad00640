//! Applies a new `spec.timing` to a cluster that elects no leader with the old one.
//!
//! A rolling update needs a quorum, so it could never deliver this fix. A restart without a quorum is safe only if every
//! voter responds and reports no leader: then no client is being served. Members restart one at a time and keep all
//! their other settings, because no member could prove that those work. Once a leader is elected, `rollout` continues.

use jiff::SignedDuration;
use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::{recover, start_options};
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{MemberPod, Observed, PodState, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, StartOptions, Step};

/// A shorter outage may be an ordinary election.
const OUTAGE_MIN: SignedDuration = SignedDuration::from_secs(15);
/// How many election timeouts a restarted member gets before the next one stops.
const ELECTIONS: i64 = 3;
/// After this time, a member that has not returned is handled like any other.
const RESTART_TIMEOUT: SignedDuration = SignedDuration::from_mins(2);
const OPERATION: OperationKind = OperationKind::Roll;
const REASON: Reason = Reason::NoLeaderWithOldTiming;

pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    let recovery = observed.memory().recovery?;
    let due = recovery.since.as_ref()?.0 + OUTAGE_MIN;
    if observed.now < due
        || recover::is_under_way(observed)
        || observed.running().any(|(_, member)| member.leader.is_some())
    {
        return None;
    }
    let voters = recovery.membership.as_ref()?.voters.iter();
    let voters: Vec<_> =
        voters.map(|voter| MemberName::parse(&observed.cluster.name, &voter.name)).collect::<Option<_>>()?;
    let silent: Vec<_> = voters.iter().filter(|name| observed.member(name).running().is_none()).collect();
    // An ordinary rolling update has the same kind, and restarts its member with all new settings.
    let restarting = observed
        .memory()
        .operation
        .filter(|operation| operation.kind == OPERATION && operation.reason == REASON.to_string());
    match silent[..] {
        [] => stop_next(effective, observed, &voters),
        [name] if restarting?.member == Some(name.to_string()) => start(effective, observed, name),
        _ => None,
    }
}

fn stop_next(effective: &EffectiveSpec, observed: &Observed, voters: &[MemberName]) -> Option<Plan> {
    let timing = effective.settings.timing();
    let is_outdated =
        |name: &&MemberName| observed.pod(name).is_some_and(|pod| pod.settings.timing() != timing);
    let member = voters.iter().filter(is_outdated).find(|name| restartable(observed, name).is_some())?;
    let grace = SignedDuration::from_millis(ELECTIONS * i64::from(timing.election_timeout_ms));
    let is_campaigning = |pod: &MemberPod| {
        pod.settings.timing() == timing && pod.created.is_some_and(|time| observed.now < time + grace)
    };
    if observed.pods().any(|(_, pod)| is_campaigning(pod)) {
        // Another kind of operation gives the next restart its own start time.
        return Some(wait(REASON, Some(WaitingOn::Leader), Some(OperationKind::Restore), None));
    }
    Some(act(Step::Stop { member: member.clone(), basis: Basis::NoQuorum }, REASON, OPERATION, Some(member)))
}

fn start(effective: &EffectiveSpec, observed: &Observed, name: &MemberName) -> Option<Plan> {
    let annotations = restartable(observed, name)?;
    let Some(pod) = observed.pod(name) else {
        // If an earlier update stopped halfway, the older settings are those that have served.
        let peers = observed.running().filter_map(|(peer, _)| observed.pod(peer));
        let settings = peers.map(|peer| peer.settings.clone().with_timing_of(&effective.settings));
        let settings = settings.min_by_key(|settings| *settings == effective.settings)?;
        let start_options =
            StartOptions { settings, ..start_options::resume(effective, observed, name, annotations) };
        if observed.member(name).start_failure.is_some() {
            return None;
        }
        return Some(act(Step::Start(start_options), REASON, OPERATION, Some(name)));
    };
    let members = vec![name.clone()];
    let is_in_time = |time| observed.now.duration_since(time) < RESTART_TIMEOUT + observed.read_time();
    let waiting_on = match pod.state {
        PodState::Stopping if is_in_time(observed.memory().operation?.started_at.as_ref()?.0) => {
            WaitingOn::Stopping { members }
        }
        PodState::Starting { .. } | PodState::Running if pod.created.is_some_and(is_in_time) => {
            WaitingOn::Starting { members }
        }
        _ => return None,
    };
    Some(wait(REASON, Some(waiting_on), Some(OPERATION), Some(name)))
}

/// Returns the annotations of the member's volume, if a new Pod could mount it.
fn restartable<'a>(observed: &'a Observed, name: &MemberName) -> Option<&'a VolumeAnnotations> {
    let volume = observed.volume(name)?;
    let is_usable = !volume.is_terminating()
        && !volume.is_ephemeral
        && !observed.is_gone(volume)
        && observed.closed_node_of(volume).is_none();
    if is_usable && assess(observed).is_in_use(name) { volume.annotations.as_ref() } else { None }
}
