//! Classifies Nodes, and finds the node that a volume is bound to.

use k8s_openapi::api::core::v1::{Node as KubeNode, PersistentVolume, Taint, Toleration};
use kube::ResourceExt;
use kvorum_planner::observed::Node;

/// Topology keys that identify one node, in addition to those that end in `/node`.
const NODE_KEYS: &[&str] = &["kubernetes.io/hostname", "openebs.io/nodename", "openebs.io/nodeid"];

/// An administrator or a remediation controller sets this taint to confirm that a node is down and writes to no volume.
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";

const CORDON: &str = "node.kubernetes.io/unschedulable";

/// Autoscalers set these taints on a node that they are about to remove.
const REMOVAL_TAINTS: &[&str] = &["ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"];

/// Taints with this prefix describe a node's condition. They do not mean that it is being drained.
const CONDITION_PREFIX: &str = "node.kubernetes.io/";

/// The label by which a volume's node affinity selects a single node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodePin {
    pub(super) label: String,
    pub(super) node: String,
}

impl NodePin {
    /// Returns whether the node with this pin's name is the right one, which it is unless its label differs.
    pub(super) fn accepts_namesake(&self, node: &KubeNode) -> bool {
        node.labels().get(&self.label).is_none_or(|value| *value == self.node)
    }
}

/// Returns the only node that can mount the volume, if there is just one.
pub(super) fn pin_of(volume: &PersistentVolume) -> Option<NodePin> {
    let terms = &volume.spec.as_ref()?.node_affinity.as_ref()?.required.as_ref()?.node_selector_terms;
    let [term] = terms.as_slice() else { return None };
    let names_node = |key: &str| NODE_KEYS.contains(&key) || key.ends_with("/node");
    let mut named = term.match_expressions.iter().flatten().filter(|expression| names_node(&expression.key));
    let expression = named.next().filter(|expression| expression.operator == "In")?;
    match expression.values.as_deref() {
        Some([node]) => Some(NodePin { label: expression.key.clone(), node: node.clone() }),
        Some(_) | None => None,
    }
}

pub(super) fn state(node: Option<&KubeNode>, tolerations: &[Toleration]) -> Node {
    let Some(spec) = node.map(|node| node.spec.clone().unwrap_or_default()) else { return Node::Gone };
    let taints = spec.taints.unwrap_or_default();
    if taints.iter().any(|taint| taint.key == OUT_OF_SERVICE) {
        return Node::OutOfService;
    }
    let cordon = Taint { key: CORDON.to_owned(), effect: "NoSchedule".to_owned(), ..Taint::default() };
    let tolerates_cordon = tolerations.iter().any(|toleration| tolerates(toleration, &cordon));
    let cordoned = spec.unschedulable == Some(true) && !tolerates_cordon;
    let evicts = |taint: &Taint| {
        let is_custom = !taint.key.starts_with(CONDITION_PREFIX) && taint.effect != "PreferNoSchedule";
        is_custom && !tolerations.iter().any(|toleration| tolerates(toleration, taint))
    };
    let is_being_removed = taints.iter().any(|taint| REMOVAL_TAINTS.contains(&taint.key.as_str()));
    match cordoned {
        _ if is_being_removed => Node::Draining,
        true if taints.iter().any(evicts) => Node::Draining,
        true => Node::Cordoned,
        false => Node::Usable,
    }
}

pub(super) fn tolerates(toleration: &Toleration, taint: &Taint) -> bool {
    let is_wildcard = |field: &Option<String>| field.as_deref().unwrap_or_default().is_empty();
    let equals = |field: &Option<String>, value: &str| field.as_deref() == Some(value);
    let effect = is_wildcard(&toleration.effect) || equals(&toleration.effect, &taint.effect);
    let key = is_wildcard(&toleration.key) || equals(&toleration.key, &taint.key);
    let exists = equals(&toleration.operator, "Exists");
    effect
        && key
        && (exists || toleration.value.clone().unwrap_or_default() == taint.value.clone().unwrap_or_default())
}
