//! Makes a cluster's credentials live as long as its data.
//!
//! The resource and every PVC own each Secret that the operator generates, and the garbage collector deletes an object
//! only with its last owner. A cluster that is recreated over retained PVCs therefore finds its CAs and passwords, and
//! deleting the last PVC needs no operator to remove them.
//!
//! The owners are written before the status is published, and so before the step of the same reconcile. A new PVC thus
//! becomes an owner before its member gets a bootstrap grant. Connection Secrets are only copies, and go with the
//! resource.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::api::ListParams;
use kube::{Resource, ResourceExt};
use kvorum_api::KvorumCluster;
use kvorum_planner::connection::is_reserved;
use kvorum_planner::names::{CLUSTER_LABEL, PROTECTED_LABEL};
use parking_lot::Mutex;
use serde_json::json;

use super::api_server::post_params;
use super::rewrites::{Written, optional};
use super::{Found, Kubernetes, failed};
use crate::objects;
use crate::platform::{PlatformError, chain};

/// The names of a cluster's generated Secrets. They are remembered, so that a steady cluster causes no requests.
pub(super) type KnownCredentials = Arc<Mutex<CredentialNames>>;

#[derive(Default)]
pub(super) struct CredentialNames {
    names: BTreeSet<String>,
    /// One list finds the Secrets that no reconcile reads, such as those of a section that the spec omits.
    is_listed: bool,
}

impl Kubernetes {
    /// Remembers `secret` if it holds credentials that the operator generated for this cluster.
    pub(super) fn note_credential(&self, secret: &impl ResourceExt) {
        let name = secret.name_any();
        if self.manages(secret) && is_reserved(&self.name, &name) {
            self.credentials.lock().names.insert(name);
        }
    }

    /// Updates the owners and the protection label of the cluster's credentials. This also runs while the cluster is
    /// paused or its spec is invalid, because it can be deleted then too. A failure is only logged, so that it never
    /// holds back the repair of members, and the next reconcile tries again.
    pub(super) async fn sync_secret_owners(&self, found: &Found) {
        // A cluster that uses no Secret needs no permission to list them.
        if self.secrets.get().is_none() {
            return;
        }
        let listed = self.list_credentials_once().await;
        let names = self.credentials.lock().names.clone();
        let updated = join_all(names.iter().map(|name| self.update_owners(name, found))).await;
        for error in updated.into_iter().chain([listed]).filter_map(Result::err) {
            let error = chain(&error);
            tracing::warn!(
                namespace = self.namespace,
                name = self.name,
                error,
                "failed to update credentials"
            );
        }
    }

    async fn list_credentials_once(&self) -> Result<(), PlatformError> {
        if self.credentials.lock().is_listed {
            return Ok(());
        }
        let selector = ListParams::default().labels(&format!("{CLUSTER_LABEL}={}", self.name));
        let listed = self.server.api::<Secret>(Some(&self.namespace)).list_metadata(&selector).await;
        for secret in listed.map_err(|error| failed("list Secrets", error))? {
            self.note_credential(&secret);
        }
        self.credentials.lock().is_listed = true;
        Ok(())
    }

    async fn update_owners(&self, name: &str, found: &Found) -> Result<(), PlatformError> {
        let Some(mut secret) = self.secret_object(name).await?.filter(|secret| self.manages(secret)) else {
            self.credentials.lock().names.remove(name);
            return Ok(());
        };
        let desired = desired_metadata(&secret.metadata, &found.cluster, found.claims.values());
        if desired == secret.metadata {
            return Ok(());
        }
        let protected = desired.labels.as_ref().and_then(|labels| labels.get(PROTECTED_LABEL));
        let sent = json!({ "metadata": {
            "ownerReferences": desired.owner_references,
            "labels": { PROTECTED_LABEL: protected },
        } });
        let write =
            optional(format!("owners of Secret {name}"), format!("Secret {name}"), &sent, Some(&secret));
        if !self.should_send(&write)? {
            return Ok(());
        }
        let uid = found.cluster.uid().unwrap_or_default();
        if has_owner(&desired, &uid) && !has_owner(&secret.metadata, &uid) {
            self.check_can_adopt(found).await?;
        }
        // The resource version in the metadata keeps this from undoing a change by the garbage collector.
        secret.metadata = desired;
        let api = self.server.api::<Secret>(Some(&self.namespace));
        let written = api.replace(name, &post_params(), &secret).await;
        self.secret_cache().evict(name);
        let stored = written.map_err(|error| failed(format!("update the owners of Secret {name}"), error))?;
        self.record_write(&write, &Written::new(&sent, &stored));
        Ok(())
    }
}

