//! Runs the jobs of a restore or migration as Pods.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kvorum_api::ConditionReason::{ImportFailed, ImportPending, SourceInvalid, SourceNotFound};
use kvorum_api::{
    BackupPhase, HelperPodSettings, ImportFailure, KvorumBackup, KvorumBackupSchedule, RestoreBootstrap,
};
use kvorum_core::transfer::{FailureReason, Outcome};

use super::api_server::post_params;
use super::{Found, Kubernetes, failed};
use crate::backup::pod::{CONTAINER, Cause, PodState, pod_state};
use crate::build::access::Access;
use crate::build::helper::STATUS_PORT;
use crate::build::import::{JOB_KEY, import_pod, migration_access};
use crate::build::store::store_access;
use crate::import::{Job, JobKind, JobRequest, JobState, Jobs, failure, job_kinds, transfer_failure};
use crate::observed::Observed;
use crate::platform::{Platform, PlatformError};
use crate::reconcile::chain;

impl Kubernetes {
    pub(super) async fn read_import_jobs(&self, observed: &Observed) -> Result<Jobs, PlatformError> {
        let mut jobs = Jobs::new();
        for kind in job_kinds(&observed.spec) {
            jobs.extend(self.read_import_pod(*kind, observed).await?.map(|pod| (*kind, job(&pod))));
        }
        Ok(jobs)
    }

    pub(super) async fn create_import_pod(
        &self,
        request: &JobRequest,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), ImportFailure> {
        let (bootstrap, name) = (&observed.spec.bootstrap, request.kind.name(&self.name));
        let (source, defaults) = match &bootstrap.restore {
            Some(restore) => self.resolve_source(restore).await?,
            None => (migration_access(bootstrap), HelperPodSettings::default()),
        };
        self.check_secret_volumes(&source).await?;
        let settings = bootstrap.transfer_pod.as_ref().unwrap_or(&defaults);
        let pod = import_pod(observed, request, source, settings, &self.image_of(&found.cluster));
        let created = self.api::<Pod>().create(&post_params(), &pod).await;
        created.map(drop).map_err(|error| api_failure(failed(format!("create Pod {name}"), error)))
    }

    pub(super) async fn delete_import_pod(
        &self,
        kind: JobKind,
        observed: &Observed,
    ) -> Result<(), PlatformError> {
        match self.read_import_pod(kind, observed).await? {
            Some(pod) => self.delete(&pod, format!("delete Pod {}", pod.name_any())).await,
            None => Ok(()),
        }
    }

    /// Bypasses the cache, because a Pod that was just created must not count as missing. Ignores a Pod that
    /// this cluster does not own.
    async fn read_import_pod(
        &self,
        kind: JobKind,
        observed: &Observed,
    ) -> Result<Option<Pod>, PlatformError> {
        let name = kind.name(&self.name);
        let pod = self
            .api::<Pod>()
            .get_opt(&name)
            .await
            .map_err(|error| failed(format!("read Pod {name}"), error))?;
        Ok(pod.filter(|pod| pod.owner_references().iter().any(|owner| owner.uid == observed.cluster.uid)))
    }

    /// A Pod's status would not explain a Secret volume that cannot be mounted.
    async fn check_secret_volumes(&self, access: &Access) -> Result<(), ImportFailure> {
        for volume in access.volumes.iter().filter_map(|volume| volume.secret.as_ref()) {
            let name = volume.secret_name.as_deref().unwrap_or_default();
            let Some(secret) = self.read_secret(name).await.map_err(api_failure)? else {
                return Err(failure(ImportFailed, format!("Secret {name} does not exist; create it")));
            };
            if let Some(item) =
                volume.items.iter().flatten().find(|item| !secret.data.contains_key(&item.key))
            {
                return Err(failure(ImportFailed, format!("Secret {name} has no key {}; add it", item.key)));
            }
        }
        Ok(())
    }

