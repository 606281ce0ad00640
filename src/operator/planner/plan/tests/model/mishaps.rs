//! What happens to members, their disks and their nodes without anybody's asking.

use jiff::SignedDuration;

use super::World;
use crate::effective::EffectiveSpec;
use crate::names::MemberName;
use crate::observed::{Node, PodState};
use crate::plan::owned_resources;

impl World {
    /// Its process is gone, its disk stays.
    pub(in crate::plan::tests) fn kill(&mut self, member: &MemberName) {
        self.tell(|| format!("{member} is killed"));
        if let Some(volume) = self.volumes.get(member) {
            self.grant.remove(&volume.life);
        }
        if let Some(pod) = self.pods.get_mut(member) {
            pod.state = PodState::Terminated { detail: "exit code 137".to_owned() };
        }
        self.elect();
    }

    /// What ends again and again runs for a moment.
    pub(in crate::plan::tests) fn try_again(&mut self, member: &MemberName) {
        if let Some(pod) = self.pods.get_mut(member) {
            (pod.state, pod.has_restarted) = (PodState::Running, true);
        }
    }

    /// In place of its disk it is given a copy of another member's.
    pub(in crate::plan::tests) fn mistake_volume(&mut self, member: &MemberName, others: &MemberName) {
        let data = self.data(others);
        if let Some(volume) = self.volumes.get_mut(member) {
            volume.data = data;
        }
        self.elect();
    }

    /// Its process and its disk are gone.
    pub(in crate::plan::tests) fn lose_volume(&mut self, member: &MemberName) {
        self.volumes.remove(member);
        self.kill(member);
    }

    pub(in crate::plan::tests) fn set_node(&mut self, member: &MemberName, node: Node) {
        self.nodes.insert(member.clone(), node);
    }

    /// It runs, and nobody hears of it.
    pub(in crate::plan::tests) fn cut_off(&mut self, member: &MemberName) {
        self.cut_off.insert(member.clone());
        self.elect();
    }

    /// Nothing keeps it from the others any more, nor them from it. `false` when nothing did.
    pub(in crate::plan::tests) fn come_back(&mut self, member: &MemberName) -> bool {
        let away =
            [self.cut_off.remove(member), self.stuck.remove(member), self.nodes.remove(member).is_some()];
        self.elect();
        away.contains(&true)
    }

    /// So much time goes by.
    pub(in crate::plan::tests) fn wait(&mut self, seconds: i64) {
        self.now += SignedDuration::from_secs(seconds);
    }

    /// Its process is gone, and nothing tells that it was ever there.
    pub(in crate::plan::tests) fn lose_pod(&mut self, member: &MemberName) {
        self.tell(|| format!("the process of {member} vanishes"));
        self.pods.remove(member);
        self.elect();
    }

    /// Its node is gone, and its process with it.
    pub(in crate::plan::tests) fn lose_node(&mut self, member: &MemberName) {
        self.set_node(member, Node::Gone);
        self.lose_pod(member);
    }

    /// Evicts a voter if the PodDisruptionBudget allows it, and returns whether it did.
    pub(in crate::plan::tests) fn evict(&mut self, voter: &MemberName) -> bool {
        let observed = self.observe();
        let budget = owned_resources(&EffectiveSpec::of(&observed), &observed);
        let is_ready = |name: &&MemberName| observed.pod(*name).is_some_and(|pod| pod.ready);
        let ready: Vec<_> = budget.voters.iter().filter(is_ready).collect();
        if !ready.contains(&voter) || ready.len() <= budget.min_available as usize {
            return false;
        }
        self.tell(|| format!("{voter} is evicted"));
        self.pods.get_mut(voter).unwrap().state = PodState::Stopping;
        self.elect();
        true
    }

    /// As `kubectl drain` does: the node takes nobody, and the member is told to go.
    pub(in crate::plan::tests) fn drain(&mut self, name: &MemberName) {
        self.tell(|| format!("the node of {name} is drained"));
        self.nodes.insert(name.clone(), Node::Cordoned);
        if let Some(pod) = self.pods.get_mut(name) {
            pod.state = PodState::Stopping;
        }
        self.elect();
    }
}
