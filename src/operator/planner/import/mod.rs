//! Decides how a new cluster gets its data from `spec.bootstrap.restore` or `spec.bootstrap.migrate`.
//!
//! The members bootstrap in standby, and a `kvorumctl` job imports the data through their Raft log. [`decide`]
//! starts and stops those jobs. It runs beside the planner, which keeps repairing the members meanwhile.
//!
//! Only the members' replicated standby phase says whether the import is complete. A job's result or a lost
//! status can therefore neither repeat an import nor make an empty cluster ready.

mod check;
mod command;
mod decision;
mod forward;
mod promotion;
mod supervise;
mod switch;
#[cfg(test)]
mod tests;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    Bootstrap, ConditionReason, ImportPhase, ImportStatus, MemberRole, MigrateBootstrap, MigrationAction,
    MigrationStatus, MigrationStep,
};
use kvorum_core::transfer::RestoreResult;
use kvorum_core::transfer::migration::MigrationPhase;

pub use self::command::JobRequest;
pub(crate) use self::command::{Verification, verify};
pub use self::decision::{Action, Decision};
use self::decision::{blocker, is_stopped};
pub use self::supervise::{failure, job_failure};
use crate::backup::whole_seconds;
use crate::condition::bounded;
pub use crate::helper::{Job, JobState};
use crate::job;
use crate::observed::Observed;
pub use crate::observed::import::{Admission, ImportView, JobKind, Jobs, Standby, StandbyPhase};

/// Limits the status writes that a busy migration source causes.
const PROGRESS_INTERVAL: SignedDuration = SignedDuration::from_secs(5);

/// How long a promoted cluster waits for the restore job to exit. Only its result has the time and the history.
const RESULT_WAIT: SignedDuration = SignedDuration::from_secs(15);

impl Observed {
    /// Returns whether the members may still refuse writes because a restore or migration is incomplete.
    pub fn awaits_import(&self) -> bool {
        self.spec.bootstrap.imports_data()
            && !matches!(standby_phase(self), Some(StandbyPhase::Promoted | StandbyPhase::OwnData))
    }

    /// Returns the job of this kind, if the jobs were read.
    pub(crate) fn job(&self, kind: JobKind) -> Option<&Job> {
        self.import.jobs.as_ref()?.get(&kind)
    }

    /// Returns the last status of an import whose source was removed from the spec afterwards. The API server then
    /// accepts that source again, and the members keep their credentials, because imported data may enable auth.
    pub(crate) fn retired_import(&self) -> Option<MigrationStatus> {
        let is_retired = !self.spec.bootstrap.imports_data() && !self.was_restored_in_place();
        is_retired
            .then(|| previous_status(self))
            .filter(|status| status.import.phase == ImportPhase::Completed)
    }

    fn is_migrated(&self) -> bool {
        self.spec.bootstrap.migrate.is_some() && standby_phase(self) == Some(StandbyPhase::Promoted)
    }

    /// Returns whether healthy members can fail their readiness probe because of the source.
    fn may_be_unready(&self) -> bool {
        self.is_forwarding() || self.is_abandoned()
    }

    /// Returns the members that the jobs of a migration must address one by one. It changes only with the
    /// membership.
    pub fn job_members(&self) -> Vec<&str> {
        // A check looks at every member before the cluster forwards.
        let checks = |step: &MigrationStep| step.action == MigrationAction::Check;
        let is_asked =
            |migrate: &MigrateBootstrap| migrate.forward || migrate.step.as_ref().is_some_and(checks);
        let forwards = self.spec.bootstrap.migrate.as_ref().is_some_and(is_asked) || self.may_be_unready();
        let voters = self.status.members.iter().filter(|member| member.role == MemberRole::Voter);
        voters.filter(|_| forwards).map(|member| member.name.as_str()).collect()
    }
}

