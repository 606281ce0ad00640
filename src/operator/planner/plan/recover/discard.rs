//! Handles the loss of all volumes. An empty cluster starts only if the user confirms the ID of the lost one.

use kvorum_api::{OperationKind, RetentionPolicy};

use super::backups;
use super::classify::Members;
use crate::advice::Advice;
use crate::observed::Observed;
use crate::plan::action::{act, wait};
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};

/// After the confirmation, quarantines the volumes and stops the Pods, so that a new cluster can bootstrap.
pub(super) fn discard_if_confirmed(observed: &Observed, members: &Members<'_>) -> Plan {
    let data_lost = || Reason::DataLost { members: members.lost(), voters: members.voters().count() };
    let Some(cluster) = observed.cluster_id() else {
        return wait(data_lost(), Some(WaitingOn::Responses), None, None);
    };
    if !observed.is_data_loss_confirmed() {
        let advice = Advice::RestoreOrDiscard { cluster, restore: backups::restore_advice(observed) };
        return wait(data_lost(), Some(advice.into()), Some(OperationKind::Recover), None);
    }
    let reason = Reason::BeginEmpty { cluster, is_lost: true };
    let kind = OperationKind::Recover;
    if let Some((name, _)) = observed.annotations().find(|(_, annotations)| !annotations.retired) {
        let policy = RetentionPolicy::Retain;
        return act(Step::ReleaseVolume { member: name.clone(), policy }, reason, kind, Some(name));
    }
    let running = observed.pods().find(|(_, pod)| !pod.state.is_stopping());
    if let Some((name, _)) = running {
        return act(Step::Stop { member: name.clone() }, reason, kind, Some(name));
    }
    if observed.has_pods() {
        let members = observed.names_of(|member| member.pod.is_some());
        return wait(reason, Some(WaitingOn::Stopping { members }), Some(kind), None);
    }
    wait(reason, None, Some(kind), None)
}
