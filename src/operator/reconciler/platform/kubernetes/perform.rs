//! Performs a step through the Kubernetes API. Each call is idempotent: it makes its change, finds it made, or fails.

use std::fmt::Debug;

use futures::future::{join_all, try_join_all};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Service};
use kube::ResourceExt;
use kube::api::{DeleteParams, Patch, Preconditions};
use kvorum_api::{KvorumCluster, RetentionPolicy};
use kvorum_planner::assess::assess;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::limits::ephemeral_bytes;
use kvorum_planner::names::{MemberName, RESTART, discovery_name};
use kvorum_planner::observed::{Observed, VolumeAnnotations};
use kvorum_planner::step::{OwnedResources, StartOptions, Step};
use kvorum_planner::validate::bytes;
use serde::Serialize;
use serde_json::json;

use super::aliases::{AliasChange, is_alias};
use super::drift::{Drift, drifted};
use super::drift_writes::is_new;
use super::observe::restart_value;
use super::record::Holder;
use super::refusals::Refusals;
use super::rewrites::Written;
use super::volumes::{size, was_bound};
use super::{Found, Kubernetes, Object, Refused, failed};
use crate::objects::metadata::{Eviction, update_pod};
use crate::objects::{self, CLUSTER_LABEL, FINALIZER, LEAVING, LEFT_SERVICE_AT, ROLE_LABEL};
use crate::platform::PlatformError;

/// An object that the cluster does not own has a name that the operator needs.
#[derive(Debug, thiserror::Error)]
#[error(
    "{object} already exists and does not belong to this cluster; remove it only if nothing uses it, and otherwise choose another name"
)]
struct NameTaken {
    object: String,
}

/// Returns whether a write was rejected by a webhook, RBAC, a quota or validation, or because its name is taken. An
/// immediate retry would be rejected too.
pub(super) fn is_refusal(error: &PlatformError) -> bool {
    let refused = |Refused(status): &Refused| matches!(status.code, 400 | 403 | 422);
    error.source.downcast_ref().is_some_and(refused) || error.source.is::<NameTaken>()
}

pub(super) async fn perform(
    platform: &Kubernetes,
    step: &Step,
    effective: &EffectiveSpec,
    observed: &Observed,
    found: &Found,
) -> Result<(), PlatformError> {
    match step {
        Step::Apply { owned_resources, .. } => {
            platform.apply_all(effective, found, owned_resources, false).await
        }
        Step::Annotate { volume_annotations } => {
            let patches = volume_annotations
                .iter()
                .map(|(member, annotations)| platform.annotate(found, member, annotations));
            try_join_all(patches).await.map(drop)
        }
        Step::Form { owned_resources, initial_members } => {
            // The Services come first, because members resolve each other's names as soon as they start.
            platform.apply_all(effective, found, owned_resources, true).await?;
            let starts = initial_members.iter().map(|options| platform.start(effective, found, options));
            try_join_all(starts).await.map(drop)
        }
        Step::ServeDiscovery { token, size } => {
            platform.serve_discovery(effective, found, token, *size).await
        }
        Step::EndDiscovery => platform.end_discovery(effective, found).await,
        Step::Grant { grants } => {
            let patches =
                grants.iter().map(|grant| platform.annotate(found, &grant.member, &grant.annotations));
            try_join_all(patches).await.map(drop)
        }
        Step::Start(start_options) => platform.start(effective, found, start_options).await,
        Step::Stop { member, .. } => match found.pods.get(member) {
            Some(pod) => platform.delete(pod, format!("delete Pod {member}")).await,
            None => Ok(()),
        },
        Step::Restart { member, hold, annotations } => {
            platform.restart_in_pod(found, member, *hold, annotations).await
        }
        Step::ReleaseVolume { member, policy } => {
            platform.release_volume(observed, found, member, *policy).await
        }
        Step::Hibernate { members, .. } => {
            let pods = members.iter().filter_map(|member| Some((member, found.pods.get(member)?)));
            let deleted = pods.map(|(member, pod)| platform.delete(pod, format!("delete Pod {member}")));
            try_join_all(deleted).await.map(drop)
        }
        Step::Dismantle { policy } => platform.clean_up(observed, found, *policy).await,
        // These change the membership, not the platform.
        Step::Nothing
        | Step::AddLearner { .. }
        | Step::Promote { .. }
        | Step::MoveLeader { .. }
        | Step::UpdatePeerUrl { .. }
        | Step::Remove { .. } => Ok(()),
    }
}

