//! Restores a backup in place: the resource keeps its name, Services and Secrets, and gets new members.
//!
//! | Phase | Old members | Ends when | If the confirmation is withdrawn |
//! |---|---|---|---|
//! | Verifying | Serve | A job has read the whole backup, and `check` finds no obstacle | Canceled |
//! | Stopping | Are stopped | All their Pods are gone | Canceled, and they restart |
//! | Restoring | Stay stopped | New members have imported the backup | Reverting, unless the import is complete |
//! | Reverting | Stay stopped | The new Pods and PVCs are gone | |
//!
//! The new members bootstrap as if the spec had `bootstrap.restore`; see [`Origin::InPlace`]. The old PVCs are not
//! changed until the restore has succeeded, and are quarantined then.
//!
//! The operator withdraws the request by itself, and records why in `failure`, in two cases: the old members had a quorum
//! and the new ones do not bootstrap in time, or the load finds a risk that arose after the verification.
//!
//! A phase is published before the operator acts on it. The confirmation is a token from `job::confirm`. With `AcceptLoss`,
//! the operator also makes requests of its own; see [`loss`].

pub(crate) mod backups;
mod check;
mod loss;
mod source;
#[cfg(test)]
mod tests;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    AcceptedLoss, CheckedSource, ConditionReason, CurrentRestore, HistoryPoint, ImportPhase, InPlacePhase,
    InPlaceRestore, InPlaceRestoreStatus, InPlaceResult, LastRestore, ReplacedCluster, RestoreCause,
};
use serde_json::json;

use self::check::blocker;
pub(crate) use self::loss::accepted;
pub use self::source::job_source;
use crate::assess::{Origin, assess};
use crate::condition::bounded;
use crate::helper::short_hash;
use crate::import::{self, Action, JobKind, JobRequest, Jobs, StandbyPhase, Verification};
use crate::job::confirm::Offer;
use crate::job::policy::CONFIRMED;
use crate::job::{self, Request, Run, Supervised};
use crate::names::MemberName;
use crate::observed::Observed;

/// A confirmation must not take effect long after it was given, so a verification that has not started by then fails.
const START_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

/// How long new members get to bootstrap while a cluster that could serve is stopped.
const BOOTSTRAP_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

pub const LOWERING_WARNING: &str =
    "lowers the revisions, so fencing tokens fall and every client must restart";

/// The status to publish, and the actions to perform once it is published.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub status: InPlaceRestoreStatus,
    pub actions: Vec<Action>,
    /// `status.recovery.sources`.
    pub sources: Option<Vec<CheckedSource>>,
    /// The loss that a restore has ended just now.
    pub loss: Option<AcceptedLoss>,
}

pub fn decide(observed: &Observed) -> Decision {
    let mut decision = Decision {
        status: observed.memory().in_place_restore.cloned().unwrap_or_default(),
        sources: loss::remaining_sources(observed),
        ..Decision::default()
    };
    let mut loss_key = None;
    match observed.current_restore() {
        _ if observed.deleting => {}
        None => {
            handle_request(observed, &mut decision.status);
            if decision.status.current.is_none() {
                loss_key = loss::advance(observed, &mut decision);
            }
        }
        Some(current) => match advance(observed, current, &mut decision.actions) {
            Next::Continue(next) => decision.status.current = Some(next),
            Next::End(result, message) => conclude(observed, &mut decision, current, result, &message),
        },
    }
    // A job stays only while the status that is about to be published waits for it.
    let verifying =
        decision.status.current.as_ref().filter(|current| current.phase == InPlacePhase::Verifying);
    let key = verifying.map(|current| current.confirmation.as_str()).or(loss_key.as_deref());
    let request = Request::new("", Some(key.unwrap_or_default()));
    if CONFIRMED.supervise(observed.job(JobKind::Verify), request, observed.now).run == Run::Outdated {
        decision.actions.push(Action::Remove(JobKind::Verify));
    }
    decision
}

