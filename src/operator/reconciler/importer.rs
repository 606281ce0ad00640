//! Observes a restore or migration and performs the actions that [`kvorum_planner::import`] decides.
//!
//! No error here fails a reconcile, so a bad source cannot hold up the repair of a member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use kvorum_api::{ImportFailure, ImportPhase, PromotionResult};
use kvorum_client::{Error, describe_switch};
use kvorum_core::transfer::migration::MigrationStatus;
use kvorum_planner::assess::assess;
use kvorum_planner::import::{Action, ImportView, JobKind, JobState, Jobs, Standby, StandbyPhase, job_kinds};
use kvorum_planner::in_place;
use kvorum_planner::observed::Observed;
use kvorum_planner::report::Transfers;
use kvorum_proto::kvorumpb::{Phase, StatusRequest};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::helper_status;
use crate::leader_lease::LeaderLease;
use crate::members::Members;
use crate::platform::{Platform, chain};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLL_AFTER_ACTION: Duration = Duration::from_millis(200);

/// A reconcile waits this long for the follower, whose node may be down. A later response serves the next one.
const FOLLOWER_WAIT: Duration = Duration::from_millis(100);
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(15);

/// State that is kept between reconciles. Safety does not depend on it.
#[derive(Default)]
pub(crate) struct Importer {
    start_failures: Mutex<BTreeMap<JobKind, ImportFailure>>,
    sample: Arc<Mutex<Option<FollowerSample>>>,
    /// The import was complete and had no jobs left, so the jobs need not be read again.
    cleaned_up: Mutex<bool>,
}

struct FollowerSample {
    job_created: Timestamp,
    received: Instant,
    status: MigrationStatus,
}

impl Importer {
    /// Returns the state of the import. `observed` must have the members' responses.
    pub(crate) async fn observe<P: Platform>(
        &self,
        platform: &P,
        members: &Members,
        observed: &Observed,
        found: &P::Found,
    ) -> ImportView {
        let mut view =
            ImportView { start_failures: self.start_failures.lock().clone(), ..Default::default() };
        let is_needed = observed.current_restore().is_some() || observed.may_need_jobs();
        if !job_kinds(observed).is_empty() && (is_needed || !*self.cleaned_up.lock()) {
            match platform.import_jobs(observed).await {
                Ok(jobs) => {
                    view.follower = self.follower_status(&jobs).await;
                    view.jobs = Some(jobs);
                }
                Err(error) => view.read_error = Some(chain(&error)),
            }
        }
        // The platform is asked before the verification starts, and again before the old members stop.
        let verifier = view.jobs.as_ref().map(|jobs| jobs.get(&JobKind::Verify).map(|job| &job.state));
        if let Some(request) = in_place::verification(observed)
            && let Some(None | Some(JobState::Succeeded(_))) = verifier
        {
            let helper = (verifier == Some(None)).then_some(&request);
            match platform.check_new_members(helper, observed, found).await {
                Ok(admission) => view.admission = Some(admission),
                Err(error) => view.read_error = Some(format!("cannot {}", chain(&error))),
            }
        }
        if observed.may_be_standby()
            && observed.list().is_some()
            && let Err(error) = read_standby(members, observed, &mut view).await
        {
            view.read_error = Some(format!("cannot read the standby status: {error}"));
        }
        view
    }

