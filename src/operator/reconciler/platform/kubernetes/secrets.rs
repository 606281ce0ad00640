//! Reads and writes Secrets. A write never replaces a Secret that the operator did not create, unless it is in
//! another namespace and its annotation asks for that.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{self as core, Pod};
use kube::ResourceExt;
use kube::api::{DeleteParams, ObjectMeta, Patch, Preconditions};
use kvorum_planner::connection::{ACCEPT_FROM, is_reserved};
use kvorum_planner::observed::Identity;
use kvorum_planner::rewrites::Write;
use parking_lot::Mutex;
use serde_json::json;

use super::api_server::post_params;
use super::cache::Freshness;
use super::rewrites::{Written, optional};
use super::secret_cache::SecretCache;
use super::secret_owners::{has_owner, set_controller};
use super::{Kubernetes, failed};
use crate::objects::{self, CLUSTER_LABEL};
use crate::platform::secret::check_name;
use crate::platform::{PlatformError, Secret, SecretData};

/// The annotation of a Pod that records the last update of a Secret that it mounts.
const SECRET_VERSION: &str = "kvorum.dev/secret-version";

/// The caches of the other namespaces that a cluster publishes to.
pub(super) type ForeignCaches = Arc<Mutex<HashMap<String, Arc<SecretCache>>>>;

fn convert(secret: core::Secret, managed: bool) -> Secret {
    Secret {
        version: secret.resource_version().unwrap_or_default(),
        managed,
        data: secret.data.into_iter().flatten().map(|(key, value)| (key, value.0)).collect(),
    }
}

fn data_write(name: &str, data: Option<&BTreeMap<String, ByteString>>, live: Option<&core::Secret>) -> Write {
    let object = format!("Secret {name}");
    optional(object.clone(), object, &data, live)
}

impl Kubernetes {
    /// Reports rewritten data in this reconcile, so that a restarted operator does not withdraw and repeat its Warning.
    fn record_data_write(&self, write: &Write, sent: &core::Secret, stored: &core::Secret) {
        let fields = json!({ "metadata": { "ownerReferences": sent.owner_references() }, "data": sent.data });
        self.record_write(write, &Written::new(&fields, stored));
        if sent.data.iter().flatten().ne(stored.data.iter().flatten()) {
            self.rewrites.lock().confirm(&write.name);
        }
    }

    pub(super) fn secret_cache(&self) -> &SecretCache {
        self.secrets.get_or_init(|| self.server.secret_cache(&self.namespace))
    }

    pub(super) async fn secret_object(&self, name: &str) -> Result<Option<core::Secret>, PlatformError> {
        check_name(name)?;
        self.secret_cache()
            .get(&self.name, name)
            .await
            .map_err(|error| failed(format!("read Secret {name}"), error))
    }

    pub(super) async fn get_secret(&self, name: &str) -> Result<Option<Secret>, PlatformError> {
        Ok(self.secret_object(name).await?.map(|secret| {
            self.note_credential(&secret);
            let managed = self.manages(&secret);
            convert(secret, managed)
        }))
    }

