//! What of the objects around members a pass reads. Kubernetes writes to them far more often than any of this
//! changes, and only a change of this calls for a pass.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kvorum_planner::observed::{MemberPod, PodState};
use kvorum_planner::pod_status;

use super::{observe, volumes};
use crate::build::{ROLE_LABEL, parse_annotations};

/// A Pod as a process. How far it is on its way to run is looked at in any case while that is waited for.
pub fn of_pod(pod: &Pod) -> impl PartialEq + Send + use<> {
    let owner = pod.owner_references().first().map(|owner| owner.uid.clone()).unwrap_or_default();
    let member_pod = observe::describe_pod(pod, &owner);
    let member_pod = match member_pod.state {
        PodState::Starting { .. } => {
            MemberPod { state: PodState::Starting { detail: String::new() }, node: None, ..member_pod }
        }
        _ => member_pod,
    };
    (pod.uid(), member_pod, pod.labels().get(ROLE_LABEL).cloned(), pod_status::ip(pod).map(str::to_owned))
}

/// A claim as a disk. To whom it is bound is told by the Pod that gets it.
pub fn of_claim(claim: &PersistentVolumeClaim) -> impl PartialEq + Send + use<> {
    let annotations = parse_annotations(claim.annotations()).ok().flatten();
    (claim.uid(), claim.metadata.deletion_timestamp.is_some(), annotations, volumes::is_expanding(claim))
}

/// Its status is Kubernetes' own.
pub fn of_budget(budget: &PodDisruptionBudget) -> impl PartialEq + Send + use<> {
    (budget.uid(), budget.metadata.generation, budget.labels().clone())
}
