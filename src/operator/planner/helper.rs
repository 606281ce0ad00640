//! The state of a helper: a Pod or child process that runs `kvorumctl` for a backup, archive, restore or migration.
//!
//! Each kind of helper maps a [`Failure`] to its own condition reasons. `job` decides what happens to it.

use std::fmt;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{ContainerStateTerminated, Pod};
use kube::ResourceExt;
use kvorum_core::transfer::{FailureReason, Outcome};
use serde::de::IgnoredAny;

use crate::condition::Cause;
use crate::pod_status::{self, ContainerState};

/// The name of the container that runs `kvorumctl`.
pub const CONTAINER: &str = "kvorumctl";

/// The path of `kvorumctl` in the image.
pub const PROGRAM: &str = "/usr/local/bin/kvorumctl";

const LOG_CHARACTERS_MAX: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JobState {
    Starting,
    /// It cannot start until the cause is fixed. The platform keeps trying.
    Stuck(Failure),
    Running,
    /// It is terminating, and has not succeeded.
    Stopping,
    /// Contains the result as JSON.
    Succeeded(String),
    /// The last run failed. The restart policy decides whether there is another.
    Failed(Failure),
}

/// A Pod or child process that runs `kvorumctl`.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    /// The key of the request that it was started with.
    pub key: String,
    pub state: JobState,
    /// When it finished, or else when it was created.
    pub since: Timestamp,
    /// The address of its status endpoint.
    pub address: Option<String>,
}

impl Job {
    /// Describes a Pod whose key is in the annotation `key`. `settings` is the path of the field that configures it.
    pub fn of(pod: &Pod, key: &str, settings: &str) -> Self {
        let finished = match ContainerState::of(pod_status::container(pod, &[CONTAINER])) {
            ContainerState::Exited(exit) => exit.finished_at.clone(),
            _ => None,
        };
        Self {
            key: pod.annotations().get(key).cloned().unwrap_or_default(),
            state: pod_state(pod, settings),
            since: finished.or_else(|| pod.creation_timestamp()).map(|time| time.0).unwrap_or_default(),
            address: None,
        }
    }
}

pub type Failure = Cause<HelperReason>;

/// Why a helper failed or cannot start. `Display` gives a valid condition reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HelperReason {
    /// `kvorumctl` reported the failure.
    Transfer(FailureReason),
    /// The data does not fit a space quota of this many bytes.
    QuotaTooSmall(u64),
    /// The Pod ended without a result, for example because it crashed or was evicted.
    /// Action: Read the Pod's log and events.
    PodFailed,
    /// The Pod's container cannot be created or started.
    /// Action: Fix the cause that the message names, usually a setting in `spec.pod`.
    PodCannotStart,
    /// No node can run the Pod.
    /// Action: Make a node available, or change the requests, affinity or tolerations in `spec.pod`.
    Unschedulable,
    /// The Pod's image cannot be pulled.
    /// Action: Check `spec.pod.image` and the cluster's image pull Secrets.
    ImageUnavailable,
    /// The Pod ran out of memory.
    /// Action: Raise the memory limit in `spec.pod.resources`, or in `spec.drill.resources` for a drill.
    OomKilled,
    /// A Secret that the Pod needs, or a key in it, does not exist.
    /// Action: Create the Secret or its key. The Pod then starts.
    SecretNotFound,
    /// The PVC of the store does not exist.
    /// Action: Create the PVC. The Pod then starts.
    VolumeNotFound,
    /// The Pod did not start or finish in time.
    /// Action: Fix what the message names. For a drill, you can also raise `spec.drill.timeoutSeconds`, or skip a long
    /// archive with `checkArchive: false`.
    TimedOut,
}

impl fmt::Display for HelperReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Transfer(reason) => reason.fmt(f),
            Self::QuotaTooSmall(_) => FailureReason::ImportRefused.fmt(f),
            Self::OomKilled => f.write_str("OOMKilled"),
            other => write!(f, "{other:?}"),
        }
    }
}

impl From<Failure> for Cause {
    fn from(failure: Failure) -> Self {
        Self::new(failure.reason.to_string(), failure.message)
    }
}

