//! Detects and explains a halted rolling update.
//!
//! `rollout` waits for each updated member before it restarts the next. That wait is reported as a halt if no
//! member becomes healthy with the new settings in time. An update also halts if the new image is too old for
//! the cluster's feature level, or more than one minor release ahead of the other members.

use jiff::SignedDuration;
use kvorum_api::OperationKind;
use kvorum_core::types::Release;

use super::action::{act, wait};
use super::health::{is_untried, unhealthy_since};
use super::recover;
use super::roster::{Roster, outdated};
use crate::names::MemberName;
use crate::observed::{Observed, Process};
use crate::reason::{Halt, Reason};
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// A process that ends again and again, or whose image cannot be had, is given so long; one that may
/// yet come as long as any member may be away, `spec.replacement.unhealthyAfterSeconds`.
const FAILING_FOR: SignedDuration = SignedDuration::from_secs(30);

/// The plan, with the halt as its reason if that is what stands behind it.
pub(super) fn explain(validated: &Validated, observed: &Observed, plan: Plan) -> Plan {
    let waits = match &plan.step {
        Step::Nothing => plan.waiting_on.is_some(),
        Step::Start(launch) => !launch.hold,
        _ => false,
    };
    let plain = matches!(
        plan.reason,
        Reason::SettingsDiffer { .. }
            | Reason::MemberUnhealthy { .. }
            | Reason::QuorumLost { .. }
            | Reason::LearnerCatchesUp { .. }
            | Reason::ProcessEnded { .. }
    );
    let too_old = too_old(validated, observed).filter(|_| plan.step == Step::Nothing);
    match too_old.or_else(|| on_trial(validated, observed)).filter(|_| waits && plain) {
        Some((member, why)) => {
            let waiting_on = why.manual_action().or(plan.waiting_on);
            Plan {
                reason: Reason::Halted { member: member.clone(), why },
                member: Some(member),
                waiting_on,
                ..plan
            }
        }
        None => plan,
    }
}

/// The member that runs the release of the spec, which is too old for its disk.
fn too_old(validated: &Validated, observed: &Observed) -> Option<(MemberName, Halt)> {
    let is_new = |name: &MemberName| {
        observed.processes.get(name).is_some_and(|process| process.settings == validated.settings)
    };
    let (name, needs) = observed.too_old().find(|(name, _)| is_new(name))?;
    Some((name.clone(), Halt::TooOld { needs: needs.to_owned() }))
}

/// The same member once the spec has changed, by which it may run a later release. It takes no part, so stopping it
/// takes nothing away, as long as its disk stays. A recovery that was begun sees to its source itself.
pub(super) fn restart_too_old(validated: &Validated, observed: &Observed) -> Option<Plan> {
    if recover::is_under_way(observed) {
        return None;
    }
    observed.too_old().find_map(|(name, needs)| {
        let is_old = observed.processes.get(name)?.settings != validated.settings;
        let stays = observed.disks.get(name).is_some_and(|disk| !disk.is_leaving());
        let detail = format!("its data requires Kvorum {needs} or later");
        let reason = Reason::ProcessOutdated { member: name.clone(), detail };
        let stop = || act(Step::Stop { member: name.clone() }, reason, OperationKind::Roll, Some(name));
        (is_old && stays).then(stop)
    })
}

/// The member that does not come back with the settings of the spec, which nobody serves with.
fn on_trial(validated: &Validated, observed: &Observed) -> Option<(MemberName, Halt)> {
    let wanted = &validated.settings;
    let members = || observed.processes.iter().filter(|(_, process)| !process.holds);
    let new = |process: &Process| process.settings == *wanted;
    let old = members().find(|(_, process)| !new(process));
    let rolls = observed.status.history.first();
    let rolls = rolls.is_some_and(|last| last.kind == OperationKind::Roll && last.ended.is_none());
    if old.is_none() && !rolls {
        return None;
    }
    let fields = old.map(|(_, process)| outdated(process, wanted)).unwrap_or_default();
    members().filter(|(_, process)| new(process) && is_untried(observed, process)).find_map(
        |(name, process)| {
            let since = unhealthy_since(observed, name)?;
            let overdue = observed.now.duration_since(since) >= startup_timeout(validated, process);
            overdue.then(|| (name.clone(), Halt::NotBack { since, fields: fields.clone() }))
        },
    )
}

fn startup_timeout(validated: &Validated, process: &Process) -> SignedDuration {
    match process.down().is_some() || process.tried_again {
        true => FAILING_FOR,
        false => SignedDuration::from_secs(validated.spec.replacement.unhealthy_after_seconds.into()),
    }
}

/// Does a member that has the settings of the spec run a release that does not go with its disk, or with the others'?
/// What an image holds, nobody knows before a member runs it; so it is the first that tells, and the last.
pub(super) fn check_versions(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    let (member, why) = too_old(validated, roster.observed).or_else(|| apart(validated, roster))?;
    let waiting_on = why.manual_action();
    let reason = Reason::Halted { member: member.clone(), why };
    Some(wait(reason, waiting_on, Some(OperationKind::Roll), Some(&member)))
}

fn apart(validated: &Validated, roster: &Roster<'_>) -> Option<(MemberName, Halt)> {
    let observed = roster.observed;
    let cluster = observed.status.kvorum_version.as_deref().and_then(|known| known.parse::<Release>().ok());
    let release = |name: &MemberName| observed.releases.get(name).copied();
    let oldest = roster.seats.iter().filter_map(|seat| release(&seat.name)).min()?;
    let mut new = roster
        .seats
        .iter()
        .filter(|seat| seat.process.is_some_and(|process| process.settings == validated.settings));
    new.find_map(|seat| {
        let runs = release(&seat.name)?;
        let older = cluster.filter(|cluster| runs < *cluster).map(|cluster| Halt::Older { runs, cluster });
        let near = runs.major == oldest.major && runs.minor <= oldest.minor + 1;
        let why = older.or_else(|| (!near).then_some(Halt::Ahead { runs, others: oldest }))?;
        Some((seat.name.clone(), why))
    })
}
