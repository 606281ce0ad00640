//! Gives each volume one role.
//!
//! To *retire* a volume is to annotate it so that no member starts on it again. Its data stays.
//!
//! | Role | A Pod starts on it | It is retired | It is deleted |
//! |---|---|---|---|
//! | `Initial` | To bootstrap | Never | Only while it can hold no data (1) |
//! | `Reserved` | To wait until its member is added | Never | Once no change of members needs it |
//! | `Member` | As a member, unless the volumes are copies or cannot be adopted | After its member's removal | After a scale-in, if `onScaleIn` says so, or if it was never bound |
//! | `EarlierEpoch` | To be inspected, or as the source of a recovery if no later volume is intact | Once the recovered cluster has all its members | Never |
//! | `OtherCluster` | Never. If `spec.recovery.source` chooses its cluster, it becomes a `Member` | Never | Never |
//! | `Unidentified` | To be inspected | If it proves empty, as `FoundEmpty` | Never |
//! | `Unused` | To be inspected | If it proves empty, as `FoundEmpty`, or cannot be read | If it was never bound |
//! | `FoundEmpty` | Never | Already | Before the next bootstrap |
//! | `Replaced` | Never, unless the restore is canceled | Once the restore has succeeded | Never |
//! | `Retired` | Never | Already | After its quarantine (2) |
//!
//! 1. It is lost, its node has stopped, `replicas` was lowered, or it is unbound and differs from `spec.storage`.
//! 2. The volumes of a replaced member, an earlier epoch and a restore in place are *quarantined*. They are deleted after
//!    `quarantineHours`, or earlier beyond `quarantineMax`, while all voters are healthy. Other retired volumes are kept.
//!
//! Three events override the table:
//!
//! - If the cluster is discarded, every annotated volume except a `Replaced` one is retired. This cluster's volumes are
//!   also quarantined.
//! - If a restore in place is canceled or fails, its new volumes are deleted.
//! - If the resource is deleted with `onDelete: Delete`, every volume that it owns is deleted.

use std::collections::BTreeSet;

use super::{Assessment, assess};
use crate::names::MemberName;
use crate::observed::{Observed, Volume, VolumeAnnotations};
use crate::settings::TlsMode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeRole {
    /// This resource created it for the bootstrap, and no cluster ID is recorded on it yet.
    Initial,
    /// It was created for a new member, and no member ID is recorded on it yet.
    Reserved,
    /// It has the data of a member of this cluster, in the current epoch.
    Member,
    /// It has this cluster's data from before the last recovery.
    EarlierEpoch,
    /// It has the data of a cluster with another ID.
    OtherCluster,
    /// It may have data of any cluster. It has no annotations, or an earlier resource gave it a bootstrap grant.
    Unidentified,
    /// An earlier resource created it, and recorded no bootstrap grant on it.
    Unused,
    /// An inspection has found no data on a volume of an earlier resource.
    FoundEmpty,
    /// It has the data that a restore in place replaces.
    Replaced,
    /// It is annotated as retired, and may have data.
    Retired,
}

impl VolumeRole {
    /// Returns whether it belongs to this cluster in its current epoch.
    pub fn is_in_use(self) -> bool {
        matches!(self, Self::Initial | Self::Reserved | Self::Member)
    }

    /// Returns whether it is in use, or could be after an inspection, an adoption or a recovery.
    pub fn is_active(self) -> bool {
        !self.is_retired() && self != Self::Replaced
    }

    /// Returns whether its annotations say that no member may start on it again.
    pub fn is_retired(self) -> bool {
        matches!(self, Self::Retired | Self::FoundEmpty)
    }
}

/// A volume with its role.
#[derive(Clone, Copy, Debug)]
pub struct AssessedVolume<'a> {
    pub name: &'a MemberName,
    pub volume: &'a Volume,
    pub role: VolumeRole,
    /// This resource has created or adopted it.
    pub is_own: bool,
}

impl<'a> AssessedVolume<'a> {
    pub fn annotations(&self) -> Option<&'a VolumeAnnotations> {
        self.volume.annotations.as_ref()
    }
}

impl<'a> Assessment<'a> {
    /// Returns `None` if there is no volume with this name.
    pub fn role(&self, name: &MemberName) -> Option<VolumeRole> {
        Some(self.role_of(name, self.observed.volume(name)?))
    }

