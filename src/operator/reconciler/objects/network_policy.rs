//! NetworkPolicies for the members and for the operator's discovery service. They restrict only ingress.

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort, NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kvorum_planner::effective::EffectiveSpec;
use kvorum_planner::names::{CLIENT_PORT, DISCOVERY_PORT, PEER_PORT, discovery_name};

use super::discovery::DISCOVERY_LABEL;
use super::helper::HELPER_LABEL;
use super::{CLUSTER_LABEL, METRICS_PORT, headless_name, labels, match_labels, owned};

/// The chart sets this label to `true` on the operator's Pods.
const OPERATOR_LABEL: &str = "kvorum.dev/operator";

/// Returns the policies that `spec.networkPolicy` asks for.
pub(crate) fn network_policies(effective: &EffectiveSpec, operator_namespace: &str) -> Vec<NetworkPolicy> {
    let Some(settings) = &effective.spec.network_policy else { return Vec::new() };
    let cluster = &effective.name;
    let members = pods(CLUSTER_LABEL, cluster);
    let operator = NetworkPolicyPeer {
        namespace_selector: Some(match_labels(&[("kubernetes.io/metadata.name", operator_namespace)])),
        ..pods(OPERATOR_LABEL, "true")
    };
    // The metrics port shows the quotas of all tenants.
    let client_ports: &[u16] =
        if effective.spec.tenants.is_some() { &[CLIENT_PORT] } else { &[CLIENT_PORT, METRICS_PORT] };
    let rules = [
        allow(&[PEER_PORT], vec![members.clone()]),
        allow(
            &[CLIENT_PORT, METRICS_PORT],
            vec![members.clone(), operator.clone(), pods(HELPER_LABEL, cluster)],
        ),
        allow(client_ports, settings.clients.clone()),
        allow(&[METRICS_PORT], settings.metrics.clone()),
    ];
    let mut policies =
        vec![policy(effective, headless_name(cluster), CLUSTER_LABEL, rules.into_iter().flatten())];
    if effective.spec.bootstrap.discovery.as_ref().is_some_and(|discovery| discovery.service.is_some()) {
        let rule = allow(&[DISCOVERY_PORT], vec![members, operator]);
        policies.push(policy(effective, discovery_name(cluster), DISCOVERY_LABEL, rule));
    }
    policies
}

fn policy(
    effective: &EffectiveSpec,
    name: String,
    label: &str,
    rules: impl IntoIterator<Item = NetworkPolicyIngressRule>,
) -> NetworkPolicy {
    let spec = NetworkPolicySpec {
        pod_selector: Some(match_labels(&[(label, &effective.name)])),
        policy_types: Some(vec!["Ingress".to_owned()]),
        ingress: Some(rules.into_iter().collect()),
        egress: None,
    };
    NetworkPolicy { metadata: owned(name, effective, labels(&effective.name)), spec: Some(spec) }
}

/// Returns `None` without sources, because such a rule would admit all traffic.
fn allow(ports: &[u16], sources: Vec<NetworkPolicyPeer>) -> Option<NetworkPolicyIngressRule> {
    let ports = ports.iter().map(|port| NetworkPolicyPort {
        port: Some(IntOrString::Int((*port).into())),
        protocol: Some("TCP".to_owned()),
        end_port: None,
    });
    let sources: Vec<_> = sources.into_iter().map(normalize).collect();
    (!sources.is_empty())
        .then(|| NetworkPolicyIngressRule { from: Some(sources), ports: Some(ports.collect()) })
}

/// Drops empty lists and maps as the API server does, so that the stored policy compares equal.
fn normalize(mut peer: NetworkPolicyPeer) -> NetworkPolicyPeer {
    for selector in peer.pod_selector.iter_mut().chain(&mut peer.namespace_selector) {
        selector.match_labels.take_if(|labels| labels.is_empty());
        selector.match_expressions.take_if(|expressions| expressions.is_empty());
        for expression in selector.match_expressions.iter_mut().flatten() {
            expression.values.take_if(|values| values.is_empty());
        }
    }
    if let Some(block) = &mut peer.ip_block {
        block.except.take_if(|ranges| ranges.is_empty());
    }
    peer
}

fn pods(label: &str, value: &str) -> NetworkPolicyPeer {
    NetworkPolicyPeer { pod_selector: Some(match_labels(&[(label, value)])), ..NetworkPolicyPeer::default() }
}
