//! The nodes and zones that members run in or could move to.

use std::collections::BTreeMap;

/// What is known of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Topology {
    /// The platform has no nodes, or the cluster is too small to survive the loss of one.
    #[default]
    Irrelevant,
    /// The nodes have not been listed yet.
    Pending,
    /// Contains why the nodes cannot be listed.
    Unreadable(String),
    Known(Nodes),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    /// The zone of each node that runs a member or is in `suitable`, if it has one.
    pub zones: BTreeMap<String, String>,
    /// Ready nodes that accept a member's Pod. A large zone is cut off after more nodes than a cluster has members.
    pub suitable: Vec<String>,
    /// Karpenter provides some of the nodes. It adds none for a Pod that selects nodes by name.
    pub has_karpenter: bool,
}

/// The nodes and zones that a new member must not or should not be scheduled to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoid {
    pub nodes: Vec<String>,
    pub zones: Vec<String>,
    /// The member that it replaces, whose node and zone are about to become free.
    pub predecessor: Option<crate::names::MemberName>,
    /// The members that stay on `nodes`.
    pub neighbors: Vec<String>,
    /// The node of each voter that stays. Other nodes are only preferred.
    pub occupied_nodes: Vec<String>,
    /// The zone of each voter that stays. Other zones are only preferred.
    pub occupied_zones: Vec<String>,
}

impl Topology {
    /// Returns the node's zone, if it is known.
    pub(crate) fn zone_of(&self, node: &str) -> Option<&str> {
        let Self::Known(nodes) = self else { return None };
        nodes.zones.get(node).map(String::as_str)
    }
}
