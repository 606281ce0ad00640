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
use crate::effective::EffectiveSpec;
use crate::feature::{members_below, minimum_release, required_level};
use crate::names::MemberName;
use crate::observed::membership::{Membership, outdated};
use crate::observed::{MemberPod, Observed};
use crate::old_members;
use crate::reason::{Halt, Reason};
use crate::step::{Basis, Plan, Step};

/// Timeout for a crash loop or a failing image pull. A member that is still starting gets [`health::timeout`].
const FAILING_FOR: SignedDuration = SignedDuration::from_secs(30);

/// Replaces the reason of a waiting plan if a halted update causes the wait.
pub(super) fn explain(effective: &EffectiveSpec, observed: &Observed, plan: Plan) -> Plan {
    let is_waiting = match &plan.step {
        Step::Nothing => plan.waiting_on.is_some(),
        Step::Start(start_options) => !start_options.hold,
        _ => false,
    };
    let has_generic_reason = matches!(
        plan.reason,
        Reason::SettingsDiffer { .. }
            | Reason::MemberUnhealthy { .. }
            | Reason::QuorumLost { .. }
            | Reason::LearnerCatchesUp { .. }
            | Reason::PodTerminated { .. }
    );
    if !is_waiting || !has_generic_reason {
        return plan;
    }
    let too_old = if plan.step == Step::Nothing { too_old(effective, observed) } else { None };
    let Some((member, why)) = too_old.or_else(|| overdue_member(effective, observed)) else { return plan };
    let waiting_on = why.manual_action().or(plan.waiting_on);
    Plan { reason: Reason::Halted { member: member.clone(), why }, member: Some(member), waiting_on, ..plan }
}

/// Returns a member that runs the spec's image, which is too old for its data or for the feature level.
fn too_old(effective: &EffectiveSpec, observed: &Observed) -> Option<(MemberName, Halt)> {
    let is_updated =
        |name: &MemberName| observed.pod(name).is_some_and(|pod| pod.settings == effective.settings);
    if let Some((name, needs)) = observed.too_old().find(|(name, _)| is_updated(name)) {
        return Some((name.clone(), Halt::TooOld { needs: needs.to_owned() }));
    }
    let level = required_level(observed);
    let (name, runs) = members_below(observed, level).find(|(name, _)| is_updated(name))?;
    Some((name.clone(), Halt::Older { runs, cluster: minimum_release(level) }))
}

/// Restarts a member that cannot join because of its release, if it has outdated settings. The member is not serving, so
/// this is safe unless its volume is being deleted. A recovery in progress restarts its source itself.
pub(super) fn restart_too_old(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    if recover::is_under_way(observed) {
        return None;
    }
    let level = required_level(observed);
    let by_data =
        observed.too_old().map(|(name, needs)| (name, format!("its data requires Kvorum {needs} or later")));
    let by_level = members_below(observed, level)
        .filter(|(name, _)| observed.member(name).running().is_none_or(|member| !member.healthy))
        .map(|(name, runs)| (name, format!("Kvorum {runs} does not support feature level {level}")));
    let by_peers = old_members::cut_off(observed)
        .map(|name| (name, "its release cannot run beside that of the other members".to_owned()));
    by_data.chain(by_level).chain(by_peers).find_map(|(name, detail)| {
        let is_outdated = observed.pod(name)?.settings != effective.settings;
        let keeps_volume = observed.volume(name).is_some_and(|volume| !volume.is_terminating())
            && !super::ephemeral::stop_loses_data(observed, name);
        let reason = Reason::PodOutdated { member: name.clone(), detail };
        let stop = || {
            act(
                Step::Stop { member: name.clone(), basis: Basis::NotServing },
                reason,
                OperationKind::Roll,
                Some(name),
            )
        };
        (is_outdated && keeps_volume).then(stop)
    })
}

/// Returns an updated member that is overdue while no member is healthy with the spec's settings.
fn overdue_member(effective: &EffectiveSpec, observed: &Observed) -> Option<(MemberName, Halt)> {
    let wanted = &effective.settings;
    let members = || observed.member_pods().filter(|(_, pod)| !pod.is_inspect_only);
    let is_updated = |pod: &MemberPod| pod.settings == *wanted;
    let old = members().find(|(_, pod)| !is_updated(pod));
    if old.is_none() && !observed.memory().is_rolling() {
        return None;
    }
    let fields = old.map(|(_, pod)| outdated(pod, wanted)).unwrap_or_default();
    members().filter(|(_, pod)| is_updated(pod) && is_untried(observed, pod)).find_map(|(name, pod)| {
        let since = unhealthy_since(observed, name)?;
        // An outage that predates the Pod says nothing about its settings.
        let since = pod.created.map_or(since, |created| since.max(created));
        let overdue = observed.now.duration_since(since) >= startup_timeout(observed, pod);
        overdue.then(|| (name.clone(), Halt::Unhealthy { since, fields: fields.clone() }))
    })
}

fn startup_timeout(observed: &Observed, pod: &MemberPod) -> SignedDuration {
    if pod.down().is_some() || pod.has_restarted { FAILING_FOR } else { health::timeout(observed) }
}

/// Halts the update if an updated member runs an incompatible release. An image's release is unknown until it
/// runs, so the first updated member acts as a canary.
pub(super) fn check_versions(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<Plan> {
    let (member, why) =
        too_old(effective, membership.observed).or_else(|| version_skew(effective, membership))?;
    let waiting_on = why.manual_action();
    let reason = Reason::Halted { member: member.clone(), why };
    Some(wait(reason, waiting_on, Some(OperationKind::Roll), Some(&member)))
}

/// Returns an updated member that is more than one minor release ahead of the oldest member.
fn version_skew(effective: &EffectiveSpec, membership: &Membership<'_>) -> Option<(MemberName, Halt)> {
    let release = |name: &MemberName| membership.observed.member(name).release();
    let oldest = membership.members.iter().filter_map(|member| release(&member.name)).min()?;
    membership.members.iter().find_map(|member| {
        let runs = release(&member.name)?;
        let is_updated = member.pod?.settings == effective.settings;
        let is_near = runs.major == oldest.major && runs.minor <= oldest.minor + 1;
        (is_updated && !is_near).then(|| (member.name.clone(), Halt::Ahead { runs, others: oldest }))
    })
}
