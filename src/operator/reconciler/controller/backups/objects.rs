//! Reads and writes of the backup controllers. Every write first checks the leader election Lease.

use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ObjectReference, Pod};
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::runtime::reflector::ObjectRef;
use kube::{Api, Resource, ResourceExt};
use kvorum_api::KvorumCluster;
use kvorum_planner::backup::Cause;
use kvorum_planner::reported::BackupReason;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{BackupContext, Cache};
use crate::objects::FIELD_MANAGER;
use crate::objects::helper::{HELPER_LABEL, SPEC_HASH};
use crate::platform::kubernetes::Guarded;
use crate::platform::kubernetes::helper_pods::missing_dependency;
use crate::platform::kubernetes::{kube_event, post_params};
use crate::platform::{Event, PlatformError};

type Result<T> = std::result::Result<T, PlatformError>;

pub(super) trait Namespaced:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()>
    + Clone
    + Debug
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
}

impl<K> Namespaced for K where
    K: Resource<Scope = NamespaceResourceScope, DynamicType = ()>
        + Clone
        + Debug
        + Serialize
        + DeserializeOwned
        + Send
        + Sync
        + 'static
{
}

pub(super) fn spec_hash(pod: &Pod) -> Option<&str> {
    pod.annotations().get(SPEC_HASH).map(String::as_str)
}

pub(super) fn cached_children<K: Namespaced>(cache: &Cache<K>, owner: &impl Namespaced) -> Vec<K> {
    let owned = cache.state_filter(|child| is_owned_by(child, owner));
    owned.iter().filter_map(|child| child.0.clone().ok()).collect()
}

fn is_owned_by(child: &impl Resource, owner: &impl Resource) -> bool {
    child.meta().namespace == owner.meta().namespace
        && child.owner_references().iter().any(|reference| Some(&reference.uid) == owner.meta().uid.as_ref())
}

fn failed<K: Namespaced>(verb: &str, name: &str, error: kube::Error) -> PlatformError {
    PlatformError::new(format!("{verb} {} {name}", K::kind(&())), error)
}

impl BackupContext {
    fn api<K: Namespaced>(&self, namespace: &str) -> Api<K> {
        self.operator.server.api(Some(namespace))
    }

    pub(super) fn cached_cluster(&self, namespace: &str, name: &str) -> Option<KvorumCluster> {
        self.clusters.get(&ObjectRef::new(name).within(namespace))?.0.clone().ok()
    }

    /// Treats an object that is being deleted as absent.
    pub(super) async fn get<K: Namespaced>(&self, namespace: &str, name: &str) -> Result<Option<K>> {
        let object =
            self.api::<K>(namespace).get_opt(name).await.map_err(|error| failed::<K>("get", name, error))?;
        Ok(object.filter(|object| object.meta().deletion_timestamp.is_none()))
    }

    pub(super) async fn children<K: Namespaced>(
        &self,
        owner: &impl Namespaced,
        selector: &str,
    ) -> Result<Vec<K>> {
        let api = self.operator.server.api::<Guarded<K>>(owner.namespace().as_deref());
        let list = api.list(&ListParams::default().labels(selector)).await;
        let list = list.map_err(|error| failed::<K>("list", selector, error))?;
        Ok(list
            .items
            .into_iter()
            .filter_map(|child| child.0.ok())
            .filter(|child| is_owned_by(child, owner))
            .collect())
    }

    pub(super) async fn owned_pods(&self, owner: &impl Namespaced, cluster: &str) -> Result<Vec<Pod>> {
        Ok(self.with_lost_annotations(self.children(owner, &format!("{HELPER_LABEL}={cluster}")).await?))
    }

    pub(super) fn cached_pods(&self, owner: &impl Namespaced) -> Vec<Pod> {
        self.with_lost_annotations(cached_children(&self.pods, owner))
    }

    fn with_lost_annotations(&self, mut pods: Vec<Pod>) -> Vec<Pod> {
        pods.iter_mut().for_each(|pod| self.operator.server.restore_annotations(pod));
        pods
    }