impl Kubernetes {
    async fn apply_all(
        &self,
        effective: &EffectiveSpec,
        found: &Found,
        wanted: &OwnedResources,
        is_bootstrap: bool,
    ) -> Result<(), PlatformError> {
        let drifts = drifted(found, effective, wanted);
        let sets_owner = |drift: &Drift| match drift {
            Drift::Service(service) => found.services.contains_key(&service.name_any()),
            Drift::Budget(budget) => found.budgets.contains_key(&budget.name_any()),
            Drift::Policy(policy) => found.policies.live.contains_key(&policy.name_any()),
            drift => matches!(drift, Drift::Role { .. } | Drift::Alias(AliasChange::Update { .. })),
        };
        if drifts.iter().any(sets_owner) {
            self.check_can_adopt(found).await?;
        }
        // One update that keeps failing must not cancel the others.
        let updates =
            drifts.into_iter().map(|drift| self.correct_drift(found, effective, drift, is_bootstrap));
        join_all(updates).await.into_iter().collect()
    }

    /// Corrects one drift. If the update is rejected and can wait, it is recorded instead of failing the step (see
    /// [`super::refusals`]).
    async fn correct_drift(
        &self,
        found: &Found,
        effective: &EffectiveSpec,
        drift: Drift,
        is_bootstrap: bool,
    ) -> Result<(), PlatformError> {
        let resource = drift.to_string();
        let refusals = self.refusals_of(found, &drift, is_bootstrap);
        match (self.update(found, effective, &drift, is_bootstrap || is_new(found)).await, refusals) {
            (Err(error), Some(refusals)) if is_refusal(&error) => {
                let message = error.source.to_string();
                tracing::warn!(
                    namespace = self.namespace,
                    resource,
                    error = message,
                    "API server rejected update of owned resource"
                );
                refusals.note(resource, message);
                Ok(())
            }
            (result, _) => result,
        }
    }

    /// Returns where to record a rejection of this update, or `None` if the update cannot wait. A bootstrap needs both
    /// Services, and a joining member cannot find its peers without the headless Service.
    fn refusals_of(&self, found: &Found, drift: &Drift, is_bootstrap: bool) -> Option<&Refusals> {
        let exists = |service: &Service| found.services.contains_key(&service.name_any());
        let is_headless = |service: &Service| service.name_any() == objects::headless_name(&self.name);
        match drift {
            Drift::Size { .. } => Some(&self.refused_sizes),
            Drift::Alias(_) | Drift::Budget(_) | Drift::PruneProtection { .. } => Some(&self.refused_objects),
            Drift::PodMetadata { .. } | Drift::ClaimMetadata { .. } | Drift::ObsoletePolicy(_) => {
                Some(&self.refused_objects)
            }
            // A new cluster must not start unprotected.
            Drift::Policy(_) if !is_bootstrap => Some(&self.refused_objects),
            Drift::Service(service) if !is_bootstrap && (exists(service) || !is_headless(service)) => {
                Some(&self.refused_objects)
            }
            _ => None,
        }
    }

