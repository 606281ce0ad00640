//! Finds the cluster's latest backup during a loss, for `spec.recovery.policy: AcceptLoss`.
//!
//! A job verifies each source that may have it. The results are published in `status.recovery.sources`, and
//! [`finding`] reads only those. They last until the cluster has a quorum again.
//!
//! | A source has | Result |
//! |---|---|
//! | A backup of the lost cluster, or the point that it was restored to | The one with the highest revision is restored |
//! | Other data, or none although it has reported a backup | It is skipped, but the cluster does not start empty |
//! | An error, a missing key, or a question for the user | Nothing is restored, and it is read again |

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{CheckedSource, HistoryPoint, InPlaceRestore, SourceReference};
use kvorum_core::transfer::{Accepted, FailureReason};
use serde_json::json;

use super::check;
use crate::backup::whole_seconds;
use crate::condition::bounded;
use crate::helper::{HelperReason, short_hash};
use crate::import::{Action, JobKind, JobRequest, Verification};
use crate::job::policy::TRANSFER;
use crate::job::{self, Request, Run};
use crate::observed::{BackupSource, Backups, Observed, Schedule};

/// A Pod is often unschedulable for a moment, for example until its PVC is attached.
const STUCK_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// Limits the backoff to 80 s. Each attempt may read a whole backup.
const RETRIES_MAX: i32 = 4;

/// What the sources that have been read so far mean.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Finding {
    Reading,
    /// Contains why the latest backup is unknown, or cannot be restored.
    Blocked(String),
    Backup {
        request: Box<InPlaceRestore>,
        point: HistoryPoint,
    },
    /// No source has the cluster's data. Contains why it must not start empty all the same.
    OnlyForeign(String),
    Nothing,
}

/// A place that may have the cluster's latest backup.
struct Source<'a> {
    key: String,
    /// `None` for a KvorumBackup.
    schedule: Option<&'a Schedule>,
    name: &'a str,
}

impl Source<'_> {
    fn request(&self) -> InPlaceRestore {
        let reference = Some(SourceReference { name: self.name.to_owned() });
        match self.schedule {
            Some(_) => InPlaceRestore { schedule: reference, ..InPlaceRestore::default() },
            None => InPlaceRestore { backup: reference, ..InPlaceRestore::default() },
        }
    }

    fn describe(&self) -> String {
        match self.schedule {
            Some(_) => format!("the store of KvorumBackupSchedule {}", self.name),
            None => format!("KvorumBackup {}", self.name),
        }
    }

    fn result<'r>(&self, results: &'r [CheckedSource]) -> Option<&'r CheckedSource> {
        results.iter().find(|result| result.key == self.key)
    }
}

/// Skips the schedules whose KvorumBackups show that another source is at least as new.
fn sources(observed: &Observed) -> Vec<Source<'_>> {
    let newest = if let Backups::Newest(point) = &observed.backups { Some(&point.source) } else { None };
    // A recovered cluster may store more, and be lost again before the operator has seen its quorum.
    let recovered = observed.memory().recovery.and_then(|recovery| recovery.history.last());
    let key = |settings| {
        short_hash(&json!([settings, observed.spec.image, recovered.map(|last| &last.at)]).to_string())
    };
    let schedules = observed.schedules.iter().flatten();
    let schedules =
        schedules.filter(|schedule| schedule.has_archive || schedule.is_unreported || newest.is_none());
    let mut sources = Vec::from_iter(schedules.map(|schedule| Source {
        key: key(json!([schedule.name, schedule.store, schedule.has_reported])),
        schedule: Some(schedule),
        name: &schedule.name,
    }));
    if let Some(BackupSource::Backup { name }) = newest {
        sources.push(Source { key: key(json!(name)), schedule: None, name });
    }
    sources
}

fn results(observed: &Observed) -> &[CheckedSource] {
    observed.memory().recovery.and_then(|recovery| recovery.sources.as_deref()).unwrap_or_default()
}

