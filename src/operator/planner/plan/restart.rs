//! Recreates missing Pods on their existing volumes.
//!
//! A member that lost its volume is never restarted on an empty one, because it would forget its Raft vote.
//! `membership` replaces it.

use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::health::{self, Health};
use super::launch::{join, resume};
use super::membership::{self, Change};
use super::{claims, safety};
use crate::names::MemberName;
use crate::observed::roster::{Roster, outdated};
use crate::observed::{Answer, Disk, DiskMark, Observed, Process, ProcessState};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Launch, Plan, Step};
use crate::validate::Validated;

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
    let error = |plan: &Plan| observed.start_failures.get(*plan.step.starts().first()?);
    let (for_learner, mut plans): (Vec<_>, Vec<_>) = plans.partition(|plan| plan.member.as_ref() == learner);
    let starved = plans.iter().find(|plan| plan.step.starts().iter().any(|name| observed.lacks_quota(name)));
    match starved.and_then(|plan| plan.member.clone()).zip(learner) {
        Some((voter, learner)) => plans.extend(free_quota(observed, learner, voter)),
        None => {
            // A retry could take the quota of a voter that is being restarted.
            let is_restarting = observed.processes.values().any(|process| process.state.is_stopping());
            plans.extend(for_learner.into_iter().filter(|plan| !is_restarting || error(plan).is_none()));
        }
    }
    let (failed, due): (Vec<_>, Vec<_>) = plans.into_iter().partition(|plan| error(plan).is_some());
    Restarts { due: due.into_iter().next(), retry: failed.into_iter().next() }
}

fn free_quota(observed: &Observed, learner: &MemberName, voter: MemberName) -> Option<Plan> {
    observed.processes.get(learner).filter(|process| !process.state.is_stopping())?;
    let reason = Reason::VoterNeedsQuota { learner: learner.clone(), voter };
    Some(act(Step::Stop { member: learner.clone() }, reason, OperationKind::Restore, Some(learner)))
}

/// No member vouches for a list: a majority is away, or all of it has yet to start. Every
/// process that a disk of the cluster calls for is made again; that alone ends nearly every such
/// incident.
pub(super) fn without_list(validated: &Validated, observed: &Observed) -> Plan {
    let disks = observed.disks.iter().filter_map(|(name, disk)| Some((name, disk, disk.mark.as_ref()?)));
    let members: Vec<_> = disks
        .filter(|(name, disk, mark)| {
            is_there(observed, disk) && observed.is_in_use(mark) && !observed.is_reservation(name)
        })
        .collect();
    let lacks_node = |name| !observed.processes.get(name).is_some_and(Process::is_scheduled);
    let has_pod = |name| observed.processes.get(name).is_some_and(|pod| !pod.state.is_stopping());
    if let Some((reserved, _)) = observed.reservations().find(|(name, _)| has_pod(*name))
        && members.iter().any(|(name, ..)| lacks_node(*name))
    {
        let reason = Reason::VotersGoFirst { member: reserved.clone() };
        return act(Step::Stop { member: reserved.clone() }, reason, OperationKind::Restore, Some(reserved));
    }
    let plans = members.iter().filter_map(|(name, _, mark)| {
        let process = observed.processes.get(*name);
        let launch = || resume(validated, observed, name, mark);
        let hangs = || hangs(validated, observed, name, mark.voters.len());
        recreate(validated, name, process, launch).or_else(hangs)
    });
    // The annotations can predate a promotion, so a member that reports itself as a voter is one.
    let learner = members.iter().find(|(name, _, mark)| {
        !mark.voters.contains(&name.ordinal()) && observed.told_by(name).is_none_or(|told| told.learner)
    });
    let Restarts { due, retry } = prioritize(observed, plans, learner.map(|(name, ..)| *name));
    if let Some(plan) = due.or(retry) {
        return plan;
    }
    let voters = members.first().map_or(0, |(_, _, mark)| mark.voters.len());
    let waiting_on = without_list_waits(observed, &members);
    if observed.status.operation.as_ref().is_some_and(|last| last.kind == OperationKind::Form) {
        return first_election(voters, waiting_on);
    }
    let healthy = observed.told().filter(|(_, told)| told.healthy).count();
    let reason = Reason::QuorumLost { healthy, voters };
    wait(reason, Some(waiting_on), Some(OperationKind::Restore), None)
}

/// It runs with settings that are not the spec's any more, and has said nothing for a while: they may be what it
/// hangs by. Of one or two members none can be spared, so that each is stopped for new settings in any case, the second
/// when the first has come back with them; of more, one that is merely not heard from here may serve with the others.
fn hangs(validated: &Validated, observed: &Observed, name: &MemberName, voters: usize) -> Option<Plan> {
    let process = observed.processes.get(name)?;
    let fields = outdated(process, &validated.settings);
    let runs = process.state == ProcessState::Running && !process.holds;
    let silent = matches!(observed.answers.get(name), None | Some(Answer::Silent { .. }));
    let since = health::unhealthy_since(observed, name)?;
    let for_long = observed.now.duration_since(since) >= health::RESTARTED_WITHIN;
    let changing = observed.member_pods().any(|(other, process)| {
        let changed = process.state != ProcessState::Running || process.settings == validated.settings;
        other != name && changed && observed.told_by(other).is_none()
    });
    let comes_back = observed.disks.get(name).is_none_or(|disk| observed.closed_node_of(disk).is_none());
    let hangs = voters <= 2 && runs && silent && for_long && !changing && comes_back && !fields.is_empty();
    let reason = Reason::SettingsDiffer { member: name.clone(), fields };
    hangs.then(|| act(Step::Stop { member: name.clone() }, reason, OperationKind::Roll, Some(name)))
}

