//! Detects and explains a halted rolling update.
//!
//! `rollout` waits for each updated member before it restarts the next. That wait is reported as a halt if no
//! member becomes healthy with the new settings in time. An update also halts if the new image is too old for
//! the cluster's feature level, or more than one minor release ahead of the other members.

use jiff::SignedDuration;
use kvorum_api::OperationKind;

use super::action::{act, wait};
use super::health::{self, is_untried, unhealthy_since};
use super::recover;
use crate::feature::{members_below, minimum_release, required_level};
use crate::names::MemberName;
use crate::observed::roster::{Roster, outdated};
use crate::observed::{Observed, Process};
use crate::old_members;
use crate::reason::{Halt, Reason};
use crate::step::{Plan, Step};
use crate::validate::Validated;

/// Timeout for a crash loop or a failing image pull. A member that is still starting gets [`health::timeout`].
const FAILING_FOR: SignedDuration = SignedDuration::from_secs(30);

/// Replaces the reason of a waiting plan if a halted update causes the wait.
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

/// Returns a member that runs the spec's image, which is too old for its data or for the feature level.
fn too_old(validated: &Validated, observed: &Observed) -> Option<(MemberName, Halt)> {
    let is_updated = |name: &MemberName| {
        observed.processes.get(name).is_some_and(|process| process.settings == validated.settings)
    };
    if let Some((name, needs)) = observed.too_old().find(|(name, _)| is_updated(name)) {
        return Some((name.clone(), Halt::TooOld { needs: needs.to_owned() }));
    }
    let level = required_level(observed);
    let (name, runs) = members_below(observed, level).find(|(name, _)| is_updated(name))?;
    Some((name.clone(), Halt::Older { runs, cluster: minimum_release(level) }))
}

/// Restarts a member whose release keeps it out, if it has outdated settings. The member is not serving, so this
/// is safe unless its volume is being deleted. A recovery in progress restarts its source itself.
pub(super) fn restart_too_old(validated: &Validated, observed: &Observed) -> Option<Plan> {
    if recover::is_under_way(observed) {
        return None;
    }
    let level = required_level(observed);
    let by_data =
        observed.too_old().map(|(name, needs)| (name, format!("its data requires Kvorum {needs} or later")));
    let by_level = members_below(observed, level)
        .filter(|(name, _)| observed.told_by(name).is_none_or(|member| !member.healthy))
        .map(|(name, runs)| (name, format!("Kvorum {runs} does not support feature level {level}")));
    let by_peers = old_members::cut_off(observed)
        .map(|name| (name, "its release cannot run beside that of the other members".to_owned()));
    by_data.chain(by_level).chain(by_peers).find_map(|(name, detail)| {
        let is_outdated = observed.processes.get(name)?.settings != validated.settings;
        let keeps_volume = observed.disks.get(name).is_some_and(|disk| !disk.is_leaving());
        let reason = Reason::ProcessOutdated { member: name.clone(), detail };
        let stop = || act(Step::Stop { member: name.clone() }, reason, OperationKind::Roll, Some(name));
        (is_outdated && keeps_volume).then(stop)
    })
}

/// Returns an updated member that is overdue while no member is healthy with the spec's settings.
fn on_trial(validated: &Validated, observed: &Observed) -> Option<(MemberName, Halt)> {
    let wanted = &validated.settings;
    let members = || observed.member_pods().filter(|(_, process)| !process.holds);
    let new = |process: &Process| process.settings == *wanted;
    let old = members().find(|(_, process)| !new(process));
    if old.is_none() && !observed.is_rolling() {
        return None;
    }
    let fields = old.map(|(_, process)| outdated(process, wanted)).unwrap_or_default();
    members().filter(|(_, process)| new(process) && is_untried(observed, process)).find_map(
        |(name, process)| {
            let since = unhealthy_since(observed, name)?;
            // An outage that predates the Pod says nothing about its settings.
            let since = process.created.map_or(since, |created| since.max(created));
            let overdue = observed.now.duration_since(since) >= startup_timeout(observed, process);
            overdue.then(|| (name.clone(), Halt::NotBack { since, fields: fields.clone() }))
        },
    )
}

fn startup_timeout(observed: &Observed, process: &Process) -> SignedDuration {
    match process.down().is_some() || process.tried_again {
        true => FAILING_FOR,
        false => health::timeout(observed),
    }
}

/// Halts the update if an updated member runs an incompatible release. An image's release is unknown until it
/// runs, so the first updated member acts as a canary.
pub(super) fn check_versions(validated: &Validated, roster: &Roster<'_>) -> Option<Plan> {
    let (member, why) = too_old(validated, roster.observed).or_else(|| version_skew(validated, roster))?;
    let waiting_on = why.manual_action();
    let reason = Reason::Halted { member: member.clone(), why };
    Some(wait(reason, waiting_on, Some(OperationKind::Roll), Some(&member)))
}

/// Returns an updated member that is more than one minor release ahead of the oldest member.
fn version_skew(validated: &Validated, roster: &Roster<'_>) -> Option<(MemberName, Halt)> {
    let release = |name: &MemberName| roster.observed.releases.get(name).copied();
    let oldest = roster.seats.iter().filter_map(|seat| release(&seat.name)).min()?;
    roster.seats.iter().find_map(|seat| {
        let runs = release(&seat.name)?;
        let is_updated = seat.process?.settings == validated.settings;
        let is_near = runs.major == oldest.major && runs.minor <= oldest.minor + 1;
        (is_updated && !is_near).then(|| (seat.name.clone(), Halt::Ahead { runs, others: oldest }))
    })
}
