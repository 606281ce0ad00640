//! Keeps a new cluster from starting empty beside its backups.
//!
//! While the initial members wait for their bootstrap grants, the survey job lists the store of each schedule, and the
//! source of a restore with `ifAvailable`. The listings are published in `status.restore.storeCheck`, and the planner
//! acts only on what is published.
//!
//! | The listings show | Result |
//! |---|---|
//! | A backup in a source with `ifAvailable` | The members restart in standby, and restore it |
//! | No history, or only acknowledged ones | The grants are issued |
//! | Another history, or a store that cannot be read | The members wait, and the stores are read again |
//!
//! The check also decides when volumes that cannot serve what the spec asks for make way for a new cluster. Such volumes
//! are quarantined, and deleted when the quarantine ends.

mod findings;
mod listing;
mod refusal;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{SourceReference, StoreCheck, StoreListing};
use kvorum_core::transfer::FailureReason;

use self::findings::{Findings, Obstacle, Target, optional_source};
pub(crate) use self::findings::{Purpose, purpose};
pub(super) use self::findings::{offered_history, select};
pub(crate) use self::refusal::StoreRefusal;
use super::command::JobRequest;
use super::decision::{Action, stop_cause};
use super::{point, record};
use crate::assess::{Origin, assess};
use crate::backup::whole_seconds;
use crate::condition::bounded;
use crate::helper::{HelperReason, JobState};
use crate::job::policy::TRANSFER;
use crate::job::{Request, Run};
use crate::observed::Observed;
use crate::observed::import::JobKind;

/// A Pod is often unschedulable for a moment, for example until its PVC is bound.
const STUCK_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// A job that takes longer is reported, but keeps running.
const OVERDUE: SignedDuration = SignedDuration::from_mins(3);

/// Limits the backoff for an unreadable store to 20 s, because the user is probably repairing it.
const UNREADABLE_RETRIES_MAX: i32 = 2;

/// The status to publish, and the actions to perform once it is published.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub status: Option<StoreCheck>,
    pub actions: Vec<Action>,
    /// The check needs the survey job now, or will again.
    pub is_active: bool,
}

/// What the published check means for a cluster that would otherwise start empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Clearance {
    /// No store stands in the way.
    Empty,
    /// The source with `ifAvailable` has a backup.
    Restore,
    Reading,
    Refused(StoreRefusal),
}

/// Returns `None` if the stores do not matter now.
pub(crate) fn clearance(observed: &Observed) -> Option<Clearance> {
    let check = observed.store_check().cloned().unwrap_or_default();
    let findings = Findings::of(observed, purpose(observed)?, &check);
    Some(match refusal::refusal(observed, &check, &findings) {
        // The token depends on the published status.
        Some(refusal) if check.start_time.is_some() => Clearance::Refused(refusal),
        Some(_) => Clearance::Reading,
        None if findings.has_backup == Some(true) => Clearance::Restore,
        None if findings.is_complete => Clearance::Empty,
        None => Clearance::Reading,
    })
}

pub fn decide(observed: &Observed) -> Decision {
    let previous = observed.store_check();
    let start_time = Some(Time(whole_seconds(observed.now)));
    let mut check = previous.cloned().unwrap_or(StoreCheck { start_time, ..StoreCheck::default() });
    let mut decision = Decision::default();
    let purpose = purpose(observed);
    if let Some(purpose) = purpose {
        advance(observed, purpose, &mut check, &mut decision);
    }
    let discards = must_discard(observed, purpose, &check);
    if discards {
        check.discarded_cluster_id = observed.cluster_id().map(|id| id.to_string());
    }
    // Until the members serve, the status allows the answer to be reverted. It also keeps the job from being forgotten.
    let has_job = observed.import.jobs.as_ref().is_none_or(|jobs| jobs.contains_key(&JobKind::Survey));
    let is_unfinished = purpose.is_some()
        || observed.cluster_id().is_none()
        || observed.recorded_restore().is_pending
        || observed.is_discarding()
        || has_job;
    if decision.is_active || discards || (previous.is_some() && is_unfinished) {
        decision.status = Some(check);
    }
    if assess(observed).is_paused() {
        decision.actions.clear();
    }
    decision
}

fn must_discard(observed: &Observed, purpose: Option<Purpose>, check: &StoreCheck) -> bool {
    if assess(observed).is_paused() || observed.deleting || observed.current_restore().is_some() {
        return false;
    }
    // A job that still runs could complete the restore.
    let has_no_restore =
        observed.import.jobs.as_ref().is_some_and(|jobs| !jobs.contains_key(&JobKind::Restore));
    let is_unused =
        record::is_unused_standby(observed) && observed.recorded_restore().is_pending && has_no_restore;
    let is_confirmed = observed.is_data_loss_confirmed() && point::describe_conflict(observed).is_some();
    is_unused || is_confirmed || (purpose == Some(Purpose::EmptyVolumes) && check.has_backup == Some(true))
}

