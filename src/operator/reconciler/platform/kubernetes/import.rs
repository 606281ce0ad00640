//! Runs the jobs of a restore or migration as Pods.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kvorum_api::ConditionReason::{ImportFailed, ImportPending, SourceInvalid, SourceNotFound};
use kvorum_api::{
    BackupPhase, HelperPodSettings, ImportFailure, KvorumBackup, KvorumBackupSchedule, RestoreBootstrap,
};
use kvorum_core::transfer::{IF_AVAILABLE_VARIABLE, SUCCESSOR_VARIABLE};
use kvorum_planner::assess::{Origin, assess};
use kvorum_planner::import::{
    Job, JobKind, JobRequest, JobState, Jobs, failure, job_failure, job_kinds, role,
};
use kvorum_planner::in_place::job_source;
use kvorum_planner::observed::Observed;
use kvorum_planner::pod_status;

use super::api_server::post_params;
use super::helper_pods::{missing_dependency, status_address};
use super::{Found, Kubernetes, failed};
use crate::objects::access::{Access, variable};
use crate::objects::import::{JOB_KEY, import_pod, migration_access, restore_variables};
use crate::objects::store::restore_access;
use crate::platform::{PlatformError, chain};

/// The field that configures the Pods.
const POD_SETTINGS: &str = "spec.bootstrap.transferPod";

impl Kubernetes {
    pub(super) async fn read_import_jobs(&self, observed: &Observed) -> Result<Jobs, PlatformError> {
        let mut jobs = Jobs::new();
        for kind in job_kinds(observed) {
            jobs.extend(self.read_import_pod(kind, observed).await?.map(|pod| (kind, job(&pod))));
        }
        Ok(jobs)
    }

    pub(super) async fn create_import_pod(
        &self,
        request: &JobRequest,
        observed: &Observed,
        found: &Found,
    ) -> Result<(), ImportFailure> {
        let pod = self.build_import_pod(request, observed, found).await?;
        let (_, field) = job_source(observed, request);
        if let Some(missing) = missing_dependency(&self.server, &pod, field).await.map_err(api_failure)? {
            return Err(job_failure(&missing));
        }
        let created = self.api::<Pod>().create(&post_params(), &pod).await;
        let created =
            created.map_err(|error| api_failure(failed(format!("create Pod {}", pod.name_any()), error)))?;
        Box::pin(self.server.keep_marks(&pod, created, &self.recorder)).await;
        Ok(())
    }

    pub(super) async fn build_import_pod(
        &self,
        request: &JobRequest,
        observed: &Observed,
        found: &Found,
    ) -> Result<Pod, ImportFailure> {
        let (bootstrap, field) = job_source(observed, request);
        let (mut source, defaults) = match &bootstrap.restore {
            Some(restore) => self.resolve_source(restore, request.kind, field).await?,
            None => (migration_access(&bootstrap), HelperPodSettings::default()),
        };
        source.env.extend(restore_variables(observed, &bootstrap));
        // A verification must choose the history that the restore would.
        if bootstrap.restore.is_some() {
            let succeeded = role::replaced_identities(observed);
            source.env.extend(succeeded.map(|identities| variable(SUCCESSOR_VARIABLE, identities)));
            source.env.extend(self.server.site_variable().await.map_err(api_failure)?);
            let is_repeatable =
                matches!(assess(observed).origin(), Origin::Restore(written) if written.if_available);
            source.env.extend(is_repeatable.then(|| variable(IF_AVAILABLE_VARIABLE, "true".to_owned())));
        }
        let settings = &bootstrap.transfer_pod.clone().unwrap_or_default().or(defaults);
        Ok(import_pod(observed, request, source, settings, &self.image_of(found)))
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
        let mut pod = self
            .api::<Pod>()
            .get_opt(&name)
            .await
            .map_err(|error| failed(format!("read Pod {name}"), error))?;
        pod.iter_mut().for_each(|pod| self.server.restore_annotations(pod));
        Ok(pod.filter(|pod| pod.owner_references().iter().any(|owner| owner.uid == observed.cluster.uid)))
    }

