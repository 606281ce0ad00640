//! Keeps one archiver Pod running for a schedule, and reports its recoverable window.
//!
//! Two archivers can share a store. A replacement therefore starts first, and the old Pod keeps archiving until
//! the new one runs.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::ConditionStatus::{self, False, True, Unknown};
use kvorum_api::{KvorumBackupSchedule, RecoverableWindow};
use kvorum_core::transfer::{ArchiveStatus, Window};

use super::pod::{PodState, is_outdated, pod_state};
use super::schedule::{ObservedSchedule, SchedulePlan};
use super::{
    Cause, ClusterState, blocked_status, check_store, condition, creation_time, timestamped, whole_seconds,
};

pub const ARCHIVING: &str = "Archiving";

/// Limits status writes on a busy cluster.
const WINDOW_INTERVAL: SignedDuration = SignedDuration::from_secs(30);

/// A younger Pod is not yet expected to respond, and is not replaced if its node rejects it.
const STARTUP_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// How far the archive may lag beyond the flush interval before it counts as failing.
const LAG_SECONDS_MAX: i64 = 120;

#[derive(Default)]
pub struct ObservedArchiver<'a> {
    /// The Pods that the schedule owns.
    pub pods: &'a [Pod],
    pub desired_hash: Option<&'a str>,
    /// The response of [`current_pod`], if it responded.
    pub status: Option<&'a ArchiveStatus>,
    /// Why a Pod could not be created.
    pub rejection: Option<Cause>,
}

pub fn pod_name(schedule: &KvorumBackupSchedule, now: Timestamp) -> String {
    timestamped(&format!("{}-archiver", schedule.name_any()), now)
}

/// Returns the newest Pod that is not being deleted.
pub fn current_pod(pods: &[Pod]) -> Option<&Pod> {
    live(pods).max_by_key(|pod| (creation_time(*pod), &pod.metadata.name))
}

fn live(pods: &[Pod]) -> impl Iterator<Item = &Pod> {
    pods.iter().filter(|pod| pod.metadata.deletion_timestamp.is_none())
}

pub(super) fn plan(observed: &ObservedSchedule, plan: &mut SchedulePlan, now: Timestamp) {
    let (spec, archiver) = (&observed.schedule.spec, &observed.archiver);
    let mut kept = None;
    if let Some(settings) = &spec.archive {
        let invalid =
            check_store("spec.store", &spec.store).err().map(|text| Cause::new("InvalidSpec", text));
        let blocker = invalid.as_ref().or(observed.cluster.blocker()).or(archiver.rejection.as_ref());
        kept = current_pod(archiver.pods).filter(|_| !matches!(observed.cluster, ClusterState::Stopped(_)));
        let (result, cause) = match (blocker, kept) {
            (Some(blocker), _) => (blocked_status(blocker), blocker.clone()),
            (None, Some(pod)) if !is_outdated(pod, archiver.desired_hash) && !is_evicted(pod, now) => {
                if let Some(window) = archiver.status.and_then(|status| status.window) {
                    update_window(&mut plan.status.recoverable_window, window, now);
                }
                let (result, cause) = diagnose(pod, archiver.status, settings.flush_interval_seconds, now);
                // Store errors contain request IDs and durations, so each retry would rewrite the status.
                let is_retrying = archiver.status.is_some_and(|status| status.error.is_some());
                let previous = condition::find(&plan.status.conditions, ARCHIVING);
                (
                    result,
                    previous
                        .filter(|old| is_retrying && old.reason == cause.reason)
                        .map_or(cause, Cause::from),
                )
            }
            (None, _) => {
                // The new archiver may use another store.
                plan.status.recoverable_window = None;
                plan.create_archiver = true;
                kept = None;
                starting()
            }
        };
        plan.report(ARCHIVING, result, &cause, now);
    } else {
        plan.status.conditions.retain(|condition| condition.type_ != ARCHIVING);
        plan.status.recoverable_window = None;
    }
    let is_running = |pod: &Pod| pod_state(pod) == PodState::Running;
    let awaits_replacement = plan.create_archiver || kept.is_some_and(|pod| !is_running(pod));
    let is_needed = |pod: &Pod| {
        kept.is_some_and(|kept| kept.metadata.name == pod.metadata.name)
            || (awaits_replacement && is_running(pod))
    };
    plan.delete_pods = live(archiver.pods).filter(|pod| !is_needed(pod)).map(ResourceExt::name_any).collect();
}

/// The kubelet does not restart a Pod that it has evicted or rejected.
fn is_evicted(pod: &Pod, now: Timestamp) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    matches!(phase, Some("Failed" | "Succeeded")) && now.duration_since(creation_time(pod)) >= STARTUP_GRACE
}

fn starting() -> (ConditionStatus, Cause) {
    (Unknown, Cause::new("Starting", "The archiver is starting or taking its base backup"))
}

fn diagnose(
    pod: &Pod,
    status: Option<&ArchiveStatus>,
    flush_seconds: i32,
    now: Timestamp,
) -> (ConditionStatus, Cause) {
    let name = pod.name_any();
    let is_new = now.duration_since(creation_time(pod)) < STARTUP_GRACE;
    match (pod_state(pod), status) {
        (PodState::Stuck(cause) | PodState::Failed(cause), _) => (False, cause),
        (_, Some(ArchiveStatus { error: Some(error), .. })) => (False, error.into()),
        (_, Some(ArchiveStatus { window: Some(window), .. })) => {
            let limit = LAG_SECONDS_MAX + i64::from(flush_seconds);
            if now.duration_since(window.end_time).as_secs() <= limit {
                return (True, Cause::new("Archiving", format!("Pod {name} is archiving changes")));
            }
            let message =
                format!("The archive is more than {limit} seconds behind; see the log of Pod {name}");
            (False, Cause::new("ArchiveLagging", message))
        }
        (PodState::Running, None) if !is_new => {
            let message = format!(
                "The operator cannot reach the status port of Pod {name}; check its node and your NetworkPolicies"
            );
            (Unknown, Cause::new("ArchiverUnreachable", message))
        }
        _ => starting(),
    }
}

fn update_window(published: &mut Option<RecoverableWindow>, window: Window, now: Timestamp) {
    // Both ends round inward, so that each is a valid restore target.
    let Ok(start) = window.start_time.checked_add(SignedDuration::from_nanos(999_999_999)) else { return };
    let current = RecoverableWindow {
        first_revision: window.start_revision,
        first_time: Time(whole_seconds(start)),
        last_revision: window.end_revision,
        last_time: Time(whole_seconds(window.end_time)),
    };
    let is_stale = published.as_ref().is_none_or(|old| {
        (old.first_revision, &old.first_time) != (current.first_revision, &current.first_time)
            || (old.last_revision != current.last_revision
                && now.duration_since(old.last_time.0) >= WINDOW_INTERVAL)
    });
    if is_stale {
        *published = Some(current).filter(|window| window.first_time <= window.last_time);
    }
}
