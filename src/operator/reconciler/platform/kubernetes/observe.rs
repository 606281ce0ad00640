//! From live objects to what the planner may know.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::{
    ContainerStateTerminated, ContainerStatus, PersistentVolumeClaim, Pod, PodStatus,
};
use kube::ResourceExt;

use super::{Found, causes, ground, orphan, sidecars};
use crate::build::{
    CLUSTER_LABEL, DISCOVERY, HOLDS, MEMBER, REQUESTED_CLASS, SETTINGS, addressing, led_away_since, mark_of,
};
use crate::names::{
    CLIENT_PORT, CONFIRM_EMPTY, CONFIRM_RECOVERY, DISCOVERY_PORT, MemberName, REPLACE, discovery_name,
};
use crate::observed::{
    Claim, Confirmed, Disk, DiskState, Identity, Observed, Process, ProcessState, Registry, Service,
};
use crate::platform::{PlatformError, last_words};
use crate::settings::Settings;
use crate::validate::bytes;

/// It ended, and is tried again after a while.
const CRASHING: &str = "CrashLoopBackOff";

/// Why a container that waits will not come to run by itself.
pub(super) const HOPELESS: &[&str] = &[
    CRASHING,
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImageInspectError",
    "ImagePullBackOff",
    "InvalidImageName",
    "RunContainerError",
];

/// A Pod that its node does not take is made again no sooner.
const NOT_TAKEN_FOR: SignedDuration = SignedDuration::from_secs(10);

/// Everything but the members' answers.
pub(super) fn observed(found: &Found) -> Result<Observed, PlatformError> {
    let cluster = &found.cluster;
    let identity = Identity {
        name: cluster.name_any(),
        namespace: cluster.namespace().unwrap_or_default(),
        uid: cluster.uid().unwrap_or_default(),
    };
    let disks = found.claims.iter().map(|(name, claim)| Ok((name.clone(), disk(found, name, claim)?)));
    let processes =
        found.pods.iter().map(|(name, pod)| (name.clone(), member_process(found, name, pod, &identity.uid)));
    Ok(Observed {
        generation: cluster.metadata.generation.unwrap_or_default(),
        spec: cluster.spec.clone(),
        deleting: cluster.metadata.deletion_timestamp.is_some(),
        orphaning: orphan::is_orphaning(found),
        client_endpoint_ready: None,
        start_failures: BTreeMap::new(),
        status: cluster.status.clone().unwrap_or_default(),
        now: found.now,
        addressing: addressing(&identity.name, &identity.namespace),
        processes: processes.collect(),
        disks: disks.collect::<Result<_, PlatformError>>()?,
        nodes: found.ground.nodes.clone(),
        nodes_hidden: found.ground.hidden.clone(),
        refused: found.refused.clone(),
        to_move: cluster.annotations().get(REPLACE).map(|member| member.trim().to_owned()),
        registry: registry(found),
        confirmed: Confirmed {
            plan: cluster.annotations().get(CONFIRM_RECOVERY).map(|plan| plan.trim().to_owned()),
            empty: cluster.annotations().get(CONFIRM_EMPTY).map(|cluster| cluster.trim().to_owned()),
        },
        answers: BTreeMap::new(),
        links: None,
        measured: Vec::new(),
        releases: Default::default(),
        guards: BTreeMap::new(),
        import: Default::default(),
        compared: None,
        tls: Default::default(),
        auth: Default::default(),
        cluster: identity,
    })
}

/// Its Service alone is a service that is over.
fn registry(found: &Found) -> Registry {
    let owner = found.cluster.uid().unwrap_or_default();
    let pod = found.discovery.as_ref().map(|pod| {
        let process = process_at(found.now, pod, &owner);
        let running = process.ask_at.as_deref().and_then(|url| Some(url.rsplit_once(':')?.0));
        Service {
            settings: process.settings,
            ask_at: running.map(|host| format!("{host}:{DISCOVERY_PORT}")),
            state: process.state,
        }
    });
    let is_named = found.services.contains_key(&discovery_name(&found.cluster.name_any()));
    Registry { service: pod.or_else(|| is_named.then(Service::only_named)), token: None }
}

