//! What all helper Pods have in common: the check of their dependencies, and the address of their status endpoint.

use std::net::SocketAddr;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use kube::ResourceExt;
use kvorum_planner::helper::{Dependency, Failure, HelperReason, dependencies};
use kvorum_planner::pod_status;

use super::api_server::ApiServer;
use super::error::failed;
use crate::objects::helper::STATUS_PORT;
use crate::platform::PlatformError;

/// Returns the first Secret, key or PVC that the Pod needs but that does not exist. `field` is the path of the spec
/// field that refers to them.
pub(crate) async fn missing_dependency(
    server: &ApiServer,
    pod: &Pod,
    field: &str,
) -> Result<Option<Failure>, PlatformError> {
    let namespace = pod.namespace().unwrap_or_default();
    for dependency in dependencies(pod) {
        let missing = match dependency {
            Dependency::Claim { name } => {
                let read = server.api::<PersistentVolumeClaim>(Some(&namespace)).get_opt(name).await;
                let claim = read.map_err(|error| failed(format!("read PVC {name}"), error))?;
                let exists = claim.is_some_and(|claim| claim.metadata.deletion_timestamp.is_none());
                (!exists).then(|| (HelperReason::VolumeNotFound, format!("PVC {name}")))
            }
            Dependency::Secret { name, keys } => {
                let read = server.api::<Secret>(Some(&namespace)).get_opt(name).await;
                let secret = read.map_err(|error| failed(format!("read Secret {name}"), error))?;
                let object = match secret.map(|secret| secret.data.unwrap_or_default()) {
                    Some(data) => keys
                        .iter()
                        .find(|key| !data.contains_key(**key))
                        .map(|key| format!("Key {key} of Secret {name}")),
                    None => Some(format!("Secret {name}")),
                };
                object.map(|object| (HelperReason::SecretNotFound, object))
            }
        };
        if let Some((reason, object)) = missing {
            let message =
                format!("{object} does not exist in namespace {namespace}; create it or fix {field}");
            return Ok(Some(Failure { reason, message }));
        }
    }
    Ok(None)
}

pub(crate) fn status_address(pod: &Pod) -> Option<String> {
    Some(SocketAddr::new(pod_status::ip(pod)?.parse().ok()?, STATUS_PORT).to_string())
}
