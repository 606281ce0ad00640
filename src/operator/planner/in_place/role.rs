//! Decides whether a restore in place declares itself the replacement of its source without being told to.

use kvorum_api::{KvorumClusterSpec, RestoreRole};
use kvorum_core::feature::FeatureLevel;

use crate::feature::cluster_level;
use crate::observed::Observed;

/// The members' image then has a `kvorumctl` that knows `--replace`.
const LEVEL: FeatureLevel = FeatureLevel(4);

/// `spec` is the one that the user wrote. `backed_up` is the cluster of the source's backup or schedule resource.
///
/// A staging cluster is also refreshed in place, from production's backups, so the source must be the cluster's own.
pub fn implies_replacement(observed: &Observed, spec: &KvorumClusterSpec, backed_up: Option<&str>) -> bool {
    let Some(request) = spec.recovery.restore.as_ref().filter(|request| request.role.is_none()) else {
        return false;
    };
    let has_own_store =
        observed.schedules.iter().flatten().any(|own| Some(&own.store) == request.store.as_ref());
    // A copy's schedule can share its original's store, and then selects the original's data.
    let is_copy = spec.bootstrap.restore.as_ref().is_some_and(|first| first.role == Some(RestoreRole::Copy));
    (backed_up == Some(&observed.cluster.name) || has_own_store)
        && !is_copy
        && cluster_level(observed) >= Some(LEVEL)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_clusters_own_data_implies_a_replacement() {
        for (first, role, is_own, level, expected) in [
            (None, None, true, 4, true),
            (None, None, false, 4, false),
            (None, None, true, 3, false),
            (None, Some("Copy"), true, 4, false),
            (Some("Copy"), None, true, 4, false),
        ] {
            let mut observed = crate::fixtures::look(&[]);
            observed.answers.clear();
            observed.status.feature_level = Some(level);
            let source = |role| json!({ "restore": { "schedule": { "name": "nightly" }, "role": role } });
            let spec =
                serde_json::from_value(json!({ "bootstrap": source(first), "recovery": source(role) }))
                    .unwrap();
            let backed_up = if is_own { &observed.cluster.name } else { "production" };
            assert_eq!(implies_replacement(&observed, &spec, Some(backed_up)), expected, "{spec:?}");
        }
    }
}