/// Returns the job that verifies the restore in progress, until that phase ends.
pub fn verification(observed: &Observed) -> Option<JobRequest> {
    let current = observed.current_restore().filter(|current| current.phase == InPlacePhase::Verifying)?;
    Some(import::verify(&Origin::source_of(observed.restore_request()?), &current.confirmation))
}

/// Returns whether `confirmation` was offered for this source and target.
pub fn is_for(confirmation: &str, request: &InPlaceRestore) -> bool {
    confirmation.starts_with(&prefix(request))
}

/// The word keeps YAML from reading a confirmation as a number.
fn prefix(request: &InPlaceRestore) -> String {
    let word = if request.lower_revisions { Observed::LOWERING_WORD } else { "restore" };
    format!("{word}-{}-", short_hash(&json!(InPlaceRestore { confirm: None, ..request.clone() }).to_string()))
}

/// Starts or refuses a confirmed request, or offers a confirmation.
fn handle_request(observed: &Observed, status: &mut InPlaceRestoreStatus) {
    let Some(request) = observed.spec.recovery.restore.as_ref().filter(|request| !is_done(request, status))
    else {
        status.confirmation = None;
        return;
    };
    let offer = Offer { observed, prefix: &prefix(request), given: request.confirm.as_deref() };
    let Some(confirmation) = offer.take(&mut status.confirmation) else {
        return offer.renew(&mut status.confirmation);
    };
    let is_new = observed.memory().cluster_id.is_none();
    let unformed = is_new.then(|| "the cluster is not bootstrapped; use spec.bootstrap.restore".to_owned());
    if let Some(cause) = blocker(observed).or(unformed) {
        return end(observed, status, &confirmation, InPlaceResult::Refused, &cause);
    }
    status.current = Some(CurrentRestore {
        confirmation,
        cause: RestoreCause::User,
        phase: InPlacePhase::Verifying,
        start_time: Time(observed.now),
        verified_revision: None,
        verified_history: None,
        verified_bytes: None,
        request: Some(request.clone()),
        revert_time: None,
        failure: None,
        replaced: None,
    });
}

/// Returns whether the request is the one that last succeeded.
fn is_done(request: &InPlaceRestore, status: &InPlaceRestoreStatus) -> bool {
    status.last.as_ref().is_some_and(|last| {
        last.result == InPlaceResult::Succeeded && request.confirm.as_ref() == Some(&last.confirmation)
    })
}

#[expect(clippy::large_enum_variant, reason = "each reconcile creates only one")]
enum Next {
    Continue(CurrentRestore),
    End(InPlaceResult, String),
}

