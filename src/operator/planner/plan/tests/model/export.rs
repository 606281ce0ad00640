//! A backup of the namespace's objects, and its restore as Velero does it: without the status, and without volume data.

use std::collections::BTreeMap;

use kvorum_api::KvorumClusterSpec;

use super::shared::Shared;
use super::{World, WorldPod, WorldVolume};
use crate::names::MemberName;
use crate::observed::{Listed, PodState, VolumeState};

#[derive(Clone)]
pub(in crate::plan::tests) struct Export {
    spec: Shared<KvorumClusterSpec>,
    volumes: Shared<BTreeMap<MemberName, WorldVolume>>,
    pods: Shared<BTreeMap<MemberName, WorldPod>>,
    /// The members that these objects describe.
    list: Shared<Vec<Listed>>,
}

/// Where an export is restored.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::plan::tests) enum Target {
    /// The namespace still runs. Only its missing objects are created.
    Live,
    /// The same, but the spec and the annotations of the existing PVCs are reverted too.
    LiveWithUpdates,
    /// The namespace is lost. Each exported PVC gets its volume back, unless that was deleted since.
    Retained,
    /// The namespace is lost with its volumes.
    Empty,
    /// Another namespace, with empty volumes.
    Elsewhere,
}

impl World {
    pub(in crate::plan::tests) fn export(&self) -> Export {
        Export {
            spec: self.spec.clone(),
            volumes: self.volumes.clone(),
            pods: self.pods.clone(),
            list: self.list.clone(),
        }
    }

    pub(in crate::plan::tests) fn restore_export(&mut self, export: &Export, target: Target) {
        self.record(|| format!("an export is restored: {target:?}"));
        if !matches!(target, Target::Live | Target::LiveWithUpdates) {
            self.lose_namespace(export, target == Target::Retained);
        }
        if target != Target::Live {
            self.spec = export.spec.clone();
            (self.member_to_replace, self.confirmed) = Default::default();
        }
        for (name, exported) in export.volumes.iter() {
            self.restore_claim(name, exported, target);
        }
        for (name, exported) in export.pods.iter() {
            self.restore_pod(name, exported);
        }
        self.elect();
    }

    fn lose_namespace(&mut self, export: &Export, are_volumes_retained: bool) {
        (self.uid, self.status) = (format!("{}+", self.uid), Default::default());
        self.pods.clear();
        self.volumes.retain(|name, _| are_volumes_retained && export.volumes.contains_key(name));
        // Nothing records the names of the members that were added after the export.
        self.used.retain(|ordinal| export.volumes.keys().any(|name| name.ordinal() >= *ordinal));
        if !are_volumes_retained {
            self.list = export.list.clone();
        }
    }

    fn restore_claim(&mut self, name: &MemberName, exported: &WorldVolume, target: Target) {
        let mut annotations = exported.annotations.clone();
        if target == Target::Elsewhere {
            // The model has one namespace, so the export comes from another.
            annotations.origin = Some("staging/db".to_owned());
        }
        let serial = self.next_serial();
        let directory_id = self.fresh_directory_id();
        match self.volumes.get_mut(name) {
            Some(_) if target == Target::Live => {}
            Some(volume) => volume.annotations = annotations,
            None => {
                let state = VolumeState::Usable;
                let empty =
                    WorldVolume { serial, annotations, data: None, directory_id, state, ..exported.clone() };
                self.volumes.insert(name.clone(), empty);
            }
        }
    }

    fn restore_pod(&mut self, name: &MemberName, exported: &WorldPod) {
        // The admission policy rejects a Pod that the status of an established cluster does not list.
        let is_listed = self.status.members.iter().any(|member| member.name == name.to_string());
        if self.pods.contains_key(name) || (self.status.cluster_id.is_some() && !is_listed) {
            return;
        }
        let state = PodState::Starting { detail: "it has no node yet".to_owned() };
        let pod = WorldPod { serial: self.next_serial(), state, ..exported.clone() };
        self.pods.insert(name.clone(), pod);
    }
}
