//! Finds the nodes and zones whose loss would cost the quorum, and the member whose move would help.
//!
//! A *domain* is a node or a zone. It is overloaded if it has more voters than the cluster can lose: more than one of
//! three, or more than two of five. That is avoidable if enough domains can run members.
//!
//! Nodes come first. A move relieves an overloaded node, or else relieves a zone without overloading a node, so a
//! sequence of moves always ends.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::names::MemberName;
use crate::observed::membership::{ListedMember, Membership};
use crate::observed::{Avoid, Nodes, Observed, Topology};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level {
    Node,
    Zone,
}

/// Returns whether `spec.replacement.rebalance` is on. Its default waits for the members, so that an upgrade of the
/// operator alone moves none.
pub(crate) fn rebalances(observed: &Observed) -> bool {
    let spec = &observed.spec;
    spec.replacement.rebalance.unwrap_or_else(|| {
        spec.replacement.enabled
            && spec.pod.topology_spread_constraints.is_empty()
            && crate::feature::has_default_release(observed)
    })
}

/// An overloaded domain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Risk {
    pub(crate) level: Level,
    pub(crate) domain: String,
    pub(crate) members: Vec<MemberName>,
    /// `None` if the nodes are unknown.
    pub(crate) is_avoidable: Option<bool>,
}

impl fmt::Display for Risk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.level == Level::Node { "node" } else { "zone" }, self.domain)
    }
}

/// Where the voters run.
pub(crate) struct Placement<'o> {
    voters: BTreeMap<MemberName, &'o str>,
    nodes: Option<&'o Nodes>,
    /// The size that the cluster must be safe at.
    size: usize,
}

impl<'o> Placement<'o> {
    /// Returns `None` if a voter has no node, or if a cluster of `size` cannot lose any voter.
    pub(crate) fn of(membership: &Membership<'o>, size: usize) -> Option<Self> {
        let voters = membership.managed_voters().map(|member| Some((member.name.clone(), member.node()?)));
        let nodes = match &membership.observed.topology {
            Topology::Irrelevant => return None,
            Topology::Known(nodes) => Some(nodes),
            Topology::Pending | Topology::Unreadable(_) => None,
        };
        (size >= 3 && membership.unmanaged.is_empty()).then_some(Self {
            voters: voters.collect::<Option<_>>()?,
            nodes,
            size,
        })
    }

    /// Returns an overloaded node, or else an overloaded zone if that is avoidable.
    pub(crate) fn risk(&self) -> Option<Risk> {
        self.overloaded(Level::Node)
            .or_else(|| self.overloaded(Level::Zone).filter(|risk| risk.is_avoidable == Some(true)))
    }

    pub(crate) fn overloaded(&self, level: Level) -> Option<Risk> {
        let (domain, members) =
            self.load(level, None).into_iter().max_by_key(|(_, members)| members.len())?;
        (members.len() > self.capacity()).then(|| Risk {
            level,
            domain: domain.to_owned(),
            members,
            is_avoidable: self.can_spread(level),
        })
    }

    /// Returns where the successor of `member` must not run, or `None` if no suitable node is left.
    pub(crate) fn destination(&self, risk: &Risk, member: &MemberName) -> Option<Avoid> {
        let full = |level| -> Vec<String> {
            let load = self.load(level, Some(member)).into_iter();
            load.filter(|(_, members)| members.len() >= self.capacity())
                .map(|(domain, _)| domain.to_owned())
                .collect()
        };
        let has_room = |avoid: &Avoid| {
            self.nodes.iter().flat_map(|nodes| &nodes.suitable).any(|node| {
                let is_in_free_zone = |zone: &str| avoid.zones.iter().all(|full| full != zone);
                !avoid.nodes.contains(node)
                    && (avoid.zones.is_empty() || self.domain(Level::Zone, node).is_some_and(is_in_free_zone))
            })
        };
        let crowded = self
            .load(Level::Node, Some(member))
            .into_values()
            .filter(|members| members.len() >= self.capacity());
        let neighbors = crowded.flatten().map(|name| name.to_string()).collect();
        let nodes_only = Avoid { nodes: full(Level::Node), neighbors, ..Avoid::default() };
        let both = Avoid { zones: full(Level::Zone), ..nodes_only.clone() };
        [Some(both), (risk.level == Level::Node).then_some(nodes_only)].into_iter().flatten().find(has_room)
    }

    /// Returns how many voters the cluster can lose.
    fn capacity(&self) -> usize {
        (self.size - 1) / 2
    }

    fn domain(&self, level: Level, node: &'o str) -> Option<&'o str> {
        match level {
            Level::Node => Some(node),
            Level::Zone => self.nodes?.zones.get(node).map(String::as_str),
        }
    }

    fn load(&self, level: Level, except: Option<&MemberName>) -> BTreeMap<&'o str, Vec<MemberName>> {
        let mut load = BTreeMap::<_, Vec<_>>::new();
        for (member, node) in self.voters.iter().filter(|(member, _)| Some(*member) != except) {
            if let Some(domain) = self.domain(level, node) {
                load.entry(domain).or_default().push(member.clone());
            }
        }
        load
    }

    /// Returns whether the voters fit into the domains without overloading one. A domain that accepts no new Pods
    /// counts only with the voters that it has.
    fn can_spread(&self, level: Level) -> Option<bool> {
        let open: BTreeSet<_> =
            self.nodes?.suitable.iter().filter_map(|node| self.domain(level, node)).collect();
        let closed = self.load(level, None).into_iter().filter(|(domain, _)| !open.contains(domain));
        let kept: usize = closed.map(|(_, members)| members.len().min(self.capacity())).sum();
        Some(open.len() * self.capacity() + kept >= self.size)
    }
}

/// Counts the other `members` in the zone of `member`, and on its node. A node without a zone is a zone of its own.
pub(crate) fn neighbors<'r, 'o: 'r>(
    observed: &Observed,
    member: &ListedMember<'_>,
    members: impl Iterator<Item = &'r ListedMember<'o>>,
) -> [usize; 2] {
    let Some(own) = member.node() else { return [0, 0] };
    let zone = observed.topology.zone_of(own);
    let nodes: Vec<_> =
        members.filter(|other| other.name != member.name).filter_map(ListedMember::node).collect();
    let in_zone = nodes
        .iter()
        .filter(|node| **node == own || (zone.is_some() && observed.topology.zone_of(node) == zone));
    [in_zone.count(), nodes.iter().filter(|node| **node == own).count()]
}

/// Returns the preferences that keep the spread when `predecessor` is replaced. They never keep a Pod from a node.
pub(crate) fn for_successor(membership: &Membership<'_>, predecessor: &MemberName) -> Avoid {
    let topology = &membership.observed.topology;
    let nodes = || {
        membership
            .managed_voters()
            .filter(|member| member.name != *predecessor)
            .filter_map(ListedMember::node)
    };
    let has_karpenter = matches!(topology, Topology::Known(nodes) if nodes.has_karpenter);
    Avoid {
        predecessor: Some(predecessor.clone()),
        occupied_nodes: if has_karpenter { Vec::new() } else { nodes().map(str::to_owned).collect() },
        occupied_zones: nodes().filter_map(|node| topology.zone_of(node)).map(str::to_owned).collect(),
        ..Avoid::default()
    }
}