/// It is neither gone nor being deleted.
fn is_there(observed: &Observed, disk: &Disk) -> bool {
    !disk.is_leaving() && !observed.is_gone(disk)
}

/// Until its first leader is elected a cluster forms, by the last status: no majority was lost.
fn first_election(voters: usize, waiting_on: WaitingOn) -> Plan {
    let waiting_on = if waiting_on == WaitingOn::Quorum { WaitingOn::Leader } else { waiting_on };
    wait(Reason::Form { members: voters }, Some(waiting_on), Some(OperationKind::Form), None)
}

fn without_list_waits(observed: &Observed, members: &[(&MemberName, &Disk, &DiskMark)]) -> WaitingOn {
    let failing =
        members.iter().find_map(|(name, _, _)| Some((name, observed.processes.get(*name)?.down()?)));
    if let Some((name, detail)) = failing {
        return WaitingOn::Process { member: (*name).clone(), detail: detail.to_owned() };
    }
    if let Some(waiting_on) = members.iter().find_map(|(name, ..)| health::slow_start(observed, name)) {
        return waiting_on;
    }
    let silent = members.iter().map(|(name, _, _)| *name).filter(|name| observed.told_by(name).is_none());
    let silent: Vec<_> = silent.cloned().collect();
    match silent.is_empty() {
        true => WaitingOn::Quorum,
        false => WaitingOn::Starting { members: silent },
    }
}

/// Plans the creation of missing Pods for listed members.
pub(super) fn processes(
    validated: &Validated,
    roster: &Roster<'_>,
    change: Option<&Change<'_, '_>>,
) -> Restarts {
    let new_member = change.and_then(Change::new_member);
    let plans = roster.seats.iter().filter_map(|seat| {
        let is_unwanted = seat.listed.learner && change.is_some_and(|change| change.removes(&seat.name));
        let makes_room =
            new_member.is_some_and(|new| membership::successor_needs_quota(roster.observed, new, &seat.name));
        if is_unwanted || makes_room {
            return None;
        }
        if !seat.listed.started()
            && let Some(plan) =
                claims::discard_outdated(validated, roster.observed, &seat.name, OperationKind::Restore)
        {
            return Some(plan).filter(|plan| plan.step != Step::Nothing);
        }
        // A disk that is gone from under a member that has once started stays gone.
        if seat.disk.is_none() && seat.listed.started() {
            return None;
        }
        // Nor does one come to run whose disk is on a node that is gone.
        let node_gone = matches!(health::classify(roster, seat), Health::NodeGone { .. });
        if node_gone || seat.disk.is_some_and(|disk| disk.is_leaving()) {
            return None;
        }
        // It takes no part, so stopping it takes nothing away.
        if seat.process.is_some_and(|process| process.holds && !process.state.is_stopping()) {
            let reason = Reason::HoldOver { member: seat.name.clone() };
            let stop = Step::Stop { member: seat.name.clone() };
            return Some(act(stop, reason, OperationKind::Restore, Some(&seat.name)));
        }
        recreate(validated, &seat.name, seat.process, || join(validated, roster, seat))
    });
    prioritize(roster.observed, plans, roster.learners().next().map(|seat| &seat.name))
}

fn recreate(
    validated: &Validated,
    name: &MemberName,
    process: Option<&Process>,
    launch: impl Fn() -> Launch,
) -> Option<Plan> {
    if process.is_some_and(|pod| pod.file_restore.is_some()) {
        return None;
    }
    let start = |reason| act(Step::Start(launch()), reason, OperationKind::Restore, Some(name));
    let Some(process) = process else {
        return Some(start(Reason::MemberWithoutProcess { member: name.clone() }));
    };
    let detail = match &process.state {
        ProcessState::Ended { detail } => {
            return Some(start(Reason::ProcessEnded { member: name.clone(), detail: detail.clone() }));
        }
        ProcessState::Starting { detail } | ProcessState::Failing { detail } => detail.clone(),
        ProcessState::Running | ProcessState::Stopping => return None,
    };
    // It does not run, so stopping it takes nothing away, and the spec may be what mends it.
    let reason = Reason::ProcessOutdated { member: name.clone(), detail };
    (process.settings != validated.settings)
        .then(|| act(Step::Stop { member: name.clone() }, reason, OperationKind::Roll, Some(name)))
}

/// With fewer healthy voters than a quorum nothing is begun, whatever else is to be done.
pub(super) fn quorum(roster: &Roster<'_>) -> Option<Plan> {
    let (healthy, voters) = (roster.healthy_voters(), roster.voters());
    // Of members that others made only the leader can tell.
    let can_tell = roster.foreign.is_empty() || roster.observed.links.is_some();
    if healthy < safety::quorum(voters) && can_tell {
        let reason = Reason::QuorumLost { healthy, voters };
        return Some(wait(reason, Some(WaitingOn::Quorum), Some(OperationKind::Restore), None));
    }
    if roster.leader().is_none() && roster.foreign.is_empty() {
        let reason = Reason::MemberUnhealthy { members: roster.unhealthy_voters() };
        return Some(wait(reason, Some(WaitingOn::Leader), None, None));
    }
    None
}

/// Returns whether the plan only recreates a Pod, or makes room for that.
pub(super) fn is_restart(plan: &Plan) -> bool {
    matches!(
        plan.reason,
        Reason::MemberWithoutProcess { .. }
            | Reason::ProcessEnded { .. }
            | Reason::ProcessOutdated { .. }
            | Reason::VotersGoFirst { .. }
    )
}
