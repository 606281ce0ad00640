//! Keeps the restore or follower job running until the import is complete.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{Bootstrap, ConditionReason, ImportFailure, ImportPhase};
use kvorum_core::transfer::FailureReason;
use kvorum_core::transfer::migration::MigrationPhase;

use super::accept;
use super::command::{self, JobRequest};
use super::decision::{Action, Decision, blocker};
use crate::assess::assess;
use crate::condition::bounded;
use crate::helper::{Failure, HelperReason};
use crate::job::policy::TRANSFER;
use crate::job::{Request, Run, Supervised};
use crate::observed::Observed;
use crate::observed::import::JobKind;

/// A follower that fails for this long is restarted, so that it gets the current endpoints and Secrets.
const STALLED_SECONDS: u64 = 300;

pub(super) fn supervise(observed: &Observed, kind: JobKind, decision: &mut Decision) {
    let Some(request) = command::transfer(observed, &decision.status.source_endpoints) else { return };
    let (name, job) = (kind.name(&observed.cluster.name), observed.job(kind));
    if let Some(job) = job {
        decision.status.import.start_time.get_or_insert(Time(job.since));
        decision.status.import.source.get_or_insert_with(|| describe_source(&assess(observed).bootstrap()));
    }
    match retry(observed, &request, decision) {
        Run::Absent => start(observed, request, decision),
        Run::Stopping | Run::Outdated => wait(decision, format!("restarting {name}")),
        Run::Starting(None) => wait(decision, format!("starting {name}")),
        Run::Starting(Some(cause)) => fail(decision, &job_failure(cause)),
        Run::Running if kind == JobKind::Follow => follow(observed, decision),
        Run::Running => load(decision, format!("{name} is loading the backup")),
        Run::Succeeded(_) => {
            wait(decision, format!("{name} has finished, but the members have not confirmed the import"));
        }
        Run::Failed(cause) => {
            let refusal =
                if kind == JobKind::Restore { accept::refusal(observed, &cause.message) } else { None };
            let cause = refusal.unwrap_or_else(|| job_failure(&cause));
            fail(decision, &cause);
            decision.status.import.last_failure = Some(cause);
        }
    }
}

/// Removes an outdated job at once, and an ended one after its backoff. Counts the retries in the status.
pub(super) fn retry<'a>(observed: &'a Observed, request: &JobRequest, decision: &mut Decision) -> Run<'a> {
    let status = &mut decision.status.import;
    let wanted = Request { retries: status.retries, ..Request::new("", Some(&request.key)) };
    let Supervised { run, remove } = TRANSFER.supervise(observed.job(request.kind), wanted, observed.now);
    if run == Run::Outdated {
        (status.retries, status.last_failure) = (0, None);
    } else if remove && blocker(observed).is_none() {
        status.retries = status.retries.saturating_add(1);
    } else {
        return run;
    }
    decision.actions.push(Action::Remove(request.kind));
    run
}

fn start(observed: &Observed, request: JobRequest, decision: &mut Decision) {
    let (view, name) = (&observed.import, request.kind.name(&observed.cluster.name));
    if let Some(cause) = blocker(observed) {
        return wait(decision, format!("waiting to start {name}: {cause}"));
    }
    if view.jobs.is_none() || view.standby.is_none() {
        let cause = view.read_error.as_deref().unwrap_or("the state of the import is unknown");
        return wait(decision, format!("waiting to start {name}: {cause}"));
    }
    match view.start_failures.get(&request.kind) {
        Some(cause) if cause.reason == ConditionReason::ImportPending => {
            wait(decision, cause.message.clone())
        }
        Some(cause) => fail(decision, cause),
        None => wait(decision, format!("starting {name}")),
    }
    if decision.status.source_endpoints.is_empty() {
        record_endpoints(observed, decision);
    }
    decision.status.import.start_time.get_or_insert(Time(observed.now));
    decision.status.import.source = Some(describe_source(&assess(observed).bootstrap()));
    decision.actions.push(Action::Start(request));
}

