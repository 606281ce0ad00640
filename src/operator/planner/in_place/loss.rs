//! The restore in place that the operator requests itself, for `spec.recovery.policy: AcceptLoss`.
//!
//! The plan says when the [`backups`] are needed, and when to restore what they show. Such a restore begins in the
//! phase `Stopping`. It leaves `status.inPlaceRestore.last` alone, which describes the user's requests.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    AcceptedLoss, ConditionReason, CurrentRestore, InPlacePhase, InPlaceRestore, LossSource, RestoreCause,
};

use super::backups::{self, Finding};
use super::{Decision, has_never_served};
use crate::condition::bounded;
use crate::effective::EffectiveSpec;
use crate::import::JobKind;
use crate::observed::Observed;
use crate::plan::{detection_window_end, plan};
use crate::reason::{Reason, RecoveryStage};
use crate::validate::validate;

/// After this many failed loads, the backups are verified again. That shows the cause, and the user's ways out.
const LOADS_MAX: i32 = 3;

/// Reads the backups or begins the restore, if the plan asks for that. Returns the key of the job that must stay.
pub(super) fn advance(observed: &Observed, decision: &mut Decision) -> Option<String> {
    if observed.list().is_some() || !observed.accepts_loss() || validate(observed).is_err() {
        return None;
    }
    match plan(&EffectiveSpec::of(observed), observed, &[]).reason {
        Reason::Recover { stage: RecoveryStage::Restoring, .. } => {
            decision.status.current = Some(begin(observed));
            return None;
        }
        Reason::Recover { stage: RecoveryStage::Verifying | RecoveryStage::Planned, .. } => {}
        Reason::Held(hold)
            if matches!(hold.reason, ConditionReason::DataLost | ConditionReason::FoundingDiskLost) => {}
        _ => return None,
    }
    let (sources, key) = backups::advance(observed, detection_window_end(observed), &mut decision.actions);
    decision.sources = Some(sources);
    key
}

/// Returns the results that stay while no source is being read. The status must also show that a job may be left.
pub(super) fn remaining_sources(observed: &Observed) -> Option<Vec<kvorum_api::CheckedSource>> {
    let sources = observed.memory().recovery?.sources.clone()?;
    if observed.list().is_none() && observed.current_restore().is_none() {
        return Some(sources);
    }
    let may_have_job = observed.import.jobs.as_ref().is_none_or(|jobs| jobs.contains_key(&JobKind::Verify));
    may_have_job.then(Vec::new)
}

fn begin(observed: &Observed) -> CurrentRestore {
    let (request, point) = match backups::finding(observed) {
        Finding::Backup { request, point } => (*request, Some(point)),
        _ => (InPlaceRestore::default(), None),
    };
    CurrentRestore {
        confirmation: String::new(),
        cause: RestoreCause::Loss,
        phase: InPlacePhase::Stopping,
        start_time: Time(observed.now),
        verified_revision: point.as_ref().map(|point| point.revision),
        verified_history: point.map(|point| point.history),
        verified_bytes: None,
        request: Some(request),
        revert_time: None,
        failure: None,
        replaced: None,
    }
}

/// Returns the cause if the load keeps failing.
pub(super) fn repeated_failure(observed: &Observed, current: &CurrentRestore) -> Option<String> {
    let load = observed.memory().restore.filter(|load| load.retries >= LOADS_MAX)?;
    let may_give_up = current.cause == RestoreCause::Loss && current.failure.is_none();
    let is_standby = observed.import.standby.is_some() || has_never_served(observed);
    (may_give_up && is_standby).then(|| Some(load.last_failure.as_ref()?.message.clone()))?
}

/// Describes the restore that has just succeeded. `restored` names its point.
pub(super) fn describe(observed: &Observed, current: &CurrentRestore, restored: &str) -> AcceptedLoss {
    let is_empty = current.request.as_ref().is_none_or(InPlaceRestore::is_empty);
    let (source, revision, message) = match is_empty {
        true => (
            LossSource::Empty,
            None,
            "all data was lost and no backup was restored; started empty".to_owned(),
        ),
        false => (
            LossSource::Backup,
            observed.memory().restore.and_then(|import| import.revision),
            format!("the members' data was lost; {restored}"),
        ),
    };
    accepted(observed, source, revision, &message)
}

/// Returns the next value of `status.lastLoss`.
pub(crate) fn accepted(
    observed: &Observed,
    source: LossSource,
    revision: Option<i64>,
    message: &str,
) -> AcceptedLoss {
    let count = observed.memory().last_loss.map_or(0, |last| last.count).saturating_add(1);
    AcceptedLoss { count, time: Time(observed.now), source, revision, message: bounded(message) }
}
