//! What the parts of an import decide, and when they may start a job.

use kvorum_api::{
    ConditionReason, ConditionStatus, ImportPhase, InPlacePhase, MigrationStatus, PendingConfirmation,
};

use super::command::JobRequest;
use crate::assess::assess;
use crate::observed::Observed;
use crate::observed::import::JobKind;

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Start(JobRequest),
    /// Stops the job if it runs, and removes it.
    Remove(JobKind),
}

/// The status to publish, and the actions to perform once it is published.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision {
    /// A restore uses only `status.import`.
    pub status: MigrationStatus,
    /// The reason and message of the DataImported condition.
    pub reason: ConditionReason,
    pub message: String,
    /// The WayBackAvailable condition, if the cluster has it.
    pub way_back: Option<(ConditionStatus, ConditionReason, String)>,
    /// The value of `status.pendingConfirmation`.
    pub confirmation: Option<PendingConfirmation>,
    pub actions: Vec<Action>,
}

impl Decision {
    pub(super) fn set(&mut self, phase: ImportPhase, reason: ConditionReason, message: impl Into<String>) {
        (self.status.import.phase, self.reason, self.message) = (phase, reason, message.into());
    }
}

/// Returns why no job may run.
pub(super) fn stop_cause(observed: &Observed) -> Option<&'static str> {
    let is_replaced =
        observed.current_restore().is_some_and(|current| current.phase == InPlacePhase::Stopping);
    let causes = [
        (observed.deleting, "the cluster is being deleted"),
        (observed.is_restore_withdrawn(), "the restore was canceled"),
        (is_replaced, "a restore in place replaces the cluster"),
        (observed.is_discarding(), "the volumes make way for a new cluster"),
        (observed.hibernates(), "spec.hibernate is set"),
    ];
    causes.into_iter().find_map(|(applies, cause)| applies.then_some(cause))
}

/// Returns why no job may start now.
pub(super) fn blocker(observed: &Observed) -> Option<&'static str> {
    let blockers = [
        (observed.spec.paused, "spec.paused is set"),
        (assess(observed).is_paused(), "the spec omits a section that protects the data"),
        (observed.list().is_none(), "the members have no quorum"),
        (
            observed.client_endpoint_ready == Some(false) && observed.job_members().is_empty(),
            "the client Service has no ready endpoint",
        ),
    ];
    stop_cause(observed)
        .or_else(|| blockers.into_iter().find_map(|(applies, cause)| applies.then_some(cause)))
}
