//! Compares `spec.service.aliases` with the live Services.
//!
//! Users choose these names, so a Service of that name may belong to someone else. A missing alias is therefore created,
//! never applied: server-side apply would merge it into a Service without conflicting fields, or into another cluster's.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;
use kvorum_planner::effective::EffectiveSpec;
use serde_json::{Value, json};

use crate::objects::{ALIAS_LABEL, CLUSTER_LABEL, alias_services};

/// A change to one alias.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum AliasChange {
    Create(Box<Service>),
    Update { name: String, patch: Value },
    Delete(Box<Service>),
}

impl AliasChange {
    pub(super) fn name(&self) -> String {
        match self {
            Self::Create(service) | Self::Delete(service) => service.name_any(),
            Self::Update { name, .. } => name.clone(),
        }
    }
}

/// Returns whether the operator created `service` as an alias for this cluster, or for an orphaning predecessor.
pub(super) fn is_alias(service: &Service, cluster: &str, uid: &str) -> bool {
    let owners = service.owner_references();
    [CLUSTER_LABEL, ALIAS_LABEL]
        .iter()
        .all(|key| service.labels().get(*key).is_some_and(|label| label == cluster))
        && (owners.is_empty() || owners.iter().any(|owner| owner.uid == uid))
}

/// `services` are those with the cluster's label.
pub(super) fn changes(services: &BTreeMap<String, Service>, effective: &EffectiveSpec) -> Vec<AliasChange> {
    let mut live: BTreeMap<_, _> =
        services.iter().filter(|(_, service)| is_alias(service, &effective.name, &effective.uid)).collect();
    let mut changes = Vec::new();
    let mut obsolete = Vec::new();
    for desired in alias_services(effective) {
        match live.remove(&desired.name_any()) {
            None => changes.push(AliasChange::Create(Box::new(desired))),
            Some(current) if is_current(current, &desired) => {}
            // `clusterIP` is immutable, so the Service is deleted first and created in a later reconcile.
            Some(current) if is_headless(current) != is_headless(&desired) => obsolete.push(current),
            Some(current) => changes
                .push(AliasChange::Update { name: desired.name_any(), patch: patch(current, &desired) }),
        }
    }
    obsolete.extend(live.into_values());
    obsolete.retain(|service| service.metadata.deletion_timestamp.is_none());
    changes.extend(obsolete.into_iter().map(|service| AliasChange::Delete(Box::new(service.clone()))));
    changes
}

pub(super) fn is_headless(service: &Service) -> bool {
    service.spec.as_ref().and_then(|spec| spec.cluster_ip.as_deref()) == Some("None")
}

fn is_current(live: &Service, desired: &Service) -> bool {
    let routing =
        |service: &Service| service.spec.clone().map(|spec| (spec.type_, spec.selector, spec.ports));
    routing(live) == routing(desired) && !live.owner_references().is_empty()
}

/// Returns a merge patch, which fails if the Service has changed since it was read.
fn patch(live: &Service, desired: &Service) -> Value {
    let mut patch = json!(desired);
    patch["metadata"]["resourceVersion"] = json!(live.resource_version());
    for key in live.spec.iter().flat_map(|spec| &spec.selector).flat_map(BTreeMap::keys) {
        if patch["spec"]["selector"].get(key).is_none() {
            patch["spec"]["selector"][key] = Value::Null;
        }
    }
    patch
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_planner::effective::EffectiveSpec;
    use kvorum_planner::observed::Observed;

    fn cluster(aliases: Value) -> EffectiveSpec {
        let spec = serde_json::from_value(json!({ "service": { "aliases": aliases } })).unwrap();
        EffectiveSpec::of(&Observed { spec, ..Observed::empty() })
    }

    #[test]
    fn only_the_clusters_own_alias_is_updated_or_deleted() {
        let before = cluster(json!([{ "name": "etcd" }]));
        let moved = cluster(json!([{ "name": "etcd", "port": 4001 }]));
        let removed = cluster(json!([]));
        let own = alias_services(&before).remove(0);
        let changes =
            |live: &Service, effective| changes(&[("etcd".to_owned(), live.clone())].into(), effective);
        assert_eq!(changes(&own, &before), []);
        assert!(
            matches!(&changes(&own, &moved)[..], [AliasChange::Update { patch, .. }] if patch["spec"]["ports"][0]["port"] == 4001)
        );
        assert!(matches!(changes(&own, &removed)[..], [AliasChange::Delete(_)]));
        let headless = cluster(json!([{ "name": "etcd", "memberPrefix": "etcd" }]));
        assert!(matches!(changes(&own, &headless)[..], [AliasChange::Delete(_)]));
        assert_eq!(changes(&alias_services(&headless)[0], &headless), []);

        let mut orphan = own.clone();
        orphan.metadata.owner_references = None;
        assert!(matches!(changes(&orphan, &before)[..], [AliasChange::Update { .. }]));
        let mut unlabeled = own.clone();
        unlabeled.labels_mut().remove(ALIAS_LABEL);
        let mut foreign = own;
        foreign.owner_references_mut()[0].uid = "another".to_owned();
        for service in [unlabeled, foreign] {
            assert!(matches!(changes(&service, &moved)[..], [AliasChange::Create(_)]));
            assert_eq!(changes(&service, &removed), []);
        }
    }
}
