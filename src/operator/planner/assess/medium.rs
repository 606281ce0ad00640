//! Decides whether new members get PVCs, and whether the operator may accept a loss.

use kvorum_api::{RecoveryPolicy, StorageMedium};
use kvorum_core::types::Release;

use super::{AssessedVolume, Assessment, VolumeRole, assess};
use crate::names::MemberName;
use crate::observed::Observed;

/// Older members cannot restart in their Pods, and their `kvorumctl` cannot import an empty store.
const FIRST_TO_ACCEPT_LOSS: Release = Release { major: 0, minor: 8 };

impl<'a> Assessment<'a> {
    /// Returns `spec.storage.medium`, unless a PVC overrides it.
    pub fn medium(&self) -> Option<StorageMedium> {
        let medium = self.observed.spec.storage.medium?;
        self.durable_volume().is_none().then_some(medium)
    }

    /// Returns a PVC that may have data, also a retired one. A new PVC that was never bound has none.
    pub(crate) fn durable_volume(&self) -> Option<&'a MemberName> {
        let may_have_data = |AssessedVolume { volume, role, .. }: &AssessedVolume<'_>| {
            let is_new = matches!(role, VolumeRole::Initial | VolumeRole::Reserved | VolumeRole::Unused);
            let is_unbound = volume.claim.as_ref().is_some_and(|claim| !claim.ever_bound);
            !(volume.is_ephemeral || is_new && is_unbound)
        };
        self.clone().volumes().find(may_have_data).map(|found| found.name)
    }

    /// Returns whether a restore in place has set the Pod aside, so that its data outlasts a restore that fails.
    pub(crate) fn is_set_aside(&self, name: &MemberName) -> bool {
        let member = self.observed.member(name);
        member.is_ephemeral()
            && member.pod.as_ref().is_some_and(|pod| pod.is_inspect_only)
            && self.role(name).is_some_and(|role| !role.is_active())
    }

    /// Returns whether the operator queries the member. Another cluster's response must not be taken for this one's.
    pub fn is_queried(&self, name: &MemberName) -> bool {
        !self.has_stray_pod(name) && !self.is_set_aside(name)
    }
}

impl Observed {
    /// Returns whether the cluster has members without PVCs, or is about to get them.
    pub fn has_ephemeral_members(&self) -> bool {
        self.volumes().any(|(_, volume)| volume.is_ephemeral) || assess(self).medium().is_some()
    }

    /// Returns whether `spec.hibernate` applies. It would destroy the data of members without PVCs.
    pub fn hibernates(&self) -> bool {
        self.spec.hibernate && !self.has_ephemeral_members()
    }

    /// Returns whether the operator ends a loss without the user.
    ///
    /// A resource that was restored from an export may stand beside its original, so it must have had members of its own.
    pub(crate) fn accepts_loss(&self) -> bool {
        self.spec.recovery.policy == RecoveryPolicy::AcceptLoss
            && self.facts().established_uid.as_ref() == Some(&self.cluster.uid)
            && self.release_too_old_for_loss().is_none()
            && !self.is_fenced()
    }

    /// Returns the members' release if `AcceptLoss` has no effect on them.
    pub(crate) fn release_too_old_for_loss(&self) -> Option<Release> {
        self.memory().release?.parse().ok().filter(|release| *release < FIRST_TO_ACCEPT_LOSS)
    }
}
