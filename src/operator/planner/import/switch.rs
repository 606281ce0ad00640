//! Reports the state of a switch, and keeps the follower running for the way back.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{ConditionReason, ConditionStatus, SwitchMode, SwitchStatus};

use super::supervise::supervise;
use super::{Action, Decision, JobKind, JobState, previous_status};
use crate::assess::assess;
use crate::backup::whole_seconds;
use crate::condition::bounded;
use crate::observed::Observed;

impl Observed {
    /// Returns whether the members pass client requests to the source of a migration.
    pub(crate) fn is_forwarding(&self) -> bool {
        status(self)
            .is_some_and(|switch| matches!(switch.mode, SwitchMode::Forwarding | SwitchMode::Switching))
    }

    /// Returns whether the cluster is promoted, but its source can still become the primary again.
    pub fn has_way_back(&self) -> bool {
        status(self).is_some_and(|switch| switch.mode.has_way_back())
    }

    /// Returns whether a step of the migration is still possible after the promotion.
    pub fn has_steps_left(&self) -> bool {
        status(self)
            .is_some_and(|switch| switch.mode.has_way_back() || needs_lock(&switch) || switch.abandoned)
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        status(self).is_some_and(|switch| switch.abandoned)
    }
}

/// Returns whether the migration has finished while the source may still accept writes.
pub(super) fn needs_lock(switch: &SwitchStatus) -> bool {
    switch.mode == SwitchMode::Finished && switch.fence.is_some() && !switch.source_locked
}

/// Returns the members' state. If they do not respond, it is the last one, without the figures that expire.
pub(super) fn status(observed: &Observed) -> Option<SwitchStatus> {
    assess(observed).origin().migration()?;
    if observed.import.standby.is_none() {
        let last = previous_status(observed).switch?;
        return Some(SwitchStatus {
            seconds_without_direct_writes: None,
            mirror_lag_revisions: None,
            ..last
        });
    }
    let switch = observed.import.switch.as_ref()?;
    // The resource spells the modes as kvorumctl does, and has none of a newer release.
    let Ok(mode) = serde_json::from_value::<SwitchMode>(serde_json::json!(switch.mode)) else {
        return previous_status(observed).switch;
    };
    let follower = observed.import.follower.as_ref().filter(|follower| follower.error.is_none());
    let mirror = follower.and_then(|follower| follower.switch.as_ref()).filter(|_| mode.has_way_back());
    Some(SwitchStatus {
        mode,
        fence: switch.fence.clone(),
        source_locked: switch.source_locked,
        failed_over: switch.failed_over,
        auth_changed: switch.auth_changed,
        abandoned: switch.abandoned,
        returned: switch.returned,
        synced_time: switch.synced_at.map(whole_seconds).map(Time),
        seconds_without_direct_writes: switch
            .seconds_without_direct_writes
            .and_then(|age| age.try_into().ok()),
        mirror_lag_revisions: mirror.and_then(|mirror| mirror.mirror_lag_revisions),
        message: switch.message.as_deref().map(bounded),
    })
}

/// Returns whether the new status can wait. A direct write, or a figure that became unknown, cannot.
pub(super) fn differs_only_in_figures(new: Option<&SwitchStatus>, old: Option<&SwitchStatus>) -> bool {
    let quiet =
        |switch: Option<&SwitchStatus>| switch.and_then(|switch| switch.seconds_without_direct_writes);
    let coarse = |switch: &SwitchStatus| SwitchStatus {
        synced_time: None,
        seconds_without_direct_writes: switch.seconds_without_direct_writes.map(|_| 0),
        mirror_lag_revisions: switch.mirror_lag_revisions.map(|_| 0),
        ..switch.clone()
    };
    new.map(coarse) == old.map(coarse) && quiet(new) >= quiet(old)
}

/// Manages the jobs of a promoted cluster, except the one that runs a step.
pub(super) fn decide(observed: &Observed, decision: &mut Decision) {
    let Some(switch) = decision.status.switch.clone() else { return };
    let job = |kind| observed.job(kind).filter(|job| job.state != JobState::Stopping);
    decision.actions.extend(job(JobKind::Forward).map(|_| Action::Remove(JobKind::Forward)));
    if switch.mode.has_way_back() {
        let source = decision.status.import.source.clone();
        supervise(observed, JobKind::Follow, decision);
        decision.status.import.source = source.or(decision.status.import.source.take());
        decision.way_back = Some(way_back(&switch, decision));
        return;
    }
    // The follower exits once it has locked the source.
    let done = job(JobKind::Follow).filter(|job| job.state != JobState::Running || !needs_lock(&switch));
    decision.actions.extend(done.map(|_| Action::Remove(JobKind::Follow)));
    decision.way_back = switch.message.map(|cause| (False, ConditionReason::WayBackLost, cause));
}

/// `follower` has the reason and the message that describe the follower's job.
fn way_back(switch: &SwitchStatus, follower: &Decision) -> (ConditionStatus, ConditionReason, String) {
    let is_healthy = follower.reason == ConditionReason::AwaitingPromotion;
    match switch.mode {
        SwitchMode::Locked => {
            let message = "the source is locked and falls behind; run the step Mirror to keep it current, or the \
                 step Finish; until then, this cluster keeps its history";
            (Unknown, ConditionReason::SourceLocked, message.to_owned())
        }
        _ if is_healthy && switch.mirror_lag_revisions.is_some() => {
            let message = "the follower keeps the source current; the step Return makes it the primary again, \
                 and the step Finish ends this";
            (True, ConditionReason::Mirroring, message.to_owned())
        }
        _ if is_healthy => {
            (Unknown, ConditionReason::MirrorStalled, "the follower has not reached the source".to_owned())
        }
        _ => (Unknown, ConditionReason::MirrorStalled, follower.message.clone()),
    }
}