    /// Returns the access to the store, and the Pod settings that its backups use.
    async fn resolve_source(
        &self,
        restore: &RestoreBootstrap,
        kind: JobKind,
        field: &str,
    ) -> Result<(Access, HelperPodSettings), ImportFailure> {
        match (&restore.backup, &restore.schedule, &restore.store) {
            (Some(backup), ..) => self.resolve_backup(&backup.name, restore, kind, field).await,
            (_, Some(schedule), _) => {
                let read = self
                    .server
                    .api::<KvorumBackupSchedule>(Some(&self.namespace))
                    .get_opt(&schedule.name)
                    .await;
                let spec = require(read, "KvorumBackupSchedule", &schedule.name, field)?.spec;
                Ok((restore_access(&spec.store, restore, kind), spec.pod))
            }
            (.., Some(store)) => Ok((restore_access(store, restore, kind), HelperPodSettings::default())),
            _ if restore.directory.is_none() => Ok(Default::default()),
            _ => Err(failure(
                SourceInvalid,
                format!("{field}.directory works only without Kubernetes; use store.persistentVolumeClaim"),
            )),
        }
    }

    async fn resolve_backup(
        &self,
        name: &str,
        restore: &RestoreBootstrap,
        kind: JobKind,
        field: &str,
    ) -> Result<(Access, HelperPodSettings), ImportFailure> {
        let read = self.server.api::<KvorumBackup>(Some(&self.namespace)).get_opt(name).await;
        let backup = require(read, "KvorumBackup", name, field)?;
        match backup.status.map(|status| (status.phase, status.backup_id)) {
            Some((Some(BackupPhase::Succeeded), Some(id))) => {
                let mut access = restore_access(&backup.spec.store, restore, kind);
                access.args.push(if kind.is_read_only() { id } else { format!("--backup={id}") });
                Ok((access, backup.spec.pod))
            }
            Some((Some(BackupPhase::Failed), _)) => Err(failure(
                SourceInvalid,
                format!("KvorumBackup {name} has failed; name another one in {field}.backup"),
            )),
            _ => Err(failure(ImportPending, format!("waiting for KvorumBackup {name} to succeed"))),
        }
    }
}

fn require<K>(
    read: kube::Result<Option<K>>,
    kind: &str,
    name: &str,
    field: &str,
) -> Result<K, ImportFailure> {
    read.map_err(|error| api_failure(failed(format!("read {kind} {name}"), error)))?.ok_or_else(|| {
        let hint = format!("correct the name in {field}, or set its store instead");
        failure(SourceNotFound, format!("{kind} {name} does not exist in this namespace; {hint}"))
    })
}

fn api_failure(error: PlatformError) -> ImportFailure {
    failure(ImportFailed, format!("cannot {}", chain(&error)))
}

fn job(pod: &Pod) -> Job {
    let job = Job::of(pod, JOB_KEY, POD_SETTINGS);
    // A result that is being deleted has already been used.
    let state = if pod_status::is_terminating(pod) { JobState::Stopping } else { job.state };
    Job { state, address: status_address(pod), ..job }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use kvorum_planner::helper::CONTAINER;

    #[test]
    fn a_failed_restore_names_the_field_of_its_own_pod() {
        let cases = [
            (json!({ "terminated": { "exitCode": 137, "reason": "OOMKilled" } }), "resources"),
            (json!({ "waiting": { "reason": "ImagePullBackOff" } }), "image"),
        ];
        for (state, field) in cases {
            let container = json!({ "name": CONTAINER, "image": "i", "imageID": "", "ready": false, "restartCount": 0, "state": state });
            let pod = json!({ "metadata": { "name": "db-restore" }, "status": { "containerStatuses": [container] } });
            let (JobState::Stuck(cause) | JobState::Failed(cause)) =
                job(&serde_json::from_value(pod).unwrap()).state
            else {
                panic!("{state} is not a failure")
            };
            assert!(cause.message.contains(&format!("spec.bootstrap.transferPod.{field}")), "{cause:?}");
        }
    }
}
