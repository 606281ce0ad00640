//! Recreates missing Pods on their existing volumes.
//!
//! A member that lost its volume is never restarted on an empty one, because it would forget its Raft vote.
//! `membership` replaces it.

use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::health::{self, Health};
use super::membership::{self, Change, Turn};
use super::start_options::{join, resume};
use super::{claims, ephemeral, safety};
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::{Membership, outdated};
use crate::observed::{MemberPod, Observed, PodState, Volume, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, StartOptions, Step};

/// The next steps for members that are not running.
pub(super) struct Restarts {
    /// A step that goes before all other work.
    pub(super) due: Option<Plan>,
    /// A start that has just failed, to be repeated if no other step is possible.
    pub(super) retry: Option<Plan>,
}

/// Puts voters before the learner, and untried steps before failed starts. If a ResourceQuota keeps a voter from
/// starting, the learner gives up its Pod.
fn prioritize(
    observed: &Observed,
    plans: impl Iterator<Item = Plan>,
    learner: Option<&MemberName>,
) -> Restarts {
    let error = |plan: &Plan| observed.member(*plan.step.starts().first()?).start_failure.as_ref();
    let (for_learner, mut plans): (Vec<_>, Vec<_>) = plans.partition(|plan| plan.member.as_ref() == learner);
    let starved = plans.iter().find(|plan| plan.step.starts().iter().any(|name| observed.lacks_quota(name)));
    match starved.and_then(|plan| plan.member.clone()).zip(learner) {
        Some((voter, learner)) => plans.extend(free_quota(observed, learner, voter)),
        None => {
            // A retry could take the quota of a voter that is being restarted.
            let is_restarting = observed.pods().any(|(_, pod)| pod.state.is_stopping());
            plans.extend(for_learner.into_iter().filter(|plan| !is_restarting || error(plan).is_none()));
        }
    }
    let (failed, due): (Vec<_>, Vec<_>) = plans.into_iter().partition(|plan| error(plan).is_some());
    Restarts { due: due.into_iter().next(), retry: failed.into_iter().next() }
}

/// Deletes the learner's Pod, so that the voter can use its share of the ResourceQuota.
fn free_quota(observed: &Observed, learner: &MemberName, voter: MemberName) -> Option<Plan> {
    observed
        .pod(learner)
        .filter(|pod| !pod.state.is_stopping() && !ephemeral::stop_loses_data(observed, learner))?;
    let reason = Reason::VoterNeedsQuota { learner: learner.clone(), voter };
    Some(act(
        Step::Stop { member: learner.clone(), basis: Basis::NotVoter },
        reason,
        OperationKind::Restore,
        Some(learner),
    ))
}

/// Plans restarts while no member returns a linearizable member list, because a quorum is down or has not started yet.
/// Recreates the Pod of every volume that is in use, which ends nearly all such outages.
pub(super) fn without_list(effective: &EffectiveSpec, observed: &Observed) -> Plan {
    let in_use = assess(observed).volumes().filter(|found| found.role.is_in_use());
    let members: Vec<_> = in_use
        .filter_map(|found| Some((found.name, found.volume, found.annotations()?)))
        .filter(|(name, volume, _)| {
            is_available(observed, volume) && !observed.is_reservation(name) && !observed.has_left(name)
        })
        .collect();
    let lacks_node = |name| !observed.pod(name).is_some_and(MemberPod::is_scheduled);
    let has_pod = |name| observed.pod(name).is_some_and(|pod| !pod.state.is_stopping());
    if let Some((reserved, _)) = observed.reservations().find(|(name, _)| has_pod(*name))
        && members.iter().any(|(name, ..)| lacks_node(*name))
    {
        let reason = Reason::VotersGoFirst { member: reserved.clone() };
        return act(
            Step::Stop { member: reserved.clone(), basis: Basis::NotVoter },
            reason,
            OperationKind::Restore,
            Some(reserved),
        );
    }
    let plans = members.iter().filter_map(|(name, _, annotations)| {
        let start_options = || resume(effective, observed, name, annotations);
        recreate(effective, observed, name, start_options)
            .or_else(|| stop_if_hung(effective, observed, name, annotations.voters.len()))
    });
    // The annotations can predate a promotion, so a member that reports itself as a voter is one.
    let learner = members.iter().find(|(name, _, annotations)| {
        !annotations.voters.contains(&name.ordinal())
            && observed.member(name).running().is_none_or(|status| status.learner)
    });
    let Restarts { due, retry } = prioritize(observed, plans, learner.map(|(name, ..)| *name));
    if let Some(plan) = due.or(retry) {
        return plan;
    }
    let voters = members.first().map_or(0, |(_, _, annotations)| annotations.voters.len());
    let waiting_on = wait_for_members(observed, &members);
    if observed.memory().was_doing(OperationKind::Form) {
        return wait_for_first_election(voters, waiting_on);
    }
    let healthy = observed.running().filter(|(_, status)| status.healthy).count();
    let reason = Reason::QuorumLost { healthy, voters };
    wait(reason, Some(waiting_on), Some(OperationKind::Restore), None)
}

