//! Restarts the survivors in inspect-only mode, in which they report their log and contact no peer.

use jiff::Timestamp;
use kvorum_api::{OperationKind, RecoveryPolicy};

use super::classify::{Fate, Members, response_timeout};
use super::stage::{recovery_reason, wait_at};
use crate::effective::EffectiveSpec;
use crate::observed::{MemberPod, Observed, PodState};
use crate::plan::action::act;
use crate::plan::start_options;
use crate::reason::{RecoveryStage, WaitingOn};
use crate::step::{Plan, StartOptions, Step};

/// Returns `None` once every survivor has reported its position, or once the time is up and a source exists. With the
/// policy `Manual`, it stops no running member.
pub(super) fn inspect(
    effective: &EffectiveSpec,
    observed: &Observed,
    members: &Members<'_>,
    from: Timestamp,
) -> Option<Plan> {
    let is_manual = effective.spec.recovery.policy == RecoveryPolicy::Manual;
    let late = from.saturating_add(response_timeout(observed)).unwrap_or(Timestamp::MAX);
    let is_early =
        observed.now < late || !members.survivors().iter().any(|left| left.position.can_be_source());
    let (mut coming, mut retry) = (Vec::new(), None);
    for member in &members.all {
        let Some(name) = member.name.as_ref() else { continue };
        let has_reported = match member.fate {
            Fate::Held(_) => true,
            Fate::Running(position) => is_manual && position.is_some(),
            _ => member.fate.is_lost(),
        };
        if has_reported {
            continue;
        }
        let Some(volume) = observed.volume(name).filter(|volume| !volume.is_terminating()) else {
            continue;
        };
        let Some(annotations) = volume.annotations.as_ref() else { continue };
        let reason = || recovery_reason(members, RecoveryStage::Holding, None);
        // Outdated settings may keep an inspection from starting.
        let is_in_the_way = |pod: &MemberPod| {
            if pod.holds { pod.settings != effective.settings } else { !is_manual }
        };
        match observed.pod(name) {
            Some(pod) if pod.state.is_stopping() => coming.push(name.clone()),
            None | Some(MemberPod { state: PodState::Terminated { .. }, .. }) => {
                let start_options = StartOptions {
                    hold: true,
                    ..start_options::resume(effective, observed, name, annotations)
                };
                let start = act(Step::Start(start_options), reason(), OperationKind::Recover, Some(name));
                if !observed.member(name).start_failure.is_some() {
                    return Some(start);
                }
                retry.get_or_insert(start);
            }
            Some(pod) if is_in_the_way(pod) => {
                let stop = Step::Stop { member: name.clone() };
                return Some(act(stop, reason(), OperationKind::Recover, Some(name)));
            }
            Some(_) if is_early => coming.push(name.clone()),
            Some(_) => {}
        }
    }
    let waiting_on = WaitingOn::Starting { members: coming.clone() };
    retry.or_else(|| (!coming.is_empty()).then(|| wait_at(members, RecoveryStage::Holding, waiting_on, None)))
}
