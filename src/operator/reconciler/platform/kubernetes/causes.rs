//! Explains why a Pod does not run, and names the spec field that fixes it.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kvorum_planner::pod_status::scheduler_message;

use super::volumes::{self, Classes};
use crate::objects::MEMBER;

/// Explains a Pod that has no node. A PVC may be unbound merely because it waits for its Pod, so it is blamed
/// only if the scheduler names volumes or is still waiting for the provisioner.
pub(super) fn unscheduled(
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
    classes: &Classes,
) -> Option<String> {
    let message = scheduler_message(pod);
    let blames_volume =
        message.is_none_or(|text| ["volume", "Volume", "storage"].iter().any(|word| text.contains(word)));
    let Some(claim) = claim.filter(|claim| blames_volume && !volumes::was_bound(claim)) else {
        return Some(format!(
            "the Pod is unschedulable ({}); make a node available, or change the resources or placement in spec.pod",
            message?
        ));
    };
    let detail = message.map(|message| format!(" ({message})")).unwrap_or_default();
    Some(match volumes::class_of(claim) {
        None => {
            "the PVC is unbound and there is no default StorageClass; set spec.storage.className".to_owned()
        }
        Some(class) if classes.missing.contains(class) => {
            format!(
                "the PVC is unbound because StorageClass {class} does not exist; fix spec.storage.className"
            )
        }
        Some(class) => format!(
            "the PVC is unbound{detail}; check that StorageClass {class} can provide a volume of spec.storage.size"
        ),
    })
}

/// Explains an OOM kill. The limit comes from the Pod, because a LimitRange may have set it.
pub(super) fn oom_killed(pod: &Pod) -> String {
    let mut containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let member = containers.find(|container| container.name == MEMBER);
    match member.and_then(|member| member.resources.as_ref()?.limits.as_ref()?.get("memory")) {
        Some(limit) => format!("OOMKilled at {}: raise spec.pod.resources.limits.memory", limit.0),
        None => "OOMKilled because the node ran out of memory: raise spec.pod.resources.requests.memory"
            .to_owned(),
    }
}