fn disk(found: &Found, name: &MemberName, claim: &PersistentVolumeClaim) -> Result<Disk, PlatformError> {
    let mark = mark_of(claim.annotations()).map_err(|error| {
        PlatformError::new(format!("read annotations of PVC {}", claim.name_any()), error)
    })?;
    // Its volume was deleted or taken away, and Kubernetes binds it to no other.
    let is_lost = claim.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Lost");
    let state = match claim.metadata.deletion_timestamp.is_some() {
        true => DiskState::Leaving,
        false if is_lost => DiskState::Lost,
        false => DiskState::Usable,
    };
    let smaller = ground::growth(&found.ground, claim, &found.cluster.spec);
    Ok(Disk {
        state,
        // One that nobody uses is not to grow.
        smaller: smaller.filter(|_| mark.as_ref().is_some_and(|mark| !mark.retired)),
        node: found.ground.bound.get(name).cloned(),
        volume: claim.spec.as_ref().and_then(|spec| spec.volume_name.clone()),
        claim: Some(Claim {
            class: ground::class_of(claim).map(ToOwned::to_owned),
            requested_bytes: ground::asked(claim)
                .or_else(|| bytes(&found.cluster.spec.storage.size))
                .unwrap_or_default() as u64,
            requested_class: claim.annotations().get(REQUESTED_CLASS).cloned(),
            ever_bound: ground::was_bound(claim),
        }),
        mark,
    })
}

/// Describes a member's Pod, including the facts that depend on its PVC.
fn member_process(found: &Found, name: &MemberName, pod: &Pod, owner: &str) -> Process {
    let (mut process, claim) = (process_at(found.now, pod, owner), found.claims.get(name));
    process.quota_outdated =
        claim.is_some_and(|claim| ground::needs_larger_quota(pod, claim, &found.cluster.spec));
    if process.state.is_starting()
        && process.node.is_none()
        && let Some(detail) = causes::unscheduled(pod, claim, &found.ground)
    {
        process.state = ProcessState::Starting { detail };
    }
    process
}

/// What it was made with.
pub(super) fn settings_of(pod: &Pod) -> Settings {
    let written = pod.annotations().get(SETTINGS).and_then(|text| Settings::parse(text).ok());
    written.unwrap_or_default()
}

pub(super) fn process(pod: &Pod, owner: &str) -> Process {
    let status = pod.status.clone().unwrap_or_default();
    let state = state(pod, &status, owner);
    // One that was told to stop may answer yet, and be gone in the next moment.
    let asked = status.phase.as_deref() == Some("Running") && !state.is_stopping();
    Process {
        created: pod.creation_timestamp().map(|created| created.0),
        quota_outdated: false,
        sidecar_failure: sidecars::unready_sidecar(pod).filter(|_| state == ProcessState::Running),
        tried_again: tried_again(&status),
        settings: settings_of(pod),
        holds: pod.annotations().get(HOLDS).is_some_and(|held| held == "true"),
        ask_at: status.pod_ip.as_deref().filter(|_| asked).map(client_url),
        ready: status.conditions.iter().flatten().any(|held| held.type_ == "Ready" && held.status == "True"),
        led_away_since: led_away_since(pod),
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        state,
    }
}

/// One that is over as soon as it is made was never taken by its node, as for want of room on the node's disk: the next
/// would fare no better at once.
fn process_at(now: Timestamp, pod: &Pod, owner: &str) -> Process {
    let process = process(pod, owner);
    let made = pod.creation_timestamp().map(|made| made.0);
    let is_new = made.is_some_and(|made| now.duration_since(made).abs() < NOT_TAKEN_FOR);
    let state = match process.state {
        ProcessState::Ended { detail } if is_new => ProcessState::Failing { detail },
        state => state,
    };
    Process { state, ..process }
}

fn client_url(address: &str) -> String {
    if address.contains(':') {
        format!("http://[{address}]:{CLIENT_PORT}")
    } else {
        format!("http://{address}:{CLIENT_PORT}")
    }
}

/// Stopping comes first: a Pod that was told to go counts as going, even on a node that is dead,
/// until it is gone. Nobody but its node can say that it no longer writes to its disk.
fn state(pod: &Pod, status: &PodStatus, owner: &str) -> ProcessState {
    if pod.metadata.deletion_timestamp.is_some() || !belongs_to(pod, owner) {
        return ProcessState::Stopping;
    }
    let container = own_container(status);
    match status.phase.as_deref() {
        Some("Failed" | "Succeeded") => ProcessState::Ended { detail: ending(pod, status, container) },
        Some("Running") => running(pod, container),
        _ => sidecars::startup_state(pod).unwrap_or_else(|| starting(pod, container)),
    }
}