/// Returns the jobs that the cluster can have.
pub fn job_kinds(observed: &Observed) -> Vec<JobKind> {
    let Bootstrap { restore, migrate, .. } = &observed.spec.bootstrap;
    let in_place = observed.status.in_place_restore.as_ref();
    // The status remembers a source that was removed from the spec while it still had a job.
    let restores = restore.is_some() || observed.status.restore.is_some();
    let migrates = migrate.is_some() || observed.status.migration.is_some();
    let exists = |kind: &JobKind| match kind {
        JobKind::Restore => restores,
        JobKind::Follow | JobKind::Promote | JobKind::Forward => migrates,
        JobKind::Survey => restores || migrates,
        JobKind::Verify => in_place.is_some_and(|status| status.current.is_some() || status.last.is_some()),
    };
    JobKind::all().filter(exists).collect()
}

/// Returns the actions that remove all jobs of the import.
pub(crate) fn remove_jobs(observed: &Observed) -> Vec<Action> {
    let jobs = observed.import.jobs.iter().flatten();
    let jobs = jobs.filter(|(kind, job)| **kind != JobKind::Verify && job.state != JobState::Stopping);
    jobs.map(|(kind, _)| Action::Remove(*kind)).collect()
}

/// Returns `None` if the cluster imports no data.
pub fn decide(observed: &Observed) -> Option<Decision> {
    let kind = match &observed.spec.bootstrap {
        Bootstrap { restore: Some(_), .. } => JobKind::Restore,
        bootstrap => bootstrap.migrate.as_ref().map(|_| JobKind::Follow)?,
    };
    let mut decision = Decision {
        status: previous_status(observed),
        reason: ConditionReason::ImportPending,
        message: String::new(),
        way_back: None,
        confirmation: None,
        actions: Vec::new(),
    };
    record_progress(observed, &mut decision.status);
    let has_switched = observed.is_migrated() && decision.status.switch.is_some();
    match standby_phase(observed) {
        Some(StandbyPhase::Promoted) if awaits_result(observed, &decision.status.import) => {
            decision.status.import.completion_time.get_or_insert(Time(observed.now));
            decision.status.import.last_failure = None;
            let message = format!("waiting for the result of {}", kind.name(&observed.cluster.name));
            decision.set(ImportPhase::Loading, ConditionReason::LoadingData, message);
            return Some(decision);
        }
        Some(StandbyPhase::Promoted) if has_switched => {
            switch::decide(observed, &mut decision);
            promotion::decide(observed, &mut decision);
            complete(observed, &mut decision);
        }
        Some(StandbyPhase::Promoted) => {
            promotion::conclude(&mut decision.status);
            complete(observed, &mut decision);
        }
        Some(StandbyPhase::OwnData) => keep_own_data(&mut decision),
        _ => {
            decision.status.import.completion_time = None;
            if check::has_passed(observed, kind, &mut decision) {
                supervise::supervise(observed, kind, &mut decision);
                forward::decide(observed, &mut decision);
                promotion::decide(observed, &mut decision);
            }
        }
    }
    if !observed.awaits_import() && !has_switched || is_stopped(observed).is_some() {
        decision.actions = remove_jobs(observed);
    }
    if observed.spec.paused && !observed.deleting {
        decision.actions.clear();
    }
    Some(decision)
}

/// Returns the last status, unless it describes another cluster, such as one that lost all its volumes.
fn previous_status(observed: &Observed) -> MigrationStatus {
    let status = &observed.status;
    let restore = || status.restore.clone().map(|import| MigrationStatus { import, ..Default::default() });
    let is_same = observed.cluster_id().is_some_and(|id| status.cluster_id == Some(id.to_string()));
    status.migration.clone().or_else(restore).filter(|_| is_same).unwrap_or_default()
}

/// Returns the members' phase. If they do not respond, a final phase is taken from the last status.
fn standby_phase(observed: &Observed) -> Option<StandbyPhase> {
    observed.import.standby.as_ref().map(|standby| standby.phase).or_else(|| {
        let ImportStatus { phase, last_failure, .. } = previous_status(observed).import;
        match (phase, last_failure.map(|failure| failure.reason)) {
            (ImportPhase::Completed, _) => Some(StandbyPhase::Promoted),
            (_, Some(ConditionReason::ExistingDataKept)) => Some(StandbyPhase::OwnData),
            _ => None,
        }
    })
}

