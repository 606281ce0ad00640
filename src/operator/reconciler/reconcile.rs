//! One reconcile: observe, validate, plan, publish the status, perform one step. Keeps no state that
//! safety depends on.
//!
//! Futures that hold Kubernetes objects are boxed, because they would overflow the stack of an unoptimized build.

mod failures;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kvorum_core::clock::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::time::{Instant, timeout};

use self::failures::Failures;
use super::auth_sync::{AuthCache, AuthSync};
use super::certificates::Certificates;
use super::importer::Importer;
use super::members::{Members, is_refusal};
use super::names::MemberName;
use super::observed::{Answer, Observed};
use super::plan::{halt_on_rejection, launch_to_check, plan_after_failures, record_guard, surroundings};
use super::platform::{Platform, PlatformError, Report};
use super::report::{self, Outcome};
use super::step::{Plan, Step};
use super::tenure::Tenure;
use super::validate::{Invalid, Validated, validate};

/// After a step that failed: long enough not to hammer whoever refuses, short enough to wait for.
const AFTER_FAILURE: Duration = Duration::from_secs(1);

/// A spec that cannot be carried out waits for an edit.
const AFTER_REFUSAL: Duration = Duration::from_secs(60);

/// What could not be seen for so long is not vouched for any more. Anything shorter may be a hiccup of the API server.
const UNSEEN_FOR: Duration = Duration::from_secs(30);

/// A member that has not responded after this time is probably down.
const SLOW_MEMBER: Duration = Duration::from_millis(200);

/// Reconciles one cluster on one platform.
pub struct Reconciler<P> {
    pub platform: P,
    tenure: Tenure,
    members: Members,
    auth_cache: Mutex<AuthCache>,
    certificates: Certificates,
    importer: Importer,
    failures: Mutex<Failures>,
    /// The servers refused the last change of the membership for certain. Forgotten, it counts as open.
    refused: Mutex<bool>,
    clock: Arc<dyn Clock>,
    /// Since when every look has failed; `None` after one that went well.
    unseen: Mutex<Option<Unseen>>,
    slow_member: Notify,
}

struct Unseen {
    since: Instant,
    /// The status says so.
    told: bool,
}

/// What a pass came to.
#[derive(Debug)]
pub struct Pass {
    pub observed: Observed,
    /// `None` when the spec cannot be carried out.
    pub plan: Option<Plan>,
    pub report: Report,
    /// Whether the upkeep that came before went well; `None` when there was none.
    pub upkeep: Option<bool>,
    /// Why the step failed, if it did.
    pub failure: Option<PlatformError>,
    /// When to pass again even if nothing is heard.
    pub check_again_after: Duration,
}

/// What a look at the cluster came to.
struct Look<F> {
    observed: Observed,
    found: F,
    decided: Result<(Validated, Plan), Invalid>,
}

impl<P: Platform> Reconciler<P> {
    pub fn new(platform: P, tenure: Tenure) -> Self {
        Self::by(Arc::new(SystemClock), platform, tenure)
    }

    /// One that goes by this clock.
    pub(super) fn by(clock: Arc<dyn Clock>, platform: P, tenure: Tenure) -> Self {
        Self {
            platform,
            tenure,
            members: Members::default(),
            auth_cache: Mutex::default(),
            certificates: Certificates::default(),
            importer: Importer::default(),
            failures: Mutex::default(),
            refused: Mutex::default(),
            clock,
            unseen: Mutex::default(),
            slow_member: Notify::new(),
        }
    }

    /// Whether the status says that the cluster cannot be seen.
    pub fn is_blind(&self) -> bool {
        self.unseen.lock().as_ref().is_some_and(|unseen| unseen.told)
    }