/// Reads the next store, and draws the conclusions.
fn advance(observed: &Observed, purpose: Purpose, check: &mut StoreCheck, decision: &mut Decision) {
    let before = check.clone();
    let findings = Findings::of(observed, purpose, &before);
    let offered = refusal::refusal(observed, &before, &findings).map(|refusal| refusal.token);
    check.confirmed |= offered.is_some() && offered == observed.confirmed.token;
    check.stores.retain(|listing| {
        observed.schedules.is_err() || findings.targets.iter().any(|target| target.key == listing.key)
    });

    let is_unread = |target: &&Target<'_>| target.listing(&before).is_none_or(|listing| listing.outdated);
    let next = findings.targets.iter().find(is_unread).filter(|_| findings.has_backup != Some(true));
    let lacks_backup = purpose == Purpose::EmptyVolumes && findings.has_backup != Some(true);
    let repeats = !findings.obstacles.is_empty() || lacks_backup;
    decision.is_active = next.is_some() || repeats;
    match next.filter(|_| stop_cause(observed).is_none()) {
        Some(target) => survey(observed, target, check, &mut decision.actions),
        None if decision.is_active => {
            decision.actions.extend(remove_job(observed));
            if next.is_none() && is_retry_due(observed, check, &findings) {
                check.retries = check.retries.saturating_add(1);
                check.stores.iter_mut().for_each(|listing| listing.outdated = true);
            }
        }
        None => {}
    }
    // A failure to list the schedules says nothing about the source.
    if observed.schedules.is_ok() || check.confirmed {
        let has_backup = Findings::of(observed, purpose, check).has_backup;
        check.has_backup = has_backup;
        check.source_key = optional_source(observed).map(Origin::key_of);
    }
}

fn is_retry_due(observed: &Observed, check: &StoreCheck, findings: &Findings<'_>) -> bool {
    let retries = match findings.obstacles.first() {
        Some(Obstacle::Unreadable { .. }) => check.retries.min(UNREADABLE_RETRIES_MAX),
        _ => check.retries,
    };
    let is_due = |Time(read): &Time| TRANSFER.is_due(retries, *read, observed.now);
    !check.stores.is_empty() && check.read_time.as_ref().is_some_and(is_due)
}

fn remove_job(observed: &Observed) -> Option<Action> {
    let job = observed.job(JobKind::Survey)?;
    (job.state != JobState::Stopping).then_some(Action::Remove(JobKind::Survey))
}

/// Follows the job that lists `target`, and records its result.
fn survey(observed: &Observed, target: &Target<'_>, check: &mut StoreCheck, actions: &mut Vec<Action>) {
    let request = request(target, check.retries);
    let name = request.kind.name(&observed.cluster.name);
    let job = observed.job(request.kind);
    let supervised = TRANSFER.supervise(job, Request::new(&name, Some(&request.key)), observed.now);
    let is_older = |age| job.is_some_and(|job| observed.now.duration_since(job.since) >= age);
    let unreadable =
        |problem: &str| StoreListing { problem: Some(bounded(problem)), ..StoreListing::default() };
    let has_ended = matches!(supervised.run, Run::Succeeded(_) | Run::Failed(_));
    if has_ended || supervised.remove {
        actions.push(Action::Remove(request.kind));
    }
    let listing = match supervised.run {
        Run::Absent if observed.import.jobs.is_none() => return,
        Run::Absent => match observed.import.start_failures.get(&request.kind) {
            Some(failure) => unreadable(&failure.message),
            None => return actions.push(Action::Start(request)),
        },
        Run::Succeeded(result) => listing::parse(result, &name),
        // The first backup creates the directory in a PVC. A missing bucket or PVC may be a typo, or come later.
        Run::Failed(failure)
            if failure.reason == HelperReason::Transfer(FailureReason::StoreNotFound)
                && is_on_volume(observed, target) =>
        {
            StoreListing::default()
        }
        Run::Failed(failure) => unreadable(&failure.message),
        Run::Starting(Some(cause)) if is_older(STUCK_GRACE) => {
            StoreListing { outdated: true, ..unreadable(&cause.message) }
        }
        Run::Starting(None) | Run::Running if is_older(OVERDUE) => {
            StoreListing { outdated: true, ..unreadable(&format!("{name} has not finished; see its events")) }
        }
        _ => return,
    };
    if !listing.outdated {
        check.read_time = Some(Time(whole_seconds(observed.now)));
    }
    let schedule = target.schedule.map(|schedule| schedule.name.clone());
    let listing = StoreListing { key: target.key.clone(), schedule, ..listing };
    match check.stores.iter_mut().find(|earlier| earlier.key == listing.key) {
        // A failed read does not unsay the histories that an earlier one has found.
        Some(earlier) if listing.problem.is_some() && !earlier.histories.is_empty() => {
            earlier.outdated = listing.outdated;
        }
        Some(earlier) => *earlier = listing,
        None => check.stores.push(listing),
    }
}

fn request(target: &Target<'_>, retries: i32) -> JobRequest {
    let mut args = vec!["backup".to_owned(), "list".to_owned()];
    args.extend(target.only.map(|schedule| format!("--schedule={schedule}")));
    JobRequest {
        kind: JobKind::Survey,
        key: format!("list-{}-{retries}", target.key),
        args,
        schedule: target.schedule.map(|schedule| SourceReference { name: schedule.name.clone() }),
    }
}

fn is_on_volume(observed: &Observed, target: &Target<'_>) -> bool {
    let source = || optional_source(observed)?.store.as_ref();
    let store = target.schedule.map(|schedule| &schedule.store).or_else(source);
    store.is_some_and(|store| store.persistent_volume_claim.is_some())
}
