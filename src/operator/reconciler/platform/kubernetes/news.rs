//! Watch predicates: each function returns the parts of an object that a reconcile reads. Kubernetes updates these objects
//! far more often than those parts change, and only such a change triggers a reconcile.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use kvorum_planner::observed::{MemberPod, PodState};
use kvorum_planner::pod_status;

use super::{observe, volumes};
use crate::objects::{ROLE_LABEL, parse_annotations};

/// Ignores the progress of a starting Pod, because the operator polls while it waits for one.
pub fn of_pod(pod: &Pod) -> impl PartialEq + Send + use<> {
    let owner = pod.owner_references().first().map(|owner| owner.uid.clone()).unwrap_or_default();
    let described = observe::describe_pod(pod, &owner);
    let described = match described.state {
        PodState::Starting { .. } => {
            MemberPod { state: PodState::Starting { detail: String::new() }, node: None, ..described }
        }
        _ => described,
    };
    (pod.uid(), described, pod.labels().get(ROLE_LABEL).cloned(), pod_status::ip(pod).map(str::to_owned))
}

/// Ignores the binding of the PVC, because the Pod that mounts it shows that.
pub fn of_claim(claim: &PersistentVolumeClaim) -> impl PartialEq + Send + use<> {
    let annotations = parse_annotations(claim.annotations()).ok().flatten();
    (claim.uid(), claim.metadata.deletion_timestamp.is_some(), annotations, volumes::is_expanding(claim))
}

/// Ignores the status, which the disruption controller writes.
pub fn of_budget(budget: &PodDisruptionBudget) -> impl PartialEq + Send + use<> {
    (budget.uid(), budget.metadata.generation, budget.labels().clone())
}
