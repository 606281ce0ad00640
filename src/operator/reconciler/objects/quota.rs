//! Derives a member's space quota from the size of its volume.

use k8s_openapi::api::core::v1::Pod;
use kvorum_api::{KvorumCluster, KvorumClusterSpec};
pub(crate) use kvorum_core::space::DEFAULT_QUOTA_BYTES as SERVER_DEFAULT;
use kvorum_planner::limits::derived_quota;

use super::MEMBER;

const GIB: f64 = (1 << 30) as f64;

/// Where the members of a cluster keep their values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Values {
    /// Kvorum 0.1 or feature level 0.
    InMemory,
    OnVolume,
}

impl Values {
    pub(crate) fn of(cluster: &KvorumCluster) -> Self {
        match cluster.status.as_ref().filter(|status| status.cluster_id.is_some()) {
            Some(status) if status.feature_level >= Some(1) => Values::OnVolume,
            Some(_) => Values::InMemory,
            None => Self::of_new_members(&cluster.spec),
        }
    }

    /// An image's release is unknown until it runs. It is assumed to be later than Kvorum 0.1.
    pub(crate) fn of_new_members(spec: &KvorumClusterSpec) -> Self {
        if spec.feature_level == Some(0) { Values::InMemory } else { Values::OnVolume }
    }
}

/// Returns the volume size to derive a quota from. Capacity beyond the spec raises the quota at most to the server's
/// default, because a replacement member's volume may have only the size in the spec.
pub(crate) fn usable_bytes(capacity: f64, requested: f64) -> f64 {
    capacity.min(requested.max(5.0 * GIB))
}

/// Returns the quota for a volume of `volume_bytes`, or `None` if that is the server's default.
pub(crate) fn quota_bytes(volume_bytes: f64, values: Values) -> Option<u64> {
    Some(default_quota_bytes(volume_bytes, values)).filter(|quota| *quota != SERVER_DEFAULT)
}

pub(crate) fn default_quota_bytes(volume_bytes: f64, values: Values) -> u64 {
    derived_quota(volume_bytes, values == Values::OnVolume)
}

/// Returns whether `pod` must restart because its volume has grown to `volume_bytes`. A quota above the server's
/// default never causes a restart; it applies when the Pod is next created.
pub(crate) fn is_quota_outdated(pod: &Pod, extra_args: &[String], volume_bytes: f64) -> bool {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let args = containers
        .filter(|container| container.name == MEMBER)
        .flat_map(|member| member.args.iter().flatten());
    let current = args
        .filter(|arg| !extra_args.contains(arg))
        .find_map(|arg| arg.strip_prefix("--quota-backend-bytes=")?.parse::<u64>().ok());
    current.is_some_and(|current| current < default_quota_bytes(volume_bytes, Values::InMemory))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_values_on_disk_get_more_than_the_default() {
        let quotas = |gib| [Values::InMemory, Values::OnVolume].map(|values| quota_bytes(gib * GIB, values));
        assert_eq!(quotas(1.0), [Some(256 << 20); 2]);
        assert_eq!(quotas(5.0), [None; 2]);
        assert_eq!(quotas(21.0), [None, Some(8 << 30)]);
    }

    #[test]
    fn an_oversized_volume_gets_the_quota_of_a_replacement() {
        let quota = |capacity, requested| {
            quota_bytes(usable_bytes(capacity * GIB, requested * GIB), Values::OnVolume)
        };
        assert_eq!(quota(100.0, 8.0), quota(8.0, 8.0));
        assert_eq!([quota(100.0, 5.0), quota(100.0, 1.0)], [None; 2]);
        assert_eq!(quota(1.0, 8.0), Some(256 << 20));
    }

    #[test]
    fn only_the_expansion_of_a_small_volume_restarts_a_pod() {
        for gib in [0.0625, 1.0, 4.0, 5.0, 21.0] {
            for values in [Values::InMemory, Values::OnVolume] {
                let args =
                    quota_bytes(gib * GIB, values).map(|bytes| [format!("--quota-backend-bytes={bytes}")]);
                let pod = from_value(json!({ "spec": { "containers": [{ "name": MEMBER, "args": args }] } }))
                    .unwrap();
                assert!(!is_quota_outdated(&pod, &[], gib * GIB), "{gib}");
                assert_eq!(is_quota_outdated(&pod, &[], 100.0 * GIB), gib < 4.5, "{gib}");
            }
        }
    }

    #[test]
    fn only_feature_level_0_counts_as_in_memory() {
        let new = |spec| KvorumCluster::new("db", from_value(spec).unwrap());
        assert_eq!(Values::of(&new(json!({ "featureLevel": 0 }))), Values::InMemory);
        for spec in [json!({}), json!({ "image": "other" })] {
            assert_eq!(Values::of(&new(spec)), Values::OnVolume);
        }
        for (level, values) in
            [(None, Values::InMemory), (Some(0), Values::InMemory), (Some(1), Values::OnVolume)]
        {
            let mut cluster = new(json!({}));
            let status = cluster.status.insert(Default::default());
            (status.cluster_id, status.feature_level) = (Some("1".into()), level);
            assert_eq!(Values::of(&cluster), values);
        }
    }
}
