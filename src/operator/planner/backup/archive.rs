//! Keeps one archiver Pod running for a schedule, and reports its recoverable window.
//!
//! Two archivers can share a store, so a replacement always starts first:
//!
//! | The Pod | Is deleted |
//! |---|---|
//! | Has outdated settings or Secrets | When its replacement archives, and is older than [`STARTUP_GRACE`] |
//! | Responded once, and has been silent for [`SILENCE_MAX`] | When its replacement exists, on another node |
//! | Writes plaintext although the store is now encrypted | At once |
//!
//! Kubernetes needs about a minute to notice a lost node, so the operator does not wait for it. A Pod that has never
//! responded is not replaced, because a NetworkPolicy would silence its replacement too.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use kvorum_api::ConditionStatus::{self, False, True, Unknown};
use kvorum_api::{ArchiveGap, ArchiverStatus, KvorumBackupSchedule, RecoverableWindow};
use kvorum_core::transfer::{ArchiveStatus, Gap};

use super::pod::{self, SECRETS_HASH, pod_state};
use super::schedule::{ObservedSchedule, SchedulePlan};
use super::{
    Cause, ClusterState, blocked_status, check_store, condition, creation_time, encryption,
    next_whole_second, timestamped, whole_seconds,
};
use crate::helper::{Job, JobState};
use crate::job::policy::ARCHIVER;
use crate::job::{Request, Run};
use crate::pod_status;
use crate::reported::{BackupReason, EventReason};

pub const ARCHIVING: &str = "Archiving";

/// Limits status writes on a busy cluster.
const WINDOW_INTERVAL: SignedDuration = SignedDuration::from_secs(30);

/// A younger Pod is not yet expected to respond.
const STARTUP_GRACE: SignedDuration = SignedDuration::from_secs(30);

/// With the polls before and after it, this starts a replacement about 30 seconds after a node is lost.
const SILENCE_MAX: SignedDuration = SignedDuration::from_secs(15);

/// How often a silent archiver, or one that is being replaced, is checked.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(2);

const UNREACHABLE: &str = BackupReason::ArchiverUnreachable.name();

/// How far the archive may lag beyond the flush interval before it counts as failing.
const LAG_SECONDS_MAX: i64 = 120;

#[derive(Default)]
pub struct ObservedArchiver<'a> {
    /// The archiver Pods that the schedule owns.
    pub pods: &'a [Pod],
    pub desired_hash: Option<&'a str>,
    /// The value for [`SECRETS_HASH`]. `None` if a Secret is missing or unreadable, which replaces no Pod.
    pub secrets_hash: Option<&'a str>,
    /// The response of [`current_pod`], if it responded.
    pub status: Option<&'a ArchiveStatus>,
    /// Why a Pod could not be created.
    pub rejection: Option<Cause>,
}

pub(super) fn lag_seconds_max(flush_seconds: i32) -> i64 {
    LAG_SECONDS_MAX + i64::from(flush_seconds)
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

/// Returns the archiver's response, unless it may be about an earlier store.
pub(super) fn current_status<'a>(observed: &ObservedSchedule<'a>) -> Option<&'a ArchiveStatus> {
    let archiver = &observed.archiver;
    let is_current = observed.schedule.spec.archive.is_some()
        && need(current_pod(archiver.pods)?, archiver, observed.now) != Need::OtherSettings;
    archiver.status.filter(|_| is_current)
}