    /// A Secret without consent is reported as missing, so that a spec cannot probe for Secrets.
    async fn consenting_secret(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<core::Secret>, PlatformError> {
        check_name(namespace).and(check_name(name))?;
        let open = || self.server.secret_cache(namespace);
        let cache = self.foreign_secrets.lock().entry(namespace.to_owned()).or_insert_with(open).clone();
        let secret = cache.get_for(&self.namespace, &self.name, name).await.map_err(|error| {
            // Ends a watch that is probably forbidden too.
            self.foreign_secrets.lock().remove(namespace);
            failed(format!("read Secret {namespace}/{name}"), error)
        })?;
        let cluster = format!("{}/{}", self.namespace, self.name);
        Ok(secret.filter(|secret| secret.annotations().get(ACCEPT_FROM) == Some(&cluster)))
    }

    pub(super) async fn get_foreign_secret(
        &self,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Secret>, PlatformError> {
        Ok(self.consenting_secret(namespace, name).await?.map(|secret| convert(secret, true)))
    }

    /// The version of `previous` is the precondition, so a write fails once the consent is withdrawn.
    pub(super) async fn put_foreign_secret(
        &self,
        namespace: &str,
        name: &str,
        data: SecretData,
        previous: &Secret,
    ) -> Result<(), PlatformError> {
        let doing = format!("write Secret {namespace}/{name}");
        let secret = self.consenting_secret(namespace, name).await?;
        let mut secret =
            secret.ok_or_else(|| PlatformError::new(&doing, "it no longer accepts this cluster"))?;
        let data = Some(data.into_iter().map(|(key, value)| (key, ByteString(value))).collect());
        let write = data_write(&format!("{namespace}/{name}"), data.as_ref(), Some(&secret));
        if !self.should_send(&write)? {
            return Ok(());
        }
        secret.data = data;
        secret.metadata.resource_version = Some(previous.version.clone());
        let written =
            self.server.api::<core::Secret>(Some(namespace)).replace(name, &post_params(), &secret).await;
        self.server.secret_cache(namespace).evict(name);
        let written = written.map_err(|error| failed(doing, error))?;
        self.record_data_write(&write, &secret, &written);
        tracing::info!(
            namespace = self.namespace,
            name = self.name,
            secret = format!("{namespace}/{name}"),
            "wrote Secret"
        );
        Ok(())
    }

    /// Goes by labels, because orphaning and restoring from a backup remove owner references. The owner counts
    /// too, because an admission policy may set the label `managed-by`.
    pub(super) fn manages(&self, object: &impl ResourceExt) -> bool {
        let expected = objects::labels(&self.name);
        let has = |label: &str| object.labels().get(label) == expected.get(label);
        let mut owners = object.owner_references().iter();
        let is_owned = owners.any(|owner| *owner == objects::owner(&self.name, &owner.uid));
        has(CLUSTER_LABEL) && (has("app.kubernetes.io/managed-by") || is_owned)
    }

    pub(super) fn owned_metadata(&self, owner: &Identity, name: &str) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.to_owned()),
            labels: Some(objects::labels(&self.name)),
            owner_references: Some(vec![objects::owner(&owner.name, &owner.uid)]),
            ..ObjectMeta::default()
        }
    }

    /// Makes the cluster the controller of `object`, and returns whether that changed it. Other owners stay.
    pub(super) async fn adopt(
        &self,
        owner: &Identity,
        object: &mut impl ResourceExt,
    ) -> Result<bool, PlatformError> {
        if has_owner(object.meta(), &owner.uid) {
            return Ok(false);
        }
        self.check_is_live(Some(owner.uid.clone())).await?;
        set_controller(object.meta_mut(), objects::owner(&owner.name, &owner.uid));
        Ok(true)
    }

    pub(super) async fn put_secret(
        &self,
        owner: &Identity,
        name: &str,
        data: SecretData,
        previous: Option<&Secret>,
    ) -> Result<(), PlatformError> {
        let api = self.server.api::<core::Secret>(Some(&self.namespace));
        let is_unchanged = previous.is_some_and(|previous| previous.data == data);
        // A type is immutable and fixes the keys, which the user chooses for a connection Secret.
        let type_ = (is_reserved(&self.name, name) && data.contains_key("tls.key"))
            .then(|| "kubernetes.io/tls".to_owned());
        let data = Some(data.into_iter().map(|(key, value)| (key, ByteString(value))).collect());
        let (write, secret, written) = match previous {
            None => {
                let write = data_write(name, data.as_ref(), None);
                let secret = core::Secret {
                    metadata: self.owned_metadata(owner, name),
                    type_,
                    data,
                    ..Default::default()
                };
                let written = api.create(&post_params(), &secret).await;
                (write, secret, written)
            }
            Some(previous) => {
                previous.require_managed(name)?;
                let deleted = || PlatformError::new(format!("write Secret {name}"), "it was deleted");
                let mut secret = self.secret_object(name).await?.ok_or_else(deleted)?;
                if is_unchanged && has_owner(&secret.metadata, &owner.uid) {
                    return Ok(());
                }
                let write = data_write(name, data.as_ref(), Some(&secret));
                if !self.should_send(&write)? {
                    return Ok(());
                }
                self.adopt(owner, &mut secret).await?;
                (secret.data, secret.metadata.resource_version) = (data, Some(previous.version.clone()));
                let written = api.replace(name, &post_params(), &secret).await;
                (write, secret, written)
            }
        };
        self.secret_cache().evict(name);
        let written = written.map_err(|error| failed(format!("write Secret {name}"), error))?;
        self.record_data_write(&write, &secret, &written);
        tracing::info!(namespace = self.namespace, name = self.name, secret = name, "wrote Secret");
        self.note_credential(&written);
        self.refresh_mounts(name, &written.resource_version().unwrap_or_default()).await;
        Ok(())
    }

    pub(super) async fn remove_secret(&self, name: &str, secret: &Secret) -> Result<(), PlatformError> {
        secret.require_managed(name)?;
        let unchanged = Preconditions { resource_version: Some(secret.version.clone()), uid: None };
        let api = self.server.api::<core::Secret>(Some(&self.namespace));
        let deleted = api.delete(name, &DeleteParams::default().preconditions(unchanged)).await;
        self.secret_cache().evict(name);
        match deleted {
            Err(kube::Error::Api(status)) if status.is_not_found() => Ok(()),
            deleted => deleted.map(drop).map_err(|error| failed(format!("delete Secret {name}"), error)),
        }
    }

    /// Annotates the members that mount a Secret. The kubelet then refreshes their volumes at once, instead of
    /// at its next periodic sync. A failure only delays the update.
    async fn refresh_mounts(&self, secret: &str, version: &str) {
        let mounts_it = |pod: &&Pod| {
            let volumes = pod.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
            volumes
                .filter_map(|volume| volume.secret.as_ref()?.secret_name.as_ref())
                .any(|name| name == secret)
        };
        let pods = self.server.read::<Pod>(self.scope(), Freshness::Watched).await.unwrap_or_default();
        let names: Vec<_> = pods.iter().filter(mounts_it).map(ResourceExt::name_any).collect();
        let patch = Patch::Merge(json!({ "metadata": { "annotations": { SECRET_VERSION: version } } }));
        for pod in names {
            if let Err(error) = self.server.patch::<Pod>(self.scope(), &pod, &patch).await {
                tracing::debug!(namespace = self.namespace, pod, %error, "failed to request a volume refresh");
            }
        }
    }
}
