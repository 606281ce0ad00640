//! Discards a cluster, so that a new one can bootstrap. Its volumes are retired and quarantined, and never deleted at once.
//!
//! `recover` starts this once the user has confirmed the loss of all volumes, or if `AcceptLoss` finds that they were
//! those of a standby. `data` starts it for volumes that do not
//! have the data that the spec asks for.

use std::collections::BTreeMap;

use kvorum_api::OperationKind;

use super::action::{act, ask, wait};
use crate::assess::{VolumeRole, assess};
use crate::backup::whole_seconds;
use crate::hold::{Hold, Scope};
use crate::observed::{Member, Observed, VolumeAnnotations};
use crate::protection;
use crate::reason::{Reason, WaitingOn};
use crate::step::{Basis, Plan, Step};

/// Retires the volumes, and then stops the Pods. The last plan makes the status forget the cluster.
pub(super) fn plan(observed: &Observed, is_lost: bool) -> Option<Plan> {
    // The new cluster could not apply a section that the spec omits. Only the NetworkPolicies outlive the data.
    if assess(observed).omits_more_than_policies()
        && let Some(hold) = protection::hold(observed)
    {
        return Some(ask(Hold { scope: Scope::Cluster, ..hold }));
    }
    let cluster = observed.cluster_id()?;
    let reason = match is_lost && !observed.is_data_loss_confirmed() {
        true => Reason::StandbyLost,
        false => Reason::BeginEmpty { cluster, is_lost },
    };
    let operation = OperationKind::Recover;
    let mut volume_annotations = BTreeMap::new();
    for found in assess(observed).volumes().filter(|found| found.role.is_active()) {
        let Some(annotations) = found.annotations() else { continue };
        let mut retired = VolumeAnnotations { retired: true, ..annotations.clone() };
        // Another cluster's volume is retired, because it would be adopted next. Without a quarantine, it is never deleted.
        if found.role.is_in_use() || found.role == VolumeRole::EarlierEpoch {
            let quarantined = Some(whole_seconds(observed.now));
            retired = VolumeAnnotations { owner: observed.cluster.uid.clone(), quarantined, ..retired };
        }
        volume_annotations.insert(found.name.clone(), retired);
    }
    if !volume_annotations.is_empty() {
        return Some(act(Step::Annotate { volume_annotations }, reason, operation, None));
    }
    let mut running = observed.names_of(|member| member.pod.is_some() && !member.is_stopping());
    // A restore in place may still return to the members that it has set aside.
    running.retain(|name| observed.current_restore().is_none() || !assess(observed).is_set_aside(name));
    if !running.is_empty() {
        return Some(act(
            Step::Hibernate { members: running, basis: Basis::Requested },
            reason,
            operation,
            None,
        ));
    }
    let stopping = observed.names_of(Member::is_stopping);
    let waiting_on = (!stopping.is_empty()).then_some(WaitingOn::Stopping { members: stopping });
    Some(wait(reason, waiting_on, Some(operation), None))
}