    /// Sends the update, unless an admission policy has rewritten it before (see [`kvorum_planner::rewrites`]).
    async fn update(
        &self,
        found: &Found,
        effective: &EffectiveSpec,
        drift: &Drift,
        is_new: bool,
    ) -> Result<(), PlatformError> {
        let write = drift.write(found, effective, is_new);
        if !self.should_send(&write)? {
            return Ok(());
        }
        let Some(written) = Box::pin(self.write_update(found, drift)).await? else { return Ok(()) };
        match self.record_write(&write, &written) {
            Some(error) if !drift.tolerates(&written.stored, is_new) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns `None` if it has deleted the object, or has found nothing to write.
    async fn write_update(&self, found: &Found, drift: &Drift) -> Result<Option<Written>, PlatformError> {
        let doing = format!("update {drift}");
        tracing::info!(namespace = self.namespace, name = self.name, resource = %drift, "updating owned resource");
        let written = match drift {
            Drift::Finalizer { wanted } => return self.set_finalizer(found.cluster.uid(), *wanted).await,
            Drift::Service(service) => {
                self.apply_owned(&**service, found.services.contains_key(&service.name_any()), doing).await
            }
            Drift::Alias(AliasChange::Create(service)) => {
                let uid = found.cluster.uid().unwrap_or_default();
                let is_owned = |live: &Service| is_alias(live, &self.name, &uid);
                let created =
                    self.create(&**service, format!("Service {}", service.name_any()), is_owned).await?;
                return Ok(created.map(|stored| Written::new(service, &stored)));
            }
            Drift::Alias(AliasChange::Update { name, patch }) => {
                self.patch::<Service>(name, &Patch::Merge(patch), doing).await
            }
            Drift::Alias(AliasChange::Delete(service)) => {
                return self.delete(&**service, doing).await.map(|()| None);
            }
            Drift::Budget(budget) => {
                self.apply_owned(&**budget, found.budgets.contains_key(&budget.name_any()), doing).await
            }
            Drift::Policy(policy) => {
                self.apply_owned(&**policy, found.policies.live.contains_key(&policy.name_any()), doing).await
            }
            Drift::ObsoletePolicy(policy) => return self.delete(&**policy, doing).await.map(|()| None),
            Drift::PodMetadata { member, patch } => {
                self.patch::<Pod>(&member.to_string(), &Patch::Merge(patch), doing).await
            }
            Drift::ClaimMetadata { member, patch } => {
                self.patch::<PersistentVolumeClaim>(&member.to_string(), &Patch::Merge(patch), doing).await
            }
            Drift::Role { member, role } => {
                let Some(pod) = found.pods.get(member) else { return Ok(None) };
                self.set_role(found, pod, role, doing).await
            }
            Drift::Annotations { member, annotations, .. } => {
                let Some(holder) = found.holder(member) else { return Ok(None) };
                self.patch_record(holder, member, annotations).await
            }
            Drift::PruneProtection { member } => {
                let Some(claim) = found.claims.get(member) else { return Ok(None) };
                let annotations = objects::prune_protection(claim.annotations());
                let patch = json!({ "metadata": { "uid": claim.uid(), "annotations": annotations } });
                self.patch::<PersistentVolumeClaim>(&claim.name_any(), &Patch::Merge(&patch), doing).await
            }
            Drift::Size { member, size } => {
                let Some(claim) = found.claims.get(member) else { return Ok(None) };
                let patch = json!({
                    "metadata": { "uid": claim.uid(), "annotations": { objects::SHRUNK_TO: null } },
                    "spec": { "resources": { "requests": { "storage": size } } },
                });
                self.patch::<PersistentVolumeClaim>(&claim.name_any(), &Patch::Merge(&patch), doing).await
            }
        };
        written.map(Some)
    }

    async fn start(
        &self,
        effective: &EffectiveSpec,
        found: &Found,
        start_options: &StartOptions,
    ) -> Result<(), PlatformError> {
        let member = &start_options.member;
        match found.claims.get(member) {
            _ if effective.spec.storage.medium.is_some() => {}
            Some(_) if start_options.annotations_to_write().is_none() => {}
            Some(_) => self.annotate(found, member, &start_options.annotations).await?,
            None => {
                let claim = objects::claim(effective, member, &start_options.annotations);
                let is_owned = |live: &PersistentVolumeClaim| live.annotations() == claim.annotations();
                if let Some(created) = self.create(&claim, format!("PVC {member}"), is_owned).await? {
                    // An admission policy may have rewritten the annotations.
                    Box::pin(self.annotate_holder(
                        Holder::Claim(&created),
                        member,
                        &start_options.annotations,
                    ))
                    .await?;
                }
            }
        }
        if let Some(terminated) = found.pods.get(member) {
            self.delete(terminated, format!("delete terminated Pod {member}")).await?;
        }
        self.create_pod(&self.build_pod(effective, found, start_options), effective).await
    }

    async fn create_pod(&self, pod: &Pod, effective: &EffectiveSpec) -> Result<(), PlatformError> {
        let is_owned =
            |live: &Pod| live.owner_references().iter().any(|reference| reference.uid == effective.uid);
        if let Some(created) = Box::pin(self.create(pod, format!("Pod {}", pod.name_any()), is_owned)).await?
        {
            Box::pin(self.server.keep_marks(pod, created, &self.recorder)).await;
        }
        Ok(())
    }

    /// Builds a member's Pod for the actual size of its volume, which may be smaller than the spec's.
    pub(super) fn build_pod(
        &self,
        effective: &EffectiveSpec,
        found: &Found,
        start_options: &StartOptions,
    ) -> Pod {
        let new_size = bytes(effective.claim_size());
        let requested =
            bytes(&effective.spec.storage.size).zip(new_size).map(|(desired, new)| desired.max(new));
        let capacity = found.claims.get(&start_options.member).and_then(size).or(new_size);
        let volume_bytes = ephemeral_bytes(&effective.spec)
            .or(capacity.map(|capacity| objects::usable_bytes(capacity, requested.unwrap_or(capacity))));
        let values = objects::Values::of(&found.cluster);
        let quota =
            effective.default_quota(volume_bytes.and_then(|bytes| objects::quota_bytes(bytes, values)));
        let mut pod = objects::pod_with_quota(effective, start_options, &self.image_of(found), quota);
        let eviction =
            Eviction { loses_volume: found.local_volumes.contains(&start_options.member), is_denied: false };
        update_pod(&mut pod.metadata, &effective.spec, eviction);
        if let Some(value) = restart_value(&found.cluster.metadata) {
            pod.annotations_mut().insert(RESTART.to_owned(), value.clone());
        }
        pod
    }

    /// Creates the Service first, because members resolve its name as soon as they start.
    async fn serve_discovery(
        &self,
        effective: &EffectiveSpec,
        found: &Found,
        token: &str,
        size: usize,
    ) -> Result<(), PlatformError> {
        let service = objects::discovery_service(effective);
        let doing = "create the discovery Service".to_owned();
        let exists = found.services.contains_key(&service.name_any());
        self.apply_owned(&service, exists, doing).await?;
        let pod = objects::discovery_pod(effective, token, size, &self.image_of(found));
        self.create_pod(&pod, effective).await
    }

    async fn end_discovery(&self, effective: &EffectiveSpec, found: &Found) -> Result<(), PlatformError> {
        if let Some(pod) = &found.discovery {
            self.delete(pod, "delete the discovery Pod".to_owned()).await?;
        }
        match found.services.get(&discovery_name(&effective.name)) {
            Some(service) => self.delete(service, "delete the discovery Service".to_owned()).await,
            None => Ok(()),
        }
    }

    async fn release_volume(
        &self,
        observed: &Observed,
        found: &Found,
        member: &MemberName,
        policy: RetentionPolicy,
    ) -> Result<(), PlatformError> {
        let Some(claim) = found.claims.get(member) else { return Ok(()) };
        if policy == RetentionPolicy::Delete {
            // A PVC that is deleted because it is empty must not have been bound or given to a member since.
            let is_empty = !was_bound(claim) || observed.is_reservation(member);
            let version = if is_empty { claim.resource_version() } else { None };
            return self.delete_version(claim, version, format!("delete PVC {member}")).await;
        }
        let annotations = observed.member(member).annotations().cloned();
        let annotations = annotations.unwrap_or_else(|| VolumeAnnotations::unknown(observed));
        self.annotate(found, member, &annotations.retired(observed.now)).await
    }

    /// Deletes the Pods. Once they are gone, a later call deletes the cluster's PVCs, unless they are retained.
    async fn clean_up(
        &self,
        observed: &Observed,
        found: &Found,
        policy: RetentionPolicy,
    ) -> Result<(), PlatformError> {
        if !found.pods.is_empty() {
            let deletions =
                found.pods.iter().map(|(member, pod)| self.delete(pod, format!("delete Pod {member}")));
            try_join_all(deletions).await?;
            return Ok(());
        }
        if policy == RetentionPolicy::Retain {
            return Ok(());
        }
        let own =
            Vec::from_iter(assess(observed).volumes().filter(|found| found.is_own).map(|found| found.name));
        let owned = found.claims.iter().filter(|(member, _)| own.contains(member));
        let deletions = owned.map(|(member, claim)| self.delete(claim, format!("delete PVC {member}")));
        try_join_all(deletions).await.map(drop)
    }

    /// Removes the finalizer from a deleted KvorumCluster once its cleanup is complete.
    pub(super) async fn remove_finalizer_if_done(&self, observed: &Observed) -> Result<(), PlatformError> {
        let retains_pvcs = observed.spec.storage.retention.on_delete == RetentionPolicy::Retain;
        let has_pvcs_to_delete = !retains_pvcs && assess(observed).volumes().any(|found| found.is_own);
        let is_done = observed.orphaning || (!has_pvcs_to_delete && !observed.has_pods());
        if !observed.deleting || !is_done {
            return Ok(());
        }
        self.set_finalizer(Some(observed.cluster.uid.clone()), false).await.map(drop)
    }

    /// Adds or removes the finalizer. It reads the KvorumCluster again and patches that version, because other controllers
    /// have finalizers too. Server-side apply would recreate a resource that was deleted in the meantime.
    async fn set_finalizer(
        &self,
        uid: Option<String>,
        wanted: bool,
    ) -> Result<Option<Written>, PlatformError> {
        let clusters = self.api::<KvorumCluster>();
        let cluster = clusters.get_opt(&self.name).await;
        let cluster = cluster.map_err(|error| failed("read the KvorumCluster", error))?;
        let Some(cluster) = cluster.filter(|cluster| cluster.uid() == uid) else { return Ok(None) };
        let mut finalizers: Vec<_> =
            cluster.finalizers().iter().filter(|finalizer| *finalizer != FINALIZER).cloned().collect();
        if wanted {
            finalizers.push(FINALIZER.to_owned());
        }
        if finalizers == cluster.finalizers() {
            return Ok(None);
        }
        let patch = json!({ "metadata": {
            "uid": cluster.uid(),
            "resourceVersion": cluster.resource_version(),
            "finalizers": finalizers,
        } });
        let written =
            self.patch::<KvorumCluster>(&self.name, &Patch::Merge(&patch), "set the finalizer").await?;
        Ok(Some(Written { stored: json!({ "metadata": written.stored["metadata"] }), ..written }))
    }

    /// Creates or updates an owned resource. Another owner's object with that name stays as it is. It is looked up first,
    /// because server-side apply would merge into it unless a field conflicts.
    async fn apply_owned<K: Object + Serialize>(
        &self,
        object: &K,
        exists: bool,
        doing: String,
    ) -> Result<Written, PlatformError> {
        let name = object.name_any();
        if exists {
            return self.apply::<K>(&name, object, doing).await;
        }
        let taken = || {
            let kind = K::kind(&());
            PlatformError::new(format!("create {kind}"), NameTaken { object: format!("{kind} {name}") })
        };
        let live = self.api::<K>().get_opt(&name).await.map_err(|error| failed(doing.clone(), error))?;
        let is_owned = |live: &K| {
            live.labels().get(CLUSTER_LABEL) == Some(&self.name)
                || live
                    .owner_references()
                    .iter()
                    .any(|owner| object.owner_references().iter().any(|own| own.uid == owner.uid))
        };
        if live.is_some_and(|live| !is_owned(&live)) {
            return Err(taken());
        }
        match self.server.apply_new(self.scope(), &name, object).await {
            Err(kube::Error::Api(status)) if status.is_conflict() => Err(taken()),
            response => Ok(Written::new(object, &response.map_err(|error| failed(doing, error))?)),
        }
    }

    async fn apply<K: Object>(
        &self,
        name: &str,
        object: &(impl Serialize + Debug),
        doing: String,
    ) -> Result<Written, PlatformError> {
        self.patch::<K>(name, &Patch::Apply(object), doing).await
    }

    pub(super) async fn patch<K: Object>(
        &self,
        name: &str,
        patch: &Patch<impl Serialize + Debug>,
        doing: impl Into<String>,
    ) -> Result<Written, PlatformError> {
        let response = self.server.patch::<K>(self.scope(), name, patch).await;
        let stored = response.map_err(|error| failed(doing, error))?;
        let sent = match patch {
            Patch::Apply(sent) | Patch::Merge(sent) => Some(sent),
            _ => None,
        };
        Ok(Written::new(&sent, &stored))
    }

    /// Sets a Pod's role and owner. For any role but [`LEAVING`], server-side apply removes [`LEFT_SERVICE_AT`]. The UID
    /// keeps the patch from reaching a later Pod with the same name.
    async fn set_role(
        &self,
        found: &Found,
        pod: &Pod,
        role: &str,
        doing: String,
    ) -> Result<Written, PlatformError> {
        let name = pod.name_any();
        let owner = objects::owner(&self.name, &found.cluster.uid().unwrap_or_default());
        let mut metadata = json!({
            "name": name,
            "uid": pod.uid(),
            "labels": { ROLE_LABEL: role },
            "ownerReferences": [owner],
        });
        if role == LEAVING {
            metadata["annotations"] = json!({ LEFT_SERVICE_AT: self.server.clock.now() });
        }
        let patch = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata });
        self.apply::<Pod>(&name, &patch, doing).await
    }

