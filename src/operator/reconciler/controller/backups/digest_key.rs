//! Creates the Pods that write to a store, together with the digest key that encryption needs.

use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use kvorum_api::{BackupStore, HelperPodSettings, KvorumCluster};
use kvorum_planner::backup::Cause;
use kvorum_planner::backup::encryption::{accepts_digest_key, digest_secret_name};
use kvorum_planner::reported::BackupReason;

use super::BackupContext;
use crate::auth_sync::generate;
use crate::objects::backup::add_variable;
use crate::objects::digest_key::{digest_secret, mount_digest_key};
use crate::platform::PlatformError;

impl BackupContext {
    /// Creates the Pod of a backup or an archiver, or returns what the user must fix first.
    pub(super) async fn create_writer(
        &self,
        mut pod: Pod,
        cluster: &KvorumCluster,
        store: &BackupStore,
        settings: &HelperPodSettings,
    ) -> Result<Option<Cause>, PlatformError> {
        if store.age().is_some() {
            if let Some(rejection) = self.ensure_digest_key(cluster).await? {
                return Ok(Some(rejection));
            }
        } else if accepts_digest_key(cluster, settings) && self.has_digest_key(cluster).await? {
            mount_digest_key(&mut pod, &cluster.name_any());
        }
        add_variable(&mut pod, self.operator.server.site_variable().await?);
        self.create_pod(&pod).await
    }

    /// If the other controller creates the Secret at the same time, this fails and the reconcile is repeated.
    pub(super) async fn ensure_digest_key(
        &self,
        cluster: &KvorumCluster,
    ) -> Result<Option<Cause>, PlatformError> {
        if self.has_digest_key(cluster).await? {
            return Ok(None);
        }
        let secret =
            digest_secret(&cluster.name_any(), &cluster.namespace().unwrap_or_default(), &generate());
        self.create(&secret, BackupReason::SecretRejected).await
    }

    async fn has_digest_key(&self, cluster: &KvorumCluster) -> Result<bool, PlatformError> {
        let (namespace, name) =
            (cluster.namespace().unwrap_or_default(), digest_secret_name(&cluster.name_any()));
        Ok(self.get::<Secret>(&namespace, &name).await?.is_some())
    }
}