    /// Returns all volumes, by ordinal.
    pub fn volumes(self) -> impl Iterator<Item = AssessedVolume<'a>> + Clone {
        self.observed.volumes().map(move |(name, volume)| AssessedVolume {
            name,
            volume,
            role: self.role_of(name, volume),
            is_own: volume.annotations.as_ref().is_some_and(|found| found.owner == self.observed.cluster.uid),
        })
    }

    /// Returns the annotations of the volumes that have one of the wanted roles.
    pub(crate) fn annotated(
        self,
        is_wanted: fn(VolumeRole) -> bool,
    ) -> impl Iterator<Item = (&'a MemberName, &'a VolumeAnnotations)> + Clone {
        let wanted = self.volumes().filter(move |volume| is_wanted(volume.role));
        wanted.filter_map(|volume| Some((volume.name, volume.annotations()?)))
    }

    pub(crate) fn in_use(self) -> impl Iterator<Item = (&'a MemberName, &'a VolumeAnnotations)> + Clone {
        self.annotated(VolumeRole::is_in_use)
    }

    pub(crate) fn is_in_use(&self, name: &MemberName) -> bool {
        self.role(name).is_some_and(VolumeRole::is_in_use)
    }

    /// Returns the ID of the data directory on this volume that got a bootstrap grant.
    pub(crate) fn grant(&self, name: &MemberName) -> Option<&'a String> {
        self.observed.member(name).annotations()?.grant.as_ref()
    }

    /// Returns whether another program has created a Pod that could serve from a retired volume. For example, a Velero
    /// restore over a live namespace recreates the Pods that a restore in place has replaced. The operator sends such a
    /// Pod no request, so that its cluster is never taken for this one.
    pub fn has_stray_pod(&self, name: &MemberName) -> bool {
        let observed = self.observed;
        let is_retired = match observed.volume(name).and_then(|volume| observed.inactive_role(name, volume)) {
            // A replaced volume also lacks the annotation if a backup has reverted it.
            Some(VolumeRole::Replaced) => observed.current_restore().is_none(),
            role => role.is_some(),
        };
        // A discard stops the Pods itself. Until then, a quorum that returns cancels a confirmed loss.
        is_retired
            && observed.pod(name).is_some_and(|pod| !pod.is_inspect_only)
            && !observed.is_discarding()
            && !observed.is_data_loss_confirmed()
    }

    fn role_of(&self, name: &MemberName, volume: &Volume) -> VolumeRole {
        if let Some(role) = self.observed.inactive_role(name, volume) {
            return role;
        }
        let Some(annotations) = &volume.annotations else { return VolumeRole::Unidentified };
        let is_own = annotations.owner == self.observed.cluster.uid;
        let (cluster, epoch) = self.identity();
        let is_reserved = annotations.member_id.is_none() && !annotations.voters.contains(&name.ordinal());
        match annotations.cluster_id {
            None if !is_own && annotations.grant.is_some() => VolumeRole::Unidentified,
            None if !is_own => VolumeRole::Unused,
            Some(id) if Some(id) != *cluster => VolumeRole::OtherCluster,
            _ if cluster.is_some() && annotations.epoch != *epoch => VolumeRole::EarlierEpoch,
            None => VolumeRole::Initial,
            Some(_) if is_reserved => VolumeRole::Reserved,
            Some(_) => VolumeRole::Member,
        }
    }
}

/// These methods must not call `cluster_id` or `epoch`, which call them.
impl Observed {
    /// Returns `None` for a volume that [is active](VolumeRole::is_active).
    fn inactive_role(&self, name: &MemberName, volume: &Volume) -> Option<VolumeRole> {
        let Some(retired) = volume.annotations.as_ref().filter(|annotations| annotations.retired) else {
            return (name.ordinal() < self.first_restored_ordinal()).then_some(VolumeRole::Replaced);
        };
        let is_empty =
            retired.owner == self.cluster.uid && retired.cluster_id.is_none() && retired.grant.is_none();
        Some(if is_empty { VolumeRole::FoundEmpty } else { VolumeRole::Retired })
    }

    pub(super) fn active_annotations(
        &self,
    ) -> impl Iterator<Item = (&MemberName, &VolumeAnnotations)> + Clone {
        let active = self.volumes().filter(|(name, volume)| self.inactive_role(name, volume).is_none());
        active.filter_map(|(name, volume)| Some((name, volume.annotations.as_ref()?)))
    }

    /// Returns the lowest ordinal of the members that the last restore in place has created, or 0.
    pub(super) fn first_restored_ordinal(&self) -> u32 {
        // A deletion applies to the replaced volumes too.
        let Some(status) = self.memory().in_place_restore.filter(|_| !self.deleting) else { return 0 };
        let replaced = status.current.as_ref().and_then(|current| current.replaced.as_ref());
        let first = replaced.map(|replaced| replaced.next_ordinal).or(status.first_ordinal);
        first.and_then(|first| first.try_into().ok()).unwrap_or(0)
    }
}

impl VolumeAnnotations {
    /// Returns the annotations of a volume of this cluster whose member is not known.
    pub fn unknown(observed: &Observed) -> VolumeAnnotations {
        VolumeAnnotations {
            owner: observed.cluster.uid.clone(),
            cluster_id: observed.cluster_id(),
            member_id: None,
            voters: BTreeSet::new(),
            next_ordinal: 0,
            attempt: 0,
            grant: None,
            epoch: observed.epoch(),
            token: None,
            quarantined: None,
            retired: false,
            tls: TlsMode::default(),
            protections: assess(observed).protections_to_record(),
            origin: None,
            copied_from: observed.copied_from().map(str::to_owned),
            restore: observed.recorded_restore(),
        }
    }
}
