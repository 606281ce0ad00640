//! Orphaning deletion (`kubectl delete --cascade=orphan`), which must leave Pods and PVCs alone.
//!
//! The API server adds the `orphan` finalizer. The garbage collector then strips the owner reference from
//! every dependent and removes that finalizer, possibly before the operator has seen it. So one of the two
//! signs is always visible, provided that the dependents are read after the cluster.

use kube::{Resource, ResourceExt};
use kvorum_api::KvorumCluster;

use super::{Found, Kubernetes, failed};
use crate::objects::{client_name, headless_name};
use crate::platform::PlatformError;

const ORPHAN_FINALIZER: &str = "orphan";

/// Returns whether the cluster is being deleted without its dependents. Services count too, because a
/// hibernated cluster has no Pods.
pub(super) fn is_orphaning(found: &Found) -> bool {
    found.cluster.metadata.deletion_timestamp.is_some()
        && (found.cluster.finalizers().iter().any(|finalizer| finalizer == ORPHAN_FINALIZER)
            || found.pods.values().any(is_orphan)
            || managed_services(found).any(is_orphan))
}

/// Skips Services that a user created with the cluster's label, which never had an owner.
fn managed_services(found: &Found) -> impl Iterator<Item = &impl ResourceExt> {
    let cluster = found.cluster.name_any();
    let names = [client_name(&cluster), headless_name(&cluster)];
    names.into_iter().filter_map(|name| found.services.get(&name))
}

fn is_orphan(object: &impl ResourceExt) -> bool {
    object.owner_references().iter().all(|owner| owner.kind != KvorumCluster::kind(&()))
}

impl Kubernetes {
    /// Checks with an uncached read that the cluster is not being deleted. Restoring an owner reference that
    /// the garbage collector has just stripped would make it delete the dependent after all.
    pub(super) async fn check_can_adopt(&self, found: &Found) -> Result<(), PlatformError> {
        self.check_is_live(found.cluster.uid()).await
    }

    /// Like [`Self::check_can_adopt`], for the cluster with this `uid`.
    pub(super) async fn check_is_live(&self, uid: Option<String>) -> Result<(), PlatformError> {
        let live = self.api::<KvorumCluster>().get(&self.name).await;
        let live = live.map_err(|error| failed("read the KvorumCluster", error))?;
        if live.uid() == uid && live.metadata.deletion_timestamp.is_none() {
            return Ok(());
        }
        self.server.invalidate::<KvorumCluster>(self.scope());
        Err(PlatformError::new("update owned resources", "the KvorumCluster is being deleted"))
    }
}
