//! Computes whether objects fit in a ResourceQuota once others are gone.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Container, PersistentVolumeClaim, Pod, ResourceQuota};
use kube::ResourceExt;
use kvorum_planner::pod_status;

use super::volumes::{class_of, requested};
use crate::objects::helper::parse_millis;

/// What a restore in place creates and deletes.
pub(super) struct Replacement<'a> {
    pub(super) members: usize,
    pub(super) pod: &'a Pod,
    pub(super) claim: Option<&'a PersistentVolumeClaim>,
    pub(super) helper: Option<&'a Pod>,
    /// The Pods that stop first. The old PVCs stay.
    pub(super) old: Vec<&'a Pod>,
}

/// Returns the first limit that the replacement would exceed. A quota with scopes is left to the dry runs.
pub(super) fn shortage(quota: &ResourceQuota, replacement: &Replacement<'_>) -> Option<String> {
    quota.spec.as_ref().filter(|spec| spec.scopes.is_none() && spec.scope_selector.is_none())?;
    let status = quota.status.as_ref()?;
    status.hard.iter().flatten().find_map(|(resource, limit)| {
        let Replacement { members, pod, claim, helper, old } = replacement;
        let member = usage(pod, resource) + claim.map_or(0, |claim| claim_usage(claim, resource));
        let needed = member * *members as u128 + helper.map_or(0, |helper| usage(helper, resource));
        let freed: u128 = old.iter().filter(|pod| !pod_status::has_ended(pod)).map(|pod| usage(pod, resource)).sum();
        let used = status.used.as_ref()?.get(resource)?;
        let exceeds = needed > 0 && parse_millis(&used.0)?.saturating_sub(freed) + needed > parse_millis(&limit.0)?;
        exceeds.then(|| {
            format!(
                "ResourceQuota {} has no room for {members} new members beside the old volumes ({resource}: {} of {} \
                 used); raise it",
                quota.name_any(),
                used.0,
                limit.0
            )
        })
    })
}

/// Returns what a quota charges for a PVC, in thousandths.
fn claim_usage(claim: &PersistentVolumeClaim, resource: &str) -> u128 {
    let of_class = class_of(claim).and_then(|class| resource.strip_prefix(class));
    match of_class.and_then(|rest| rest.strip_prefix(".storageclass.storage.k8s.io/")).unwrap_or(resource) {
        "persistentvolumeclaims" | "count/persistentvolumeclaims" => 1000,
        "requests.storage" => requested(claim).unwrap_or(0.0) as u128 * 1000,
        _ => 0,
    }
}

/// Evaluates an error such as `exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3` as if
/// `old` were gone. Returns `None` for any other error.
pub(super) fn fits_quota_without(old: &Pod, error: &str) -> Option<bool> {
    let (_, rest) = error.split_once("exceeded quota: ")?.1.split_once(", requested: ")?;
    let (requested, rest) = rest.split_once(", used: ")?;
    let (used, limited) = rest.split_once(", limited: ")?;
    let used = parse_amounts(used)?;
    let limited = parse_amounts(limited)?;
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
    let mut sidecars = 0_u128;
    let mut init_peak = 0_u128;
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

    #[test]
    fn new_members_get_the_share_of_the_old_pods_but_not_of_the_old_volumes() {
        let resources = json!({ "limits": { "memory": "1Gi" } });
        let pod = json!({ "spec": { "containers": [{ "name": "member", "resources": resources }] } });
        let pod: Pod = serde_json::from_value(pod).unwrap();
        let claim = json!({ "storageClassName": "fast", "resources": { "requests": { "storage": "5Gi" } } });
        let claim = serde_json::from_value(json!({ "spec": claim })).unwrap();
        let replacement = Replacement {
            members: 3,
            pod: &pod,
            claim: Some(&claim),
            helper: Some(&pod),
            old: vec![&pod; 3],
        };
        for (resource, used, limit, fits) in [
            ("requests.storage", "15Gi", "30Gi", true),
            ("requests.storage", "15Gi", "29Gi", false),
            ("persistentvolumeclaims", "3", "5", false),
            ("fast.storageclass.storage.k8s.io/requests.storage", "15Gi", "20Gi", false),
            ("slow.storageclass.storage.k8s.io/requests.storage", "30Gi", "20Gi", true),
            ("limits.memory", "3Gi", "4Gi", true),
            ("limits.memory", "3Gi", "3Gi", false),
            ("pods", "3", "3", false),
            ("services", "9", "2", true),
        ] {
            let status = json!({ "hard": { resource: limit }, "used": { resource: used } });
            let quota = serde_json::from_value(json!({ "spec": {}, "status": status })).unwrap();
            assert_eq!(shortage(&quota, &replacement).is_none(), fits, "{resource} {limit}");
        }
    }
}
