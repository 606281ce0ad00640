//! Keeps volumes from serving other data than the spec asks for. None of these rules stops a member that has served,
//! unless the user confirms it.
//!
//! [`crate::import::stores`] reads the backup stores, and [`crate::import::point`] compares the restore points.

use kvorum_api::{ConditionReason, NextAction, OperationKind};

use super::action::{ask, wait};
use super::discard;
use crate::assess::assess;
use crate::hold::{Hold, Scope};
use crate::import::point;
use crate::import::stores::{Clearance, Purpose, clearance, purpose};
use crate::names::{PREDECESSOR_CLAIM, RELEASE_LABEL};
use crate::observed::Observed;
use crate::reason::{Reason, WaitingOn};
use crate::step::Plan;

/// Plans for existing volumes that must not start, or that are discarded for a new cluster.
pub(super) fn check_volumes(observed: &Observed) -> Option<Plan> {
    if observed.is_discarding() {
        return discard::plan(observed, false);
    }
    if let Some(detail) = point::describe_conflict(observed) {
        let reason = ConditionReason::RestorePointDiffers;
        let advice = point::advise_on_conflict(observed);
        return Some(ask(Hold::new(
            Scope::Volumes,
            reason,
            detail,
            NextAction::KeepOrDiscardVolumes,
            advice,
        )));
    }
    // Without a backup, the recovery reports the loss.
    let may_restore = purpose(observed) == Some(Purpose::EmptyVolumes)
        && !observed.hibernates()
        && matches!(clearance(observed), Some(Clearance::Reading | Clearance::Restore));
    may_restore.then(|| wait_for_stores(Reason::EmptyVolumes))
}

/// Returns a waiting plan if the cluster must not get its bootstrap grants. `reason` is that of the bootstrap.
pub(super) fn hold_empty_start(observed: &Observed, reason: Reason) -> Option<Plan> {
    if assess(observed).origin().imports_data() {
        return None;
    }
    if let Some(claim) = &observed.predecessor_claim
        && !observed.has_granted()
    {
        return Some(refuse_beside(claim));
    }
    match clearance(observed)? {
        Clearance::Empty => None,
        Clearance::Reading | Clearance::Restore => Some(wait_for_stores(reason)),
        Clearance::Refused(refusal) => {
            Some(refuse_empty_start(refusal.reason, refusal.detail, refusal.advice))
        }
    }
}

/// A chart that Argo CD renders cannot see the PVC itself.
fn refuse_beside(claim: &str) -> Plan {
    let detail = format!(
        "PVC {claim} holds the data of the etcd that this cluster replaces, so it does not start empty"
    );
    let message = format!(
        "if you have changed the chart's alias, nameOverride or fullnameOverride, revert that; to copy the data, bring \
         that etcd back, delete this KvorumCluster and set the chart's migration.enabled; to start empty, set \
         migration.ignoreSource, which removes the annotation {PREDECESSOR_CLAIM}; with the chart kvorum-cluster, \
         remove the label {RELEASE_LABEL} from the old PVCs instead"
    );
    refuse_empty_start(ConditionReason::PredecessorHasData, detail, message)
}

fn refuse_empty_start(reason: ConditionReason, detail: String, advice: String) -> Plan {
    ask(Hold::new(Scope::Bootstrap, reason, detail, NextAction::RestoreOrStartEmpty, advice))
}

fn wait_for_stores(reason: Reason) -> Plan {
    wait(reason, Some(WaitingOn::Stores), Some(OperationKind::Form), None)
}
