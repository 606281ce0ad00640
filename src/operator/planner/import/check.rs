//! Keeps a recreated cluster from importing an old source while its own schedules hold newer data.
//!
//! A manifest in Git keeps its first source, and a recreated schedule has no status. So a job reads the latest point of
//! each schedule from its store. If one has data, another job reads the point of the source. The import starts if no
//! schedule's point is newer, or once the user has confirmed the source.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    ConditionReason, ImportPhase, MigrateBootstrap, PendingConfirmation, RestoreBootstrap, SourceCheck,
    SourceReference, StoredPoint,
};
use kvorum_core::transfer::FailureReason;
use serde_json::json;

use super::command::{JobRequest, Verification, verify};
use super::decision::{Action, Decision, blocker};
use super::kubectl::annotate;
use super::point::fixed_point;
use super::stores::offered_history;
use super::supervise::{describe_source, retry, wait};
use crate::assess::assess;
use crate::backup::whole_seconds;
use crate::condition::bounded;
use crate::helper::{HelperReason, JobState, short_hash};
use crate::job::confirm::Offer;
use crate::job::{self, Run};
use crate::names::CONFIRM;
use crate::observed::import::{JobKind, StandbyPhase};
use crate::observed::{BackupSource, Observed, Schedule};
use crate::reason::TO_THE_SECOND;

/// Returns whether the job of this `kind` may run. If not, `decision` says why.
pub(super) fn has_passed(observed: &Observed, kind: JobKind, decision: &mut Decision) -> bool {
    let has_passed = match &observed.schedules {
        _ if has_begun(observed, kind) => true,
        Ok(schedules) => advance(observed, schedules, decision),
        Err(error) => {
            wait(decision, format!("waiting to look for newer backups: cannot {error}"));
            false
        }
    };
    let is_left = observed.job(JobKind::Survey).is_some_and(|job| job.state != JobState::Stopping);
    if has_passed && is_left && decision.actions.is_empty() {
        decision.actions.push(Action::Remove(JobKind::Survey));
    }
    has_passed
}

/// A restore in place has its own confirmation, and a follower may restart at any time.
fn has_begun(observed: &Observed, kind: JobKind) -> bool {
    let has_data =
        observed.import.standby.as_ref().is_some_and(|standby| standby.phase != StandbyPhase::Empty);
    observed.current_restore().is_some_and(|current| current.replaced.is_some())
        || observed.job(kind).is_some()
        || kind == JobKind::Follow && has_data
}

fn advance(observed: &Observed, schedules: &[Schedule], decision: &mut Decision) -> bool {
    let bootstrap = assess(observed).bootstrap();
    let others: Vec<_> = schedules.iter().filter(|schedule| !restores_latest(observed, schedule)).collect();
    let previous = decision.status.import.check.take();
    if others.is_empty() {
        return true;
    }
    let endpoints = bootstrap.migrate.as_ref().map(|MigrateBootstrap { endpoints, .. }| endpoints);
    let stores: Vec<_> = others.iter().map(|schedule| (&schedule.name, &schedule.store)).collect();
    let key = short_hash(&json!([bootstrap.restore, endpoints, stores]).to_string());
    let mut check =
        previous.filter(|check| check.key == key).unwrap_or(SourceCheck { key, ..SourceCheck::default() });
    if let Some(request) = next_survey(observed, &others, &check).filter(|_| !check.passed) {
        survey(observed, request, &mut check, decision);
    } else if observed.job(JobKind::Survey).is_some_and(|job| job.state != JobState::Stopping) {
        decision.actions.push(Action::Remove(JobKind::Survey));
    }
    let is_complete = next_survey(observed, &others, &check).is_none();
    match doubt(observed, &check, is_complete).filter(|_| !check.passed) {
        Some(doubt) => check.passed = is_confirmed(observed, &check.key, &doubt, decision),
        None => check.passed |= is_complete,
    }
    if check.passed && decision.status.import.start_time.is_none() {
        decision.status.import.retries = 0;
    }
    decision.status.import.check.insert(check).passed
}

/// Returns whether the source is the schedule's latest point, or the history that the status has offered instead.
fn restores_latest(observed: &Observed, schedule: &Schedule) -> bool {
    assess(observed).origin().restore().is_some_and(|restore| {
        restore.schedule.as_ref().is_some_and(|source| source.name == schedule.name)
            && fixed_point(&restore).is_none()
            && (restore.history.is_none()
                || restore.history.as_deref() == offered_history(observed, schedule))
    })
}

/// Returns the source that restores a schedule's latest point.
fn latest(schedule: &Schedule, observed: &Observed) -> RestoreBootstrap {
    let bump = assess(observed).bootstrap().restore.unwrap_or_default().bump_revision;
    let schedule = Some(SourceReference { name: schedule.name.clone() });
    RestoreBootstrap { schedule, bump_revision: bump, ..RestoreBootstrap::default() }
}

