//! Runs each request for a promotion, or for another step of a migration, at most once.
//!
//! The request is a token from `job::confirm`. Removing it from the spec stops the step. An older token does not,
//! because GitOps tools apply their manifest again at any time.

use jiff::SignedDuration;
use kvorum_api::{
    ConditionReason, ImportPhase, MigrateBootstrap, MigrationAction, MigrationCheck, MigrationFinding,
    MigrationStatus, PromotionResult, PromotionStatus, SwitchMode,
};
use kvorum_core::transfer::check::{Finding, Report};
use kvorum_core::transfer::migration::MigrationStatus as FollowerStatus;

use super::{Action, Decision, Job, JobKind, StandbyPhase, blocker, command, job_failure};
use crate::assess::assess;
use crate::condition::bounded;
use crate::helper::HelperReason;
use crate::job::confirm::Offer;
use crate::job::policy::CONFIRMED;
use crate::job::{self, Request, Run};
use crate::observed::Observed;

/// A job that has not started by then is abandoned, because the source's writers may have resumed. An autoscaler
/// may have to add a node first.
const START_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

const SOURCE_UNDECIDED: &str = "the source would go on acknowledging writes that never reach this cluster; to lock the \
    source, set spec.bootstrap.migrate.fence: true; to leave it writable, as in a rehearsal, add WritableSource to \
    spec.bootstrap.migrate.accept";

/// The schema's limit for `status.migration.usedTokens`.
const USED_TOKENS_MAX: usize = 16;

fn running_message(action: MigrationAction) -> &'static str {
    match action {
        MigrationAction::Promote | MigrationAction::Return => "comparing the cluster with the source",
        MigrationAction::Mirror | MigrationAction::Unlock => "unlocking the source",
        MigrationAction::Finish => "ending the way back and locking the source",
        MigrationAction::Failover => "promoting the cluster without its source",
        MigrationAction::Check => "checking both clusters",
    }
}

pub(super) fn decide(observed: &Observed, decision: &mut Decision) {
    let Some(migrate) = assess(observed).origin().migration() else { return };
    match observed.import.jobs.as_ref().map(|jobs| jobs.get(&JobKind::Promote)) {
        Some(Some(job)) => track_job(observed, migrate, job, decision),
        Some(None) if is_running(&decision.status) => record_missing_job(observed, &mut decision.status),
        Some(None) => handle_request(observed, migrate, decision),
        None => {}
    }
    let Some(last) = &decision.status.last_promotion else { return };
    if !observed.awaits_import()
        || !matches!(last.action, MigrationAction::Promote | MigrationAction::Failover)
    {
        return;
    }
    if last.result == PromotionResult::Running {
        decision.set(ImportPhase::Promoting, ConditionReason::Promoting, running_message(last.action));
    } else if last.result != PromotionResult::Succeeded
        && decision.status.import.phase == ImportPhase::Following
        && migrate.promotion_token.as_ref() == Some(&last.token)
    {
        let message = format!(
            "the cluster was not promoted: {}; to retry, copy status.migration.promotionToken to \
             spec.bootstrap.migrate.promotionToken",
            last.message
        );
        decision.set(ImportPhase::Following, ConditionReason::PromotionRefused, message);
    }
}

/// Ends the requests of a cluster that was promoted for good.
pub(super) fn conclude(status: &mut MigrationStatus) {
    status.promotion_token = None;
    if let Some(last) = status.last_promotion.as_mut().filter(|last| last.result == PromotionResult::Running)
    {
        (last.result, last.message) = (PromotionResult::Succeeded, "the cluster is writable".to_owned());
    }
}

/// Returns the message of success if the members are in the state that the running step leads to.
fn reached(observed: &Observed, status: &MigrationStatus) -> Option<&'static str> {
    let is_promoted = observed.import.standby.as_ref()?.phase == StandbyPhase::Promoted;
    let switch = status.switch.clone().unwrap_or_default();
    let (is_reached, message) = match status.last_promotion.as_ref()?.action {
        MigrationAction::Promote | MigrationAction::Failover => (is_promoted, "the cluster is writable"),
        MigrationAction::Mirror => {
            (switch.mode == SwitchMode::Mirroring, "the follower keeps the source current")
        }
        MigrationAction::Return => {
            (!is_promoted, "the source is the primary, and the cluster forwards to it")
        }
        MigrationAction::Finish => {
            (switch.mode == SwitchMode::Finished && switch.source_locked, "the source is locked for good")
        }
        // The members do not know whether the alarm is gone.
        MigrationAction::Unlock | MigrationAction::Check => (false, ""),
    };
    is_reached.then_some(message)
}

/// Returns false if only the job knows what the step did to the source's alarm.
fn shows_in_members(action: MigrationAction) -> bool {
    matches!(action, MigrationAction::Promote | MigrationAction::Failover | MigrationAction::Return)
}