    /// Completes when a later reconcile starts to wait for an unresponsive member.
    pub(crate) fn waits_for_member(&self) -> Notified<'_> {
        self.slow_member.notified()
    }

    /// One pass. The step and its reason are published before it is performed, but for upkeep: that is over before
    /// anybody could read of it. What is still not as it should be after that is published like any step.
    ///
    /// # Errors
    /// When something could not be looked at or published: nothing was performed but upkeep. A step that
    /// fails is no error here, but [`Pass::failure`].
    pub async fn pass(&self) -> Result<Pass, PlatformError> {
        let mut look = self.confirmed_look().await?;
        let mut upkeep = None;
        if let Ok((validated, plan)) = &look.decided
            && plan.is_upkeep()
        {
            // If it failed, the next look finds the same.
            let applied = Box::pin(self.perform(&plan.step, validated, &look.observed, &look.found)).await;
            upkeep = Some(applied.is_ok());
            let mut next = self.confirmed_look().await?;
            // A resource that was made again meanwhile has a history of its own.
            if next.observed.cluster == look.observed.cluster {
                record_guard(validated, &look.observed, &mut next.observed.status.recovery);
            }
            look = next;
        }
        let Look { observed, found, decided } = *look;
        let (validated, plan) = match decided {
            Ok(decided) => decided,
            Err(invalid) => return self.refuse(observed, &found, &invalid).await,
        };
        let last_error = self.failures.lock().error_of(&plan.step);
        let failed = last_error.as_deref();
        let refused = *self.refused.lock();
        let outcome = Outcome::Planned { validated: &validated, plan: &plan, failed, refused };
        let report = report::report(&observed, outcome);
        self.platform.publish(&report, &observed, &found).await?;
        let failure = Box::pin(self.perform(&plan.step, &validated, &observed, &found)).await.err();
        // An earlier change that may still take effect is not closed by the refusal of a later one.
        let open = !refused && is_changing(&observed);
        *self.refused.lock() =
            !open && plan.step.changes_membership() && failure.as_ref().is_some_and(is_refusal);
        self.failures.lock().record(
            &plan.step,
            failure.as_ref().map(|failure| chain(failure)),
            self.clock.now(),
        );
        let check_again_after = if failure.is_some() { AFTER_FAILURE } else { plan.check_again_after };
        let import_delay = Box::pin(self.importer.act(&self.platform, &self.tenure, &observed, &found)).await;
        let check_again_after = check_again_after.min(import_delay);
        // A sync can take seconds, so it waits while the members are being changed.
        let is_idle = plan.step == Step::Nothing || failure.is_some();
        let auth_delay = if is_idle { self.auth().sync(&observed).await } else { None };
        let check_again_after = check_again_after.min(auth_delay.unwrap_or(Duration::MAX));
        Ok(Pass { observed, plan: Some(plan), report, upkeep, failure, check_again_after })
    }

    fn auth(&self) -> AuthSync<'_, P> {
        AuthSync {
            platform: &self.platform,
            tenure: &self.tenure,
            members: &self.members,
            cache: &self.auth_cache,
        }
    }

    /// Plans again if the plan has a step and was made from a stale cache.
    async fn confirmed_look(&self) -> Result<Box<Look<P::Found>>, PlatformError> {
        let look = Box::pin(self.look()).await?;
        let has_step = look.decided.as_ref().is_ok_and(|(_, plan)| plan.step != Step::Nothing);
        if !has_step || Box::pin(self.platform.is_current(&look.found)).await? {
            return Ok(look);
        }
        Box::pin(self.look()).await
    }

    async fn ask_members(&self, observed: &Observed) -> BTreeMap<MemberName, Answer> {
        let mut responses = pin!(self.members.ask(observed));
        match timeout(SLOW_MEMBER, &mut responses).await {
            Ok(responses) => responses,
            Err(_) => {
                self.slow_member.notify_waiters();
                responses.await
            }
        }
    }

    async fn look(&self) -> Result<Box<Look<P::Found>>, PlatformError> {
        let (mut observed, found) = match Box::pin(self.platform.observe()).await {
            Ok(seen) => seen,
            Err(error) => {
                self.tell_unseen(&error).await;
                return Err(error);
            }
        };
        *self.unseen.lock() = None;
        self.members.set_tls(self.certificates.connect(&self.platform, &mut observed).await);
        self.auth().load_credential(&mut observed).await;
        observed.answers = self.ask_members(&observed).await;
        self.members.survey(&mut observed).await;
        observed.tls =
            Box::pin(self.certificates.sync(&self.platform, &self.tenure, &self.members, &observed)).await;
        self.importer.observe(&self.platform, &self.members, &mut observed).await;
        observed.registry.token = self.members.token(&observed).await;
        observed.start_failures = self.failures.lock().starts();
        let mut decided = validate(&observed).map(|validated| {
            let wanted = surroundings(&validated, &observed);
            let drifted = self.platform.drifted(&found, &validated, &wanted);
            let plan = plan_after_failures(&validated, &observed, &drifted, &self.failures.lock().steps());
            (validated, plan)
        });
        if let Ok((validated, plan)) = &mut decided
            && let Some(launch) = launch_to_check(validated, &observed, plan)
        {
            let checked = self.platform.dry_run(&launch, validated, &found).await;
            if let Some(rejection) = checked.unwrap_or_else(|error| Some(chain(&error))) {
                *plan = halt_on_rejection(&launch.member, rejection);
            }
        }
        if decided.is_ok() {
            self.auth().observe(&mut observed).await;
        }
        self.tenure.require("act on the observed state")?;
        Ok(Box::new(Look { observed, found, decided }))
    }

    /// Once, however long it lasts: else every try would write a status.
    async fn tell_unseen(&self, error: &PlatformError) {
        let now = self.clock.now();
        let (age, told) = {
            let mut unseen = self.unseen.lock();
            let unseen = unseen.get_or_insert(Unseen { since: now, told: false });
            (now.duration_since(unseen.since), unseen.told)
        };
        if told || age < UNSEEN_FOR || self.tenure.require("report a stale view").is_err() {
            return;
        }
        let why = chain(error);
        let published =
            self.platform.publish_unseen(|status, now| report::unseen(status, now, age, &why)).await;
        match published {
            Ok(()) => *self.unseen.lock() = Some(Unseen { since: now - age, told: true }),
            // The API server may be away, and the next look fails, too.
            Err(error) => tracing::debug!(error = chain(&error), "failed to publish stale-view status"),
        }
    }

    async fn refuse(
        &self,
        observed: Observed,
        found: &P::Found,
        invalid: &Invalid,
    ) -> Result<Pass, PlatformError> {
        let report = report::report(&observed, Outcome::Refused { invalid });
        self.platform.publish(&report, &observed, found).await?;
        Ok(Pass {
            observed,
            plan: None,
            report,
            upkeep: None,
            failure: None,
            check_again_after: AFTER_REFUSAL,
        })
    }

    async fn perform(
        &self,
        step: &Step,
        validated: &Validated,
        observed: &Observed,
        found: &P::Found,
    ) -> Result<(), PlatformError> {
        self.tenure.require(step.to_string())?;
        match step {
            Step::Nothing => Ok(()),
            Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::UpdatePeerUrl { .. }
            | Step::MoveLeader { .. }
            | Step::Remove { .. } => self.members.change(step, observed).await,
            Step::Grant { grants } => {
                // Written down first: whoever comes after us must know that this disk had leave.
                self.platform.perform(step, validated, observed, found).await?;
                self.members.grant(grants, observed).await
            }
            Step::Apply { .. }
            | Step::Form { .. }
            | Step::ServeDiscovery { .. }
            | Step::EndDiscovery
            | Step::Start(_)
            | Step::Stop { .. }
            | Step::ReleaseDisk { .. }
            | Step::Hibernate { .. }
            | Step::Dismantle { .. } => self.platform.perform(step, validated, observed, found).await,
        }
    }
}

/// By the last status a change of the membership had been begun and not been seen to end.
fn is_changing(observed: &Observed) -> bool {
    let recovery = observed.status.recovery.as_ref();
    recovery.and_then(|recovery| recovery.membership.as_ref()).is_some_and(|recorded| recorded.changing)
}

/// The error with all that caused it, on one line.
pub fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}
