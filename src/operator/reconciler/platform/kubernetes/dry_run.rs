//! Server-side dry run of the Pod that will replace a running one.
//!
//! The old Pod still holds its name and its share of any ResourceQuota. The dry run therefore uses another
//! name, and a quota error counts only if the new Pod would not fit after the old one is gone. The API server
//! checks quotas last, so such an error implies that validation and the other admission plugins passed.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, Pod};
use kube::ResourceExt;
use kube::api::PostParams;

use super::api_server::post_params;
use super::{Kubernetes, failed};
use crate::platform::PlatformError;
use crate::validate::bytes;

impl Kubernetes {
    /// Returns the API server's message if it would reject `pod` as the successor of `old`.
    pub(super) async fn dry_run_pod(
        &self,
        mut pod: Pod,
        old: Option<&Pod>,
    ) -> Result<Option<String>, PlatformError> {
        let name = pod.name_any();
        let unused_name = format!("{name}-dry-run");
        pod.metadata.name = Some(unused_name.clone());
        match self.api::<Pod>().create(&PostParams { dry_run: true, ..post_params() }, &pod).await {
            Ok(_) => Ok(None),
            // Storage detects a name conflict, after admission has passed.
            Err(kube::Error::Api(status)) if status.is_already_exists() => Ok(None),
            Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
                let fits = old.is_some_and(|old| fits_quota_without(old, &status.message) == Some(true));
                Ok((!fits).then(|| status.message.replace(&unused_name, &name)))
            }
            Err(error) => Err(failed(format!("dry-run Pod {name}"), error)),
        }
    }
}

/// Evaluates an error such as `exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3` as if
/// `old` were gone. Returns `None` for any other error.
fn fits_quota_without(old: &Pod, error: &str) -> Option<bool> {
    let (_, rest) = error.split_once("exceeded quota: ")?.1.split_once(", requested: ")?;
    let (requested, rest) = rest.split_once(", used: ")?;
    let (used, limited) = rest.split_once(", limited: ")?;
    let (used, limited) = (parse_amounts(used)?, parse_amounts(limited)?);
    for (resource, requested) in parse_amounts(requested)? {
        let used = *used.get(resource)?;
        // If the quota counts less than the old Pod uses, that Pod is outside its scope.
        let remaining = used.checked_sub(usage(old, resource)).unwrap_or(used);
        if remaining.saturating_add(requested) > *limited.get(resource)? {
            return Some(false);
        }
    }
    Some(true)
}

fn parse_amounts(list: &str) -> Option<BTreeMap<&str, u128>> {
    let amounts = list.split(',').map(|pair| {
        let (resource, quantity) = pair.split_once('=')?;
        Some((resource, parse_millis(quantity)?))
    });
    amounts.collect()
}

/// Parses a quantity into thousandths of its unit.
fn parse_millis(quantity: &str) -> Option<u128> {
    match quantity.strip_suffix('m') {
        Some(millis) => millis.parse().ok(),
        None => Some((bytes(quantity).or_else(|| quantity.parse().ok())? * 1000.0).round() as u128),
    }
}

/// Returns what a quota charges for `pod`, in thousandths. Includes containers that a webhook injected.
fn usage(pod: &Pod, resource: &str) -> u128 {
    if matches!(resource, "pods" | "count/pods") {
        return 1000;
    }
    let Some(spec) = &pod.spec else { return 0 };
    let limit = resource.strip_prefix("limits.");
    let name = limit.or(resource.strip_prefix("requests.")).unwrap_or(resource);
    let amount = |container: &Container| {
        let resources = container.resources.as_ref()?;
        let amounts = if limit.is_some() { &resources.limits } else { &resources.requests };
        parse_millis(&amounts.as_ref()?.get(name)?.0)
    };
    let (mut sidecars, mut init_peak) = (0_u128, 0_u128);
    for container in spec.init_containers.iter().flatten() {
        let total = sidecars + amount(container).unwrap_or(0);
        init_peak = init_peak.max(total);
        if container.restart_policy.as_deref() == Some("Always") {
            sidecars = total;
        }
    }
    let overhead = spec.overhead.as_ref().and_then(|overhead| parse_millis(&overhead.get(name)?.0));
    init_peak.max(sidecars + spec.containers.iter().filter_map(amount).sum::<u128>()) + overhead.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_old_pods_share_of_a_quota_is_discounted() {
        let resources = json!({ "requests": { "cpu": "250m" }, "limits": { "memory": "512Mi" } });
        let old = json!({ "spec": {
            "containers": [{ "name": "member", "resources": resources }],
            "initContainers": [{ "name": "proxy", "restartPolicy": "Always", "resources": resources }],
        } });
        let old: Pod = serde_json::from_value(old).unwrap();
        for (requested, used, limited, fits) in [
            ("pods=1", "pods=3", "pods=3", true),
            ("pods=1", "pods=3", "pods=2", false),
            ("pods=1", "pods=0", "pods=0", false),
            ("cpu=1,pods=1", "cpu=1500m,pods=3", "cpu=2,pods=3", true),
            ("requests.cpu=1001m", "requests.cpu=1500m", "requests.cpu=2", false),
            ("limits.memory=1Gi", "limits.memory=3Gi", "limits.memory=3Gi", true),
            ("limits.memory=1025Mi", "limits.memory=3Gi", "limits.memory=3Gi", false),
        ] {
            let error =
                format!("exceeded quota: q, requested: {requested}, used: {used}, limited: {limited}");
            assert_eq!(fits_quota_without(&old, &error), Some(fits), "{error}");
        }
        assert_eq!(fits_quota_without(&old, "failed quota: q: must specify limits.cpu"), None);
    }
}
