//! Decides how a cluster gets its data from `spec.bootstrap.restore`, `spec.bootstrap.migrate` or `spec.recovery.restore`.
//!
//! The members bootstrap in standby, and a `kvorumctl` job imports the data through their Raft log. [`decide`]
//! starts and stops those jobs. It runs beside the planner, which keeps repairing the members meanwhile.
//!
//! Only the members' replicated standby phase says whether the import is complete. A job's result or a lost
//! status can therefore neither repeat an import nor make an empty cluster ready.
//!
//! Before that, [`stores`] decides whether a cluster may start empty, and [`point`] whether retained volumes have the
//! data that the spec asks for.

pub mod accept;
mod check;
mod command;
mod decision;
mod forward;
pub(crate) mod kubectl;
pub(crate) mod point;
mod promotion;
pub(crate) mod record;
pub mod role;
pub mod stores;
mod supervise;
mod switch;
#[cfg(test)]
mod tests;

use jiff::SignedDuration;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kvorum_api::{
    ConditionReason, ImportPhase, ImportStatus, MigrateBootstrap, MigrationAction, MigrationStatus,
    MigrationStep, PendingConfirmation, RestoreBootstrap,
};
use kvorum_core::transfer::RestoreResult;
use kvorum_core::transfer::migration::MigrationPhase;

pub use self::command::JobRequest;
pub(crate) use self::command::{Verification, verify};
pub use self::decision::{Action, Decision};
use self::decision::{blocker, stop_cause};
use self::stores::Clearance;
pub use self::supervise::{failure, job_failure, transfer_reason};
use crate::assess::{Origin, assess};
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
        assess(self).origin().imports_data()
            && !matches!(standby_phase(self), Some(StandbyPhase::Promoted | StandbyPhase::OwnData))
    }

    /// Returns whether the members may be in standby. Without a source or a record, that is only known once they serve.
    pub fn may_be_standby(&self) -> bool {
        assess(self).origin().imports_data() || !self.facts().serving || self.recorded_restore().is_pending
    }

    /// Returns whether the members have a quorum, and are known not to be in standby.
    pub(crate) fn serves_clients(&self) -> bool {
        self.list().is_some()
            && self.import.read_error.is_none()
            && !self.awaits_import()
            && !record::for_members(self).is_pending
            && !record::is_abandoned_standby(self)
    }

    /// Returns whether the bootstrap grants may be issued next. A schedule that was created a moment ago counts then.
    pub fn awaits_grants(&self) -> bool {
        self.cluster_id().is_none() && !self.has_granted()
    }

    /// Returns whether the cluster may have yet to get its data, so that its schedules matter.
    pub fn may_lack_data(&self) -> bool {
        let is_optional = self.spec.bootstrap.restore.as_ref().is_some_and(|restore| restore.if_available);
        self.cluster_id().is_none()
            || self.recorded_restore().is_pending
            || self.is_discarding()
            || (is_optional && !self.has_had_quorum())
            || self.awaits_import()
    }

    /// Returns whether a job of a restore, or of the check of the stores, may have to start or stop.
    pub fn may_need_jobs(&self) -> bool {
        let has_stores =
            self.ignored_restore().is_some() || self.schedules.as_ref().is_ok_and(|all| !all.is_empty());
        self.store_check().is_some()
            || self.is_checking_sources()
            || self.recorded_restore().is_pending
            || (has_stores && stores::purpose(self).is_some())
    }

    /// Returns whether `AcceptLoss` reads the backups, or has left a job.
    fn is_checking_sources(&self) -> bool {
        self.memory().recovery.is_some_and(|recovery| recovery.sources.is_some())
    }

    /// Returns `spec.bootstrap.restore` while it has no effect.
    fn ignored_restore(&self) -> Option<&RestoreBootstrap> {
        self.spec.bootstrap.restore.as_ref().filter(|_| assess(self).origin() == Origin::Volumes)
    }

    /// Returns the job of this kind, if the jobs were read.
    pub(crate) fn job(&self, kind: JobKind) -> Option<&Job> {
        self.import.jobs.as_ref()?.get(&kind)
    }

    /// Returns the last status of an import whose source was removed from the spec afterwards. The API server then
    /// accepts that source again, and the members keep their credentials, because imported data may enable auth.
    pub(crate) fn import_with_removed_source(&self) -> Option<MigrationStatus> {
        let is_retired = !assess(self).origin().imports_data() && !self.was_restored_in_place();
        if !is_retired {
            return None;
        }
        let mut status = previous_status(self);
        // A resource that adopts the volumes has no status yet.
        if self.owns_data() && self.recorded_restore().restored_point().is_some() {
            let revision = self.import.standby.as_ref().map(|standby| standby.revision);
            status.import.phase = ImportPhase::Completed;
            status.import.last_failure = None;
            status.import.revision = status.import.revision.or(revision);
        }
        (status.import.phase == ImportPhase::Completed).then_some(status)
    }

    fn is_migrated(&self) -> bool {
        assess(self).origin().migration().is_some() && standby_phase(self) == Some(StandbyPhase::Promoted)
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
        let forwards = assess(self).origin().migration().is_some_and(is_asked) || self.may_be_unready();
        if forwards { self.memory().members.voter_names().collect() } else { Default::default() }
    }
}