/// The one that we put there: others may have put theirs beside it, and they are listed by name.
fn own_container(status: &PodStatus) -> Option<&ContainerStatus> {
    let ours = |container: &&ContainerStatus| [MEMBER, DISCOVERY].contains(&container.name.as_str());
    status.container_statuses.iter().flatten().find(ours)
}

/// A Pod of an earlier resource of the same name is about to go with that one. A member's that has no owner does not: it
/// came out of a backup, or its resource was deleted without it, and is taken over.
pub(super) fn belongs_to(pod: &Pod, owner: &str) -> bool {
    let owners = pod.owner_references();
    let is_left = owners.is_empty() && pod.labels().contains_key(CLUSTER_LABEL);
    is_left || owners.iter().any(|reference| reference.uid == owner)
}

fn running(pod: &Pod, container: Option<&ContainerStatus>) -> ProcessState {
    let Some(state) = container.and_then(|container| container.state.as_ref()) else {
        return ProcessState::Starting { detail: "the container has no status yet".to_owned() };
    };
    if let Some(ended) = &state.terminated {
        return ProcessState::Failing { detail: ended_with(pod, ended) };
    }
    match waiting(container) {
        Some((reason, detail)) if HOPELESS.contains(&reason) => {
            // What keeps it from starting is told by how it ended the last time.
            let last = container.and_then(|container| container.last_state.as_ref()?.terminated.as_ref());
            let last = last.filter(|_| reason == CRASHING).map(|ended| ended_with(pod, ended));
            ProcessState::Failing { detail: last.unwrap_or(detail) }
        }
        Some((_, detail)) => ProcessState::Starting { detail },
        None => ProcessState::Running,
    }
}

/// Its container was started again, and the Pod has not been ready since.
fn tried_again(status: &PodStatus) -> bool {
    let container = own_container(status);
    let restarted = container.filter(|container| container.restart_count > 0);
    let runs = restarted.and_then(|container| container.state.as_ref()?.running.as_ref());
    let Some(began) = runs.and_then(|runs| runs.started_at.as_ref()) else { return false };
    let mut unready =
        status.conditions.iter().flatten().filter(|held| held.type_ == "Ready" && held.status != "True");
    unready.any(|held| held.last_transition_time.as_ref().is_some_and(|since| since.0 <= began.0))
}

fn starting(pod: &Pod, container: Option<&ContainerStatus>) -> ProcessState {
    match waiting(container) {
        Some((reason, detail)) if HOPELESS.contains(&reason) => ProcessState::Failing { detail },
        Some((_, detail)) => ProcessState::Starting { detail },
        None => ProcessState::Starting {
            detail: causes::scheduler_message(pod).unwrap_or("the Pod is not scheduled yet").to_owned(),
        },
    }
}

/// The reason of a container that waits, and the same with its message. That it is about to be tried again, and when, is
/// left out: it changes with every try, and each change would be told anew.
pub(super) fn waiting(container: Option<&ContainerStatus>) -> Option<(&str, String)> {
    let waiting = container?.state.as_ref()?.waiting.as_ref()?;
    let reason = waiting.reason.as_deref().unwrap_or("waiting");
    let message = waiting.message.as_deref().filter(|_| reason != CRASHING);
    // `Back-off pulling image "IMAGE": ErrImagePull: WHY`, which is what the last try was told by.
    let pulled = |message: &str| {
        let (_, failure) = message.strip_prefix("Back-off pulling image \"")?.split_once("\": ")?;
        Some(failure.to_owned())
    };
    let detail = message.map(|message| pulled(message).unwrap_or_else(|| format!("{reason}: {message}")));
    Some((reason, detail.unwrap_or_else(|| reason.to_owned())))
}

fn ending(pod: &Pod, status: &PodStatus, container: Option<&ContainerStatus>) -> String {
    if let Some(message) = status.message.as_ref().or(status.reason.as_ref()) {
        return message.clone();
    }
    let ended = container.and_then(|container| container.state.as_ref()?.terminated.as_ref());
    match ended {
        Some(ended) => ended_with(pod, ended),
        None => "the Pod terminated".to_owned(),
    }
}

fn ended_with(pod: &Pod, ended: &ContainerStateTerminated) -> String {
    if ended.reason.as_deref() == Some("OOMKilled") {
        return causes::oom_killed(pod);
    }
    let words = ended.message.as_deref().map(last_words).unwrap_or_default();
    format!("the container exited with code {}{words}", ended.exit_code)
}