/// Classifies a Pod by its `kvorumctl` container, because an injected sidecar may keep the Pod itself running.
/// `settings` is the path of the spec field that configures the Pod.
pub fn pod_state(pod: &Pod, settings: &str) -> JobState {
    let name = pod.name_any();
    let status = pod.status.as_ref();
    let state = container_state(pod, settings);
    match state {
        JobState::Succeeded(_) => state,
        _ if pod_status::is_terminating(pod) => JobState::Stopping,
        // With a reason, the kubelet has evicted the Pod.
        JobState::Failed(_) if status.is_some_and(|status| status.reason.is_none()) => state,
        _ if pod_status::phase(pod) == Some("Failed") => {
            let detail = status.and_then(|status| status.message.as_deref()).unwrap_or("see its events");
            let message = format!("Pod {name} failed: {detail}");
            JobState::Failed(Failure { reason: HelperReason::PodFailed, message })
        }
        _ if pod_status::condition(pod, "PodScheduled", false).is_some() => {
            let detail = pod_status::scheduler_message(pod).unwrap_or("see its events");
            let message = format!("Pod {name} is unschedulable: {detail}");
            JobState::Stuck(Failure { reason: HelperReason::Unschedulable, message })
        }
        _ => state,
    }
}

fn container_state(pod: &Pod, settings: &str) -> JobState {
    let name = pod.name_any();
    let container = pod_status::container(pod, &[CONTAINER]);
    let waiting = match ContainerState::of(container) {
        ContainerState::Exited(exit) if exit.exit_code == 0 => {
            return JobState::Succeeded(exit.message.clone().unwrap_or_default());
        }
        ContainerState::Exited(exit) => return JobState::Failed(exit_failure(&name, exit, settings)),
        ContainerState::Running => return JobState::Running,
        ContainerState::Waiting(waiting) if !waiting.is_starting() => waiting,
        ContainerState::Waiting(_) | ContainerState::Unknown => return JobState::Starting,
    };
    if let Some(exit) = waiting.crash() {
        return JobState::Failed(exit_failure(&name, exit, settings));
    }
    JobState::Stuck(if waiting.lacks_image() {
        let image = container.map_or("", |container| &container.image);
        let message = format!(
            "Pod {name} cannot pull {image}; check {settings}.image and the cluster's image pull Secrets"
        );
        Failure { reason: HelperReason::ImageUnavailable, message }
    } else {
        let message = format!("Pod {name} cannot start: {}", waiting.message().unwrap_or(waiting.reason()));
        Failure { reason: HelperReason::PodCannotStart, message }
    })
}

fn exit_failure(pod: &str, exit: &ContainerStateTerminated, settings: &str) -> Failure {
    if pod_status::is_oom_killed(exit) {
        let message = format!("Pod {pod} ran out of memory; raise the memory in {settings}.resources");
        return Failure { reason: HelperReason::OomKilled, message };
    }
    let text = exit.message.as_deref().unwrap_or_default();
    if let Some(JobState::Failed(failure)) = result_state(text) {
        return failure;
    }
    // Without a result file, the message is the end of the log.
    let line = text.lines().rfind(|line| line.starts_with("Error")).or(text.trim().lines().next_back());
    let detail: String = line.unwrap_or("see its log").chars().take(LOG_CHARACTERS_MAX).collect();
    let message = format!("Pod {pod} exited with code {}: {detail}", exit.exit_code);
    Failure { reason: HelperReason::PodFailed, message }
}

/// Returns the state that the contents of a result file describe, if they are valid.
pub fn result_state(text: &str) -> Option<JobState> {
    Some(match serde_json::from_str::<Outcome<IgnoredAny>>(text).ok()? {
        Outcome::Succeeded(_) => JobState::Succeeded(text.to_owned()),
        Outcome::Failed(error) => {
            let reason =
                error.quota_bytes.map_or(HelperReason::Transfer(error.reason), HelperReason::QuotaTooSmall);
            JobState::Failed(Failure { reason, message: error.message })
        }
    })
}

/// An object that must exist before a helper Pod can start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dependency<'a> {
    Secret { name: &'a str, keys: Vec<&'a str> },
    Claim { name: &'a str },
}

/// Returns the Secrets and PVCs that the Pod needs. If a volume is missing, the Pod's status does not say so.
pub fn dependencies(pod: &Pod) -> Vec<Dependency<'_>> {
    let Some(spec) = &pod.spec else { return Vec::new() };
    let sources = spec.containers.iter().flat_map(|container| container.env_from.iter().flatten());
    let variables = sources.filter_map(|source| source.secret_ref.as_ref());
    let variables = variables.map(|secret| Dependency::Secret { name: &secret.name, keys: Vec::new() });
    let volumes = spec.volumes.iter().flatten().filter_map(|volume| {
        if let Some(claim) = &volume.persistent_volume_claim {
            return Some(Dependency::Claim { name: &claim.claim_name });
        }
        let secret = volume.secret.as_ref()?;
        let keys = secret.items.iter().flatten().map(|item| item.key.as_str()).collect();
        Some(Dependency::Secret { name: secret.secret_name.as_deref()?, keys })
    });
    variables.chain(volumes).collect()
}

/// Returns a short hash that is stable across releases.
pub fn short_hash(text: &str) -> String {
    format!("{:08x}", crc32c::crc32c(text.as_bytes()))
}