/// Returns whether the members confirm a state that no stopped job can change any more.
fn is_settled(observed: &Observed, status: &MigrationStatus) -> bool {
    let mode = status.switch.as_ref().map(|switch| switch.mode);
    observed.import.standby.is_some()
        && !matches!(mode, Some(SwitchMode::Fencing | SwitchMode::Switching | SwitchMode::Holding))
}

/// Starts or refuses a new request, and offers a token for the next one.
fn handle_request(observed: &Observed, migrate: &MigrateBootstrap, decision: &mut Decision) {
    let status = &mut decision.status;
    let phase = observed.import.standby.as_ref().map(|standby| standby.phase);
    let action = requested_action(migrate);
    let accepts_steps = observed.awaits_import() || observed.has_steps_left();
    if !accepts_steps {
        status.promotion_token = None;
        return;
    }
    let offer = Offer { observed, prefix: "promote-", given: migrate.promotion_token.as_deref() };
    if let Some(token) = offer.given.filter(|token| is_new(status, token)) {
        let needs_promoted =
            matches!(action, MigrationAction::Mirror | MigrationAction::Return | MigrationAction::Finish);
        let refusal = if offer.take(&mut status.promotion_token).is_none() {
            Some("the token is not the current one")
        } else if needs_promoted == observed.awaits_import() {
            Some(if needs_promoted {
                "the cluster is not promoted"
            } else {
                "the cluster is already promoted"
            })
        } else if matches!(phase, Some(StandbyPhase::Empty | StandbyPhase::Loading)) {
            Some("the cluster is loading a new snapshot of the source")
        } else if action == MigrationAction::Promote && !migrate.decides_source() {
            Some(SOURCE_UNDECIDED)
        } else {
            blocker(observed)
        };
        begin(status, token, action);
        let Some(refusal) = refusal else {
            let request = command::step(migrate, token, observed.now + START_TIMEOUT);
            return decision.actions.push(Action::Start(request));
        };
        record(status, PromotionResult::Refused, refusal);
    }
    if matches!(phase, Some(StandbyPhase::Following | StandbyPhase::Promoted)) {
        offer.renew(&mut status.promotion_token);
    }
}

/// Records a result only once the job can no longer change the members' state, and they have confirmed it.
fn track_job(observed: &Observed, migrate: &MigrateBootstrap, job: &Job, decision: &mut Decision) {
    let status = &mut decision.status;
    // After a lost status, only the spec says which step a job runs.
    if is_new(status, &job.key) && migrate.promotion_token.as_ref() == Some(&job.key) {
        begin(status, &job.key, requested_action(migrate));
    }
    let last = status.last_promotion.clone().filter(|_| is_running(status));
    let (name, action) = (
        JobKind::Promote.name(&observed.cluster.name),
        last.as_ref().map(|last| last.action).unwrap_or_default(),
    );
    let key = last.as_ref().map_or("", |last| &last.token);
    let request = Request { deadline: Some(job.since + START_TIMEOUT), ..Request::new(&name, Some(key)) };
    let supervised = CONFIRMED.supervise(Some(job), request, observed.now);
    let is_withdrawn = migrate.promotion_token.is_none();
    match supervised.run {
        Run::Absent | Run::Stopping => return,
        Run::Outdated => {}
        // It could start at any moment, so it has a result only when it is gone.
        Run::Failed(cause) if cause.reason == HelperReason::TimedOut => {
            record(status, PromotionResult::Running, &cause.message);
        }
        Run::Succeeded(_) | Run::Failed(_) if !is_settled(observed, status) => return,
        Run::Succeeded(result) => record_success(observed, status, action, job::result(result, "", "").ok()),
        Run::Failed(cause) => {
            let reason = match cause.reason {
                HelperReason::Transfer(reason) => Some(reason.to_string()),
                _ => None,
            };
            let cause = job_failure(&cause);
            match reached(observed, status).filter(|_| shows_in_members(action)) {
                Some(message) => record(status, PromotionResult::Succeeded, message),
                None if cause.reason == ConditionReason::ImportFailed => {
                    record(status, PromotionResult::Interrupted, &cause.message);
                }
                None => record(status, PromotionResult::Refused, &cause.message),
            }
            if let Some(last) =
                status.last_promotion.as_mut().filter(|last| last.result != PromotionResult::Succeeded)
            {
                last.reason = reason;
            }
        }
        Run::Starting(None) => {}
        Run::Starting(Some(cause)) => record(status, PromotionResult::Running, &job_failure(cause).message),
        Run::Running => record(status, PromotionResult::Running, running_message(action)),
    }
    decision.actions.extend((supervised.remove || is_withdrawn).then_some(Action::Remove(JobKind::Promote)));
}

