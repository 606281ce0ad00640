//! Applies this release's CRDs for the chart kvorum-etcd, because Helm does not upgrade them.

use std::time::Duration;

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client, ResourceExt};

/// Helm 4 applies the CRDs on every install. With another manager, that would conflict.
const FIELD_MANAGER: &str = "helm";

/// An API server keeps validating against the old schema until its own watch has seen the change.
const PROPAGATION_DELAY: Duration = Duration::from_secs(2);

/// Creates or updates the CRDs. As for Helm itself, the chart's admission policy rejects a downgrade.
///
/// # Errors
/// Fails if there is no Kubernetes configuration, or if the API server rejects a CRD.
pub async fn apply_crds() -> kube::Result<()> {
    let api = Api::<CustomResourceDefinition>::all(Client::try_default().await?);
    for crd in kvorum_api::crds() {
        api.patch(&crd.name_any(), &PatchParams::apply(FIELD_MANAGER).force(), &Patch::Apply(&crd)).await?;
    }
    tokio::time::sleep(PROPAGATION_DELAY).await;
    Ok(())
}