/// Returns the jobs that the cluster can have.
pub fn job_kinds(observed: &Observed) -> Vec<JobKind> {
    let origin = assess(observed).origin();
    let in_place = observed.memory().in_place_restore;
    // The status remembers a source that was removed from the spec while it still had a job.
    let restores = origin.is_restore() || observed.memory().restore.is_some() || observed.may_need_jobs();
    let migrates = origin.migration().is_some() || observed.memory().migration.is_some();
    let exists = |kind: &JobKind| match kind {
        JobKind::Restore => restores,
        JobKind::Follow | JobKind::Promote | JobKind::Forward => migrates,
        JobKind::Survey => restores || migrates,
        JobKind::Verify => {
            observed.is_checking_sources()
                || in_place.is_some_and(|status| status.current.is_some() || status.last.is_some())
        }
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
    let kind = match assess(observed).origin() {
        Origin::Volumes => return None,
        Origin::Restore(_) | Origin::InPlace(_) => JobKind::Restore,
        Origin::Migrate(_) => JobKind::Follow,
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
        _ if let Some(detail) = point::describe_conflict(observed) => {
            let reason = ConditionReason::RestorePointDiffers;
            decision.status = MigrationStatus::default();
            decision.status.import.last_failure = Some(failure(reason, &detail));
            decision.set(ImportPhase::Failed, reason, detail);
        }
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
        Some(StandbyPhase::OwnData) => keep_own_data(observed, &mut decision),
        _ => {
            decision.status.import.completion_time = None;
            if is_available(observed, &mut decision) && check::has_passed(observed, kind, &mut decision) {
                supervise::supervise(observed, kind, &mut decision);
                forward::decide(observed, &mut decision);
                promotion::decide(observed, &mut decision);
            }
        }
    }
    if !observed.awaits_import() && !has_switched || stop_cause(observed).is_some() {
        decision.actions = remove_jobs(observed);
    }
    if assess(observed).is_paused() && !observed.deleting {
        decision.actions.clear();
    }
    Some(decision)
}

/// Returns false while it is unknown whether a source with `ifAvailable` has a backup. `decision` then says why.
fn is_available(observed: &Observed, decision: &mut Decision) -> bool {
    match stores::clearance(observed) {
        None | Some(Clearance::Restore) => return true,
        Some(Clearance::Empty | Clearance::Reading) => {
            supervise::wait(decision, "waiting for the backup store to be read".to_owned());
        }
        Some(Clearance::Refused(refusal)) => {
            decision.set(ImportPhase::Failed, refusal.reason, refusal.detail);
            let message = bounded(refusal.advice);
            decision.confirmation =
                Some(PendingConfirmation { token: refusal.token, reason: refusal.reason, message });
        }
    }
    false
}

/// Returns the last status, unless it describes another cluster, such as one that lost all its volumes.
fn previous_status(observed: &Observed) -> MigrationStatus {
    let memory = observed.memory();
    if observed.cluster_id().is_none_or(|id| memory.cluster_id != Some(&id.to_string())) {
        return MigrationStatus::default();
    }
    let restore = || memory.restore.cloned().map(|import| MigrationStatus { import, ..Default::default() });
    memory.migration.cloned().or_else(restore).unwrap_or_default()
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
            StandbyPhase::Following if assess(observed).origin().migration().is_some() => {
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
        status.import.access = result.access.map(|access| bounded(access.message));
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
            message.extend(status.import.access.as_ref().map(|access| format!("; {access}")));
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

fn keep_own_data(observed: &Observed, decision: &mut Decision) {
    let keep = match assess(observed).origin().is_restore() {
        true => point::keep_data(observed),
        false => "remove spec.bootstrap.migrate".to_owned(),
    };
    let message = format!(
        "nothing was imported, because the cluster adopted the volumes of an earlier cluster with this name and \
         serves their data; to import, create a cluster with another name; to keep that data, {keep}"
    );
    decision.status.import.last_failure = Some(failure(ConditionReason::ExistingDataKept, &message));
    decision.set(ImportPhase::Failed, ConditionReason::ExistingDataKept, message);
}