/// `omission` is why a new archiver must not store plaintext. One that encrypts keeps running meanwhile.
pub(super) fn plan(
    observed: &ObservedSchedule,
    omission: Option<&Cause>,
    plan: &mut SchedulePlan,
    now: Timestamp,
) {
    let (spec, archiver) = (&observed.schedule.spec, &observed.archiver);
    let Some(settings) = &spec.archive else {
        plan.status.conditions.retain(|condition| condition.type_ != ARCHIVING);
        (plan.status.recoverable_window, plan.status.archiver) = (None, None);
        plan.delete_pods = live(archiver.pods).map(ResourceExt::name_any).collect();
        return;
    };
    track_responses(archiver, &mut plan.status.archiver, now);
    let lost = archiver.pods.iter().filter(|pod| is_lost(pod, plan.status.archiver.as_ref(), now));
    plan.lost_archivers = lost.map(ResourceExt::name_any).collect();

    let invalid =
        check_store("spec.store", &spec.store).err().map(|text| Cause::new(BackupReason::InvalidSpec, text));
    let blocker =
        invalid.as_ref().or(omission).or(observed.cluster.blocker()).or(archiver.rejection.as_ref());
    let mut kept =
        current_pod(archiver.pods).filter(|_| !matches!(observed.cluster, ClusterState::Stopped(_)));
    let (result, cause) = match (blocker, kept) {
        (Some(blocker), _) => {
            // A recovery plan is compared with the end of the window, so it must be exact once the cluster is down.
            if let Some(status) = current_status(observed) {
                update_window(&mut plan.status.recoverable_window, status, SignedDuration::ZERO, now);
            }
            (blocked_status(blocker), blocker.clone())
        }
        (None, Some(pod))
            if need(pod, archiver, now) == Need::None && !plan.lost_archivers.contains(&pod.name_any()) =>
        {
            if let Some(status) = archiver.status {
                update_window(&mut plan.status.recoverable_window, status, WINDOW_INTERVAL, now);
            }
            let (result, cause) = diagnose(pod, archiver.status, settings.flush_interval_seconds, now);
            let cause = encryption::explain_for_archiver(cause, observed.schedule);
            // Store errors contain request IDs and durations, so each retry would rewrite the status.
            let is_retrying = archiver.status.is_some_and(|status| status.error.is_some());
            let previous = condition::find(&plan.status.conditions, ARCHIVING);
            (
                result,
                previous.filter(|old| is_retrying && old.reason == cause.reason).map_or(cause, Cause::from),
            )
        }
        (None, old) => {
            start_replacement(old, archiver, plan, now);
            kept = None;
            starting()
        }
    };
    plan.report(ARCHIVING, result, &cause, now);
    // A new Pod reports the stored window before it tries to write, so its errors need time to show. An unreachable Pod
    // cannot confirm anything, so running has to be enough.
    let has_taken_over = (result == True || cause.reason == UNREACHABLE)
        && kept.is_some_and(|pod| now.duration_since(creation_time(pod)) >= STARTUP_GRACE);
    let needs_predecessor = plan.create_archiver || (kept.is_some() && !has_taken_over);
    plan.delete_pods = unneeded_pods(archiver.pods, kept, needs_predecessor, &plan.lost_archivers);
    for pod in live(archiver.pods).filter(|pod| encryption::is_forbidden(pod, &spec.store)) {
        if !plan.delete_pods.contains(&pod.name_any()) {
            plan.delete_pods.push(pod.name_any());
        }
    }

    let silent_since = plan.status.archiver.as_ref().and_then(|last| last.unreachable_since.as_ref());
    let changed_at = silent_since.map(|time| time.0).max(kept.filter(|_| !has_taken_over).map(creation_time));
    if changed_at.is_some_and(|time| now.duration_since(time) < STARTUP_GRACE) {
        plan.requeue_after = plan.requeue_after.min(HANDOVER_INTERVAL);
    }
}

/// Records which Pod responded last, and since when it is silent.
fn track_responses(archiver: &ObservedArchiver, last: &mut Option<ArchiverStatus>, now: Timestamp) {
    match (current_pod(archiver.pods), last.as_mut()) {
        (Some(pod), _) if archiver.status.is_some() => {
            *last = Some(ArchiverStatus { pod_name: pod.name_any(), unreachable_since: None });
        }
        (Some(pod), Some(last)) if pod.name_any() == last.pod_name => {
            // A Pod that reports a stopped container is on a working node.
            let since = last.unreachable_since.take().unwrap_or(Time(now));
            last.unreachable_since = (pod_state(pod) == JobState::Running).then_some(since);
        }
        _ => {
            *last = last.take().filter(|last| archiver.pods.iter().any(|pod| pod.name_any() == last.pod_name))
        }
    }
}

/// Returns whether the Pod's node seems to be down. Such a Pod stays `Running` even after its deletion.
fn is_lost(pod: &Pod, last: Option<&ArchiverStatus>, now: Timestamp) -> bool {
    let last = last.filter(|last| last.pod_name == pod.name_any());
    let silent_since = last.and_then(|last| last.unreachable_since.as_ref());
    let mut conditions = pod.status.iter().flat_map(|status| status.conditions.iter().flatten());
    silent_since.is_some_and(|since| now.duration_since(since.0) >= SILENCE_MAX)
        || pod.metadata.deletion_timestamp.as_ref().is_some_and(|deadline| {
            now > deadline.0
                || conditions.any(|found| found.reason.as_deref() == Some("DeletionByTaintManager"))
        })
}

/// Why a Pod must be replaced.
#[derive(PartialEq)]
enum Need {
    None,
    OtherSettings,
    /// The kubelet does not restart a Pod that it has evicted or rejected.
    Restart,
}

