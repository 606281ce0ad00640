//! Stops the members of a deleted resource, and deletes their volumes if `spec.storage.retention` says so.

use kvorum_api::{OperationKind, RetentionPolicy};

use super::action::{act, wait};
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::observed::Observed;
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};

pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed) -> Option<Plan> {
    if !observed.deleting {
        return None;
    }
    if observed.orphaning {
        return Some(wait(Reason::Deleting, None, Some(OperationKind::Delete), None));
    }
    let policy = effective.retention.on_delete;
    let has_running_pod = observed.pods().any(|(_, pod)| !pod.state.is_stopping());
    let has_volume_to_delete = policy == RetentionPolicy::Delete
        && !observed.has_pods()
        && assess(observed).volumes().any(|found| found.is_own && !found.volume.is_terminating());
    if has_running_pod || has_volume_to_delete {
        return Some(act(Step::Dismantle { policy }, Reason::Deleting, OperationKind::Delete, None));
    }
    let stopping = observed.names_of(|member| member.pod.is_some());
    let waiting_on = if stopping.is_empty() { None } else { Some(WaitingOn::Stopping { members: stopping }) };
    Some(wait(Reason::Deleting, waiting_on, Some(OperationKind::Delete), None))
}
