//! Observes one `KvorumBackupSchedule` and its archiver, and carries out the plan.

use std::net::SocketAddr;
use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use kvorum_api::{KvorumBackup, KvorumBackupSchedule, KvorumCluster};
use kvorum_client::{Client, Timeouts};
use kvorum_core::transfer::{ArchiveStatus, STATUS_PATH};
use kvorum_planner::backup::ClusterState;
use kvorum_planner::backup::archive::{ObservedArchiver, current_pod};
use kvorum_planner::backup::pod::{PodState, pod_state};
use kvorum_planner::backup::schedule::{self, ObservedSchedule, SCHEDULE_LABEL};

use super::objects::{cached_children, spec_hash};
use super::{BackupContext, RETRY_INTERVAL, Reconcile};
use crate::build::backup::archiver_pod;
use crate::build::helper::STATUS_PORT;
use crate::platform::PlatformError;

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

impl Reconcile for KvorumBackupSchedule {
    async fn reconcile(&self, context: &BackupContext) -> Result<Duration, PlatformError> {
        let namespace = self.namespace().unwrap_or_default();
        let cluster = context.cached_cluster(&namespace, &self.spec.cluster_name);
        let (backups, pods) = (cached_children(&context.backups, self), cached_children(&context.pods, self));
        let inputs = Inputs::new(context, self, cluster, backups, pods).await;
        context.metrics().observe_schedule(self, inputs.archive.as_ref(), inputs.now);
        let plan = schedule::plan(&inputs.observed(self));
        let creates = plan.create_backup.is_some() || plan.create_archiver;
        let deletes = !plan.delete_backups.is_empty() || !plan.delete_pods.is_empty();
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
    let cluster = context.get(namespace, &schedule.spec.cluster_name).await?;
    let backups = context.children(&schedule, &format!("{SCHEDULE_LABEL}={}", schedule.name_any())).await?;
    let pods = context.owned_pods(&schedule, &schedule.spec.cluster_name).await?;
    let inputs = Inputs::new(context, &schedule, cluster, backups, pods).await;
    let mut observed = inputs.observed(&schedule);
    let plan = schedule::plan(&observed);
    if let Some(backup) = &plan.create_backup {
        observed.rejection = context.create(backup, "BackupRejected").await?;
    }
    if let Some(pod) = inputs.desired_pod.as_ref().filter(|_| plan.create_archiver) {
        observed.archiver.rejection = context.create_pod(pod).await?;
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
    Ok(plan.requeue_after)
}

struct Inputs {
    cluster: ClusterState,
    backups: Vec<KvorumBackup>,
    pods: Vec<Pod>,
    desired_pod: Option<Pod>,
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
        let archive = fetch_archive_status(&pods).await;
        let now = context.operator.server.clock.now();
        Self {
            cluster: ClusterState::of(&schedule.spec.cluster_name, cluster.as_ref()),
            desired_pod: cluster
                .and_then(|cluster| archiver_pod(schedule, &cluster, &context.operator.image, now)),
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
            status: self.archive.as_ref(),
            rejection: None,
        };
        ObservedSchedule {
            schedule,
            cluster: &self.cluster,
            backups: &self.backups,
            rejection: None,
            archiver,
            now: self.now,
        }
    }
}

/// Returns `None` if no archiver responds, which the `Archiving` condition reports.
async fn fetch_archive_status(pods: &[Pod]) -> Option<ArchiveStatus> {
    let pod = current_pod(pods).filter(|pod| pod_state(pod) == PodState::Running)?;
    let address = SocketAddr::new(pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()?, STATUS_PORT);
    let client = Client::connect([format!("http://{address}")], Timeouts::default()).ok()?;
    let response = tokio::time::timeout(STATUS_TIMEOUT, client.http_get(STATUS_PATH)).await.ok()?;
    let response = response.ok().filter(|response| response.is_success())?;
    serde_json::from_str(&response.text()).ok()
}