/// Returns `live` with the owners and the protection label that it should have. The garbage collector removes the
/// references to deleted PVCs.
fn desired_metadata<'a>(
    live: &ObjectMeta,
    cluster: &KvorumCluster,
    claims: impl Iterator<Item = &'a PersistentVolumeClaim>,
) -> ObjectMeta {
    let mut desired = live.clone();
    // A foreground or orphaning deletion removes its own reference, and waits until that is gone.
    let is_staying = |metadata: &ObjectMeta| metadata.deletion_timestamp.is_none();
    if is_staying(&cluster.metadata) {
        set_controller(&mut desired, objects::owner(&cluster.name_any(), &cluster.uid().unwrap_or_default()));
    }
    // A PVC without the label only has a member's name. It is labeled when the cluster adopts it.
    let claims =
        claims.filter(|claim| is_staying(&claim.metadata) && claim.labels().contains_key(CLUSTER_LABEL));
    for owner in claims.filter_map(|claim| claim.owner_ref(&())) {
        if !has_owner(&desired, &owner.uid) {
            desired.owner_references.get_or_insert_default().push(owner);
        }
    }
    let labels = desired.labels.get_or_insert_default();
    if cluster.spec.deletion_protection == Some(true) {
        labels.insert(PROTECTED_LABEL.to_owned(), "true".to_owned());
    } else {
        labels.remove(PROTECTED_LABEL);
    }
    desired
}

pub(super) fn has_owner(metadata: &ObjectMeta, uid: &str) -> bool {
    metadata.owner_references.iter().flatten().any(|owner| owner.uid == uid)
}

/// Adds `controller` as an owner. It replaces an earlier controller, because an object can have only one.
pub(super) fn set_controller(metadata: &mut ObjectMeta, controller: OwnerReference) {
    if !has_owner(metadata, &controller.uid) {
        let owners = metadata.owner_references.get_or_insert_default();
        owners.retain(|owner| owner.controller != Some(true));
        owners.insert(0, controller);
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

    use super::super::tests::{member, settled};
    use super::*;

    /// Returns a cluster with the UID `new`, whose PVCs have their names as UIDs.
    fn cluster() -> Found {
        let mut found = settled().0;
        found.cluster.metadata.uid = Some("new".into());
        for (name, claim) in &mut found.claims {
            claim.metadata.uid = Some(name.to_string());
        }
        found
    }

    fn secret_owned_by(resource: Option<&str>) -> ObjectMeta {
        let owner_references = resource.map(|uid| vec![objects::owner("db", uid)]);
        ObjectMeta { labels: Some(objects::labels("db")), owner_references, ..ObjectMeta::default() }
    }

    fn sync(live: &ObjectMeta, found: &Found) -> ObjectMeta {
        let desired = desired_metadata(live, &found.cluster, found.claims.values());
        assert_eq!(
            desired_metadata(&desired, &found.cluster, found.claims.values()),
            desired,
            "a second write"
        );
        desired
    }

    fn owners(metadata: &ObjectMeta) -> Vec<&str> {
        metadata.owner_references.iter().flatten().map(|owner| owner.uid.as_str()).collect()
    }

    #[test]
    fn the_resource_and_every_pvc_own_a_new_restored_or_inherited_secret() {
        for resource in [Some("new"), None, Some("old")] {
            let secret = sync(&secret_owned_by(resource), &cluster());
            assert_eq!(owners(&secret), ["new", "db-0", "db-1", "db-2"]);
            let claims = &secret.owner_references.unwrap()[1..];
            assert!(
                claims.iter().all(|claim| claim.kind == "PersistentVolumeClaim" && claim.api_version == "v1")
            );
            assert!(claims.iter().all(|claim| claim.controller.or(claim.block_owner_deletion).is_none()));
        }
    }

    #[test]
    fn an_adoption_keeps_the_pvcs_as_owners() {
        let mut secret = sync(&secret_owned_by(None), &cluster());
        set_controller(&mut secret, objects::owner("db", "newer"));
        assert_eq!(owners(&secret), ["newer", "db-0", "db-1", "db-2"]);
    }

    #[test]
    fn an_object_that_is_being_deleted_or_is_not_adopted_becomes_no_owner() {
        let mut found = cluster();
        let before = sync(&secret_owned_by(None), &found);
        found.cluster.metadata.deletion_timestamp = Some(Time(found.now));
        found.claims.get_mut(&member(0)).unwrap().metadata.deletion_timestamp = Some(Time(found.now));
        found.claims.get_mut(&member(1)).unwrap().metadata.labels = None;
        assert_eq!(owners(&sync(&secret_owned_by(None), &found)), ["db-2"]);
        assert_eq!(sync(&before, &found), before);
    }

    #[test]
    fn the_label_follows_the_deletion_protection() {
        let mut found = cluster();
        let mut secret = secret_owned_by(None);
        for (protection, label) in [(None, None), (Some(true), Some("true")), (Some(false), None)] {
            found.cluster.spec.deletion_protection = protection;
            secret = sync(&secret, &found);
            let labels = secret.labels.as_ref().unwrap();
            assert_eq!(labels.get(PROTECTED_LABEL).map(String::as_str), label);
            assert_eq!(labels[CLUSTER_LABEL], "db");
        }
    }
}