fn record_progress(observed: &Observed, status: &mut MigrationStatus) {
    let follower = observed.import.follower.as_ref().filter(|_| observed.awaits_import());
    let follower = follower.filter(|follower| follower.phase == MigrationPhase::Following);
    let lag = follower.and_then(|follower| follower.lag_revisions);
    let source_revision = follower.and_then(|follower| follower.source_revision).filter(|_| lag.is_some());
    let mut revision = status.import.revision;
    if let Some(standby) = &observed.import.standby {
        revision = match standby.phase {
            StandbyPhase::Promoted => Some(standby.revision),
            StandbyPhase::Following if observed.spec.bootstrap.migrate.is_some() => {
                Some(follower.map_or(standby.revision, |follower| follower.revision))
            }
            _ => None,
        };
    }
    let is_recent = |time: &Time| observed.now.duration_since(time.0).abs() < PROGRESS_INTERVAL;
    let is_throttled = lag.is_some()
        && status.lag_revisions.is_some()
        && status.progress_time.as_ref().is_some_and(is_recent);
    let switch = switch::status(observed);
    let is_throttled = (is_throttled
        || observed.has_way_back() && status.progress_time.as_ref().is_some_and(is_recent))
        && switch::differs_only_in_figures(switch.as_ref(), status.switch.as_ref());
    let progress = (revision, source_revision, lag);
    let published = (status.import.revision, status.source_revision, status.lag_revisions);
    if !is_throttled && (progress, &switch) != (published, &status.switch) {
        (status.import.revision, status.source_revision, status.lag_revisions) = progress;
        status.switch = switch;
        status.progress_time = Some(Time(observed.now));
    }
}

/// The members report the promotion a moment before the job that requested it exits.
fn awaits_result(observed: &Observed, status: &ImportStatus) -> bool {
    let is_recent = |time: &Time| observed.now.duration_since(time.0).abs() < RESULT_WAIT;
    observed
        .job(JobKind::Restore)
        .is_some_and(|job| matches!(job.state, JobState::Starting | JobState::Running))
        && status.phase != ImportPhase::Completed
        && status.completion_time.as_ref().is_none_or(is_recent)
        && !observed.deleting
}

fn complete(observed: &Observed, decision: &mut Decision) {
    let status = &mut decision.status;
    let result = observed.job(JobKind::Restore).and_then(|job| match &job.state {
        JobState::Succeeded(result) => job::result::<RestoreResult>(result, "", "").ok(),
        _ => None,
    });
    if let Some(result) = result.filter(|result| !result.already_restored) {
        status.import.time = result.time.map(whole_seconds).map(Time);
        status.import.history = Some(result.history).filter(|id| !id.is_empty());
        status.import.warning = Some(bounded(result.warnings.join("; "))).filter(|text| !text.is_empty());
    }
    status.import.last_failure = None;
    status.import.completion_time.get_or_insert(Time(observed.now));
    let revision = status.import.revision.unwrap_or_default();
    let (reason, message) = match &status.import.source {
        Some(source) => {
            let mut message = format!("imported revision {revision} from {source}");
            message.extend(status.import.history.as_ref().map(|id| format!(", history {id}")));
            message.extend(status.import.time.as_ref().map(|time| format!(", as of {}", time.0)));
            message.extend(status.import.warning.as_ref().map(|warning| format!("; {warning}")));
            if status.switch.as_ref().is_some_and(switch::needs_lock) {
                message += "; the source is not locked and may accept writes, so run the step Finish once it responds";
            }
            (ConditionReason::ImportCompleted, message)
        }
        None => (
            ConditionReason::ExistingDataKept,
            format!(
                "the volumes hold an earlier import of revision {revision}, so nothing was imported; to \
                 import again, create a cluster with another name"
            ),
        ),
    };
    decision.set(ImportPhase::Completed, reason, message);
}

fn keep_own_data(decision: &mut Decision) {
    let message = "nothing was imported, because the cluster adopted the volumes of an earlier cluster with \
         this name and serves their data; create a cluster with another name to import, or remove restore \
         and migrate from spec.bootstrap to keep that data";
    decision.status.import.last_failure = Some(failure(ConditionReason::ExistingDataKept, message));
    decision.set(ImportPhase::Failed, ConditionReason::ExistingDataKept, message);
}
