//! Nodes in zones, with a limited number of local volumes, and the scheduler that places Pods on them.
//!
//! A world without a site has a node and a volume for every member. Like kube-scheduler, this scheduler serves the
//! oldest Pod first. Among equal nodes it takes the first, so any better choice is due to the operator.

use std::collections::{BTreeMap, BTreeSet};

use super::World;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Node, Nodes, Observed, PodState, Topology};

/// A node's zone is the first letter of its name.
pub(super) type NodeName = &'static str;

#[derive(Clone, Default, PartialEq)]
pub(in crate::plan::tests) struct Site {
    pub(in crate::plan::tests) nodes: &'static [NodeName],
    pub(in crate::plan::tests) volumes_per_node: usize,
    /// A required anti-affinity allows one.
    pub(in crate::plan::tests) pods_per_node: usize,
    pub(in crate::plan::tests) down: BTreeSet<NodeName>,
    /// An outage may force members to share a zone.
    pub(super) had_outage: bool,
}

impl Site {
    pub(in crate::plan::tests) fn new(
        nodes: &'static [NodeName],
        volumes_per_node: usize,
        pods_per_node: usize,
    ) -> Self {
        Self { nodes, volumes_per_node, pods_per_node, ..Self::default() }
    }
}

fn zone(node: &str) -> &str {
    &node[..1]
}

impl World {
    /// Returns a settled cluster with one member for each entry of `members`.
    pub(in crate::plan::tests) fn on_site(site: Site, members: &[NodeName]) -> Self {
        let mut world = Self::settled(members.len().try_into().unwrap());
        for (volume, node) in world.volumes.values_mut().zip(members) {
            volume.node = Some(node);
        }
        for (pod, node) in world.pods.values_mut().zip(members) {
            pod.node = Some(node);
            pod.created = Some(jiff::Timestamp::UNIX_EPOCH);
        }
        world.site = Some(site);
        world.wait(7_200);
        world.settle();
        world.history.clear();
        world
    }

    /// The member's Pod is evicted, and its node accepts no Pods until the user repairs it.
    pub(in crate::plan::tests) fn start_outage(&mut self, member: &MemberName) {
        let site = self.site.as_mut().unwrap();
        site.down.extend(self.volumes[member].node);
        site.had_outage = true;
        self.lose_pod(member);
    }

    pub(super) fn pending_pods(&self) -> Vec<&MemberName> {
        let pending = self.pods.iter().filter(|(_, pod)| pod.state.is_starting() && pod.node.is_none());
        let mut pending: Vec<_> = pending.collect();
        pending.sort_by_key(|(_, pod)| pod.serial);
        pending.into_iter().map(|(name, _)| name).collect()
    }

    /// Gives the Pod a node and binds its PVC. Returns false if no node fits, or if an older Pod comes first.
    pub(super) fn schedule(&mut self, member: &MemberName) -> bool {
        let next = self.pending_pods().into_iter().find_map(|name| Some((name, self.best_node(name)?)));
        let Some((_, node)) = next.filter(|(name, _)| *name == member) else { return false };
        self.volumes.get_mut(member).unwrap().node = Some(node);
        self.pods.get_mut(member).unwrap().node = Some(node);
        true
    }

    fn best_node(&self, member: &MemberName) -> Option<NodeName> {
        let avoid = &self.pods[member].avoid;
        let bound = self.volumes.get(member)?.node;
        self.fitting_nodes(bound).min_by_key(|node| {
            // The user's spread constraint counts a predecessor too, but no terminating Pod.
            let pods = self.pods.values().filter(|pod| !pod.state.is_stopping());
            let spread = pods.filter(|pod| pod.node.map(zone) == Some(zone(node))).count();
            let on_node = avoid.occupied_nodes.iter().filter(|occupied| occupied == node).count();
            let in_zone = avoid.occupied_zones.iter().filter(|occupied| *occupied == zone(node)).count();
            (2 * on_node + in_zone, spread)
        })
    }

    fn fitting_nodes(&self, bound: Option<NodeName>) -> impl Iterator<Item = NodeName> {
        let site = self.site.as_ref().unwrap();
        site.nodes.iter().copied().filter(move |node| {
            let pods = self.pods.values().filter(|pod| pod.node == Some(node)).count();
            let has_volume =
                bound.map_or_else(|| self.volumes_on(node) < site.volumes_per_node, |bound| bound == *node);
            !site.down.contains(node) && pods < site.pods_per_node && has_volume
        })
    }

    pub(super) fn volumes_on(&self, node: NodeName) -> usize {
        self.volumes.values().filter(|volume| volume.node == Some(node)).count()
    }

    pub(super) fn observe_site(&self, observed: &mut Observed) {
        let Some(site) = &self.site else { return };
        let nodes = site.nodes.iter().map(|node| (*node).to_owned());
        observed.nodes = nodes.clone().map(|node| (node, Node::Usable)).collect();
        for (name, _) in self.nodes.iter().filter(|(_, state)| **state == Node::OutOfService) {
            let node = self.volumes.get(name).and_then(|volume| volume.node);
            observed.nodes.extend(node.map(|node| (node.to_owned(), Node::OutOfService)));
        }
        observed.topology = Topology::Known(Nodes {
            zones: nodes.clone().map(|node| (node.clone(), zone(&node).to_owned())).collect(),
            suitable: nodes.filter(|node| !site.down.contains(node.as_str())).collect(),
            has_karpenter: false,
        });
        for (name, volume) in observed.volumes_mut() {
            volume.node = self.volumes[name].node.map(str::to_owned);
        }
        let lacks_volumes = site.nodes.iter().all(|node| self.volumes_on(node) >= site.volumes_per_node);
        for (name, pod) in observed.pods_mut() {
            pod.node = self.pods[name].node.map(str::to_owned);
            let is_unbound = self.volumes.get(name).is_some_and(|volume| volume.node.is_none());
            if pod.state.is_starting() && is_unbound && lacks_volumes {
                pod.state = PodState::Starting { detail: "the PVC is unbound".to_owned() };
            }
        }
    }

    /// Checks a cluster that began with at least three voters in three zones, once all nodes are back.
    pub(in crate::plan::tests) fn assert_no_worse(&self) {
        let replicas = usize::try_from(self.spec.replicas).unwrap();
        assert!(self.voters() >= replicas.min(3), "a voter is lost for good");
        assert_eq!(self.serving_voters(), self.voters(), "a voter stays down");
        let wanted = EffectiveSpec::of(&self.observe()).settings;
        let mut per_zone = BTreeMap::<_, usize>::new();
        for (name, pod) in self.pods.iter().filter(|(name, _)| self.votes(name)) {
            assert!(pod.settings == wanted, "the update never reaches {name}");
            *per_zone.entry(pod.node.map(zone)).or_default() += 1;
        }
        if self.site.as_ref().is_some_and(|site| !site.had_outage) {
            let even = self.voters().div_ceil(3);
            assert!(
                per_zone.values().all(|voters| *voters <= even),
                "the voters are not spread: {per_zone:?}"
            );
        }
        let is_moving = self.member_to_replace.is_some_and(|ordinal| self.votes(&self.name(ordinal)));
        if self.voters() == replicas && !is_moving {
            let in_use = self.volumes.values().filter(|volume| !volume.annotations.retired).count();
            assert_eq!([self.pods.len(), in_use], [replicas; 2], "a Pod or a PVC is left over");
        } else {
            assert_eq!(
                self.fitting_nodes(None).next(),
                None,
                "the change waits although a node has capacity"
            );
            assert!(self.asked().is_some(), "the user is not told what is missing");
        }
    }
}
