//! Explains how an init container, a sidecar or an extra volume keeps a member's Pod from becoming ready.

use k8s_openapi::api::core::v1::{ContainerStatus, Pod};
use kube::ResourceExt;
use kvorum_planner::observed::{FileRestore, PodState};
use kvorum_planner::pod_status::{self, ContainerState};

/// Returns the state of a scheduled Pod that waits for one of these before it can start the server.
pub(super) fn startup_state(pod: &Pod) -> Option<PodState> {
    if let Some(container) = first_unready(pod) {
        if let Some(problem) = failure(container) {
            return Some(PodState::Failing { detail: describe(pod, container, &problem) });
        }
        if matches!(ContainerState::of(Some(container)), ContainerState::Running) {
            return Some(PodState::Starting { detail: describe(pod, container, "is still initializing") });
        }
    }
    missing_volumes(pod).map(|detail| PodState::Starting { detail })
}

/// Describes a sidecar that keeps a running Pod out of the client Service.
pub(super) fn unready_sidecar(pod: &Pod) -> Option<String> {
    let container = first_unready(pod)?;
    Some(describe(pod, container, failure(container).as_deref().unwrap_or("is not ready")))
}

/// Detects Velero's unfinished init container. A Pod that is not scheduled yet has no container status.
pub(super) fn file_restore(pod: &Pod) -> Option<FileRestore> {
    let spec = pod.spec.as_ref()?;
    let helper = spec.init_containers.iter().flatten().find(|container| container.name == "restore-wait")?;
    let mut statuses = pod.status.iter().flat_map(|status| status.init_container_statuses.iter().flatten());
    let is_done = statuses.any(|status| status.name == helper.name && status.ready);
    let mut variables = spec.containers.iter().flat_map(|container| container.env.iter().flatten());
    let has_strict_peer_urls = variables.any(|variable| {
        variable.name == "KVORUM_STRICT_PEER_URLS" && variable.value.as_deref() == Some("true")
    });
    (!is_done).then_some(FileRestore { has_strict_peer_urls })
}

/// An init container counts as ready once it has succeeded.
fn first_unready(pod: &Pod) -> Option<&ContainerStatus> {
    pod.status.as_ref()?.init_container_statuses.iter().flatten().find(|container| !container.ready)
}

/// The result is the same in every phase of a crash loop. It omits the container's output, which may be secret.
fn failure(container: &ContainerStatus) -> Option<String> {
    match (ContainerState::of(Some(container)), pod_status::last_exit(container)) {
        (ContainerState::Exited(exit), _) | (_, Some(exit)) => Some(format!(
            "exited with code {} ({})",
            exit.exit_code,
            exit.reason.as_deref().unwrap_or("Error")
        )),
        (ContainerState::Waiting(waiting), _) if waiting.is_stuck() => {
            Some(format!("cannot start ({})", waiting.detail()))
        }
        _ => None,
    }
}

fn describe(pod: &Pod, status: &ContainerStatus, problem: &str) -> String {
    let mut containers = pod.spec.iter().flat_map(|spec| spec.init_containers.iter().flatten());
    let is_sidecar = containers.any(|container| {
        container.name == status.name && container.restart_policy.as_deref() == Some("Always")
    });
    let field = if is_sidecar { "sidecars" } else { "initContainers" };
    format!("container {} {problem}; check its log and spec.pod.{field}", status.name)
}

/// The kubelet reports a failed mount only in an event, so this names the objects that the Pod needs.
fn missing_volumes(pod: &Pod) -> Option<String> {
    pod_status::condition(pod, "PodReadyToStartContainers", false)?;
    let volumes = pod.spec.as_ref()?.volumes.iter().flatten();
    let extra = volumes.filter(|volume| volume.name != "data" && !volume.name.starts_with("kvorum-"));
    let sources: Vec<_> = extra
        .filter(|volume| volume.empty_dir.is_none())
        .map(|volume| match (&volume.config_map, &volume.secret) {
            (Some(source), _) => format!("ConfigMap {}", source.name),
            (_, Some(source)) => format!("Secret {}", source.secret_name.as_deref().unwrap_or_default()),
            _ => volume.name.clone(),
        })
        .collect();
    (!sources.is_empty()).then(|| {
        format!(
            "mounting volumes; if this lasts, check spec.pod.volumes ({}) and the events of Pod {}",
            sources.join(", "),
            pod.name_any()
        )
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_unfinished_restore_wait_is_a_file_restore() {
        for (name, ready, expected) in [
            ("restore-wait", None, true),
            ("restore-wait", Some(false), true),
            ("restore-wait", Some(true), false),
            ("istio-init", None, false),
        ] {
            let statuses = Vec::from_iter(ready.map(|ready| json!({ "name": name, "ready": ready })));
            let pod = json!({ "spec": { "initContainers": [{ "name": name }] }, "status": { "initContainerStatuses": statuses } });
            assert_eq!(
                file_restore(&serde_json::from_value(pod).unwrap()),
                expected.then_some(FileRestore { has_strict_peer_urls: false })
            );
        }
    }
}