/// Stops a member that has outdated settings and has not responded for a while, because those settings may be the cause.
///
/// This applies only to one or two voters, which any rolling update interrupts. The second member is stopped after the
/// first has returned. In a larger cluster, a member that the operator cannot reach may still serve with the others.
fn stop_if_hung(
    effective: &EffectiveSpec,
    observed: &Observed,
    name: &MemberName,
    voters: usize,
) -> Option<Plan> {
    let pod = observed.pod(name)?;
    let fields = outdated(pod, &effective.settings);
    let is_running = pod.state == PodState::Running && !pod.is_inspect_only;
    let since = health::unhealthy_since(observed, name)?;
    let is_silent =
        observed.response(name).is_none() && observed.now.duration_since(since) >= health::RESTARTED_WITHIN;
    let is_other_restarting = observed.member_pods().any(|(other, pod)| {
        let is_updating = pod.state != PodState::Running || pod.settings == effective.settings;
        other != name && is_updating && observed.member(other).running().is_none()
    });
    let can_return = observed
        .volume(name)
        .is_none_or(|volume| !volume.is_ephemeral && observed.closed_node_of(volume).is_none());
    let should_stop =
        voters <= 2 && is_running && is_silent && !is_other_restarting && can_return && !fields.is_empty();
    let reason = Reason::SettingsDiffer { member: name.clone(), fields };
    should_stop.then(|| {
        act(
            Step::Stop { member: name.clone(), basis: Basis::NotServing },
            reason,
            OperationKind::Roll,
            Some(name),
        )
    })
}

/// Returns whether the volume is neither lost nor being deleted.
fn is_available(observed: &Observed, volume: &Volume) -> bool {
    !volume.is_terminating() && !observed.is_gone(volume)
}

/// A cluster that has not elected its first leader is still bootstrapping, and has not lost a quorum.
fn wait_for_first_election(voters: usize, waiting_on: WaitingOn) -> Plan {
    let waiting_on = if waiting_on == WaitingOn::Quorum { WaitingOn::Leader } else { waiting_on };
    wait(Reason::Form { members: voters }, Some(waiting_on), Some(OperationKind::Form), None)
}

fn wait_for_members(
    observed: &Observed,
    members: &[(&MemberName, &Volume, &VolumeAnnotations)],
) -> WaitingOn {
    let failing = members.iter().find_map(|(name, _, _)| Some((name, observed.pod(name)?.down()?)));
    if let Some((name, detail)) = failing {
        return WaitingOn::Pod { member: (*name).clone(), detail: detail.to_owned() };
    }
    if let Some(waiting_on) = members.iter().find_map(|(name, ..)| health::slow_start(observed, name)) {
        return waiting_on;
    }
    let silent =
        members.iter().map(|(name, _, _)| *name).filter(|name| observed.member(name).running().is_none());
    let silent: Vec<_> = silent.cloned().collect();
    if silent.is_empty() { WaitingOn::Quorum } else { WaitingOn::Starting { members: silent } }
}

