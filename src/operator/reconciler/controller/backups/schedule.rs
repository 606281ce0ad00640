//! Observes one `KvorumBackupSchedule` with its archiver, drills and readers, and carries out the plan.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use kvorum_api::{KvorumBackup, KvorumBackupSchedule, KvorumCluster};
use kvorum_core::transfer::ArchiveStatus;
use kvorum_planner::backup::ClusterState;
use kvorum_planner::backup::archive::{ObservedArchiver, current_pod};
use kvorum_planner::backup::drill::{ObservedDrill, is_drill_pod};
use kvorum_planner::backup::pod::{SECRETS_HASH, pod_state};
use kvorum_planner::backup::reader::{ObservedReaders, is_reader_pod};
use kvorum_planner::backup::schedule::{self, ObservedSchedule, SCHEDULE_LABEL};
use kvorum_planner::helper::JobState;
use kvorum_planner::reported::BackupReason;

use super::objects::{cached_children, spec_hash};
use super::{BackupContext, RETRY_INTERVAL, Reconcile};
use crate::helper_status;
use crate::objects::archiver::{archiver_pod, avoid_lost};
use crate::objects::drill::{drill_attempt, drill_pod};
use crate::objects::reader::reader_pod;
use crate::objects::secrets_hash::{secret_uses, secrets_hash};
use crate::platform::PlatformError;
use crate::platform::kubernetes::helper_pods::status_address;

impl Reconcile for KvorumBackupSchedule {
    async fn reconcile(&self, context: &BackupContext) -> Result<Duration, PlatformError> {
        let namespace = self.namespace().unwrap_or_default();
        let cluster = context.cached_cluster(&namespace, &self.spec.cluster_name);
        let backups = cached_children(&context.backups, self);
        let pods = context.cached_pods(self);
        let inputs = Inputs::new(context, self, cluster, backups, pods).await;
        context.metrics().observe_schedule(self, inputs.archive.as_ref(), inputs.now);
        let plan = schedule::plan(&inputs.observed(self));
        let creates = plan.create_backup.is_some()
            || plan.create_archiver
            || plan.start_drill.is_some()
            || !plan.start_readers.is_empty();
        let deletes = !plan.delete_backups.is_empty()
            || !plan.delete_pods.is_empty()
            || !plan.remove_annotations.is_empty();
        let mut current = self.status.clone().unwrap_or_default();
        current.recoverable_window.clone_from(&plan.status.recoverable_window);
        if self.status.is_some() && current == plan.status && !creates && !deletes {
            // The window comes from the archiver and moves all the time, so it is written without fresh reads.
            if self.status.as_ref() != Some(&current) {
                context.write_status(&Self { status: Some(current), ..self.clone() }).await?;
            }
            return Ok(plan.requeue_after);
        }
        match context.get(&namespace, &self.name_any()).await? {
            Some(current) => apply(context, &namespace, current).await,
            None => Ok(RETRY_INTERVAL),
        }
    }
}

/// Plans from the API server's current state, and performs the writes.
async fn apply(
    context: &BackupContext,
    namespace: &str,
    mut schedule: KvorumBackupSchedule,
) -> Result<Duration, PlatformError> {
    let cluster = context.get_own_cluster(namespace, &schedule.spec.cluster_name).await?;
    let backups = context.children(&schedule, &format!("{SCHEDULE_LABEL}={}", schedule.name_any())).await?;
    let pods = context.owned_pods(&schedule, &schedule.spec.cluster_name).await?;
    if schedule.spec.store.age().is_some()
        && let Some(cluster) = &cluster
    {
        // The hash of the archiver's Secrets includes this one. A rejection is reported when a Pod needs it.
        context.ensure_digest_key(cluster).await?;
    }
    let inputs = Inputs::new(context, &schedule, cluster, backups, pods).await;
    let mut observed = inputs.observed(&schedule);
    let plan = schedule::plan(&observed);
    if let Some(backup) = &plan.create_backup {
        observed.rejection = context.create(backup, BackupReason::BackupRejected).await?;
    }
    if plan.create_archiver
        && let Some(mut pod) = inputs.desired_pod.clone()
        && let Some(cluster) = &inputs.cluster
    {
        pod.annotations_mut().extend(inputs.secrets_hash.clone().map(|hash| (SECRETS_HASH.to_owned(), hash)));
        let spec = &schedule.spec;
        let mut with_anti_affinity = pod.clone();
        avoid_lost(&mut with_anti_affinity, &plan.lost_archivers);
        observed.archiver.rejection =
            context.create_writer(with_anti_affinity, cluster, &spec.store, &spec.pod).await?;
        // GKE Autopilot rejects an anti-affinity on a small Pod.
        if observed.archiver.rejection.is_some() && !plan.lost_archivers.is_empty() {
            observed.archiver.rejection = context.create_writer(pod, cluster, &spec.store, &spec.pod).await?;
        }
    }
    if let Some((start, pod)) = plan.start_drill.as_ref().zip(inputs.desired_drill.clone()) {
        observed.drill.rejection = context.create_pod(&drill_attempt(pod, start)).await?;
    }
    for start in &plan.start_readers {
        if let Some(pod) = reader_pod(&schedule, inputs.cluster.as_ref(), &context.operator.image, start)
            && let Some(rejection) = context.create_pod(&pod).await?
        {
            observed.readers.rejections.insert(start.id.clone(), rejection);
        }
    }
    // A rejection changes the status, and keeps the objects that would have been replaced.
    let plan = schedule::plan(&observed);
    if schedule.status.as_ref() != Some(&plan.status) {
        schedule.status = Some(plan.status);
        context.write_status(&schedule).await?;
        context.record(schedule.object_ref(&()), &plan.events).await;
    }
    context.delete::<KvorumBackup>(namespace, &plan.delete_backups).await?;
    context.delete::<Pod>(namespace, &plan.delete_pods).await?;
    for key in &plan.remove_annotations {
        context.annotate(&schedule, key, None).await?;
    }
    Ok(plan.requeue_after)
}

