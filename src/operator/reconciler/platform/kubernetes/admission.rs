//! Checks that Kubernetes would accept the new members of a restore in place, while the old ones still run.
//!
//! Dry runs cover validation, admission policies and LimitRanges. They see one object at a time, so the ResourceQuotas are
//! also read. A dry run cannot show whether a volume will be provisioned or a Pod scheduled.

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, ResourceQuota, Volume};
use k8s_openapi::api::storage::v1::StorageClass;
use kube::api::ListParams;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::import::{Admission, JobRequest};
use kvorum_planner::limits::ephemeral_bytes;
use kvorum_planner::observed::Observed;
use kvorum_planner::plan::new_member_options;
use kvorum_planner::step::StartOptions;
use kvorum_planner::validate::{bytes, validate};

use super::helper_pods::missing_dependency;
use super::resource_quota::{Replacement, fits_quota_without, shortage};
use super::volumes::class_of;
use super::{Found, Kubernetes, failed};
use crate::objects::{self, Values};
use crate::platform::PlatformError;

impl Kubernetes {
    pub(super) async fn admit_new_members(
        &self,
        helper: Option<&JobRequest>,
        observed: &Observed,
        found: &Found,
    ) -> Result<Admission, PlatformError> {
        validate(observed).map_err(|error| PlatformError::new("check the new members", error))?;
        let effective = EffectiveSpec::of(observed);
        let helper = match helper {
            // The start of the job reports a source that cannot be resolved.
            Some(request) => self.build_import_pod(request, observed, found).await.ok(),
            None => None,
        };
        let start_options = new_member_options(&effective, observed);
        let rejection = self.reject_new_members(&effective, &start_options, helper, found).await?;
        let size =
            ephemeral_bytes(&effective.spec).or(bytes(&effective.spec.storage.size)).unwrap_or_default();
        let quota = objects::quota_bytes(size, Values::of_new_members(&effective.spec));
        Ok(Admission { rejection, quota_bytes: Some(quota.unwrap_or(objects::SERVER_DEFAULT)) })
    }

    async fn reject_new_members(
        &self,
        effective: &EffectiveSpec,
        start_options: &StartOptions,
        helper: Option<Pod>,
        found: &Found,
    ) -> Result<Option<String>, PlatformError> {
        let mut claim = None;
        if effective.spec.storage.medium.is_none() {
            let built = objects::claim(effective, &start_options.member, &start_options.annotations);
            let admitted = match self.dry_run_create(built).await? {
                Ok(admitted) => claim.insert(admitted),
                Err(rejection) => return Ok(Some(rejection)),
            };
            if let Some(problem) = self.missing_class(admitted, found).await? {
                return Ok(Some(problem));
            }
        }
        let built = self.build_pod(effective, found, start_options);
        if let Some(problem) = self.missing_secret(effective, &built).await? {
            return Ok(Some(problem));
        }
        let old = found.pods.values().next();
        let pod = match (self.dry_run_create(built).await?, old) {
            (Ok(pod), _) => pod,
            // A LimitRange or a webhook has completed the old Pod as it would a new one.
            (Err(rejection), Some(old)) if fits_quota_without(old, &rejection) == Some(true) => old.clone(),
            (Err(rejection), _) => return Ok(Some(rejection)),
        };
        let old = found.pods.values().collect();
        let replacement = Replacement {
            members: effective.replicas,
            pod: &pod,
            claim: claim.as_ref(),
            helper: helper.as_ref(),
            old,
        };
        match self.server.api::<ResourceQuota>(Some(&self.namespace)).list(&ListParams::default()).await {
            Ok(quotas) => Ok(quotas.iter().find_map(|quota| shortage(quota, &replacement))),
            // A hand-written role may lack this permission.
            Err(kube::Error::Api(status)) if status.code == 403 => Ok(None),
            Err(error) => Err(failed("list ResourceQuotas", error)),
        }
    }

    async fn missing_class(
        &self,
        claim: &PersistentVolumeClaim,
        found: &Found,
    ) -> Result<Option<String>, PlatformError> {
        let Some(class) = class_of(claim) else {
            let had_class = found.claims.values().any(|old| class_of(old).is_some());
            return Ok(
                had_class.then(|| "there is no default StorageClass; set spec.storage.className".to_owned())
            );
        };
        let is_missing = matches!(self.get_global::<StorageClass>(class).await?, Ok(None));
        Ok(is_missing.then(|| format!("StorageClass {class} does not exist; fix spec.storage.className")))
    }

    /// Running members do not notice that a Secret from `spec.pod.volumes` is gone.
    async fn missing_secret(
        &self,
        effective: &EffectiveSpec,
        pod: &Pod,
    ) -> Result<Option<String>, PlatformError> {
        let mut pod = pod.clone();
        let is_required =
            |volume: &&Volume| volume.secret.as_ref().is_some_and(|secret| secret.optional != Some(true));
        pod.spec.get_or_insert_default().volumes =
            Some(effective.spec.pod.volumes.iter().filter(is_required).cloned().collect());
        let missing = missing_dependency(&self.server, &pod, "spec.pod.volumes").await?;
        Ok(missing.map(|failure| failure.message))
    }
}
