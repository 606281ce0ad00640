//! Tells `kvorumctl` where a cluster runs, so that it can decide which backups are the cluster's own.
//!
//! Neither a schedule nor a store shows that: a rehearsal has the same manifests, and a staging cluster is refreshed in
//! place from production's backups. So each backup records the namespace, the name and the Kubernetes cluster that
//! wrote it. Backups from before 0.7 record none. In a restore in place, they are the cluster's own if they have the ID of
//! the cluster that it replaces, unless that is a copy.

use kvorum_api::RestoreRole;

use crate::observed::Observed;

/// Returns what the backups of a cluster record as their owner.
pub fn owner(namespace: &str, cluster: &str) -> String {
    format!("{namespace}/{cluster}")
}

/// Returns the owner and the cluster ID whose backups a restore prefers.
pub fn replaced_identities(observed: &Observed) -> Option<String> {
    // A copy in another Kubernetes cluster can have the namespace and name of its original.
    if observed.spec.bootstrap.restore.as_ref().is_some_and(|first| first.role == Some(RestoreRole::Copy)) {
        return None;
    }
    let mut identities = vec![owner(&observed.cluster.namespace, &observed.cluster.name)];
    // Copied volumes have the cluster ID of their original.
    if observed.copied_from().is_none() {
        let replaced = observed.current_restore().and_then(|current| current.replaced.as_ref());
        identities.extend(replaced.and_then(|replaced| replaced.cluster_id.clone()));
    }
    Some(identities.join(","))
}