    /// Creates an object, and returns it as it is stored. If one with that name exists, it returns `None` if `is_owned`
    /// accepts that one, and fails otherwise.
    pub(super) async fn create<K: Object>(
        &self,
        object: &K,
        what: String,
        is_owned: impl Fn(&K) -> bool,
    ) -> Result<Option<K>, PlatformError> {
        let error = match self.server.create(self.scope(), object).await {
            Ok(stored) => return Ok(Some(stored)),
            Err(kube::Error::Api(status)) if status.is_already_exists() => {
                let live = self.api::<K>().get_opt(&object.name_any()).await;
                match live.map_err(|error| failed(format!("read {what}"), error))? {
                    Some(live) if !is_owned(&live) => {
                        return Err(PlatformError::new(
                            format!("create {}", K::kind(&())),
                            NameTaken { object: what },
                        ));
                    }
                    // The operator would never see it, and would create it again at once.
                    Some(live) if live.cluster_name() != object.cluster_name() => {
                        let cause = format!(
                            "it exists without the label {CLUSTER_LABEL}={}; restore that label, and exempt it \
                             from any admission policy that rewrites the label",
                            self.name
                        );
                        return Err(PlatformError::new(format!("create {what}"), cause));
                    }
                    _ => return Ok(None),
                }
            }
            Err(error) => error,
        };
        Err(failed(format!("create {what}"), error))
    }

    /// Deletes this object, but not a later one with the same name. It never forces the deletion.
    pub(super) async fn delete<K: Object>(&self, object: &K, doing: String) -> Result<(), PlatformError> {
        self.delete_version(object, None, doing).await
    }

    /// Like [`Self::delete`], but does nothing if the object has changed since `resource_version`.
    async fn delete_version<K: Object>(
        &self,
        object: &K,
        resource_version: Option<String>,
        doing: String,
    ) -> Result<(), PlatformError> {
        if object.meta().deletion_timestamp.is_some() {
            return Ok(());
        }
        let preconditions = Preconditions { uid: object.uid(), resource_version };
        let response = self
            .api::<K>()
            .delete(&object.name_any(), &DeleteParams::default().preconditions(preconditions))
            .await;
        // The response does not say whether the object is gone or only terminating.
        self.server.invalidate::<K>(self.scope());
        match response {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.is_not_found() || status.is_conflict() => Ok(()),
            Err(error) => Err(failed(doing, error)),
        }
    }
}
