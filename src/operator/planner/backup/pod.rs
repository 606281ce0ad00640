//! Classifies the status of a Pod that runs a `kvorumctl` transfer.

use k8s_openapi::api::core::v1::{ContainerStateTerminated, ContainerStatus, Pod};
use kube::ResourceExt;
use kvorum_core::transfer::Outcome;
use serde::de::IgnoredAny;

pub use super::Cause;

/// The name of the container that runs `kvorumctl`.
pub const CONTAINER: &str = "kvorumctl";

/// The Pod annotation with a hash of the Pod as it was built, before defaulting and admission.
pub const SPEC_HASH: &str = "kvorum.dev/spec-hash";

/// The archiver's annotation with a keyed hash of the Secrets that it started with.
pub const SECRETS_HASH: &str = "kvorum.dev/secrets-hash";

const LOG_CHARACTERS_MAX: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodState {
    Starting,
    /// The Pod cannot start, but Kubernetes keeps trying.
    Stuck(Cause),
    Running,
    /// Contains the termination message.
    Succeeded(String),
    /// The last run failed. The restart policy decides whether there is another.
    Failed(Cause),
}

/// Classifies a Pod by its `kvorumctl` container, because an injected sidecar may keep the Pod itself running.
pub fn pod_state(pod: &Pod) -> PodState {
    let (name, Some(status)) = (pod.name_any(), &pod.status) else { return PodState::Starting };
    let container = status.container_statuses.iter().flatten().find(|container| container.name == CONTAINER);
    let state = container.map_or(PodState::Starting, |container| container_state(&name, container));
    let mut conditions = status.conditions.iter().flatten();
    match state {
        PodState::Succeeded(_) => state,
        PodState::Failed(_) if status.reason.is_none() => state,
        _ if status.phase.as_deref() == Some("Failed") => {
            let detail = status.message.as_deref().unwrap_or("see its events");
            PodState::Failed(Cause::new("PodFailed", format!("Pod {name} failed: {detail}")))
        }
        _ => match conditions.find(|found| found.type_ == "PodScheduled" && found.status == "False") {
            Some(condition) => {
                // Later sentences describe the preemption attempt.
                let detail = condition.message.as_deref().and_then(|text| text.split(". ").next());
                let message = format!("Pod {name} is unschedulable: {}", detail.unwrap_or("see its events"));
                PodState::Stuck(Cause::new("Unschedulable", message))
            }
            None => state,
        },
    }
}

/// Returns whether the Pod was built from other settings. Without a desired hash, no Pod is outdated.
pub(super) fn is_outdated(pod: &Pod, desired_hash: Option<&str>) -> bool {
    desired_hash.is_some_and(|hash| pod.annotations().get(SPEC_HASH).is_none_or(|actual| actual != hash))
}

fn container_state(pod: &str, container: &ContainerStatus) -> PodState {
    let Some(state) = &container.state else { return PodState::Starting };
    match &state.terminated {
        Some(exit) if exit.exit_code == 0 => {
            return PodState::Succeeded(exit.message.clone().unwrap_or_default());
        }
        Some(exit) => return PodState::Failed(exit_cause(pod, exit)),
        None if state.running.is_some() => return PodState::Running,
        None => {}
    }
    let Some(waiting) = &state.waiting else { return PodState::Starting };
    let last_exit = container.last_state.as_ref().and_then(|state| state.terminated.as_ref());
    match (waiting.reason.as_deref(), last_exit) {
        (None | Some("ContainerCreating" | "PodInitializing"), _) => PodState::Starting,
        (Some("CrashLoopBackOff"), Some(exit)) => PodState::Failed(exit_cause(pod, exit)),
        (Some(reason), _) if reason.contains("Image") => PodState::Stuck(Cause::new(
            "ImageUnavailable",
            format!(
                "Pod {pod} cannot pull {}; check pod.image and the cluster's image pull Secrets",
                container.image
            ),
        )),
        (Some(reason), _) => {
            let detail = waiting.message.as_deref().unwrap_or(reason);
            PodState::Stuck(Cause::new("PodCannotStart", format!("Pod {pod} cannot start: {detail}")))
        }
    }
}

fn exit_cause(pod: &str, exit: &ContainerStateTerminated) -> Cause {
    if exit.reason.as_deref() == Some("OOMKilled") {
        return Cause::new(
            "OOMKilled",
            format!("Pod {pod} ran out of memory; raise the memory in pod.resources"),
        );
    }
    let text = exit.message.as_deref().unwrap_or_default();
    if let Ok(Outcome::<IgnoredAny>::Failed(error)) = serde_json::from_str(text) {
        return Cause::from(&error);
    }
    // Without a result file, the message is the end of the log.
    let line = text.lines().rfind(|line| line.starts_with("Error")).or(text.trim().lines().next_back());
    let detail: String = line.unwrap_or("see its log").chars().take(LOG_CHARACTERS_MAX).collect();
    Cause::new("PodFailed", format!("Pod {pod} exited with code {}: {detail}", exit.exit_code))
}
