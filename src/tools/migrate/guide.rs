//! Runs the steps of the guided switch directly on both clusters. `kvorum_core::transfer::guide` has their order.
//!
//! It also runs a follower, which waits if another one acts.

use std::time::Duration;

use kvorum_core::transfer::check::{Hazard, Report};
use kvorum_core::transfer::guide::{self, Scope, Steps};
use kvorum_core::transfer::migration::{MigrationPhase, MigrationStatus};
use kvorum_core::transfer::next_step::NextStep;
use kvorum_core::transfer::{FailureReason, TransferError};
use tokio::sync::{Notify, watch};

use crate::history::{Comparison, compare};
use crate::state::refused;
use crate::{FollowOptions, Migration, SwitchOptions, status};

/// The switch looks for direct writes again, briefly, because the user may have taken long to confirm it.
const LAST_QUIET_PERIOD: Duration = Duration::from_millis(500);
const UNLOCK_WAIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// May the source be locked?
    Switch,
    /// Can only the target and its follower reach the source?
    ClientsCutOff,
}

pub trait Console {
    /// Shows progress. The same line may come many times in a row.
    fn say(&self, line: &str);

    fn ask(&self, question: Question) -> impl Future<Output = Result<(), TransferError>>;
}

impl Migration {
    pub async fn guide(
        &self,
        options: SwitchOptions,
        console: &impl Console,
    ) -> Result<MigrationStatus, TransferError> {
        let (report, may_copy) = (watch::Sender::new(MigrationStatus::default()), Notify::new());
        let stop = Notify::new();
        let mut follower = Box::pin(async {
            tokio::select! {
                () = may_copy.notified() => {}
                () = stop.notified() => return Ok(()),
            }
            self.follow_until(FollowOptions::default(), &report, stop.notified()).await?;
            stop.notified().await;
            Ok::<_, TransferError>(())
        });
        let mut steps = DirectSteps {
            migration: self,
            options,
            console,
            follower: &report,
            may_copy: Some(&may_copy),
            status: MigrationStatus::default(),
            goal: None,
        };
        let result = tokio::select! {
            result = guide::run(&mut steps) => result,
            Err(error) = &mut follower => return Err(error),
        };
        // After a follower that did not stop in order, the next one would compact the source.
        stop.notify_one();
        let _ = follower.await;
        result.map(|()| steps.status)
    }
}

struct DirectSteps<'a, C> {
    migration: &'a Migration,
    options: SwitchOptions,
    console: &'a C,
    follower: &'a watch::Sender<MigrationStatus>,
    /// Starts the follower. `None` once it runs.
    may_copy: Option<&'a Notify>,
    status: MigrationStatus,
    /// The target's revision when it was first seen to mirror.
    goal: Option<i64>,
}

impl<C: Console> Steps for DirectSteps<'_, C> {
    type Error = TransferError;

    const CHECKS_BEFORE_COPY: bool = true;

    fn say(&mut self, text: &str) {
        self.console.say(text);
    }

    fn accepted(&self) -> Vec<Hazard> {
        self.migration.accepted.clone()
    }

    async fn observe(&mut self) -> Result<NextStep, TransferError> {
        self.status = status(&self.migration.target, Some(&self.migration.source)).await?;
        Ok(NextStep::of(self.status.phase, self.status.switch.as_ref()))
    }

    async fn check(&mut self, scope: Scope) -> Result<Report, TransferError> {
        let window = (scope == Scope::SettingsAndClients).then_some(self.options.quiet_period);
        Ok(Box::pin(self.migration.run_checks(window)).await?.1)
    }

    fn start_follower(&mut self) {
        if let Some(may_copy) = self.may_copy.take() {
            may_copy.notify_one();
        }
    }

    fn describe_copy(&self) -> String {
        let follower = self.follower.borrow();
        // Steps of ten keep the output short.
        let percent = follower.progress_percent.unwrap_or(0) / 10 * 10;
        match (follower.phase, &follower.error) {
            (_, Some(error)) => format!("Retrying: {error}"),
            (MigrationPhase::Downloading, _) => format!("Saving a snapshot of the source: {percent}%"),
            _ => format!("Copying the source: {percent}%"),
        }
    }

    fn target_endpoints(&self) -> String {
        Vec::from_iter(self.migration.target.endpoints()).join(",")
    }

    async fn forward(&mut self) -> Result<(), TransferError> {
        self.migration.forward(false).await.map(drop)
    }

    async fn switch(&mut self) -> Result<Option<String>, TransferError> {
        self.console.ask(Question::Switch).await?;
        self.say("Comparing all keys, and switching.");
        let options = SwitchOptions { quiet_period: LAST_QUIET_PERIOD, ..self.options };
        match Box::pin(self.migration.promote_fenced(options)).await {
            Err(error) if error.reason == FailureReason::ConfirmationRequired => Ok(Some(error.message)),
            result => result.map(|_| None),
        }
    }

    async fn mirror(&mut self) -> Result<(), TransferError> {
        self.console.ask(Question::ClientsCutOff).await?;
        self.migration.start_mirror(true, UNLOCK_WAIT).await.map(drop)
    }

    async fn describe_lag(&mut self) -> Result<Option<String>, TransferError> {
        let (Migration { source, target, .. }, status) = (self.migration, &self.status);
        let lag = status.switch.as_ref().and_then(|switch| switch.mirror_lag_revisions);
        let Some((lag, revision)) = lag.zip(status.source_revision) else {
            return Ok(Some(format!("Waiting for the source: {}", status.error.as_deref().unwrap_or(""))));
        };
        if revision < *self.goal.get_or_insert(revision + lag) {
            return Ok(Some(format!("The source lacks {lag} revisions.")));
        }
        let is_equal = compare(source, target, None, revision).await? == Comparison::Equal;
        Ok((!is_equal).then(|| "Waiting for the follower to compare both clusters.".to_owned()))
    }

    fn refuse(&self, problem: &str, names: &str) -> TransferError {
        FailureReason::ConfirmationRequired.error(format!("{problem}, or add --accept={names}"))
    }

    fn report_lost_way_back(&self) -> TransferError {
        let cause = self.status.switch.as_ref().and_then(|switch| switch.message.as_deref());
        let cause = cause.unwrap_or("the migration is finished");
        refused(format!("there is no way back: {cause}; see `kvorumctl migrate status`"))
    }

    /// Both clusters must be reachable at the start, so that a wrong address fails.
    fn recover(&mut self, error: TransferError) -> Result<(), TransferError> {
        if self.may_copy.is_some() || !error.reason.is_transient() {
            return Err(error);
        }
        self.say(&format!("Retrying: {error}"));
        Ok(())
    }
}