fn need(pod: &Pod, archiver: &ObservedArchiver, now: Timestamp) -> Need {
    // The backoff counts from its creation, so a Pod that has run for long is replaced at once.
    let job = Job { since: creation_time(pod), ..pod::job(pod) };
    let supervised = ARCHIVER.supervise(Some(&job), Request::new("", archiver.desired_hash), now);
    let secrets_hash = pod.annotations().get(SECRETS_HASH).map(String::as_str);
    match supervised.run {
        Run::Outdated => Need::OtherSettings,
        _ if supervised.remove && pod_status::has_ended(pod) => Need::Restart,
        _ if archiver.secrets_hash.is_some_and(|desired| secrets_hash != Some(desired)) => Need::Restart,
        _ => Need::None,
    }
}

fn start_replacement(
    old: Option<&Pod>,
    archiver: &ObservedArchiver,
    plan: &mut SchedulePlan,
    now: Timestamp,
) {
    plan.create_archiver = true;
    if archiver.pods.is_empty() || old.is_some_and(|old| need(old, archiver, now) == Need::OtherSettings) {
        // The new archiver may use another store.
        plan.status.recoverable_window = None;
    }
    if let Some(name) = old.map(ResourceExt::name_any).filter(|name| plan.lost_archivers.contains(name)) {
        let message = format!("Pod {name} has stopped responding; starting an archiver on another node");
        plan.events.push(Cause::new(EventReason::ArchiverLost, message).event(true));
    }
}

/// The predecessor is the oldest running Pod, which is the last one that was seen archiving. A lost Pod does not
/// qualify, because it holds a ReadWriteOnce volume and keeps its replacement off its node until it is gone.
fn unneeded_pods(pods: &[Pod], kept: Option<&Pod>, needs_predecessor: bool, lost: &[String]) -> Vec<String> {
    let running =
        live(pods).filter(|pod| pod_state(pod) == JobState::Running && !lost.contains(&pod.name_any()));
    let predecessor = running.min_by_key(|pod| (creation_time(*pod), &pod.metadata.name));
    let needed = [kept, predecessor.filter(|_| needs_predecessor)].map(|pod| pod.map(ResourceExt::name_any));
    let names = live(pods).map(ResourceExt::name_any);
    names.filter(|name| !needed.iter().flatten().any(|needed| needed == name)).collect()
}

fn starting() -> (ConditionStatus, Cause) {
    (Unknown, Cause::new(BackupReason::Starting, "The archiver is starting or taking its base backup"))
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
        (JobState::Stuck(cause) | JobState::Failed(cause), _) => (False, cause.into()),
        (_, Some(ArchiveStatus { error: Some(error), .. })) => (False, error.into()),
        (_, Some(ArchiveStatus { window: Some(window), .. })) => {
            let limit = lag_seconds_max(flush_seconds);
            if now.duration_since(window.end_time).as_secs() <= limit {
                return (
                    True,
                    Cause::new(BackupReason::Archiving, format!("Pod {name} is archiving changes")),
                );
            }
            let message =
                format!("The archive is more than {limit} seconds behind; see the log of Pod {name}");
            (False, Cause::new(BackupReason::ArchiveLagging, message))
        }
        (JobState::Running, None) if !is_new => {
            let message = format!(
                "The operator cannot reach the status port of Pod {name}; check its node and your NetworkPolicies"
            );
            (Unknown, Cause::new(UNREACHABLE, message))
        }
        _ => starting(),
    }
}

/// Publishes a new end of the window if the published one is older than `interval`.
fn update_window(
    published: &mut Option<RecoverableWindow>,
    status: &ArchiveStatus,
    interval: SignedDuration,
    now: Timestamp,
) {
    let Some(window) = status.window else { return };
    // The window rounds inward and a gap outward, so that each time is a valid restore target.
    let gap = |gap: &Gap| ArchiveGap {
        start_time: Time(whole_seconds(gap.start_time)),
        end_time: Time(next_whole_second(gap.end_time)),
        start_revision: gap.start_revision,
        end_revision: gap.end_revision,
    };
    let current = RecoverableWindow {
        first_revision: window.start_revision,
        first_time: Time(next_whole_second(window.start_time)),
        last_revision: window.end_revision,
        last_time: Time(whole_seconds(window.end_time)),
        history: Some(status.history.clone()).filter(|id| !id.is_empty()),
        gaps: status.gaps.iter().map(gap).collect(),
    };
    let is_stale = published.as_ref().is_none_or(|old| {
        (old.first_revision, &old.first_time) != (current.first_revision, &current.first_time)
            || (&old.history, &old.gaps) != (&current.history, &current.gaps)
            || (old.last_revision != current.last_revision && now.duration_since(old.last_time.0) >= interval)
    });
    if is_stale {
        *published = Some(current).filter(|window| window.first_time <= window.last_time);
    }
}
