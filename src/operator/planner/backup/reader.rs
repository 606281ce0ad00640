//! Runs the Pods through which `kubectl kvorum history`, `diff` and `undo` read a schedule's store.
//!
//! The plugin requests a Pod with an annotation on the schedule, and connects to it by `pods/exec`. The Pod serves one
//! connection and exits when that ends, or if none arrives in time. So it also ends if the plugin is killed. No key or
//! value passes through the operator.
//!
//! | The Pod | Status entry | Annotation |
//! |---|---|---|
//! | Is starting or running | Says so | Stays. If the plugin removes it, the Pod is deleted |
//! | Has exited after a connection | Stays | Is removed, and then the entry and the Pod |
//! | Has failed, timed out or was refused | Has the failure | Is removed after [`FAILURE_TTL`] |
//!
//! The entry lasts as long as the annotation, so a request starts at most one Pod.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::{BackupFailure, KvorumBackupSchedule, ReaderStatus};
use kvorum_core::transfer::FailureReason;

use super::schedule::{ObservedSchedule, SchedulePlan};
use super::{Cause, pod};
use crate::helper::JobState;
use crate::job::policy::READER;
use crate::job::{Request, Run};
use crate::pod_status;
use crate::reported::BackupReason;

/// The value of the label `app.kubernetes.io/component` on a reader's Pod.
pub const COMPONENT: &str = "reader";

/// The Unix socket on which the Pod accepts its connection. The Pod opens no port, and its standard output is its log.
pub const SOCKET: &str = "/tmp/reader.sock";

/// The ID of a request follows this prefix. The value is empty, or names a Secret with the private key.
const ANNOTATION_PREFIX: &str = "reader.kvorum.dev/";
const ID_CHARACTERS_MAX: usize = 16;

/// Each Pod may need scratch space for a snapshot.
const RUNNING_MAX: usize = 4;
const START_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

/// Ends the Pod of a plugin that is suspended, and so keeps its connection open.
pub const LIFETIME: SignedDuration = SignedDuration::from_hours(6);

/// How long the plugin has to read a failure.
const FAILURE_TTL: SignedDuration = SignedDuration::from_secs(30);

#[derive(Default)]
pub struct ObservedReaders<'a> {
    /// The reader Pods that the schedule owns.
    pub pods: &'a [Pod],
    /// Why a Pod could not be created, by the ID of its request.
    pub rejections: BTreeMap<String, Cause>,
}

/// A Pod to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReaderStart {
    pub id: String,
    pub pod_name: String,
    pub identity_secret: Option<String>,
}

pub fn annotation(id: &str) -> String {
    format!("{ANNOTATION_PREFIX}{id}")
}

pub fn is_reader_pod(pod: &Pod) -> bool {
    pod.labels().get("app.kubernetes.io/component").is_some_and(|component| component == COMPONENT)
}

/// Returns the IDs and values of the requests. An ID must be usable in a Pod's name.
fn requests(schedule: &KvorumBackupSchedule) -> impl Iterator<Item = (&str, &str)> {
    let is_id = |id: &&str| {
        (1..=ID_CHARACTERS_MAX).contains(&id.len())
            && id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    let annotations = schedule.annotations().iter();
    annotations.filter_map(move |(key, value)| {
        Some((key.strip_prefix(ANNOTATION_PREFIX).filter(is_id)?, value.as_str()))
    })
}

pub(super) fn plan(observed: &ObservedSchedule, plan: &mut SchedulePlan, now: Timestamp) {
    let (schedule, pods) = (observed.schedule, observed.readers.pods);
    let previous = std::mem::take(&mut plan.status.readers);
    for (id, secret) in requests(schedule) {
        let known = previous.iter().find(|reader| reader.id == id);
        let mut reader = known.cloned().unwrap_or_else(|| ReaderStatus {
            id: id.to_owned(),
            pod_name: format!("{}-{COMPONENT}-{id}", schedule.name_any()),
            start_time: Time(now),
            running: false,
            waiting_on: None,
            failure: None,
        });
        let pod = pods.iter().find(|pod| pod.name_any() == reader.pod_name);
        let result = match &reader.failure {
            Some(failure) => Ok(now.duration_since(failure.time.0) >= FAILURE_TTL),
            None if known.is_none() && pod.is_none() => {
                start(observed, &reader, secret, plan).map(|()| false)
            }
            None => follow(&mut reader, pod, now),
        };
        match result {
            Ok(is_over) => plan.remove_annotations.extend(is_over.then(|| annotation(id))),
            Err(Cause { reason, message }) => {
                reader.failure = Some(BackupFailure { time: Time(now), reason, message });
            }
        }
        plan.status.readers.push(reader);
    }
    let active = plan.status.readers.iter().filter(|reader| reader.failure.is_none());
    let active: Vec<_> = active.map(|reader| reader.pod_name.clone()).collect();
    let live = pods.iter().filter(|pod| !pod_status::is_terminating(pod)).map(ResourceExt::name_any);
    plan.delete_pods.extend(live.filter(|name| !active.contains(name)));
}

fn start(
    observed: &ObservedSchedule,
    reader: &ReaderStatus,
    secret: &str,
    plan: &mut SchedulePlan,
) -> Result<(), Cause> {
    if let Some(rejection) = observed.readers.rejections.get(&reader.id) {
        return Err(rejection.clone());
    }
    let is_active = |pod: &&Pod| {
        matches!(pod::pod_state(pod), JobState::Starting | JobState::Stuck(_) | JobState::Running)
    };
    if observed.readers.pods.iter().filter(is_active).count() + plan.start_readers.len() >= RUNNING_MAX {
        let message = format!("{RUNNING_MAX} Pods already read the store of this schedule; try again later");
        return Err(Cause::new(BackupReason::TooManyReaders, message));
    }
    let named = Some(secret).filter(|name| !name.is_empty());
    // The name becomes part of a request to the API server.
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    if named.is_some_and(|name| name.len() > 253 || name.starts_with('.') || !name.bytes().all(is_plain)) {
        let message = format!("{} must be empty or the name of a Secret", annotation(&reader.id));
        return Err(Cause::new(FailureReason::InvalidArgument.to_string(), message));
    }
    plan.start_readers.push(ReaderStart {
        id: reader.id.clone(),
        pod_name: reader.pod_name.clone(),
        identity_secret: named.or(observed.schedule.spec.store.identity_secret()).map(str::to_owned),
    });
    Ok(())
}

/// Updates the entry, and returns whether the Pod has served its connection.
fn follow(reader: &mut ReaderStatus, pod: Option<&Pod>, now: Timestamp) -> Result<bool, Cause> {
    let (job, name) = (pod.map(pod::job), format!("Pod {}", reader.pod_name));
    let is_running = job.as_ref().is_some_and(|job| job.state == JobState::Running);
    let deadline = reader.start_time.0.checked_add(if is_running { LIFETIME } else { START_TIMEOUT }).ok();
    (reader.running, reader.waiting_on) = (false, None);
    match READER.supervise(job.as_ref(), Request { deadline, ..Request::new(&name, None) }, now).run {
        Run::Starting(cause) => reader.waiting_on = cause.map(|cause| cause.message.clone()),
        Run::Running => reader.running = true,
        Run::Succeeded(_) => return Ok(true),
        Run::Failed(failure) => return Err(failure.into()),
        Run::Absent | Run::Stopping | Run::Outdated => {
            return Err(Cause::new(
                FailureReason::Interrupted.to_string(),
                format!("{name} was deleted or evicted"),
            ));
        }
    }
    Ok(false)
}
