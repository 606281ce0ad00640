//! Observes one `KvorumBackup` and carries out its plan.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use kube::{Resource, ResourceExt};
use kvorum_api::{KvorumBackup, KvorumBackupSchedule, KvorumCluster};
use kvorum_planner::backup::attempt::{self, BackupPlan, ObservedBackup};
use kvorum_planner::backup::{Cause, ClusterState, adoption};

use super::objects::spec_hash;
use super::{BackupContext, RETRY_INTERVAL, Reconcile};
use crate::objects::backup::{add_answers, backup_pod};
use crate::platform::PlatformError;

impl Reconcile for KvorumBackup {
    async fn reconcile(&self, context: &BackupContext) -> Result<Duration, PlatformError> {
        context.metrics().observe_backup(self);
        let namespace = self.namespace().unwrap_or_default();
        let cluster = context.cached_cluster(&namespace, &self.spec.cluster_name);
        let inputs = Inputs::new(context, self, cluster, context.cached_pods(self));
        let plan = inputs.plan(context, self);
        let writes = plan.create_pod || !plan.delete_pods.is_empty() || plan.record_id.is_some();
        if self.status.as_ref() == Some(&plan.status) && !writes {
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
    mut backup: KvorumBackup,
) -> Result<Duration, PlatformError> {
    let cluster = context.get_own_cluster(namespace, &backup.spec.cluster_name).await?;
    let pods = context.owned_pods(&backup, &backup.spec.cluster_name).await?;
    let mut inputs = Inputs::new(context, &backup, cluster.clone(), pods);
    let mut plan = inputs.plan(context, &backup);
    if plan.create_pod
        && let Some(mut pod) = inputs.desired_pod.clone()
    {
        let schedule = match &backup.spec.schedule_name {
            Some(name) => context.get::<KvorumBackupSchedule>(namespace, name).await?,
            None => None,
        };
        add_answers(&mut pod, &backup, schedule.as_ref());
        let rejection = match cluster.filter(|_| adoption::pending_id(&backup).is_none()) {
            Some(cluster) => {
                context.create_writer(pod, &cluster, &backup.spec.store, &backup.spec.pod).await?
            }
            None => context.create_pod(&pod).await?,
        };
        if rejection.is_some() {
            inputs.blocker = rejection;
            plan = inputs.plan(context, &backup);
        }
    }
    let previous = backup.status.replace(plan.status.clone()).unwrap_or_default();
    if previous != plan.status {
        context.write_status(&backup).await?;
        if previous.last_failure != plan.status.last_failure {
            context.metrics().count_failure(namespace, &backup.spec.cluster_name);
        }
        context.record(backup.object_ref(&()), &plan.events).await;
    }
    context.delete::<Pod>(namespace, &plan.delete_pods).await?;
    if let Some(id) = &plan.record_id {
        context.annotate(&backup, adoption::BACKUP_ID, Some(id)).await?;
    }
    Ok(plan.requeue_after)
}

struct Inputs {
    pods: Vec<Pod>,
    desired_pod: Option<Pod>,
    blocker: Option<Cause>,
    suspicion: Option<String>,
}

impl Inputs {
    fn new(
        context: &BackupContext,
        backup: &KvorumBackup,
        cluster: Option<KvorumCluster>,
        pods: Vec<Pod>,
    ) -> Self {
        let spec = &backup.spec;
        let state = ClusterState::of(&spec.cluster_name, cluster.as_ref());
        Self {
            pods,
            blocker: attempt::blocker(backup, &state).cloned(),
            suspicion: state.suspicion().map(str::to_owned),
            desired_pod: backup_pod(backup, cluster.as_ref(), &context.operator.image),
        }
    }

    fn plan(&self, context: &BackupContext, backup: &KvorumBackup) -> BackupPlan {
        attempt::plan(&ObservedBackup {
            backup,
            pods: &self.pods,
            desired_hash: self.desired_pod.as_ref().and_then(spec_hash),
            blocker: self.blocker.as_ref(),
            suspicion: self.suspicion.as_deref(),
            now: context.operator.server.clock.now(),
        })
    }
}
