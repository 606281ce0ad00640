//! Reads a Pod's status: whether it is scheduled, why a container waits, and how it exited.
//!
//! Members, discovery services and helper Pods all use these functions. The caller names the spec field to fix.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{
    ContainerStateTerminated, ContainerStateWaiting, ContainerStatus, Pod, PodCondition,
};

const CRASH_LOOP: &str = "CrashLoopBackOff";

/// The reasons for waiting that are part of a normal start.
const STARTING: &[&str] = &["ContainerCreating", "PodInitializing"];

/// The reasons for waiting that usually need a fix.
const STUCK: &[&str] = &[
    CRASH_LOOP,
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImageInspectError",
    "ImagePullBackOff",
    "InvalidImageName",
    "RunContainerError",
];

pub fn is_terminating(pod: &Pod) -> bool {
    pod.metadata.deletion_timestamp.is_some()
}

pub fn phase(pod: &Pod) -> Option<&str> {
    pod.status.as_ref()?.phase.as_deref()
}

/// Returns whether the kubelet will never run the Pod again.
pub fn has_ended(pod: &Pod) -> bool {
    matches!(phase(pod), Some("Failed" | "Succeeded"))
}

pub fn node(pod: &Pod) -> Option<&str> {
    pod.spec.as_ref()?.node_name.as_deref()
}

pub fn ip(pod: &Pod) -> Option<&str> {
    pod.status.as_ref()?.pod_ip.as_deref()
}

/// Returns the condition `kind` if it has this status.
pub fn condition<'a>(pod: &'a Pod, kind: &str, status: bool) -> Option<&'a PodCondition> {
    let status = if status { "True" } else { "False" };
    let mut conditions = pod.status.as_ref()?.conditions.iter().flatten();
    conditions.find(|condition| condition.type_ == kind && condition.status == status)
}

/// Returns the Ready condition of a ready Pod that is not terminating. A Pod on an unresponsive node is not ready,
/// although its phase stays `Running`.
pub fn ready(pod: &Pod) -> Option<&PodCondition> {
    if is_terminating(pod) { None } else { condition(pod, "Ready", true) }
}

/// Returns when the Pod got its node, unless it is terminating.
pub fn scheduled_at(pod: &Pod) -> Option<Timestamp> {
    if is_terminating(pod) {
        return None;
    }
    let scheduled = condition(pod, "PodScheduled", true)?;
    Some(scheduled.last_transition_time.as_ref()?.0)
}

pub fn is_scheduled_within(pod: &Pod, now: Timestamp, age: SignedDuration) -> bool {
    scheduled_at(pod).is_some_and(|since| now.duration_since(since).abs() < age)
}

/// Returns the scheduler's message if it found no node for the Pod.
pub fn scheduler_message(pod: &Pod) -> Option<&str> {
    // Later sentences describe the preemption attempt.
    condition(pod, "PodScheduled", false)?.message.as_deref()?.split(". ").next()
}

/// Returns whether the runtime has created any container.
pub fn has_container(pod: &Pod) -> bool {
    containers(pod).any(|container| container.container_id.is_some())
}

/// Returns the container with one of these names. Admission webhooks may have added others.
pub fn container<'a>(pod: &'a Pod, names: &[&str]) -> Option<&'a ContainerStatus> {
    containers(pod).find(|container| names.contains(&container.name.as_str()))
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten())
}

/// Returns whether the container has restarted, and the Pod has not been ready since.
pub fn is_unready_since_restart(pod: &Pod, container: &ContainerStatus) -> bool {
    if container.restart_count <= 0 {
        return false;
    }
    let running = container.state.as_ref().and_then(|state| state.running.as_ref());
    let started = running.and_then(|running| running.started_at.as_ref());
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    let unready = conditions.find(|condition| condition.type_ == "Ready" && condition.status != "True");
    unready
        .and_then(|unready| unready.last_transition_time.as_ref())
        .zip(started)
        .is_some_and(|(since, at)| since <= at)
}

/// The state of one container.
#[derive(Clone, Copy)]
pub enum ContainerState<'a> {
    /// The kubelet has not reported it yet.
    Unknown,
    Waiting(Waiting<'a>),
    Running,
    Exited(&'a ContainerStateTerminated),
}

impl<'a> ContainerState<'a> {
    pub fn of(container: Option<&'a ContainerStatus>) -> Self {
        let Some((container, state)) = container.and_then(|found| Some((found, found.state.as_ref()?)))
        else {
            return Self::Unknown;
        };
        match (&state.terminated, &state.waiting) {
            (Some(exit), _) => Self::Exited(exit),
            (_, Some(state)) => Self::Waiting(Waiting { state, last_exit: last_exit(container) }),
            (None, None) => Self::Running,
        }
    }
}

/// Returns how the container's previous run ended.
pub fn last_exit(container: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    container.last_state.as_ref()?.terminated.as_ref()
}

pub fn is_oom_killed(exit: &ContainerStateTerminated) -> bool {
    exit.reason.as_deref() == Some("OOMKilled")
}

/// A container that waits to start.
#[derive(Clone, Copy)]
pub struct Waiting<'a> {
    state: &'a ContainerStateWaiting,
    last_exit: Option<&'a ContainerStateTerminated>,
}

impl<'a> Waiting<'a> {
    pub fn reason(&self) -> &'a str {
        self.state.reason.as_deref().unwrap_or("waiting")
    }

    pub fn message(&self) -> Option<&'a str> {
        self.state.message.as_deref()
    }

    /// Returns whether the wait is part of a normal start.
    pub fn is_starting(&self) -> bool {
        self.state.reason.is_none() || STARTING.contains(&self.reason())
    }

    /// Returns whether the reason is one that is known to need a fix.
    pub fn is_stuck(&self) -> bool {
        STUCK.contains(&self.reason())
    }

    pub fn lacks_image(&self) -> bool {
        self.reason().contains("Image")
    }

    /// Returns the last exit of a crash-looping container.
    pub fn crash(&self) -> Option<&'a ContainerStateTerminated> {
        if self.reason() == CRASH_LOOP { self.last_exit } else { None }
    }

    /// Returns the reason and message. It omits the backoff, which changes with each retry and would rewrite the status.
    pub fn detail(&self) -> String {
        let message = match self.message() {
            Some(message) if self.reason() != CRASH_LOOP => message,
            _ => return self.reason().to_owned(),
        };
        // The format is `Back-off pulling image "IMAGE": ErrImagePull: CAUSE`.
        match message.strip_prefix("Back-off pulling image \"").and_then(|rest| rest.split_once("\": ")) {
            Some((_, failure)) => failure.to_owned(),
            None => format!("{}: {message}", self.reason()),
        }
    }
}