fn advance(observed: &Observed, current: &CurrentRestore, actions: &mut Vec<Action>) -> Next {
    let request = observed.restore_request();
    // The user may correct the source once the old members have stopped.
    let current = CurrentRestore {
        request: request.or(current.request.as_ref()).cloned(),
        verified_history: observed.verified_history().map(str::to_owned),
        ..current.clone()
    };
    let is_confirmed = request
        .is_some_and(|request| current.cause == RestoreCause::Loss || is_for(&current.confirmation, request));
    // A member that the user has given up may have returned.
    let is_confirmed = is_confirmed && (current.cause == RestoreCause::User || observed.list().is_none());
    let canceled = || Next::End(InPlaceResult::Canceled, "the cluster keeps its old data".to_owned());
    let is_late = current.revert_time.as_ref().is_some_and(|time| observed.now >= time.0);
    match current.phase {
        InPlacePhase::Verifying | InPlacePhase::Stopping if !is_confirmed => canceled(),
        InPlacePhase::Verifying => verify(observed, current, actions)
            .unwrap_or_else(|cause| Next::End(InPlaceResult::Refused, cause)),
        InPlacePhase::Stopping if let Some(cause) = crate::plan::unproven_settings(observed) => {
            Next::End(InPlaceResult::Refused, cause)
        }
        InPlacePhase::Stopping
            if observed.pods().all(|(name, _)| is_fenced(observed, name)) && has_no_jobs(observed) =>
        {
            Next::Continue(CurrentRestore {
                phase: InPlacePhase::Restoring,
                replaced: Some(replaced_cluster(observed)),
                revert_time: current.revert_time.as_ref().map(|_| Time(observed.now + BOOTSTRAP_TIMEOUT)),
                ..current
            })
        }
        InPlacePhase::Restoring if !observed.awaits_import() => match describe_success(observed) {
            Some(message) => Next::End(InPlaceResult::Succeeded, message),
            None => Next::Continue(current),
        },
        InPlacePhase::Restoring if request.is_none() && has_never_served(observed) => {
            Next::Continue(CurrentRestore { phase: InPlacePhase::Reverting, ..current })
        }
        InPlacePhase::Restoring
            if let Some(cause) =
                check::late_question(observed).or_else(|| loss::repeated_failure(observed, &current)) =>
        {
            Next::Continue(CurrentRestore { failure: Some(bounded(cause)), ..current })
        }
        InPlacePhase::Restoring if observed.list().is_some() => {
            Next::Continue(CurrentRestore { revert_time: None, ..current })
        }
        InPlacePhase::Restoring if is_late && !assess(observed).is_paused() && has_never_served(observed) => {
            let wait = observed.memory().operation.and_then(|operation| operation.waiting_on.as_ref());
            let cause = wait.map(|event| format!(", and waited for {event}")).unwrap_or_default();
            let failure = Some(bounded(format!("the new members did not start in time{cause}")));
            Next::Continue(CurrentRestore { phase: InPlacePhase::Reverting, failure, ..current })
        }
        InPlacePhase::Reverting
            if observed.pods().all(|(name, _)| assess(observed).is_set_aside(name))
                && assess(observed).volumes().all(|found| !found.role.is_active()) =>
        {
            current.failure.map_or_else(canceled, |cause| Next::End(InPlaceResult::Refused, cause))
        }
        _ => Next::Continue(current),
    }
}

/// Returns `None` until the status shows the import complete, and its jobs are gone.
fn describe_success(observed: &Observed) -> Option<String> {
    let import = observed.memory().restore.filter(|_| has_no_jobs(observed));
    let import = import.filter(|import| import.phase == ImportPhase::Completed)?;
    let mut message = format!("restored revision {}", import.revision.unwrap_or_default());
    message.extend(import.source.as_ref().map(|source| format!(" from {source}")));
    message.extend(import.history.as_ref().map(|id| format!(", history {id}")));
    message.extend(import.time.as_ref().map(|time| format!(", as of {}", time.0)));
    message.extend(import.access.as_ref().map(|access| format!("; {access}")));
    message.extend(import.warning.as_ref().map(|warning| format!("; {warning}")));
    Some(message)
}

/// Follows the verification. Returns why the restore is refused, if it is.
fn verify(observed: &Observed, current: CurrentRestore, actions: &mut Vec<Action>) -> Result<Next, String> {
    let (name, deadline) =
        (JobKind::Verify.name(&observed.cluster.name), current.start_time.0 + START_TIMEOUT);
    let request = Request { deadline: Some(deadline), ..Request::new(&name, Some(&current.confirmation)) };
    let Supervised { run, .. } = CONFIRMED.supervise(observed.job(JobKind::Verify), request, observed.now);
    let admission = observed.import.admission.as_ref();
    if let Some(rejection) = admission.and_then(|admission| admission.rejection.as_ref()) {
        return Err(format!("the new members could not start: {rejection}"));
    }
    let start_failure = observed.import.start_failures.get(&JobKind::Verify);
    match (&run, admission, start_failure) {
        (Run::Failed(cause), ..) => return Err(check::reword(observed, &cause.message)),
        (Run::Succeeded(result), Some(admission), _) => {
            let verified: Verification =
                job::result(result, &name, "spec.image").map_err(|cause| cause.message)?;
            blocker(observed)
                .or_else(|| check::lacks_key(&verified))
                .or_else(|| check::open_question(observed, &verified))
                .or_else(|| check::exceeds_quota(observed, &verified, admission))
                .map_or(Ok(()), Err)?;
            if let Some(cause) = crate::plan::unproven_settings(observed) {
                // A rolling update that makes progress soon settles the question.
                return if observed.facts().start_failing || observed.now >= deadline {
                    Err(cause)
                } else {
                    Ok(Next::Continue(current))
                };
            }
            return Ok(Next::Continue(CurrentRestore {
                phase: InPlacePhase::Stopping,
                verified_revision: Some(verified.revision),
                verified_history: verified.backup.history.filter(|id| !id.is_empty()),
                verified_bytes: verified.store_bytes,
                revert_time: observed.list().map(|_| Time(observed.now + BOOTSTRAP_TIMEOUT)),
                ..current
            }));
        }
        (Run::Succeeded(_) | Run::Starting(_) | Run::Running, ..) => {}
        (_, _, Some(failure))
            if failure.reason != ConditionReason::ImportPending || observed.now >= deadline =>
        {
            return Err(failure.message.clone());
        }
        _ if observed.now >= deadline => {
            return Err(observed.import.read_error.clone().unwrap_or(format!("{name} did not start")));
        }
        (Run::Absent, Some(_), _) if observed.import.jobs.is_some() => {
            actions.extend(verification(observed).map(Action::Start));
        }
        _ => {}
    }
    Ok(Next::Continue(current))
}

