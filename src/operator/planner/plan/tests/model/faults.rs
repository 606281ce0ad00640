//! Faults of members, their volumes and their nodes.

use jiff::SignedDuration;

use super::World;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Node, PodState};
use crate::plan::owned_resources;

impl World {
    /// Terminates the member's Pod, and keeps its volume.
    pub(in crate::plan::tests) fn kill(&mut self, member: &MemberName) {
        self.record(|| format!("{member} is killed"));
        if let Some(volume) = self.volumes.get(member) {
            self.grants.remove(&volume.directory_id);
        }
        if let Some(pod) = self.pods.get_mut(member) {
            pod.state = PodState::Terminated { detail: "exit code 137".to_owned() };
        }
        self.elect();
    }

    /// Lets a crash-looping Pod run for a moment.
    pub(in crate::plan::tests) fn restart_container(&mut self, member: &MemberName) {
        if let Some(pod) = self.pods.get_mut(member) {
            (pod.state, pod.has_restarted) = (PodState::Running, true);
        }
    }

    /// Replaces the member's data with a copy of the data of `source`.
    pub(in crate::plan::tests) fn copy_volume(&mut self, member: &MemberName, source: &MemberName) {
        let data = self.data(source);
        if let Some(volume) = self.volumes.get_mut(member) {
            volume.data = data;
        }
        self.elect();
    }

    /// Deletes the member's volume, and terminates its Pod.
    pub(in crate::plan::tests) fn lose_volume(&mut self, member: &MemberName) {
        self.volumes.remove(member);
        self.kill(member);
    }

    pub(in crate::plan::tests) fn set_node(&mut self, member: &MemberName, node: Node) {
        self.nodes.insert(member.clone(), node);
    }

    /// Partitions the member from its peers and from the operator.
    pub(in crate::plan::tests) fn cut_off(&mut self, member: &MemberName) {
        self.cut_off.insert(member.clone());
        self.elect();
    }

    /// Heals the member's partition, and repairs its node. Returns false if there was no such fault.
    pub(in crate::plan::tests) fn come_back(&mut self, member: &MemberName) -> bool {
        let healed =
            [self.cut_off.remove(member), self.stuck.remove(member), self.nodes.remove(member).is_some()];
        self.elect();
        healed.contains(&true)
    }

    pub(in crate::plan::tests) fn wait(&mut self, seconds: i64) {
        self.now += SignedDuration::from_secs(seconds);
    }

    /// Deletes the member's Pod at once, so that no terminated Pod remains.
    pub(in crate::plan::tests) fn lose_pod(&mut self, member: &MemberName) {
        self.record(|| format!("the Pod of {member} is deleted"));
        self.pods.remove(member);
        self.elect();
    }

    /// Deletes the member's node and its Pod.
    pub(in crate::plan::tests) fn lose_node(&mut self, member: &MemberName) {
        self.set_node(member, Node::Gone);
        self.lose_pod(member);
    }

    /// Evicts a voter if the PodDisruptionBudget allows it, and returns whether it did.
    pub(in crate::plan::tests) fn evict(&mut self, voter: &MemberName) -> bool {
        let observed = self.observe();
        let budget = owned_resources(&EffectiveSpec::of(&observed), &observed);
        let is_ready = |name: &&MemberName| observed.pod(name).is_some_and(|pod| pod.ready);
        let ready: Vec<_> = budget.voters.iter().filter(is_ready).collect();
        if !ready.contains(&voter) || ready.len() <= budget.min_available as usize {
            return false;
        }
        self.record(|| format!("{voter} is evicted"));
        self.pods.get_mut(voter).unwrap().state = PodState::Stopping;
        self.elect();
        true
    }

    /// Cordons the member's node and evicts its Pod, as `kubectl drain` does.
    pub(in crate::plan::tests) fn drain(&mut self, name: &MemberName) {
        self.record(|| format!("the node of {name} is drained"));
        self.nodes.insert(name.clone(), Node::Cordoned);
        if let Some(pod) = self.pods.get_mut(name) {
            pod.state = PodState::Stopping;
        }
        self.elect();
    }
}