/// Returns the job that reads the next missing point. A snapshot file and a migration's source have none.
fn next_survey(observed: &Observed, schedules: &[&Schedule], check: &SourceCheck) -> Option<JobRequest> {
    let (source, schedule) = match schedules.get(check.points.len()) {
        Some(schedule) => {
            let source = latest(schedule, observed);
            (source.clone(), source.schedule)
        }
        None if check.points.len() == schedules.len() && check.points.iter().any(has_data) => {
            (assess(observed).bootstrap().restore.filter(|restore| restore.snapshot.is_none())?, None)
        }
        None => return None,
    };
    let key = format!("{}-{}", check.key, check.points.len());
    Some(JobRequest { kind: JobKind::Survey, schedule, ..verify(&source, &key) })
}

fn has_data(point: &StoredPoint) -> bool {
    point.revision.is_some()
}

/// Follows one job, and records its point or its problem.
fn survey(observed: &Observed, request: JobRequest, check: &mut SourceCheck, decision: &mut Decision) {
    let name = request.kind.name(&observed.cluster.name);
    let empty =
        StoredPoint { schedule: request.schedule.clone().map(|found| found.name), ..Default::default() };
    let is_schedule = empty.schedule.is_some();
    let hindrance = blocker(observed).or(observed.import.jobs.is_none().then_some("the jobs cannot be read"));
    let cause = hindrance.map(|cause| format!(": {cause}")).unwrap_or_default();
    wait(decision, format!("waiting for {name} to look for backups that are newer than the source{cause}"));
    let result = match retry(observed, &request, decision) {
        Run::Absent if hindrance.is_none() => {
            match observed.import.start_failures.get(&request.kind) {
                // The PVC of the store does not exist.
                Some(failure) if is_schedule && failure.reason == ConditionReason::SourceNotFound => {
                    Ok(empty)
                }
                Some(failure) => Err(failure.message.clone()),
                None => return decision.actions.push(Action::Start(request)),
            }
        }
        Run::Succeeded(result) => match job::result::<Verification>(result, &name, "spec.image") {
            Ok(Verification { revision, time, backup, .. }) => Ok(StoredPoint {
                revision: Some(revision),
                time: time.map(whole_seconds).map(Time),
                history: backup.history,
                ..empty
            }),
            Err(failure) => Err(failure.message),
        },
        Run::Failed(failure) => match failure.reason {
            HelperReason::Transfer(FailureReason::BackupNotFound | FailureReason::StoreNotFound)
                if is_schedule =>
            {
                Ok(empty)
            }
            _ => Err(failure.message),
        },
        Run::Starting(Some(failure)) => Err(failure.message.clone()),
        _ => return,
    };
    check.problem = result.map(|point| check.points.push(point)).err().map(bounded);
}

/// Returns why the source may be the wrong one.
fn doubt(observed: &Observed, check: &SourceCheck, is_complete: bool) -> Option<String> {
    if let Some(problem) = &check.problem {
        return Some(format!("cannot tell whether a backup is newer than the source: {problem}; fix that"));
    }
    let source = check.points.iter().find(|point| point.schedule.is_none());
    let is_newer = |point: &&StoredPoint| match source {
        Some(source) if source.history.is_some() && source.history == point.history => {
            point.revision > source.revision
        }
        Some(source) => point.time > source.time,
        None => true,
    };
    let stored = check.points.iter().filter(|point| is_complete && has_data(point));
    let newest = stored.filter(is_newer).max_by_key(|point| point.time.clone())?;
    let schedule = newest.schedule.clone()?;
    let time = newest.time.as_ref().map(|time| format!(" of {}", time.0.strftime(TO_THE_SECOND)));
    Some(format!(
        "KvorumBackupSchedule {schedule} has revision {}{}, which may be newer than the source; to restore it, run `{}`",
        newest.revision?,
        time.unwrap_or_default(),
        observed.restore_command(&BackupSource::Archive { schedule: schedule.clone() }),
    ))
}

/// Offers a token, and returns whether the user has given it.
fn is_confirmed(observed: &Observed, key: &str, doubt: &str, decision: &mut Decision) -> bool {
    let offer =
        Offer { observed, prefix: &format!("source-{key}-"), given: observed.confirmed.token.as_deref() };
    let mut token = observed.memory().pending_confirmation.map(|pending| pending.token.clone());
    if offer.take(&mut token).is_some() {
        return true;
    }
    offer.renew(&mut token);
    let (token, reason) = (token.unwrap_or_default(), ConditionReason::NewerBackupExists);
    let message = bounded(format!(
        "{doubt:.550}; to import {:.120} anyway, {}",
        describe_source(&assess(observed).bootstrap()),
        annotate(observed, CONFIRM, &token)
    ));
    decision.set(ImportPhase::Pending, reason, &message);
    decision.confirmation = Some(PendingConfirmation { token, reason, message });
    false
}