/// If the user has confirmed an empty cluster, no backup counts.
pub(crate) fn finding(observed: &Observed) -> Finding {
    if let Some(cause) = check::blocker(observed) {
        return Finding::Blocked(cause);
    }
    if observed.is_data_loss_confirmed() {
        return Finding::Nothing;
    }
    if let Err(error) = &observed.schedules {
        return Finding::Blocked(format!("the operator cannot {error}"));
    }
    let sources = sources(observed);
    let read =
        Vec::from_iter(sources.iter().filter_map(|source| Some((source, source.result(results(observed))?))));
    let problem = |is_foreign: bool| {
        let mut matching = read.iter().filter(|(_, result)| result.foreign == is_foreign);
        matching
            .find_map(|(source, result)| Some(format!("{} {}", source.describe(), result.problem.as_ref()?)))
    };
    if let Some(problem) = problem(false) {
        return Finding::Blocked(problem);
    }
    if read.len() < sources.len() || !observed.has_read_backups {
        return Finding::Reading;
    }
    let points =
        read.iter().filter_map(|(source, result)| Some((source, result.point.as_ref()?, result.bytes)));
    if let Some((source, point, bytes)) = points.max_by_key(|(_, point, _)| point.revision) {
        let history = source.schedule.map(|_| point.history.clone());
        let request = Box::new(InPlaceRestore { history, ..source.request() });
        return check::exceeds_own_quota(observed, bytes)
            .map_or(Finding::Backup { request, point: point.clone() }, Finding::Blocked);
    }
    let other = match &observed.backups {
        Backups::Other { name } => {
            Some(format!("KvorumBackup {name} exists, but is not known to have its data"))
        }
        _ => None,
    };
    problem(true).or(other).map_or(Finding::Nothing, Finding::OnlyForeign)
}

/// Returns the source to read now, and how often it has been read.
fn next_source(observed: &Observed) -> Option<(Source<'_>, i32)> {
    let results = results(observed);
    let due = sources(observed).into_iter().filter_map(|source| {
        let Some(result) = source.result(results) else { return Some((source, 0)) };
        let is_due = TRANSFER.is_due(result.retries.min(RETRIES_MAX), result.time.0, observed.now);
        (result.problem.is_some() && is_due).then(|| (source, result.retries.saturating_add(1)))
    });
    // The running job keeps its turn.
    let running = observed.job(JobKind::Verify).map(|job| &job.key);
    due.min_by_key(|(source, retries)| (running != Some(&job_key(source, *retries)), *retries))
}

fn job_key(source: &Source<'_>, retries: i32) -> String {
    format!("loss-{}-{retries}", source.key)
}

/// Returns the source of the job that [`advance`] starts.
pub(super) fn request_to_verify(observed: &Observed) -> Option<InPlaceRestore> {
    Some(next_source(observed)?.0.request())
}

/// Follows the job that reads the next source, and returns the results with the key of that job. A store that has
/// reported no backup is not read before `window_end`, because its first one may be under way.
pub(super) fn advance(
    observed: &Observed,
    window_end: Timestamp,
    actions: &mut Vec<Action>,
) -> (Vec<CheckedSource>, Option<String>) {
    let mut results = results(observed).to_vec();
    if observed.schedules.is_err() || !observed.has_read_backups {
        return (results, observed.job(JobKind::Verify).map(|job| job.key.clone()));
    }
    let sources = sources(observed);
    results.retain(|result| sources.iter().any(|source| source.key == result.key));
    let is_early = |source: &Source<'_>| {
        observed.now < window_end && source.schedule.is_some_and(|schedule| !schedule.has_reported)
    };
    let Some((source, retries)) = next_source(observed).filter(|(source, _)| !is_early(source)) else {
        return (results, None);
    };
    let key = job_key(&source, retries);
    let Some(result) = read(observed, &source, &key, actions) else { return (results, Some(key)) };
    results.retain(|earlier| earlier.key != source.key);
    results.push(CheckedSource { retries, ..result });
    (results, None)
}

