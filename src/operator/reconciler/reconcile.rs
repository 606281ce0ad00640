//! One reconcile of a cluster.
//!
//! ```text
//! observe --> sync Secrets --> validate --> derive the effective spec --> plan --> publish --> act
//! ```
//!
//! Each stage returns a value for the next. Only the Secrets stage, `publish` and `act` write. The cluster is observed
//! again if the plan came from a stale cache, and after a sync of owned resources. That reuses the Secrets stage's
//! result. Nothing that is kept between reconciles affects safety.
//!
//! Futures that hold Kubernetes objects are boxed, because they would overflow the stack of an unoptimized build.

mod failures;
mod observe;
mod secrets;
mod stale;

use std::sync::Arc;
use std::time::Duration;

use kvorum_core::clock::{Clock, SystemClock};
use kvorum_planner::disruption::Disruption;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::observed::Observed;
use kvorum_planner::plan::{
    halt_on_rejection, owned_resources, plan_after_failures, record_guard, start_to_check,
};
use kvorum_planner::report::{self, Outcome, Transfers};
use kvorum_planner::step::{Plan, Step};
use kvorum_planner::validate::{Invalid, validate};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use self::failures::Failures;
use self::observe::{Observation, Observer};
use self::secrets::Secrets;
use self::stale::StaleView;
use super::auth_sync::{AuthCache, AuthSync};
use super::certificates::Certificates;
use super::importer::Importer;
use super::leader_lease::LeaderLease;
use super::members::{Members, PlanChanged, is_refusal};
#[doc(no_inline)]
pub use super::platform::chain;
use super::platform::{Evicted, Platform, PlatformError, Report};
use super::space_keeper::{self, PrefixScan};
use super::tenant_sync::TenantSync;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// An edit of an invalid spec causes a watch event, so polling can be slow.
const INVALID_SPEC_DELAY: Duration = Duration::from_secs(60);

/// Reconciles one cluster on one platform.
pub struct Reconciler<P> {
    pub platform: P,
    leader_lease: LeaderLease,
    members: Members,
    auth_cache: Mutex<AuthCache>,
    certificates: Certificates,
    importer: Importer,
    prefixes: PrefixScan,
    tenants: TenantSync,
    failures: Mutex<Failures>,
    /// The servers rejected the last membership change. If this is lost, the change counts as still possible.
    refused: Mutex<bool>,
    clock: Arc<dyn Clock>,
    stale: StaleView,
    slow_member: Notify,
}

/// The result of a reconcile.
#[derive(Debug)]
pub struct Reconciliation {
    pub observed: Observed,
    /// `None` if the spec is invalid.
    pub plan: Option<Plan>,
    pub report: Report,
    /// Whether the sync of owned resources succeeded, if there was one.
    pub sync: Option<bool>,
    /// Why the step failed, if it did.
    pub failure: Option<PlatformError>,
    /// When to reconcile again if no watch event arrives.
    pub check_again_after: Duration,
}

/// The result of the stages up to planning.
struct Planned<F> {
    observed: Observed,
    found: F,
    plan: Result<(EffectiveSpec, Plan), Invalid>,
}

impl<P: Platform> Reconciler<P> {
    pub fn new(platform: P, leader_lease: LeaderLease) -> Self {
        Self::by(Arc::new(SystemClock), platform, leader_lease)
    }

    /// Returns a reconciler that uses this clock.
    pub(super) fn by(clock: Arc<dyn Clock>, platform: P, leader_lease: LeaderLease) -> Self {
        Self {
            platform,
            leader_lease,
            members: Members::default(),
            auth_cache: Mutex::default(),
            certificates: Certificates::default(),
            importer: Importer::default(),
            prefixes: PrefixScan::default(),
            tenants: TenantSync::default(),
            failures: Mutex::default(),
            refused: Mutex::default(),
            clock,
            stale: StaleView::default(),
            slow_member: Notify::new(),
        }
    }

    /// Returns whether the status says that the cluster cannot be observed.
    pub fn cannot_observe(&self) -> bool {
        self.stale.is_reported()
    }

