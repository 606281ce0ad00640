//! A question about the data that only the user can answer.
//!
//! For example, a new cluster finds backups in the store of its schedule. It could restore them or start empty, so it
//! holds its bootstrap. The plan, the phase, the conditions, the event and `status.nextStep` all derive from that [`Hold`].

use kvorum_api::{ConditionReason, ConditionStatus, NextAction, Phase};

use crate::advice::Advice;
use crate::condition::Verdict;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The reason of the conditions and of the event.
    pub reason: ConditionReason,
    /// What the operator has found.
    pub detail: String,
    /// The ways to answer.
    pub advice: Advice,
    pub scope: Scope,
}

/// What waits for the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Only the sync of one section of the spec. All other work goes on.
    Section,
    /// The bootstrap of a new cluster.
    Bootstrap,
    /// The start of members on existing volumes. The status does not take their cluster ID.
    Volumes,
    /// The end of a quorum loss that no volume has survived.
    Recovery,
    /// Everything, as with `spec.paused`.
    Cluster,
}

impl Hold {
    /// The reasons of the holds that ask which data a cluster starts with.
    pub(crate) const ABOUT_FIRST_DATA: [ConditionReason; 4] = [
        ConditionReason::BackupsExist,
        ConditionReason::PredecessorHasData,
        ConditionReason::StoreUnreadable,
        ConditionReason::RestorePointDiffers,
    ];

    /// The reasons of the holds that only the user can end, and that leave the phase to other work. The health checks
    /// for Flux are generated from this list. They recognize every other hold by the phase `Refused`.
    pub const IN_ANY_PHASE: [ConditionReason; 2] =
        [ConditionReason::DataLost, ConditionReason::ProtectionOmitted];

    pub(crate) fn new(
        scope: Scope,
        reason: ConditionReason,
        detail: String,
        action: NextAction,
        advice: String,
    ) -> Self {
        Self { reason, detail, advice: Advice::Reported { action, message: advice }, scope }
    }

    /// Returns `None` if the phase follows the other work. GitOps tools take `Refused` for a failure.
    pub(crate) fn phase(&self) -> Option<Phase> {
        match self.scope {
            Scope::Section | Scope::Recovery => {
                debug_assert!(
                    Self::IN_ANY_PHASE.contains(&self.reason),
                    "GitOps tools would wait for {self:?}"
                );
                None
            }
            // The operator reads the store again, so this hold can end without an edit.
            Scope::Bootstrap if self.reason == ConditionReason::StoreUnreadable => None,
            Scope::Bootstrap | Scope::Volumes | Scope::Cluster => Some(Phase::Refused),
        }
    }

    /// A GitOps tool shows only the message of a condition, so that includes the advice.
    pub(crate) fn verdict(&self, status: ConditionStatus) -> Verdict {
        Verdict::new(status, self.reason, format!("{}; {}", self.detail, self.advice))
    }
}