/// Plans the creation of missing Pods for listed members.
pub(super) fn with_list(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    change: Option<&Change<'_, '_>>,
) -> Restarts {
    let observed = membership.observed;
    let new_member = change.and_then(Change::new_member);
    let plans = membership.members.iter().filter_map(|member| {
        let name = &member.name;
        let is_unwanted = member.listed.learner && change.is_some_and(|change| change.removes(name));
        let makes_room = new_member.is_some_and(|new| membership::successor_needs_quota(observed, new, name));
        if is_unwanted || makes_room {
            return None;
        }
        if !member.listed.started()
            && let Some(plan) = claims::discard_outdated(effective, observed, name, OperationKind::Restore)
        {
            return Some(plan).filter(|plan| plan.step != Step::Nothing);
        }
        // A member that has started before never gets a new volume.
        if member.volume.is_none() && member.listed.started() {
            return None;
        }
        // No Pod can mount a volume whose node is gone, or a terminating PVC.
        let is_node_gone = matches!(health::classify(membership, member), Health::NodeGone { .. });
        if is_node_gone || member.volume.is_some_and(Volume::is_terminating) {
            return None;
        }
        // A member in inspect-only mode does not vote, so it is safe to stop.
        if member.pod.is_some_and(|pod| pod.is_inspect_only && !pod.state.is_stopping()) {
            let reason = Reason::EndInspection { member: name.clone() };
            let stop = Step::Stop { member: name.clone(), basis: Basis::NotServing };
            let step = ephemeral::restart(observed, name, false).unwrap_or(stop);
            return Some(act(step, reason, OperationKind::Restore, Some(name)));
        }
        if let Some(Turn::Successor(plan)) =
            new_member.map(|new| membership::next_turn(observed, new, member))
        {
            return plan;
        }
        recreate(effective, observed, name, || join(effective, membership, member))
    });
    prioritize(observed, plans, membership.learners().next().map(|learner| &learner.name))
}

/// Creates a missing or terminated Pod. Deletes a Pod that does not run and has outdated settings.
fn recreate(
    effective: &EffectiveSpec,
    observed: &Observed,
    name: &MemberName,
    start_options: impl Fn() -> StartOptions,
) -> Option<Plan> {
    let pod = observed.pod(name);
    if pod.is_some_and(|pod| pod.file_restore.is_some()) {
        return None;
    }
    let start = |reason| act(Step::Start(start_options()), reason, OperationKind::Restore, Some(name));
    let Some(pod) = pod else {
        return Some(start(Reason::MemberWithoutPod { member: name.clone() }));
    };
    let detail = match &pod.state {
        PodState::Terminated { detail } => {
            return Some(start(Reason::PodTerminated { member: name.clone(), detail: detail.clone() }));
        }
        PodState::Starting { detail } | PodState::Failing { detail } => detail.clone(),
        PodState::Running | PodState::Stopping => return None,
    };
    // The member does not run, so it is safe to stop, and the new settings may fix it.
    let reason = Reason::PodOutdated { member: name.clone(), detail };
    (pod.settings != effective.settings && !ephemeral::stop_loses_data(observed, name)).then(|| {
        act(
            Step::Stop { member: name.clone(), basis: Basis::NotServing },
            reason,
            OperationKind::Roll,
            Some(name),
        )
    })
}

/// Returns a waiting plan if fewer than a quorum of the voters are healthy, or if there is no leader.
pub(super) fn wait_for_quorum(membership: &Membership<'_>) -> Option<Plan> {
    let healthy = membership.healthy_voters();
    let voters = membership.voters();
    // Only the leader's connections show whether an unmanaged member is healthy.
    let is_health_known = membership.unmanaged.is_empty() || membership.observed.links.is_some();
    if healthy < safety::quorum(voters) && is_health_known {
        let reason = Reason::QuorumLost { healthy, voters };
        return Some(wait(reason, Some(WaitingOn::Quorum), Some(OperationKind::Restore), None));
    }
    if membership.leader().is_none() && membership.unmanaged.is_empty() {
        let reason = Reason::MemberUnhealthy { members: membership.unhealthy_voters() };
        return Some(wait(reason, Some(WaitingOn::Leader), None, None));
    }
    None
}

/// Returns whether the plan only recreates a Pod, or makes room for that.
pub(super) fn is_restart(plan: &Plan) -> bool {
    matches!(
        plan.reason,
        Reason::MemberWithoutPod { .. }
            | Reason::PodTerminated { .. }
            | Reason::PodOutdated { .. }
            | Reason::VotersGoFirst { .. }
    )
}