    /// Completes when a later reconcile starts to wait for an unresponsive member.
    pub(crate) fn waits_for_member(&self) -> Notified<'_> {
        self.slow_member.notified()
    }

    /// Reconciles once. A step is published before it is performed. The exception is a sync of owned resources, which
    /// is published only if one attempt was not enough.
    ///
    /// # Errors
    /// Fails if the cluster cannot be observed or the status cannot be published. No other step has been performed
    /// then. A failed step is returned in [`Reconciliation::failure`] instead.
    pub async fn reconcile(&self) -> Result<Reconciliation, PlatformError> {
        let mut secrets = None;
        let planned = self.plan_from_current_state(&mut secrets).await?;
        let (planned, sync) = self.sync_owned_resources(planned, &mut secrets).await?;
        let transfers = Transfers::decide(&planned.observed);
        let report = Box::pin(self.publish(&planned, &transfers)).await?;
        let (failure, check_again_after) = Box::pin(self.act(&planned, transfers)).await;
        let Planned { observed, plan, .. } = *planned;
        Ok(Reconciliation {
            observed,
            plan: plan.ok().map(|(_, plan)| plan),
            report,
            sync,
            failure,
            check_again_after,
        })
    }

    /// Runs the stages up to planning. `secrets` is the result of the Secrets stage, if it has run in this reconcile.
    async fn observe_and_plan(
        &self,
        secrets: &mut Option<Secrets>,
    ) -> Result<Box<Planned<P::Found>>, PlatformError> {
        let Observation { observed, found, auth_status } = *Box::pin(self.observe()).await?;
        let synced = match secrets.take().filter(|synced| synced.applies_to(&observed)) {
            Some(synced) => synced,
            None => {
                Box::pin(Secrets::sync(&self.certificates, &self.auth(), &observed, auth_status.as_ref()))
                    .await
            }
        };
        let mut observed = secrets.insert(synced).complete(observed, &self.auth(), auth_status);
        let plan = match validate(&observed) {
            Ok(()) => {
                let effective = EffectiveSpec::of(&observed);
                let plan = Box::pin(self.plan(&effective, &observed, &found)).await;
                Ok((effective, plan))
            }
            Err(invalid) => Err(invalid),
        };
        observed.rewritten = self.platform.rewritten();
        self.leader_lease.require("act on the observed state")?;
        Ok(Box::new(Planned { observed, found, plan }))
    }

    /// Plans again if the plan has a step and was made from a stale cache.
    async fn plan_from_current_state(
        &self,
        secrets: &mut Option<Secrets>,
    ) -> Result<Box<Planned<P::Found>>, PlatformError> {
        let planned = Box::pin(self.observe_and_plan(secrets)).await?;
        let has_step = planned.plan.as_ref().is_ok_and(|(_, plan)| plan.step != Step::Nothing);
        if !has_step || Box::pin(self.platform.is_current(&planned.found)).await? {
            return Ok(planned);
        }
        Box::pin(self.observe_and_plan(secrets)).await
    }

    /// If the plan only syncs owned resources, performs it and plans again. Also returns whether it succeeded.
    async fn sync_owned_resources(
        &self,
        planned: Box<Planned<P::Found>>,
        secrets: &mut Option<Secrets>,
    ) -> Result<(Box<Planned<P::Found>>, Option<bool>), PlatformError> {
        let Some((effective, plan)) = planned.plan.as_ref().ok().filter(|(_, plan)| plan.is_sync()) else {
            return Ok((planned, None));
        };
        // After a failure, the next plan has the same step and is published.
        let result = Box::pin(self.perform(&plan.step, effective, &planned.observed, &planned.found)).await;
        let mut next = self.plan_from_current_state(secrets).await?;
        // A resource that was recreated meanwhile has its own history.
        if next.observed.cluster == planned.observed.cluster {
            record_guard(effective, &planned.observed, &mut next.observed.last_status.recovery);
        }
        Ok((next, Some(result.is_ok())))
    }

    async fn observe(&self) -> Result<Box<Observation<P::Found>>, PlatformError> {
        let observer = Observer {
            auth: self.auth(),
            certificates: &self.certificates,
            importer: &self.importer,
            prefixes: &self.prefixes,
            tenants: &self.tenants,
            slow_member: &self.slow_member,
        };
        let start_failures = self.failures.lock().starts();
        let result = Box::pin(observer.observe(start_failures)).await;
        match &result {
            Ok(_) => self.stale.clear(),
            Err(error) => {
                self.stale.report(&self.platform, &self.leader_lease, error, self.clock.now()).await
            }
        }
        result
    }

    fn choose_step(&self, effective: &EffectiveSpec, observed: &Observed, found: &P::Found) -> Plan {
        let drifted = self.platform.drifted(found, effective, &owned_resources(effective, observed));
        plan_after_failures(effective, observed, &drifted, &self.failures.lock().steps())
    }

    async fn plan(&self, effective: &EffectiveSpec, observed: &Observed, found: &P::Found) -> Plan {
        let plan = self.choose_step(effective, observed, found);
        let Some(start_options) = start_to_check(effective, observed, &plan) else { return plan };
        let checked = self.platform.dry_run(&start_options, effective, found).await;
        match checked.unwrap_or_else(|error| Some(chain(&error))) {
            Some(rejection) => halt_on_rejection(&start_options.member, rejection),
            None => plan,
        }
    }

    async fn publish(
        &self,
        planned: &Planned<P::Found>,
        transfers: &Transfers,
    ) -> Result<Report, PlatformError> {
        let last_error =
            planned.plan.as_ref().ok().and_then(|(_, plan)| self.failures.lock().error_of(&plan.step));
        let outcome = match &planned.plan {
            Ok((effective, plan)) => Outcome::Planned {
                effective,
                plan,
                failed: last_error.as_deref(),
                refused: *self.refused.lock(),
            },
            Err(invalid) => Outcome::Refused { invalid },
        };
        let report = report::report_with_transfers(&planned.observed, outcome, transfers);
        self.platform.publish(&report, &planned.observed, &planned.found).await?;
        Ok(report)
    }

    /// Syncs member names, performs the step, runs the import's jobs, disarms the alarm and syncs users and tenants.
    /// Returns the step's error, and when to reconcile again.
    async fn act(
        &self,
        planned: &Planned<P::Found>,
        transfers: Transfers,
    ) -> (Option<PlatformError>, Duration) {
        let Planned { observed, found, plan: Ok((effective, plan)) } = planned else {
            return (None, INVALID_SPEC_DELAY);
        };
        let names_failed = Box::pin(self.sync_member_names(effective, observed, found)).await.is_err();
        let failure = Box::pin(self.perform(&plan.step, effective, observed, found)).await.err();
        self.record_attempt(&plan.step, observed, failure.as_ref());
        let step_delay = if failure.is_some() { RETRY_DELAY } else { plan.check_again_after };
        let step_delay = if names_failed { step_delay.min(RETRY_DELAY) } else { step_delay };
        let import_delay =
            Box::pin(self.importer.act(&self.platform, &self.leader_lease, &transfers, observed, found))
                .await;
        let space_delay = Box::pin(self.keep_space(&transfers, observed)).await;
        // A sync can take seconds, so it waits while the members are being changed.
        let is_idle = plan.step == Step::Nothing || failure.is_some();
        let auth_delay = if is_idle { self.auth().sync(observed).await } else { None };
        let tenants_delay = match is_idle {
            true => Box::pin(self.tenants.sync(&self.members, &self.leader_lease, observed)).await,
            false => Duration::MAX,
        };
        (
            failure,
            step_delay
                .min(import_delay)
                .min(space_delay)
                .min(tenants_delay)
                .min(auth_delay.unwrap_or(Duration::MAX)),
        )
    }

    /// Returns when to reconcile again. A failed disarm is repeated after its usual interval.
    async fn keep_space(&self, transfers: &Transfers, observed: &Observed) -> Duration {
        if transfers.space.disarm
            && self.leader_lease.require("disarm the NOSPACE alarm").is_ok()
            && let Err(error) = space_keeper::disarm(&self.members, observed).await
        {
            let (namespace, name) = (&observed.cluster.namespace, &observed.cluster.name);
            tracing::warn!(namespace, name, %error, "failed to disarm the NOSPACE alarm");
        }
        let is_unchanged =
            observed.last_status.auto_grow.clone().unwrap_or_default() == transfers.space.status;
        if is_unchanged { Duration::MAX } else { RETRY_DELAY }
    }

    /// A failure is only logged, so that it never holds back the repair of members.
    async fn sync_member_names(
        &self,
        effective: &EffectiveSpec,
        observed: &Observed,
        found: &P::Found,
    ) -> Result<(), PlatformError> {
        if effective.paused || observed.deleting {
            return Ok(());
        }
        self.leader_lease.require("update member names")?;
        self.platform.sync_member_names(effective, observed, found).await.inspect_err(|error| {
            let EffectiveSpec { namespace, name, .. } = effective;
            tracing::warn!(namespace, name, error = chain(error), "failed to update member names");
        })
    }

    fn record_attempt(&self, step: &Step, observed: &Observed, failure: Option<&PlatformError>) {
        let mut refused = self.refused.lock();
        // An earlier change that may still take effect is not settled by the rejection of a later one.
        let is_open = !*refused && is_changing_membership(observed);
        let has_yielded = failure.is_some_and(|failure| failure.source.is::<Evicted>());
        *refused = !is_open && step.changes_membership() && (has_yielded || failure.is_some_and(is_refusal));
        let error = if has_yielded { None } else { failure.map(|failure| chain(failure)) };
        self.failures.lock().record(step, error, self.clock.now());
    }

    fn auth(&self) -> AuthSync<'_, P> {
        AuthSync {
            platform: &self.platform,
            leader_lease: &self.leader_lease,
            members: &self.members,
            cache: &self.auth_cache,
        }
    }

    /// Queries the members again, and fails unless the planner still chooses `step`.
    async fn confirm_step(
        &self,
        step: &Step,
        effective: &EffectiveSpec,
        observed: &Observed,
        found: &P::Found,
    ) -> Result<(), PlatformError> {
        let current = Box::pin(self.members.probe(Box::new(observed.clone()))).await;
        self.leader_lease.require(step.to_string())?;
        if self.choose_step(effective, &current, found).step != *step {
            return Err(PlatformError::new(step.to_string(), PlanChanged));
        }
        Ok(())
    }

    async fn perform(
        &self,
        step: &Step,
        effective: &EffectiveSpec,
        observed: &Observed,
        found: &P::Found,
    ) -> Result<(), PlatformError> {
        self.leader_lease.require(step.to_string())?;
        let confirm = || self.confirm_step(step, effective, observed, found);
        if let Some(disruption) = Disruption::of(step, observed) {
            Box::pin(self.platform.exclude_evictions(&disruption, effective, found)).await?;
            self.leader_lease.require(step.to_string())?;
            if disruption.is_outdated(jiff::Timestamp::now()) {
                Box::pin(confirm()).await?;
            }
        }
        match step {
            Step::Nothing => Ok(()),
            Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::UpdatePeerUrl { .. }
            | Step::MoveLeader { .. } => self.members.change(step, observed).await,
            Step::Remove { id, .. } => {
                Box::pin(self.members.drain_and_remove(*id, step, observed, confirm())).await
            }
            Step::Start(start_options)
                if let Some(older) = effective.with_settings(&start_options.settings).map(Box::new) =>
            {
                self.platform.perform(step, &older, observed, found).await
            }
            Step::Grant { grants } => {
                // The grant is recorded first, so that a restarted operator knows which data directory has it.
                self.platform.perform(step, effective, observed, found).await?;
                self.members.grant(grants, observed).await
            }
            Step::Apply { .. }
            | Step::Annotate { .. }
            | Step::Form { .. }
            | Step::ServeDiscovery { .. }
            | Step::EndDiscovery
            | Step::Start(_)
            | Step::Stop { .. }
            | Step::Restart { .. }
            | Step::ReleaseVolume { .. }
            | Step::Hibernate { .. }
            | Step::Dismantle { .. } => self.platform.perform(step, effective, observed, found).await,
        }
    }
}

/// Returns whether the last status records a membership change whose outcome is unknown.
fn is_changing_membership(observed: &Observed) -> bool {
    let recovery = observed.memory().recovery;
    recovery.and_then(|recovery| recovery.membership.as_ref()).is_some_and(|recorded| recorded.changing)
}