    /// Returns the access to the store, and the Pod settings that its backups use.
    async fn resolve_source(
        &self,
        restore: &RestoreBootstrap,
    ) -> Result<(Access, HelperPodSettings), ImportFailure> {
        match (&restore.backup, &restore.schedule, &restore.store) {
            (Some(backup), ..) => self.resolve_backup(&backup.name).await,
            (_, Some(schedule), _) => {
                let read = self
                    .server
                    .api::<KvorumBackupSchedule>(Some(&self.namespace))
                    .get_opt(&schedule.name)
                    .await;
                let spec = require(read, "KvorumBackupSchedule", &schedule.name)?.spec;
                Ok((store_access(&spec.store, true), spec.pod))
            }
            (.., Some(store)) => Ok((store_access(store, true), HelperPodSettings::default())),
            _ => Err(failure(
                SourceInvalid,
                "spec.bootstrap.restore.directory works only without Kubernetes; use store.persistentVolumeClaim",
            )),
        }
    }

    async fn resolve_backup(&self, name: &str) -> Result<(Access, HelperPodSettings), ImportFailure> {
        let read = self.server.api::<KvorumBackup>(Some(&self.namespace)).get_opt(name).await;
        let backup = require(read, "KvorumBackup", name)?;
        match backup.status.map(|status| (status.phase, status.backup_id)) {
            Some((Some(BackupPhase::Succeeded), Some(id))) => {
                let mut access = store_access(&backup.spec.store, true);
                access.args.push(format!("--backup={id}"));
                Ok((access, backup.spec.pod))
            }
            Some((Some(BackupPhase::Failed), _)) => Err(failure(
                SourceInvalid,
                format!("KvorumBackup {name} has failed; name another one in spec.bootstrap.restore.backup"),
            )),
            _ => Err(failure(ImportPending, format!("waiting for KvorumBackup {name} to succeed"))),
        }
    }
}

fn require<K>(read: kube::Result<Option<K>>, kind: &str, name: &str) -> Result<K, ImportFailure> {
    read.map_err(|error| api_failure(failed(format!("read {kind} {name}"), error)))?.ok_or_else(|| {
        let hint = "correct the name in spec.bootstrap.restore, or set its store instead";
        failure(SourceNotFound, format!("{kind} {name} does not exist in this namespace; {hint}"))
    })
}

fn api_failure(error: PlatformError) -> ImportFailure {
    failure(ImportFailed, format!("cannot {}", chain(&error)))
}

fn job(pod: &Pod) -> Job {
    let state = pod_state(pod);
    let restored = match &state {
        PodState::Succeeded(result) => match serde_json::from_str(result) {
            Ok(Outcome::Succeeded(result)) => Some(result),
            _ => None,
        },
        _ => None,
    };
    let state = match state {
        _ if pod.metadata.deletion_timestamp.is_some() => JobState::Stopping,
        PodState::Starting => JobState::Starting,
        PodState::Stuck(cause) => JobState::Stuck(pod_failure(cause)),
        PodState::Running => JobState::Running,
        PodState::Succeeded(_) => JobState::Succeeded,
        PodState::Failed(cause) => JobState::Failed(pod_failure(cause)),
    };
    let mut containers = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    let container = containers.find(|container| container.name == CONTAINER);
    let finished =
        container.and_then(|container| container.state.as_ref()?.terminated.as_ref()?.finished_at.clone());
    let ip = pod.status.as_ref().and_then(|status| status.pod_ip.as_ref()?.parse().ok());
    Job {
        key: pod.annotations().get(JOB_KEY).cloned().unwrap_or_default(),
        state,
        since: finished.or_else(|| pod.creation_timestamp()).map(|time| time.0).unwrap_or_default(),
        address: ip.map(|ip| SocketAddr::new(ip, STATUS_PORT).to_string()),
        restored,
    }
}

fn pod_failure(cause: Cause) -> ImportFailure {
    let reason = serde_json::from_value(cause.reason.into()).unwrap_or(FailureReason::Unknown);
    transfer_failure(reason, &cause.message)
}