/// A Pod that an earlier restore has set aside is no longer queried.
fn is_fenced(observed: &Observed, name: &MemberName) -> bool {
    crate::plan::is_held(observed, name) || assess(observed).is_set_aside(name)
}

fn has_no_jobs(observed: &Observed) -> bool {
    observed.import.jobs.as_ref().is_some_and(Jobs::is_empty)
}

/// Returns whether the new members have accepted no client's write, and no job is left that could change that.
fn has_never_served(observed: &Observed) -> bool {
    let has_started = observed.memory().restore.is_some_and(|import| import.start_time.is_some());
    let is_standby =
        observed.import.standby.as_ref().is_some_and(|standby| standby.phase != StandbyPhase::Promoted);
    let is_lost =
        assess(observed).volumes().all(|found| !found.role.is_active() || observed.is_gone(found.volume));
    has_no_jobs(observed) && (!has_started || is_standby || is_lost)
}

fn replaced_cluster(observed: &Observed) -> ReplacedCluster {
    let recovery = observed.memory().recovery.cloned().unwrap_or_default();
    ReplacedCluster {
        next_ordinal: i32::try_from(observed.next_ordinal()).unwrap_or(i32::MAX),
        cluster_id: observed.memory().cluster_id.map(str::to_owned),
        epoch: observed.memory().epoch.map(str::to_owned),
        membership: recovery.membership,
        last_position: recovery.last_position,
    }
}

fn conclude(
    observed: &Observed,
    decision: &mut Decision,
    current: &CurrentRestore,
    result: InPlaceResult,
    message: &str,
) {
    let status = &mut decision.status;
    status.current = None;
    if let Some(replaced) = current.replaced.as_ref().filter(|_| result == InPlaceResult::Succeeded) {
        let import = observed.memory().restore;
        let history = import.and_then(|import| import.history.clone()).or(current.verified_history.clone());
        let point = history.zip(import.and_then(|import| import.revision));
        status.first_ordinal = Some(replaced.next_ordinal);
        status.restored = point.map(|(history, revision)| HistoryPoint { history, revision });
    }
    match (current.cause, result) {
        (RestoreCause::User, _) => end(observed, status, &current.confirmation, result, message),
        (RestoreCause::Loss, InPlaceResult::Succeeded) => {
            decision.loss = Some(loss::describe(observed, current, message))
        }
        (RestoreCause::Loss, InPlaceResult::Refused | InPlaceResult::Canceled) => {}
    }
}

fn end(
    observed: &Observed,
    status: &mut InPlaceRestoreStatus,
    confirmation: &str,
    result: InPlaceResult,
    message: &str,
) {
    status.last = Some(LastRestore {
        confirmation: confirmation.to_owned(),
        result,
        message: bounded(message),
        completion_time: Time(observed.now),
    });
}
