//! Reads a cluster's NetworkPolicies and compares them with `spec.networkPolicy`.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::ResourceExt;
use kvorum_api::KvorumCluster;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::discovery_name;

use super::cache::Freshness;
use super::drift::Drift;
use super::{Kubernetes, Object, failed};
use crate::objects::{headless_name, network_policies};
use crate::platform::chain;

impl Object for NetworkPolicy {}

/// The observed policies of one cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Policies {
    pub(super) live: BTreeMap<String, NetworkPolicy>,
    pub(super) operator_namespace: String,
}

impl Kubernetes {
    /// Sets the namespace from which NetworkPolicies admit the operator.
    pub(crate) fn with_operator_namespace(self, namespace: &str) -> Self {
        Self { operator_namespace: namespace.to_owned(), ..self }
    }

    /// Reads the policies. A cluster without `spec.networkPolicy` is checked only until none is left.
    ///
    /// An error is reported as a blocked change, so that missing permissions never stop the repair of members.
    pub(super) async fn read_policies(&self, cluster: &KvorumCluster) -> Policies {
        let mut policies =
            Policies { live: BTreeMap::new(), operator_namespace: self.operator_namespace.clone() };
        let is_enabled = cluster.spec.network_policy.is_some();
        if !is_enabled && self.has_no_policies.load(Ordering::Relaxed) {
            return policies;
        }
        let discovery = cluster.spec.bootstrap.discovery.as_ref().and_then(|method| method.service.as_ref());
        let names = [Some(headless_name(&self.name)), discovery.map(|_| discovery_name(&self.name))];
        let is_clean = match self.server.read::<NetworkPolicy>(self.scope(), Freshness::Watched).await {
            Ok(listed) => {
                let managed = listed.into_iter().filter(|policy| names.contains(&policy.metadata.name));
                policies.live = managed.map(|policy| (policy.name_any(), policy)).collect();
                policies.live.is_empty()
            }
            Err(error) if is_enabled => {
                let message = chain(&failed("list NetworkPolicies", error));
                for name in names.iter().flatten() {
                    self.refused_objects.note(describe(name), message.clone());
                }
                false
            }
            Err(error) => matches!(error, kube::Error::Api(status) if status.code == 403),
        };
        self.has_no_policies.store(is_clean && !is_enabled, Ordering::Relaxed);
        policies
    }
}

/// Names a policy in the list of drifted or blocked objects.
pub(super) fn describe(name: &str) -> String {
    format!("NetworkPolicy {name}")
}

/// Returns the policies to apply or delete. Ingress rules must match exactly, because an extra one admits traffic.
pub(super) fn drifted(policies: &Policies, effective: &EffectiveSpec) -> Vec<Drift> {
    if effective.keeps_network_policies {
        return Vec::new();
    }
    let is_owned =
        |policy: &&NetworkPolicy| policy.owner_references().iter().any(|owner| owner.uid == effective.uid);
    let desired = network_policies(effective, &policies.operator_namespace);
    if desired.is_empty() {
        let obsolete = policies
            .live
            .values()
            .filter(is_owned)
            .filter(|policy| policy.metadata.deletion_timestamp.is_none());
        return obsolete.map(|policy| Drift::ObsoletePolicy(Box::new(policy.clone()))).collect();
    }
    let rules = |policy: &NetworkPolicy| {
        policy.spec.clone().map(|spec| (spec.pod_selector, spec.policy_types, spec.ingress))
    };
    let outdated = desired.into_iter().filter(|policy| {
        policies.live.get(&policy.name_any()).filter(is_owned).and_then(rules) != rules(policy)
    });
    outdated.map(|policy| Drift::Policy(Box::new(policy))).collect()
}
