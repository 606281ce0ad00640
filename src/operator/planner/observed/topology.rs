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
}

/// The nodes and zones that a new member must not be scheduled to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoid {
    pub nodes: Vec<String>,
    pub zones: Vec<String>,
    /// The member that it replaces, whose node and zone are about to become free.
    #[doc(hidden)]
    pub predecessor: Option<crate::names::MemberName>,
    /// The members that stay on `nodes`.
    #[doc(hidden)]
    pub neighbors: Vec<String>,
}
