//! PVCs on volumes that cannot be expanded, and a resource that is created again on some of them.

use super::{World, WorldVolume};
use crate::effective::EffectiveSpec;
use crate::observed::{Claim, ClaimSizes, DeclaredStorage, Growth, Observed, Response};
use crate::validate::bytes;

fn parse(size: &str) -> u64 {
    bytes(size).unwrap() as u64
}

impl World {
    pub(super) fn is_bound(&self, volume: &WorldVolume) -> bool {
        self.volume_bytes_max.is_none_or(|max| volume.requested_bytes <= max)
    }

    pub(super) fn new_claim_bytes(&self) -> u64 {
        self.volume_bytes_max.map_or(0, |_| parse(EffectiveSpec::of(&self.observe()).claim_size()))
    }

    /// Adds what the Kubernetes platform reports. The default quota is a quarter of the volume.
    pub(super) fn observe_volumes(&self, observed: &mut Observed) {
        if self.volume_bytes_max.is_none() {
            return;
        }
        let size_bytes = parse(&self.spec.storage.size);
        observed.declared_storage = Some(DeclaredStorage { size_bytes, default_quota_bytes: size_bytes / 4 });
        let bound =
            self.volumes.values().filter(|volume| self.is_bound(volume) && !volume.annotations.retired);
        let largest = bound.map(|volume| volume.requested_bytes).max().unwrap_or(0) as f64;
        observed.claim_sizes = ClaimSizes { requested: largest, capacity: largest };
        let wanted_bytes = parse(&observed.grown_spec().storage.size);
        for (name, member) in &mut observed.members {
            let Some(volume) = &mut member.volume else { continue };
            let requested_bytes = self.volumes[name].requested_bytes;
            let ever_bound = self.is_bound(&self.volumes[name]);
            let capacity_bytes = ever_bound.then_some(requested_bytes);
            volume.claim = Some(Claim {
                class: None,
                requested_class: None,
                requested_bytes,
                ever_bound,
                capacity_bytes,
                shrunk_to_bytes: None,
            });
            let is_smaller = requested_bytes < wanted_bytes && !self.volumes[name].annotations.retired;
            volume.smaller =
                is_smaller.then(|| Growth::Refused("the class does not allow expansion".to_owned()));
            if let Some(Response::Running(status)) = member.status.value_mut() {
                let quota =
                    self.pods[name].settings.quota().map_or(requested_bytes / 4, |quota| parse(&quota));
                (status.used_bytes, status.quota_bytes) = (self.used_bytes, quota.cast_signed());
                assert!(status.used_bytes < status.quota_bytes, "{name} got a quota that stops all puts");
            }
        }
    }

    /// Deletes the resource and creates it again. Each letter is the fate of one PVC: kept, lost, or hand-made.
    pub(in crate::plan::tests) fn recreate(&mut self, fates: &str) {
        (self.uid, self.status) = (format!("{}+", self.uid), Default::default());
        self.pods.clear();
        let mut fates = fates.chars();
        self.volumes.retain(|_, volume| {
            let fate = fates.next();
            volume.is_annotated = fate != Some('h');
            fate != Some('l')
        });
        if !self.volumes.values().any(|volume| volume.is_annotated) {
            // Nothing records the names of the lost members. The new epoch keeps them apart from their successors.
            let last = self.volumes.keys().map(|name| name.ordinal()).max();
            self.used.retain(|ordinal| Some(*ordinal) <= last);
        }
        self.connect();
    }
}