fn follow(observed: &Observed, decision: &mut Decision) {
    let name = JobKind::Follow.name(&observed.cluster.name);
    let Some(follower) = &observed.import.follower else {
        return wait(decision, format!("{name} is running, but has not reported its status"));
    };
    if let Some(error) = &follower.error {
        fail(decision, &failure(ConditionReason::ImportFailed, format!("{name} is retrying: {error}")));
        if follower.lag_seconds.is_some_and(|lag| lag >= STALLED_SECONDS) {
            decision.actions.push(Action::Remove(JobKind::Follow));
        }
    } else if matches!(follower.phase, MigrationPhase::Following | MigrationPhase::Promoted) {
        (decision.status.import.retries, decision.status.import.last_failure) = (0, None);
        record_endpoints(observed, decision);
        let first = match assess(observed).origin().migration() {
            Some(migrate) if migrate.locks_source() => "to lock the source and promote,",
            Some(migrate) if migrate.decides_source() => "stop the source's writers, then",
            _ => {
                "to promote, set spec.bootstrap.migrate.fence, which locks the source, or add WritableSource to \
                 spec.bootstrap.migrate.accept; then"
            }
        };
        let message = format!(
            "the cluster follows the source and is read-only; {first} copy status.migration.promotionToken to \
             spec.bootstrap.migrate.promotionToken"
        );
        decision.set(ImportPhase::Following, ConditionReason::AwaitingPromotion, message);
    } else {
        load(decision, format!("{name} is loading a snapshot of the source"));
    }
}

pub(super) fn describe_source(bootstrap: &Bootstrap) -> String {
    let restore = bootstrap.restore.clone().unwrap_or_default();
    let store = restore.store.unwrap_or_default();
    let parts = [
        restore.backup_id.or(restore.snapshot),
        restore.backup.map(|backup| format!("KvorumBackup {}", backup.name)),
        restore.schedule.map(|schedule| format!("KvorumBackupSchedule {}", schedule.name)),
        store.persistent_volume_claim.map(|volume| format!("PVC {}", volume.claim_name)),
        store.url.or(restore.directory),
        bootstrap.migrate.as_ref().map(|migrate| migrate.endpoints.join(",")),
    ];
    let source = parts.into_iter().flatten().collect::<Vec<_>>().join(" in ");
    if source.is_empty() { "an empty store".to_owned() } else { bounded(source) }
}

fn record_endpoints(observed: &Observed, decision: &mut Decision) {
    if let Some(migrate) = assess(observed).origin().migration() {
        decision.status.source_endpoints.clone_from(&migrate.endpoints);
    }
}

pub(super) fn wait(decision: &mut Decision, message: String) {
    decision.set(ImportPhase::Pending, ConditionReason::ImportPending, message);
}

fn load(decision: &mut Decision, message: String) {
    decision.set(ImportPhase::Loading, ConditionReason::LoadingData, message);
}

fn fail(decision: &mut Decision, cause: &ImportFailure) {
    decision.set(ImportPhase::Failed, cause.reason, &cause.message);
}

/// Returns a failure whose message fits in the status.
pub fn failure(reason: ConditionReason, message: impl AsRef<str>) -> ImportFailure {
    ImportFailure { reason, message: bounded(message) }
}

/// Returns a job's failure with the reason that the DataImported condition has for it.
pub fn job_failure(cause: &Failure) -> ImportFailure {
    let reason = match cause.reason {
        HelperReason::Transfer(reason) => transfer_reason(reason),
        HelperReason::QuotaTooSmall(_) => transfer_reason(FailureReason::ImportRefused),
        HelperReason::VolumeNotFound => ConditionReason::SourceNotFound,
        _ => ConditionReason::ImportFailed,
    };
    // The members name their flag, which the operator sets from this field.
    failure(reason, cause.message.replace("--quota-backend-bytes", "spec.storage.quota"))
}

/// Returns the reason that the DataImported condition has for a failure of `kvorumctl`.
pub fn transfer_reason(reason: FailureReason) -> ConditionReason {
    use FailureReason as Transfer;
    match reason {
        Transfer::StoreNotFound | Transfer::BackupNotFound => ConditionReason::SourceNotFound,
        Transfer::StoreUnavailable | Transfer::SourceUnavailable => ConditionReason::SourceUnavailable,
        Transfer::StoreAccessDenied | Transfer::SourceDenied => ConditionReason::SourceDenied,
        Transfer::BackupCorrupt => ConditionReason::SourceCorrupt,
        Transfer::InvalidArgument
        | Transfer::UnsupportedVersion
        | Transfer::SourceChanged
        | Transfer::StoreRejected => ConditionReason::SourceInvalid,
        Transfer::AmbiguousHistory => ConditionReason::AmbiguousHistory,
        Transfer::TargetInGap => ConditionReason::TargetInGap,
        Transfer::BackupSuspect => ConditionReason::BackupSuspect,
        Transfer::TargetOutsideWindow => ConditionReason::TargetNotRecoverable,
        Transfer::PromotionRefused
        | Transfer::SwitchRefused
        | Transfer::SwitchAborted
        | Transfer::ConfirmationRequired => ConditionReason::PromotionRefused,
        _ => ConditionReason::ImportFailed,
    }
}