fn record_success(
    observed: &Observed,
    status: &mut MigrationStatus,
    action: MigrationAction,
    result: Option<FollowerStatus>,
) {
    if action == MigrationAction::Check {
        record_report(status, result.and_then(|result| result.check));
    } else if action == MigrationAction::Unlock && result.is_some() {
        record(status, PromotionResult::Succeeded, "the source is not locked");
    } else if let Some(message) = reached(observed, status) {
        // Only the step Finish after a failover can count the lost revisions.
        let lost = result.and_then(|result| result.switch?.lost_revisions);
        let loss = lost.map(|lost| format!("; it has {lost} revisions that this cluster lacks"));
        record(status, PromotionResult::Succeeded, &format!("{message}{}", loss.unwrap_or_default()));
    }
}

fn record_report(status: &mut MigrationStatus, report: Option<Report>) {
    let Some(Report { findings, unseen }) = report else {
        return record(status, PromotionResult::Interrupted, "the check has left no readable result");
    };
    let describe = |Finding { hazard, message, is_unknown }| MigrationFinding {
        name: hazard.to_string(),
        message: name_fields(&message),
        unknown: is_unknown,
    };
    let findings: Vec<_> = findings.into_iter().map(describe).collect();
    let names: Vec<_> = findings.iter().map(|finding| finding.name.as_str()).collect();
    let found = if names.is_empty() { "nothing".to_owned() } else { names.join(", ") };
    record(
        status,
        PromotionResult::Succeeded,
        &format!("the check found {found}; see status.migration.report"),
    );
    status.report =
        Some(MigrationCheck { findings, unseen: unseen.iter().map(|text| name_fields(text)).collect() });
}

fn record_missing_job(observed: &Observed, status: &mut MigrationStatus) {
    if !is_settled(observed, status) {
        return;
    }
    let reached = reached(observed, status);
    let Some(last) = &mut status.last_promotion else { return };
    if let Some(message) = reached.filter(|_| shows_in_members(last.action)) {
        return record(status, PromotionResult::Succeeded, message);
    }
    last.result = PromotionResult::Interrupted;
    if let Some(cause) = observed.import.start_failures.get(&JobKind::Promote) {
        last.message.clone_from(&cause.message);
    } else if last.message == running_message(last.action) {
        last.message =
            format!("{} was stopped or never started", JobKind::Promote.name(&observed.cluster.name));
    }
}

fn requested_action(migrate: &MigrateBootstrap) -> MigrationAction {
    migrate.step.as_ref().map(|step| step.action).unwrap_or_default()
}

fn is_new(status: &MigrationStatus, token: &str) -> bool {
    status.last_promotion.as_ref().is_none_or(|last| last.token != token)
        && status.used_tokens.iter().all(|used| used != token)
}

fn is_running(status: &MigrationStatus) -> bool {
    status.last_promotion.as_ref().is_some_and(|last| last.result == PromotionResult::Running)
}

fn begin(status: &mut MigrationStatus, token: &str, action: MigrationAction) {
    let (result, message) = (PromotionResult::Running, running_message(action).to_owned());
    let last = status.last_promotion.replace(PromotionStatus {
        token: token.to_owned(),
        action,
        result,
        reason: None,
        message,
    });
    status.report = None;
    status.used_tokens.extend(last.map(|last| last.token));
    status.used_tokens.drain(..status.used_tokens.len().saturating_sub(USED_TOKENS_MAX));
}

fn record(status: &mut MigrationStatus, result: PromotionResult, message: &str) {
    if let Some(last) = &mut status.last_promotion {
        (last.result, last.message) = (result, name_fields(message));
    }
}

/// Users set the fields of the resource, so a message of `kvorumctl` names them instead of flags.
pub(super) fn name_fields(message: &str) -> String {
    let fields = [
        ("--clients-cut-off", "step.clientsCutOff"),
        ("--discard-auth-changes", "step.discardAuthChanges"),
        ("--accept-loss-after=", "step.acceptLossAfterRevision: "),
        ("--without-auth", "step.withoutAuth"),
        ("--reclaim", "step.reclaim"),
        ("add --accept=", "add to spec.bootstrap.migrate.accept: "),
        (", and list every member in --endpoints", ""),
        ("list them all in --endpoints, and ", ""),
        ("--quota-backend-bytes to", "spec.storage.quota to"),
        ("set --auto-compaction-retention", "set spec.autoCompaction.retention"),
        ("--source-endpoints", "spec.bootstrap.migrate.endpoints"),
        ("--max-txn-ops=", "the variable ETCD_MAX_TXN_OPS="),
        ("--max-request-bytes=", "the variable ETCD_MAX_REQUEST_BYTES="),
        (
            "give every member only https client URLs, --client-cert-auth and --trusted-ca-file",
            "set spec.tls with requireClientCertificate",
        ),
    ];
    bounded(fields.iter().fold(message.to_owned(), |text, (flag, field)| text.replace(flag, field)))
}
