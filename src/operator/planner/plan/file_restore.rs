//! Lets Velero finish a file-system restore.
//!
//! Velero fills a volume through the restored Pod, which waits in the init container `restore-wait`. If that Pod is
//! deleted, the volume stays empty or partial. Without a quorum, no volume is evaluated until all are complete.

use kvorum_api::OperationKind;

use super::action::wait;
use crate::observed::Observed;
use crate::reason::{Reason, WaitingOn};
use crate::step::{Plan, Step};

/// Replaces a plan that would disturb the restore. Work on other members goes on.
pub(super) fn guard(observed: &Observed, plan: Plan) -> Plan {
    let filling =
        observed.names_of(|member| member.pod.as_ref().is_some_and(|pod| pod.file_restore.is_some()));
    let Some(member) = filling.first() else { return plan };
    let is_for_other = plan.member.as_ref().is_some_and(|other| !filling.contains(other));
    let may_proceed = match &plan.step {
        Step::Apply { .. } => true,
        // Members stop only if the user has asked for hibernation.
        Step::Hibernate { .. } => observed.hibernates(),
        _ => {
            is_for_other
                && (observed.list().is_some()
                    || matches!(plan.operation, Some(OperationKind::Restore | OperationKind::Wake)))
        }
    };
    if may_proceed {
        return plan;
    }
    let detail =
        "it waits in the container restore-wait; if Velero's restore has failed, run it again".to_owned();
    let waiting_on = WaitingOn::Pod { member: member.clone(), detail };
    wait(
        Reason::FileRestore { member: member.clone() },
        Some(waiting_on),
        Some(OperationKind::Restore),
        Some(member),
    )
}
