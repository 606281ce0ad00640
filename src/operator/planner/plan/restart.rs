//! Recreates missing Pods on their existing volumes, and cleans up after removed members.
//!
//! A member that lost its volume is never restarted on an empty one, because it would forget its Raft vote.
//! `replace` handles that case.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{OperationKind, RetentionPolicy};

use super::action::{act, idle, wait};
use super::health::{self, Health};
use super::{claims, drift, removal, replace, safety};
use crate::advice::{Advice, VolumeProblem};
use crate::names::MemberName;
use crate::observed::roster::{Roster, Seat, outdated};
use crate::observed::{Answer, Avoid, Disk, DiskMark, Observed, Process, ProcessState};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Birth, Launch, Plan, Step, Way};
use crate::validate::Validated;

/// A restarted member is not reported as a fault for this long: it looks for the leader, and it
/// may be the one that was to lead.
const COMES_UP_WITHIN: jiff::SignedDuration = jiff::SignedDuration::from_secs(30);

/// Part of the API server's message when a ResourceQuota rejects an object. There is no reason code for it.
const QUOTA_EXCEEDED: &str = "exceeded quota";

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
    let starved = plans.iter().find(|plan| error(plan).is_some_and(|error| error.contains(QUOTA_EXCEEDED)));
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
    let members: Vec<_> =
        disks.filter(|(_, disk, mark)| is_there(observed, disk) && observed.is_in_use(mark)).collect();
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
    let for_long = observed.now.duration_since(since) >= COMES_UP_WITHIN;
    let changing = observed.processes.iter().any(|(other, process)| {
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
pub(super) fn processes(validated: &Validated, roster: &Roster<'_>) -> Restarts {
    let shrinks = roster.foreign.is_empty() && roster.seats.len() > removal::target_size(validated, roster);
    let plans = roster.seats.iter().filter_map(|seat| {
        // `scale` removes this learner next.
        if seat.listed.learner && shrinks {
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

/// How a listed member is started, for the first time or again. The list is handed to it as it is
/// now; a disk that holds data makes the server ignore it.
pub(super) fn join(validated: &Validated, roster: &Roster<'_>, seat: &Seat<'_>) -> Launch {
    // DNS records may have given other URLs to the first members than the platform does.
    let ours = roster
        .seats
        .iter()
        .flat_map(|seat| seat.listed.peer_urls.iter().map(|url| (seat.name.to_string(), url.clone())));
    let foreign = roster.foreign.iter().flat_map(|listed| {
        let name = listed.called();
        listed.peer_urls.iter().map(move |url| (name.clone(), url.clone()))
    });
    let mark = drift::mark_of(validated, roster, seat);
    let is_new = !seat.listed.started() && seat.disk.is_none_or(claims::is_unbound);
    let predecessor =
        removal::migrating_member(validated, roster).filter(|_| is_new).map(|old| old.name.clone());
    let misplaced = removal::misplaced_member(validated, roster).filter(|_| is_new);
    Launch {
        avoid: misplaced.map_or(Avoid { predecessor, ..Avoid::default() }, |misplaced| misplaced.avoid),
        ..joining(validated, &seat.name, ours.chain(foreign).collect(), mark)
    }
}

pub(super) fn resume(
    validated: &Validated,
    observed: &Observed,
    name: &MemberName,
    mark: &DiskMark,
) -> Launch {
    let mut all = mark.voters.clone();
    all.insert(name.ordinal());
    let all = all.into_iter().map(|ordinal| observed.member(ordinal));
    let all = all
        .map(|name| {
            (name.to_string(), validated.settings.tls().mode.url(&observed.addressing.peer_url(&name)))
        })
        .collect();
    let launch =
        joining(validated, name, all, DiskMark { owner: observed.owner_to_record(mark), ..mark.clone() });
    Launch { hold: observed.is_fenced(), ..launch }
}

/// Any start but a founder's.
pub(super) fn joining(
    validated: &Validated,
    member: &MemberName,
    initial_cluster: Vec<(String, String)>,
    mark: DiskMark,
) -> Launch {
    Launch {
        member: member.clone(),
        birth: Birth::Join,
        way: Way::List,
        initial_cluster,
        token: validated.uid.clone(),
        settings: validated.settings.clone(),
        hold: false,
        avoid: Default::default(),
        mark,
    }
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

/// What is left of members that have gone. A process that is stopping holds nothing up: on a
/// dead node it may be so for long.
pub(super) fn leftovers(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    let observed = roster.observed;
    let gone = |name: &MemberName| roster.seat(name).is_none() && !may_be_listed(roster, name);
    for (name, process) in &observed.processes {
        if gone(name) && !process.state.is_stopping() {
            let reason = Reason::ProcessWithoutMember { member: name.clone() };
            return Some(act(
                Step::Stop { member: name.clone() },
                reason,
                OperationKind::ScaleIn,
                Some(name),
            ));
        }
    }
    // Until the cluster that began anew is whole again, a disk of an earlier life may be all that is left.
    let last = observed.status.recovery.as_ref().and_then(|recovery| recovery.history.last());
    let is_whole = last.is_none_or(|last| last.whole_at.is_some());
    for (name, disk) in &observed.disks {
        let unused = gone(name) && !observed.processes.contains_key(name) && !disk.is_leaving();
        let earlier = |mark: &DiskMark| is_whole && observed.is_of_earlier_life(mark);
        let ours = |mark: &&DiskMark| observed.is_in_use(mark) || earlier(mark);
        if unused && let Some(mark) = disk.mark.as_ref().filter(ours) {
            let reason = Reason::DiskWithoutMember { member: name.clone() };
            let kept = mark.quarantined.is_some() || observed.is_of_earlier_life(mark);
            let policy = match kept {
                _ if claims::is_unbound(disk) && !mark.voters.contains(&name.ordinal()) => {
                    RetentionPolicy::Delete
                }
                true => RetentionPolicy::Retain,
                false => validated.retention.on_scale_in,
            };
            let step = Step::ReleaseDisk { member: name.clone(), policy };
            return Some(act(step, reason, OperationKind::ScaleIn, Some(name)));
        }
    }
    None
}

/// A founder by the records of a domain is known by its identity alone. As long as nobody has told or
/// written that down, it may be any member of the list that nobody knows.
fn may_be_listed(roster: &Roster<'_>, name: &MemberName) -> bool {
    let mark = roster.observed.disks.get(name).and_then(|disk| disk.mark.as_ref());
    !roster.foreign.is_empty() && mark.is_some_and(|mark| mark.member_id.is_none())
}

/// Nothing is to be done: is all well?
pub(super) fn check_health(validated: &Validated, roster: &Roster<'_>) -> Plan {
    if let Some(seat) = roster.seats.iter().find(|seat| seat.disk.is_none() && seat.listed.started()) {
        let advice = Advice::ReplaceMember { member: seat.name.clone(), volume: VolumeProblem::Missing };
        let reason = Reason::DiskMissing { member: seat.name.clone() };
        return wait(reason, Some(advice.into()), None, Some(&seat.name));
    }
    if !roster.foreign.is_empty() {
        return idle(Reason::ForeignMembers { names: roster.foreign_names() });
    }
    let members = roster.unhealthy_voters();
    if !members.is_empty() {
        let (healthy, needed) = (roster.healthy_voters(), roster.voters());
        let waiting_on = replace::return_of(validated, roster)
            .or_else(|| unhealthy_waits(roster, &members))
            .unwrap_or(WaitingOn::Health { members: members.clone(), healthy, needed });
        let operation = under_way(roster, &members);
        return wait(Reason::MemberUnhealthy { members }, Some(waiting_on), operation, None);
    }
    let stopping = roster.observed.processes.iter().filter(|(_, process)| process.state.is_stopping());
    let stopping: Vec<_> = stopping.map(|(name, _)| name.clone()).collect();
    if let Some(first) = stopping.first() {
        let reason = Reason::ProcessWithoutMember { member: first.clone() };
        return wait(reason, Some(WaitingOn::Stopping { members: stopping.clone() }), None, None);
    }
    match safety::corrupt_alarm(roster) {
        Some(waiting_on) => Plan { waiting_on: Some(waiting_on), ..idle(Reason::CorruptAlarm) },
        None => idle(Reason::AsSpecified),
    }
}

/// Returns the operation that explains why `members` are unhealthy, or `None` for a fault. For display only.
fn under_way(roster: &Roster<'_>, members: &[MemberName]) -> Option<OperationKind> {
    let observed = roster.observed;
    let is_recent = |time| observed.now.duration_since(time) < COMES_UP_WITHIN;
    // The last member of a long rolling update gets as much time as the first.
    let is_new =
        |name| observed.processes.get(name).and_then(|process| process.created).is_some_and(is_recent);
    let last = observed.status.operation.as_ref().filter(|last| {
        last.started_at.as_ref().is_some_and(|Time(time)| is_recent(*time)) || members.iter().all(is_new)
    });
    let last = last.map(|last| last.kind);
    if let Some(kind @ (OperationKind::Roll | OperationKind::Restore)) = last {
        return Some(kind);
    }
    let faulty = |name: &MemberName| {
        roster.seat(name).is_some_and(|seat| {
            let responds = seat.told.is_some() || seat.has_volume_fault() || observed.is_set_aside(name);
            seat.running() && responds
        })
    };
    (!members.iter().any(faulty)).then_some(OperationKind::Restore)
}

pub(super) fn unhealthy_waits(roster: &Roster<'_>, members: &[MemberName]) -> Option<WaitingOn> {
    let mut seats = members.iter().filter_map(|name| roster.seat(name));
    seats.find_map(|seat| {
        let member = seat.name.clone();
        match &seat.process?.state {
            ProcessState::Starting { detail } | ProcessState::Failing { detail } => {
                Some(WaitingOn::Process { member, detail: detail.clone() })
            }
            ProcessState::Stopping => Some(WaitingOn::Stopping { members: vec![member] }),
            ProcessState::Running if seat.is_damaged() => Some(WaitingOn::Repair { member }),
            ProcessState::Running if seat.has_volume_fault() => Some(WaitingOn::FreeSpace { member }),
            ProcessState::Running if seat.told.is_none() => {
                Some(WaitingOn::Starting { members: vec![member] })
            }
            ProcessState::Running => {
                Some(WaitingOn::Process { member, detail: seat.process?.sidecar_failure.clone()? })
            }
            ProcessState::Ended { .. } => None,
        }
    })
}

/// Returns whether the plan only recreates a Pod.
pub(super) fn is_restart(plan: &Plan) -> bool {
    matches!(
        plan.reason,
        Reason::MemberWithoutProcess { .. } | Reason::ProcessEnded { .. } | Reason::ProcessOutdated { .. }
    )
}
