//! Members without PVCs: their volumes end with their Pods, and their servers restart in them.

use super::World;
use super::look::ObservedObjects;
use crate::names::MemberName;
use crate::observed::{PodState, VolumeAnnotations, VolumeState};

impl World {
    /// A terminating Pod may still use its volume, but the operator no longer observes that.
    pub(super) fn end_ephemeral_volumes(&mut self) {
        let ephemeral = self.volumes.iter().filter(|(_, volume)| volume.is_ephemeral);
        for name in Vec::from_iter(ephemeral.map(|(name, _)| name.clone())) {
            match self.pods.get(&name).map(|pod| &pod.state) {
                None | Some(PodState::Terminated { .. }) => drop(self.volumes.remove(&name)),
                Some(PodState::Stopping) => self.volumes.get_mut(&name).unwrap().state = VolumeState::Lost,
                Some(_) => {}
            }
        }
    }

    pub(super) fn ask_to_restart(
        &mut self,
        member: &MemberName,
        hold: bool,
        annotations: &VolumeAnnotations,
        found: &ObservedObjects,
    ) -> bool {
        assert!(found.volumes[member].is_ephemeral, "{member} has a PVC");
        let is_annotated = self.annotate(member, annotations, found);
        is_annotated && self.pod(member, found).map(|pod| pod.is_asked_to_hold = hold).is_some()
    }

    /// Returns whether the server has found another mode in its Pod's annotations.
    pub(super) fn needs_restart(&self, member: &MemberName) -> bool {
        let Some(volume) = self.volumes.get(member).filter(|volume| volume.is_ephemeral) else {
            return false;
        };
        let (pod, token) = (&self.pods[member], &volume.annotations.token);
        let differs =
            pod.holds != pod.is_asked_to_hold || (!pod.holds && token.is_some() && *token != pod.token);
        pod.state == PodState::Running && differs && !self.cut_off.contains(member)
    }

    /// Starts the server again on the same directory. A node that is cut off has not received the new annotations.
    pub(in crate::plan::tests) fn restart_server(&mut self, member: &MemberName) {
        let (Some(volume), Some(pod)) = (self.volumes.get(member), self.pods.get_mut(member)) else { return };
        if pod.state != PodState::Running {
            return;
        }
        self.grants.remove(&volume.directory_id);
        if volume.is_ephemeral && !self.cut_off.contains(member) {
            pod.holds = pod.is_asked_to_hold;
            pod.token = volume.annotations.token.clone().filter(|_| !pod.holds);
        }
        let has_rejected_token =
            pod.token.clone().is_some_and(|token| !self.apply_recovery_token(member, &token));
        self.pods.get_mut(member).unwrap().has_rejected_token = has_rejected_token;
        self.elect();
        self.check();
    }

    /// Empties the volume under a Pod that stays, as the reboot of a node does to one in memory.
    pub(super) fn reboot(&mut self, member: &MemberName) {
        let directory_id = self.fresh_directory_id();
        if let Some(volume) = self.volumes.get_mut(member).filter(|volume| volume.is_ephemeral) {
            (volume.data, volume.directory_id) = (None, directory_id);
        }
        self.restart_server(member);
    }

    /// Returns whether the budget that was last applied allows the eviction. A learner is never ready.
    pub(super) fn may_evict(&self, member: &MemberName) -> bool {
        let is_ready = |name| self.listed(name).is_some_and(|listed| !listed.learner && self.serves(listed));
        let (pod, min_available) = (&self.pods[member], self.applied_budget.unwrap_or_default() as usize);
        let others = self.pods.keys().filter(|name| *name != member && is_ready(name)).count();
        !pod.state.is_stopping() && (pod.state != PodState::Running || others >= min_available)
    }
}
