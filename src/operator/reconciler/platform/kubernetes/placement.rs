//! Which nodes accept a member's Pod. It follows the scheduler's rules for labels and taints, but not for resources.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use k8s_openapi::api::core::v1::{Node, NodeSelectorRequirement, NodeSelectorTerm};
use kube::ResourceExt;
use kvorum_api::{PodSettings, REPLICAS_MAX};
use kvorum_planner::observed::{Nodes, Observed};

use super::nodes::tolerates;
use crate::objects::ZONE;

/// A node that has just returned may fail again.
const READY_MIN: SignedDuration = SignedDuration::from_secs(30);

const KARPENTER_POOL: &str = "karpenter.sh/nodepool";

/// Summarizes `all` nodes, by name, for one cluster.
pub(super) fn summarize(all: &BTreeMap<String, Node>, observed: &Observed) -> Nodes {
    let running = observed.pods().filter_map(|(_, pod)| pod.node.as_ref());
    let used: Vec<_> =
        running.chain(observed.volumes().filter_map(|(_, volume)| volume.node.as_ref())).collect();
    let mut nodes = Nodes::default();
    let mut per_zone = BTreeMap::<_, i32>::new();
    for (name, node) in all {
        nodes.has_karpenter |= node.labels().contains_key(KARPENTER_POOL);
        let zone = node.labels().get(ZONE);
        let count = per_zone.entry(zone).or_default();
        let is_used = used.contains(&name);
        let is_suitable = (is_used || *count <= REPLICAS_MAX)
            && is_ready(node, observed)
            && accepts(name, node, &observed.spec.pod);
        if is_suitable {
            *count += i32::from(!is_used);
            nodes.suitable.push(name.clone());
        }
        if is_suitable || is_used {
            nodes.zones.extend(zone.map(|zone| (name.clone(), zone.clone())));
        }
    }
    nodes
}

fn is_ready(node: &Node, observed: &Observed) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| {
        let since = condition.last_transition_time.as_ref();
        (condition.type_.as_str(), condition.status.as_str()) == ("Ready", "True")
            && since.is_none_or(|since| observed.now.duration_since(since.0) >= READY_MIN)
    })
}

fn accepts(name: &str, node: &Node, pod: &PodSettings) -> bool {
    let spec = node.spec.as_ref();
    let labels = node.labels();
    let taints = spec.iter().flat_map(|spec| spec.taints.iter().flatten());
    let mut taints = taints.filter(|taint| taint.effect != "PreferNoSchedule");
    let affinity = pod.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref());
    let required =
        affinity.and_then(|affinity| affinity.required_during_scheduling_ignored_during_execution.as_ref());
    spec.is_none_or(|spec| spec.unschedulable != Some(true))
        && taints.all(|taint| pod.tolerations.iter().any(|toleration| tolerates(toleration, taint)))
        && pod.node_selector.iter().all(|(key, value)| labels.get(key) == Some(value))
        && required.is_none_or(|selector| {
            selector.node_selector_terms.iter().any(|term| matches(term, name, labels))
        })
}

fn matches(term: &NodeSelectorTerm, name: &str, labels: &BTreeMap<String, String>) -> bool {
    let by_label = term
        .match_expressions
        .iter()
        .flatten()
        .map(|rule| holds(rule, labels.get(&rule.key).map(String::as_str)));
    let by_name = term.match_fields.iter().flatten().map(|rule| holds(rule, Some(name)));
    // An empty term matches no node.
    by_label.chain(by_name).reduce(|all, holds| all && holds) == Some(true)
}

fn holds(rule: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let values = rule.values.as_deref().unwrap_or_default();
    let is_listed = value.is_some_and(|value| values.iter().any(|listed| listed == value));
    let order = || Some(value?.parse::<i64>().ok()?.cmp(&values.first()?.parse().ok()?));
    match rule.operator.as_str() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => order().is_some_and(|order| order.is_gt()),
        "Lt" => order().is_some_and(|order| order.is_lt()),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_node_must_be_ready_selected_and_tolerated() {
        let node = |labels: Value, spec: Value, ready: &str, since: &str| -> Node {
            let conditions = json!([{ "type": "Ready", "status": ready, "lastTransitionTime": since }]);
            let node = json!({ "metadata": { "labels": labels }, "spec": spec, "status": { "conditions": conditions } });
            serde_json::from_value(node).unwrap()
        };
        let long_ago = "2026-03-01T00:00:00Z";
        let just_now = "2026-03-01T11:59:50Z";
        let labels = || json!({ "pool": "db", "cores": "8", ZONE: "a" });
        let taint = |key: &str, effect: &str| json!({ "taints": [{ "key": key, "effect": effect }] });
        let all = [
            ("plain", node(labels(), json!({}), "True", long_ago)),
            ("tolerated", node(labels(), taint("db", "NoSchedule"), "True", long_ago)),
            ("discouraged", node(labels(), taint("gpu", "PreferNoSchedule"), "True", long_ago)),
            ("tainted", node(labels(), taint("gpu", "NoSchedule"), "True", long_ago)),
            ("cordoned", node(labels(), json!({ "unschedulable": true }), "True", long_ago)),
            ("down", node(labels(), json!({}), "Unknown", long_ago)),
            ("returned", node(labels(), json!({}), "True", just_now)),
            ("excluded", node(labels(), json!({}), "True", long_ago)),
            ("small", node(json!({ "pool": "db", "cores": "2" }), json!({}), "True", long_ago)),
            ("web", node(json!({ "pool": "web", "cores": "8" }), json!({}), "True", long_ago)),
        ];
        let term = json!({
            "matchExpressions": [{ "key": "cores", "operator": "Gt", "values": ["4"] }],
            "matchFields": [{ "key": "metadata.name", "operator": "NotIn", "values": ["excluded"] }],
        });
        let mut observed = Observed { now: "2026-03-01T12:00:00Z".parse().unwrap(), ..Observed::empty() };
        observed.spec.pod = serde_json::from_value(json!({
            "nodeSelector": { "pool": "db" },
            "tolerations": [{ "key": "db", "operator": "Exists" }],
            "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": { "nodeSelectorTerms": [term] } } },
        }))
        .unwrap();
        let nodes = summarize(&all.map(|(name, node)| (name.to_owned(), node)).into(), &observed);
        assert_eq!(nodes.suitable, ["discouraged", "plain", "tolerated"]);
        assert_eq!(nodes.zones.len(), 3);
    }
}
