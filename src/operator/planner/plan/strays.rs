//! Stops the Pods that another program has created on retired volumes. See [`crate::assess::Assessment::has_stray_pod`].

use kvorum_api::OperationKind;

use super::action::act;
use crate::assess::assess;
use crate::observed::Observed;
use crate::reason::Reason;
use crate::step::{Basis, Plan, Step};

pub(super) fn plan(observed: &Observed) -> Option<Plan> {
    let (member, _) = observed
        .pods()
        .find(|(name, pod)| !pod.state.is_stopping() && assess(observed).has_stray_pod(name))?;
    let reason = Reason::VolumeRetired { member: member.clone() };
    Some(act(
        Step::Stop { member: member.clone(), basis: Basis::WrongVolume },
        reason,
        OperationKind::Maintain,
        Some(member),
    ))
}