struct Inputs {
    cluster: Option<KvorumCluster>,
    state: ClusterState,
    backups: Vec<KvorumBackup>,
    drills: Vec<Pod>,
    desired_drill: Option<Pod>,
    readers: Vec<Pod>,
    /// The archivers.
    pods: Vec<Pod>,
    desired_pod: Option<Pod>,
    secrets_hash: Option<String>,
    archive: Option<ArchiveStatus>,
    now: Timestamp,
}

impl Inputs {
    async fn new(
        context: &BackupContext,
        schedule: &KvorumBackupSchedule,
        cluster: Option<KvorumCluster>,
        backups: Vec<KvorumBackup>,
        pods: Vec<Pod>,
    ) -> Self {
        let (drills, pods): (Vec<_>, Vec<_>) = pods.into_iter().partition(is_drill_pod);
        let (readers, pods): (Vec<_>, Vec<_>) = pods.into_iter().partition(is_reader_pod);
        let spec = &schedule.spec;
        let archive = fetch_archive_status(&pods).await;
        let now = context.operator.server.clock.now();
        let desired_pod = cluster
            .as_ref()
            .and_then(|cluster| archiver_pod(schedule, cluster, &context.operator.image, now));
        Self {
            state: ClusterState::of(&spec.cluster_name, cluster.as_ref()),
            desired_drill: cluster
                .as_ref()
                .and_then(|cluster| drill_pod(schedule, cluster, &context.operator.image)),
            cluster,
            drills,
            readers,
            secrets_hash: read_secrets_hash(context, schedule, desired_pod.as_ref()).await,
            desired_pod,
            backups,
            pods,
            archive,
            now,
        }
    }

    fn observed<'a>(&'a self, schedule: &'a KvorumBackupSchedule) -> ObservedSchedule<'a> {
        let archiver = ObservedArchiver {
            pods: &self.pods,
            desired_hash: self.desired_pod.as_ref().and_then(spec_hash),
            secrets_hash: self.secrets_hash.as_deref(),
            status: self.archive.as_ref(),
            rejection: None,
        };
        let drill = ObservedDrill {
            cluster: self.cluster.as_ref(),
            pods: &self.drills,
            desired_hash: self.desired_drill.as_ref().and_then(spec_hash),
            rejection: None,
        };
        ObservedSchedule {
            schedule,
            cluster: &self.state,
            backups: &self.backups,
            rejection: None,
            archiver,
            drill,
            readers: ObservedReaders { pods: &self.readers, ..ObservedReaders::default() },
            now: self.now,
        }
    }
}

/// Returns `None` if a required Secret is missing or cannot be read. The reads are cached.
async fn read_secrets_hash(
    context: &BackupContext,
    schedule: &KvorumBackupSchedule,
    archiver: Option<&Pod>,
) -> Option<String> {
    let (namespace, name) = (schedule.namespace()?, schedule.name_any());
    let uses = archiver.map(secret_uses).unwrap_or_default();
    if uses.is_empty() {
        context.secrets.lock().remove(&(namespace, name));
        return None;
    }
    let cache = context.operator.server.secret_cache(&namespace);
    context.secrets.lock().insert((namespace.clone(), name), cache.clone());
    let mut secrets = Vec::new();
    for used in uses {
        let read = cache.get(&schedule.spec.cluster_name, used.name).await;
        match read.inspect_err(
            |error| tracing::warn!(namespace, secret = used.name, %error, "failed to read Secret"),
        ) {
            Ok(Some(secret)) => secrets.push((used, secret)),
            Ok(None) if used.is_optional => {}
            _ => return None,
        }
    }
    Some(secrets_hash(&secrets))
}

/// Returns `None` if no archiver responds, which the `Archiving` condition reports.
async fn fetch_archive_status(pods: &[Pod]) -> Option<ArchiveStatus> {
    let pod = current_pod(pods).filter(|pod| pod_state(pod) == JobState::Running)?;
    helper_status::fetch(&status_address(pod)?).await
}
