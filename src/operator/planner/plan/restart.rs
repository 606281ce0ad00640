//! Recreates missing Pods on their existing volumes.
//!
//! A member that lost its volume is never restarted on an empty one, because it would forget its Raft vote.
//! `membership` replaces it.

use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::health::{self, Health};
use super::membership::{self, Change};
use super::start_options::{join, resume};
use super::{claims, safety};
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::membership::{Membership, outdated};
use crate::observed::{MemberPod, Observed, PodState, Volume, VolumeAnnotations};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, StartOptions, Step};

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

fn free_quota(observed: &Observed, learner: &MemberName, voter: MemberName) -> Option<Plan> {
    observed.pod(learner).filter(|pod| !pod.state.is_stopping())?;
    let reason = Reason::VoterNeedsQuota { learner: learner.clone(), voter };
    Some(act(Step::Stop { member: learner.clone() }, reason, OperationKind::Restore, Some(learner)))
}

/// No member vouches for a list: a majority is away, or all of it has yet to start. Every
/// process that a disk of the cluster calls for is made again; that alone ends nearly every such
/// incident.
pub(super) fn without_list(effective: &EffectiveSpec, observed: &Observed) -> Plan {
    let volumes =
        observed.volumes().filter_map(|(name, volume)| Some((name, volume, volume.annotations.as_ref()?)));
    let members: Vec<_> = volumes
        .filter(|(name, volume, annotations)| {
            is_there(observed, volume) && observed.is_in_use(annotations) && !observed.is_reservation(name)
        })
        .collect();
    let lacks_node = |name| !observed.pod(name).is_some_and(MemberPod::is_scheduled);
    let has_pod = |name| observed.pod(name).is_some_and(|pod| !pod.state.is_stopping());
    if let Some((reserved, _)) = observed.reservations().find(|(name, _)| has_pod(*name))
        && members.iter().any(|(name, ..)| lacks_node(*name))
    {
        let reason = Reason::VotersGoFirst { member: reserved.clone() };
        return act(Step::Stop { member: reserved.clone() }, reason, OperationKind::Restore, Some(reserved));
    }
    let plans = members.iter().filter_map(|(name, _, annotations)| {
        let member_pod = observed.pod(*name);
        let start_options = || resume(effective, observed, name, annotations);
        let hangs = || hangs(effective, observed, name, annotations.voters.len());
        recreate(effective, name, member_pod, start_options).or_else(hangs)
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
    let waiting_on = without_list_waits(observed, &members);
    if observed.memory().was_doing(OperationKind::Form) {
        return first_election(voters, waiting_on);
    }
    let healthy = observed.running().filter(|(_, status)| status.healthy).count();
    let reason = Reason::QuorumLost { healthy, voters };
    wait(reason, Some(waiting_on), Some(OperationKind::Restore), None)
}

/// It runs with settings that are not the spec's any more, and has said nothing for a while: they may be what it
/// hangs by. Of one or two members none can be spared, so that each is stopped for new settings in any case, the second
/// when the first has come back with them; of more, one that is merely not heard from here may serve with the others.
fn hangs(effective: &EffectiveSpec, observed: &Observed, name: &MemberName, voters: usize) -> Option<Plan> {
    let pod = observed.pod(name)?;
    let fields = outdated(pod, &effective.settings);
    let runs = pod.state == PodState::Running && !pod.holds;
    let silent = observed.response(name).is_none();
    let since = health::unhealthy_since(observed, name)?;
    let for_long = observed.now.duration_since(since) >= health::RESTARTED_WITHIN;
    let changing = observed.member_pods().any(|(other, pod)| {
        let changed = pod.state != PodState::Running || pod.settings == effective.settings;
        other != name && changed && observed.member(other).running().is_none()
    });
    let comes_back = observed.volume(name).is_none_or(|volume| observed.closed_node_of(volume).is_none());
    let hangs = voters <= 2 && runs && silent && for_long && !changing && comes_back && !fields.is_empty();
    let reason = Reason::SettingsDiffer { member: name.clone(), fields };
    hangs.then(|| act(Step::Stop { member: name.clone() }, reason, OperationKind::Roll, Some(name)))
}

/// It is neither gone nor being deleted.
fn is_there(observed: &Observed, volume: &Volume) -> bool {
    !volume.is_terminating() && !observed.is_gone(volume)
}

/// Until its first leader is elected a cluster forms, by the last status: no majority was lost.
fn first_election(voters: usize, waiting_on: WaitingOn) -> Plan {
    let waiting_on = if waiting_on == WaitingOn::Quorum { WaitingOn::Leader } else { waiting_on };
    wait(Reason::Form { members: voters }, Some(waiting_on), Some(OperationKind::Form), None)
}

fn without_list_waits(
    observed: &Observed,
    members: &[(&MemberName, &Volume, &VolumeAnnotations)],
) -> WaitingOn {
    let failing = members.iter().find_map(|(name, _, _)| Some((name, observed.pod(*name)?.down()?)));
    if let Some((name, detail)) = failing {
        return WaitingOn::Pod { member: (*name).clone(), detail: detail.to_owned() };
    }
    if let Some(waiting_on) = members.iter().find_map(|(name, ..)| health::slow_start(observed, name)) {
        return waiting_on;
    }
    let silent =
        members.iter().map(|(name, _, _)| *name).filter(|name| observed.member(name).running().is_none());
    let silent: Vec<_> = silent.cloned().collect();
    match silent.is_empty() {
        true => WaitingOn::Quorum,
        false => WaitingOn::Starting { members: silent },
    }
}

/// Plans the creation of missing Pods for listed members.
pub(super) fn pods(
    effective: &EffectiveSpec,
    membership: &Membership<'_>,
    change: Option<&Change<'_, '_>>,
) -> Restarts {
    let new_member = change.and_then(Change::new_member);
    let plans = membership.members.iter().filter_map(|listed_member| {
        let is_unwanted =
            listed_member.listed.learner && change.is_some_and(|change| change.removes(&listed_member.name));
        let makes_room = new_member.is_some_and(|new| {
            membership::successor_needs_quota(membership.observed, new, &listed_member.name)
        });
        if is_unwanted || makes_room {
            return None;
        }
        if !listed_member.listed.started()
            && let Some(plan) = claims::discard_outdated(
                effective,
                membership.observed,
                &listed_member.name,
                OperationKind::Restore,
            )
        {
            return Some(plan).filter(|plan| plan.step != Step::Nothing);
        }
        // A disk that is gone from under a member that has once started stays gone.
        if listed_member.volume.is_none() && listed_member.listed.started() {
            return None;
        }
        // Nor does one come to run whose disk is on a node that is gone.
        let node_gone = matches!(health::classify(membership, listed_member), Health::NodeGone { .. });
        if node_gone || listed_member.volume.is_some_and(|volume| volume.is_terminating()) {
            return None;
        }
        // It takes no part, so stopping it takes nothing away.
        if listed_member.pod.is_some_and(|pod| pod.holds && !pod.state.is_stopping()) {
            let reason = Reason::HoldOver { member: listed_member.name.clone() };
            let stop = Step::Stop { member: listed_member.name.clone() };
            return Some(act(stop, reason, OperationKind::Restore, Some(&listed_member.name)));
        }
        recreate(effective, &listed_member.name, listed_member.pod, || {
            join(effective, membership, listed_member)
        })
    });
    prioritize(
        membership.observed,
        plans,
        membership.learners().next().map(|listed_member| &listed_member.name),
    )
}

fn recreate(
    effective: &EffectiveSpec,
    name: &MemberName,
    member_pod: Option<&MemberPod>,
    start_options: impl Fn() -> StartOptions,
) -> Option<Plan> {
    if member_pod.is_some_and(|pod| pod.file_restore.is_some()) {
        return None;
    }
    let start = |reason| act(Step::Start(start_options()), reason, OperationKind::Restore, Some(name));
    let Some(member_pod) = member_pod else {
        return Some(start(Reason::MemberWithoutPod { member: name.clone() }));
    };
    let detail = match &member_pod.state {
        PodState::Terminated { detail } => {
            return Some(start(Reason::PodTerminated { member: name.clone(), detail: detail.clone() }));
        }
        PodState::Starting { detail } | PodState::Failing { detail } => detail.clone(),
        PodState::Running | PodState::Stopping => return None,
    };
    // It does not run, so stopping it takes nothing away, and the spec may be what mends it.
    let reason = Reason::PodOutdated { member: name.clone(), detail };
    (member_pod.settings != effective.settings)
        .then(|| act(Step::Stop { member: name.clone() }, reason, OperationKind::Roll, Some(name)))
}

/// With fewer healthy voters than a quorum nothing is begun, whatever else is to be done.
pub(super) fn quorum(membership: &Membership<'_>) -> Option<Plan> {
    let (healthy, voters) = (membership.healthy_voters(), membership.voters());
    // Of members that others made only the leader can tell.
    let can_tell = membership.foreign.is_empty() || membership.observed.links.is_some();
    if healthy < safety::quorum(voters) && can_tell {
        let reason = Reason::QuorumLost { healthy, voters };
        return Some(wait(reason, Some(WaitingOn::Quorum), Some(OperationKind::Restore), None));
    }
    if membership.leader().is_none() && membership.foreign.is_empty() {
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
