//! Decides whether the annotation `kvorum.dev/confirm-empty-cluster` answers the current loss.
//!
//! Its value is the cluster ID, which a later loss would match too. So the status records it as *spent* as soon as the
//! cluster has a quorum. The operator never edits the annotation, because a GitOps tool would set it again.

use kvorum_api::SpentConfirmation;

use crate::condition::bounded;
use crate::observed::Observed;

impl Observed {
    /// Returns whether the user has confirmed that an empty cluster may replace this one.
    pub(crate) fn is_data_loss_confirmed(&self) -> bool {
        self.names_own_cluster() && !self.is_confirmation_spent()
    }

    /// Returns whether the annotation has this cluster's ID, but no longer counts.
    pub(crate) fn must_confirm_again(&self) -> bool {
        self.names_own_cluster() && self.is_confirmation_spent()
    }

    /// Returns `status.spentConfirmation`. After the annotation is removed, `removed` stays true until the next quorum.
    pub(crate) fn spent_confirmation(&self) -> Option<SpentConfirmation> {
        let last = self.memory().spent_confirmation;
        match &self.confirmed.empty {
            Some(value) if self.list().is_some() || self.is_confirmation_spent() => {
                Some(SpentConfirmation { value: bounded(value), removed: false })
            }
            _ if last.is_none() || self.list().is_some() => None,
            _ => last.map(|last| SpentConfirmation { removed: true, ..last.clone() }),
        }
    }

    fn names_own_cluster(&self) -> bool {
        self.confirmed
            .empty
            .as_ref()
            .is_some_and(|value| self.cluster_id().is_some_and(|id| id.to_string() == *value))
    }

    fn is_confirmation_spent(&self) -> bool {
        let memory = self.memory();
        // Git or Velero can recreate the resource with the annotation. Without a status, no question was asked yet.
        !memory.is_published
            || memory
                .spent_confirmation
                .is_some_and(|spent| !spent.removed && self.confirmed.empty.as_ref() == Some(&spent.value))
    }
}