/// Returns `None` until the job has ended.
fn read(
    observed: &Observed,
    source: &Source<'_>,
    key: &str,
    actions: &mut Vec<Action>,
) -> Option<CheckedSource> {
    let name = JobKind::Verify.name(&observed.cluster.name);
    let job = observed.job(JobKind::Verify);
    let empty = CheckedSource {
        key: source.key.clone(),
        time: Time(whole_seconds(observed.now)),
        point: None,
        bytes: None,
        problem: None,
        foreign: false,
        retries: 0,
    };
    let blocked = |problem: String| CheckedSource { problem: Some(bounded(problem)), ..empty.clone() };
    let foreign = |problem: String| CheckedSource { foreign: true, ..blocked(problem) };
    let unreadable = |cause: &str| blocked(format!("cannot be read: {cause}"));
    Some(match TRANSFER.supervise(job, Request::new(&name, Some(key)), observed.now).run {
        Run::Absent => {
            observed.import.jobs.as_ref()?;
            let Some(failure) = observed.import.start_failures.get(&JobKind::Verify) else {
                // Without `--schedule`, it also finds the cluster's manual backups in that store.
                let args = ["backup", "verify"].map(str::to_owned).to_vec();
                actions.push(Action::Start(JobRequest {
                    kind: JobKind::Verify,
                    key: key.to_owned(),
                    args,
                    schedule: None,
                }));
                return None;
            };
            unreadable(&failure.message)
        }
        Run::Succeeded(result) => match job::result::<Verification>(result, &name, "spec.image") {
            Err(failure) => unreadable(&failure.message),
            Ok(verified) => match (own_point(observed, &verified), obstacle(&verified)) {
                (Err(problem), _) => foreign(problem),
                (_, Some(problem)) => blocked(problem),
                (Ok(point), None) => {
                    CheckedSource { point: Some(point), bytes: verified.store_bytes, ..empty }
                }
            },
        },
        Run::Failed(failure) => {
            match source.schedule.filter(|schedule| is_empty(schedule, &failure.reason)) {
                Some(schedule) if schedule.has_reported => {
                    foreign("has no backup, although it has reported one".to_owned())
                }
                Some(_) => empty,
                None => unreadable(without_flag(&failure.message)),
            }
        }
        Run::Starting(Some(cause)) if observed.now.duration_since(job?.since) >= STUCK_GRACE => {
            unreadable(&cause.message)
        }
        Run::Starting(_) | Run::Running | Run::Stopping | Run::Outdated => return None,
    })
}

/// The first backup creates the directory in a PVC. A missing bucket or PVC may be a typo.
fn is_empty(schedule: &Schedule, reason: &HelperReason) -> bool {
    match reason {
        HelperReason::Transfer(FailureReason::BackupNotFound) => true,
        HelperReason::Transfer(FailureReason::StoreNotFound) => {
            schedule.store.persistent_volume_claim.is_some()
        }
        _ => false,
    }
}

/// Returns the verified point if it is the lost cluster's. One that was restored, and has no backup yet, has that of its source.
fn own_point(observed: &Observed, verified: &Verification) -> Result<HistoryPoint, String> {
    let history = verified.backup.history.clone().unwrap_or_default();
    let point = HistoryPoint { history, revision: verified.revision };
    let is_own = observed
        .cluster_id()
        .is_some_and(|id| verified.backup.cluster_id.as_ref().and_then(|text| text.parse().ok()) == Some(id));
    if is_own || observed.memory().restored_point() == Some(point.clone()) {
        return Ok(point);
    }
    Err(format!(
        "ends with revision {} of history {}, which is not this cluster's data",
        point.revision, point.history
    ))
}

fn obstacle(verified: &Verification) -> Option<String> {
    if verified.ciphertext_only {
        return Some("is encrypted; set its store.encryption.identitySecret".to_owned());
    }
    Some(format!("can be restored only with your consent: {}", without_flag(verified.question.as_ref()?)))
}

/// Drops the advice to add `--accept`, which the restore by hand gives again.
fn without_flag(message: &str) -> &str {
    Accepted::split_refusal(message).map_or(message, |(cause, _)| cause)
}
