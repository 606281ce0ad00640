//! Restarts the survivors in inspect-only mode, in which they report their log and contact no peer.

use jiff::Timestamp;
use kvorum_api::{OperationKind, RecoveryPolicy};

use super::classify::{Fate, Members, response_timeout};
use super::stage::{recovery_reason, wait_at};
use crate::effective::EffectiveSpec;
use crate::observed::{MemberPod, Observed, PodState};
use crate::plan::action::act;
use crate::plan::{ephemeral, start_options};
use crate::reason::{RecoveryStage, WaitingOn};
use crate::step::{Basis, Plan, StartOptions, Step};

/// Returns `None` once every survivor has reported its position, or once the time is up and a source exists. With the
/// policy `Manual`, it stops no running member.
pub(super) fn inspect(
    effective: &EffectiveSpec,
    observed: &Observed,
    members: &Members<'_>,
    window_end: Timestamp,
) -> Option<Plan> {
    let is_manual = effective.spec.recovery.policy == RecoveryPolicy::Manual;
    let deadline = window_end.saturating_add(response_timeout(observed)).unwrap_or(Timestamp::MAX);
    let keeps_waiting = observed.now < deadline
        || !members.survivors().iter().any(|survivor| survivor.position.can_be_source());
    let mut pending = Vec::new();
    let mut retry = None;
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
        let must_restart = |pod: &MemberPod| {
            if pod.is_inspect_only {
                pod.settings != effective.settings && !volume.is_ephemeral
            } else {
                !is_manual
            }
        };
        match observed.pod(name) {
            Some(pod) if pod.state.is_stopping() => pending.push(name.clone()),
            None | Some(MemberPod { state: PodState::Terminated { .. }, .. }) => {
                let start_options = StartOptions {
                    hold: true,
                    ..start_options::resume(effective, observed, name, annotations)
                };
                let start = act(Step::Start(start_options), reason(), OperationKind::Recover, Some(name));
                if observed.member(name).start_failure.is_none() {
                    return Some(start);
                }
                retry.get_or_insert(start);
            }
            Some(pod) if must_restart(pod) => {
                let stop = Step::Stop { member: name.clone(), basis: Basis::NoQuorum };
                let step = ephemeral::restart(observed, name, true).unwrap_or(stop);
                return Some(act(step, reason(), OperationKind::Recover, Some(name)));
            }
            Some(_) if keeps_waiting => pending.push(name.clone()),
            Some(_) => {}
        }
    }
    let waiting_on = WaitingOn::Starting { members: pending.clone() };
    retry
        .or_else(|| (!pending.is_empty()).then(|| wait_at(members, RecoveryStage::Holding, waiting_on, None)))
}