    /// Creates the Pod, or returns what the user must fix first.
    pub(super) async fn create_pod(&self, pod: &Pod) -> Result<Option<Cause>> {
        let server = &self.operator.server;
        if let Some(missing) = missing_dependency(server, pod, "spec.store").await? {
            return Ok(Some(missing.into()));
        }
        let created = match self.try_create(pod, BackupReason::PodRejected).await? {
            Ok(created) => created,
            Err(rejection) => return Ok(Some(rejection)),
        };
        let (stored, rewrite) = Box::pin(server.keep_marks(pod, created, &self.operator.recorder)).await;
        let is_found = stored.labels().get(HELPER_LABEL) == pod.labels().get(HELPER_LABEL)
            && pod.owner_references().iter().all(|owner| stored.owner_references().contains(owner));
        match rewrite {
            // No later reconcile would find this Pod, and each would start another.
            Some(message) if !is_found => {
                self.delete::<Pod>(&pod.namespace().unwrap_or_default(), &[stored.name_any()]).await?;
                Ok(Some(Cause::new(BackupReason::PodRejected, format!("Cannot create the Pod: {message}"))))
            }
            _ => Ok(None),
        }
    }

    /// Creates the object. If validation, admission or a quota rejects it, returns a cause with `reason`.
    pub(super) async fn create<K: Namespaced>(
        &self,
        object: &K,
        reason: BackupReason,
    ) -> Result<Option<Cause>> {
        Ok(self.try_create(object, reason).await?.err())
    }

    async fn try_create<K: Namespaced>(
        &self,
        object: &K,
        reason: BackupReason,
    ) -> Result<std::result::Result<K, Cause>> {
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        self.operator.leader_lease.require(format!("create {name}"))?;
        match self.api::<K>(&namespace).create(&post_params(), object).await {
            Ok(created) => Ok(Ok(created)),
            Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
                // The name contains the time, so each retry would rewrite the status.
                let message = status.message.replace(&name, "...");
                Ok(Err(Cause::new(reason, format!("Cannot create the {}: {message:.1000}", K::kind(&())))))
            }
            Err(error) => Err(failed::<K>("create", &name, error)),
        }
    }

    pub(super) async fn delete<K: Namespaced>(&self, namespace: &str, names: &[String]) -> Result<()> {
        for name in names {
            self.operator.leader_lease.require(format!("delete {name}"))?;
            match self.api::<K>(namespace).delete(name, &DeleteParams::background()).await {
                Ok(_) => {}
                Err(kube::Error::Api(status)) if status.is_not_found() => {}
                Err(error) => return Err(failed::<K>("delete", name, error)),
            }
        }
        Ok(())
    }

    /// Fails if the object has changed since it was read.
    pub(super) async fn write_status<K: Namespaced>(&self, object: &K) -> Result<()> {
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        self.operator.leader_lease.require(format!("update the status of {name}"))?;
        let written = self.api::<K>(&namespace).replace_status(&name, &post_params(), object).await;
        written.map(drop).map_err(|error| failed::<K>("update the status of", &name, error))
    }

    /// Sets or removes an annotation. Fails if the object has been replaced by another with the same name.
    pub(super) async fn annotate<K: Namespaced>(
        &self,
        object: &K,
        key: &str,
        value: Option<&str>,
    ) -> Result<()> {
        let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
        self.operator.leader_lease.require(format!("annotate {name}"))?;
        let patch =
            Patch::Merge(json!({ "metadata": { "uid": object.uid(), "annotations": { key: value } } }));
        let params = PatchParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PatchParams::default() };
        let patched = self.api::<K>(&namespace).patch(&name, &params, &patch).await;
        patched.map(drop).map_err(|error| failed::<K>("annotate", &name, error))
    }

    /// Logs and records events. A failure to record one does not fail the reconcile.
    pub(super) async fn record(&self, object: ObjectReference, events: &[Event]) {
        let ObjectReference { kind, namespace, name, .. } = &object;
        for event in events {
            tracing::info!(kind, namespace, name, reason = event.reason, note = event.note, "backup event");
            if let Err(error) = self.operator.recorder.publish(&kube_event(event), &object).await {
                tracing::warn!(kind, namespace, name, %error, "failed to record event");
            }
        }
    }
}