    /// Starts and removes jobs, and returns the longest delay until the next reconcile. Call it only after the
    /// status for `observed` is published, because that is what uses up a promotion token.
    pub(crate) async fn act<P: Platform>(
        &self,
        platform: &P,
        leader_lease: &LeaderLease,
        transfers: &Transfers,
        observed: &Observed,
        found: &P::Found,
    ) -> Duration {
        let Transfers { import: decision, in_place, .. } = transfers;
        let actions = transfers.actions(observed);
        let has_no_jobs = observed.import.jobs.as_ref().map_or(*self.cleaned_up.lock(), Jobs::is_empty);
        *self.cleaned_up.lock() = has_no_jobs
            && !observed.awaits_import()
            && !observed.has_steps_left()
            && observed.current_restore().is_none();
        let is_running_step = decision.as_ref().and_then(|found| found.status.last_promotion.as_ref());
        let is_running_step = is_running_step.is_some_and(|last| last.result == PromotionResult::Running);
        let is_loading =
            decision.as_ref().is_some_and(|found| found.status.import.phase == ImportPhase::Loading);
        let is_restoring = in_place.status.current.is_some();
        if !is_restoring {
            // The failure must not refuse the next request.
            self.start_failures.lock().remove(&JobKind::Verify);
        }
        // A survey's failure is about one schedule, and the status has recorded it.
        if observed.import.start_failures.contains_key(&JobKind::Survey) {
            self.start_failures.lock().remove(&JobKind::Survey);
        }
        let has_jobs = observed.import.jobs.as_ref().is_some_and(|jobs| !jobs.is_empty());
        let is_migrating = observed.awaits_import() || observed.has_way_back() || has_jobs;
        let is_idle = actions.is_empty()
            && !is_loading
            && !is_running_step
            && !is_restoring
            && (!is_migrating || observed.hibernates());
        let mut delay = if is_idle { Duration::MAX } else { POLL_INTERVAL };
        if observed.last_status.in_place_restore.clone().unwrap_or_default() != in_place.status
            || observed.store_check() != transfers.stores.status.as_ref()
        {
            delay = POLL_AFTER_ACTION;
        }
        for action in actions {
            if leader_lease.require("run an import job").is_err() {
                break;
            }
            match action {
                Action::Start(request) => match platform.start_import_job(&request, observed, found).await {
                    Ok(()) => {
                        self.start_failures.lock().remove(&request.kind);
                        delay = POLL_AFTER_ACTION;
                    }
                    Err(failure) => {
                        self.start_failures.lock().insert(request.kind, failure);
                    }
                },
                Action::Remove(kind) => match platform.remove_import_job(kind, observed).await {
                    Ok(()) => delay = POLL_AFTER_ACTION,
                    Err(error) => tracing::warn!(error = chain(&error), "failed to remove import job"),
                },
            }
        }
        delay
    }

    async fn follower_status(&self, jobs: &Jobs) -> Option<MigrationStatus> {
        let job = jobs.get(&JobKind::Follow).filter(|job| job.state == JobState::Running)?;
        let address = job.address.clone()?;
        let sample = Arc::clone(&self.sample);
        let job_created = job.since;
        let request = tokio::spawn(async move {
            if let Some(status) = helper_status::fetch(&address).await {
                *sample.lock() = Some(FollowerSample { job_created, received: Instant::now(), status });
            }
        });
        let _ = timeout(FOLLOWER_WAIT, request).await;
        let sample = self.sample.lock();
        let sample = sample.as_ref().filter(|sample| sample.job_created == job_created)?;
        (sample.received.elapsed() < SAMPLE_AGE_MAX).then(|| sample.status.clone())
    }
}

/// Adds the members' state to `view`, unless it has a phase of a newer release.
async fn read_standby(members: &Members, observed: &Observed, view: &mut ImportView) -> Result<(), Error> {
    let status = members.leader(observed)?.call(&StatusRequest {}).await?;
    let has_keys = status.header.as_ref().is_some_and(|header| header.revision > 1);
    let phase = match Phase::try_from(status.phase) {
        Ok(Phase::None) if has_keys => StandbyPhase::OwnData,
        Ok(Phase::None | Phase::Waiting) => StandbyPhase::Empty,
        Ok(Phase::Loading) => StandbyPhase::Loading,
        Ok(Phase::Following) => StandbyPhase::Following,
        Ok(Phase::Promoted) => StandbyPhase::Promoted,
        Err(_) => return Ok(()),
    };
    view.standby = Some(Standby { phase, revision: status.revision });
    view.is_waiting = Phase::try_from(status.phase) == Ok(Phase::Waiting);
    if assess(observed).origin().imports_data() {
        view.switch = status.switch.as_ref().map(|switch| describe_switch(switch, observed.now));
    }
    Ok(())
}
