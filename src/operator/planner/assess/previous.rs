//! Classifies the volumes that a previous resource with this name has left.
//!
//! They resume as they are only if they contain a quorum of their newest membership, in one cluster and epoch, at this
//! resource's peer URLs. Raft then loses no write. Any other set keeps its previous owner, and runs only in inspect-only
//! mode until the missing volumes arrive or the user confirms a recovery. For example, two old volumes could otherwise
//! form a quorum of a membership that has long been replaced.

use std::collections::BTreeSet;
use std::fmt;

use kvorum_core::types::ClusterId;

use super::assess;
use crate::names::MemberName;
use crate::observed::{Observed, VolumeAnnotations};

/// The owner of a volume that was identified by an inspection. Its peer URLs may be those of a running cluster.
pub(crate) const UNKNOWN_OWNER: &str = "unknown";

/// Why volumes cannot be adopted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Unverified(MemberName),
    /// This volume is of another cluster or epoch than the chosen one.
    Mixed(MemberName),
    Missing(Vec<String>),
}

impl Obstacle {
    /// Returns whether even a quorum of these volumes must not resume.
    pub(crate) fn doubts_volumes(&self) -> bool {
        !matches!(self, Self::Missing(_))
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unverified(name) => write!(f, "volume {name} is not known to have run under this name"),
            Self::Mixed(name) => write!(
                f,
                "volume {name} is of another epoch or cluster, and spec.recovery.source can choose the cluster"
            ),
            Self::Missing(names) => {
                write!(f, "restoring the volumes of {} would lose nothing", names.join(", "))
            }
        }
    }
}

impl Observed {
    /// Returns whether this resource has bootstrapped or adopted a volume.
    pub(crate) fn owns_data(&self) -> bool {
        self.active_annotations()
            .any(|(_, annotations)| annotations.owner == self.cluster.uid && annotations.cluster_id.is_some())
    }

    /// Returns the active volumes that record a cluster ID, unless this resource owns data.
    pub(crate) fn previous_volumes(&self) -> Vec<(&MemberName, &VolumeAnnotations)> {
        if self.owns_data() {
            return Vec::new();
        }
        self.active_annotations().filter(|(_, annotations)| annotations.cluster_id.is_some()).collect()
    }

    /// Returns the cluster that `spec.recovery.source` chooses among the previous volumes.
    pub(super) fn chosen_cluster(&self) -> Option<ClusterId> {
        let source = self.spec.recovery.source.as_ref()?;
        self.previous_volumes().into_iter().find(|(name, _)| name.to_string() == *source)?.1.cluster_id
    }

    /// Returns the newest voter sets of the previous volumes. Annotations do not order the changes that add no member,
    /// so there may be several.
    pub(crate) fn previous_memberships(&self) -> BTreeSet<&BTreeSet<u32>> {
        let volumes = self.previous_volumes();
        let newest = volumes.iter().map(|(_, annotations)| annotations.next_ordinal).max();
        volumes
            .iter()
            .filter(|(_, annotations)| Some(annotations.next_ordinal) == newest)
            .map(|(_, annotations)| &annotations.voters)
            .collect()
    }

    /// Returns `None` if the volumes can be adopted, if there are none, or if they are copies.
    pub(crate) fn adoption_obstacle(&self) -> Option<Obstacle> {
        let volumes = self.previous_volumes();
        if volumes.is_empty() || self.list().is_some() || self.copy_origin().is_some() {
            return None;
        }
        if let Some((name, _)) = volumes.iter().find(|(name, _)| !assess(self).is_in_use(name)) {
            return Some(Obstacle::Mixed((*name).clone()));
        }
        // A token shows a recovery that may not have taken effect.
        let unverified = volumes.iter().find(|(name, annotations)| {
            annotations.owner == UNKNOWN_OWNER
                || annotations.token.is_some()
                || self.foreign_origin(name).is_some()
        });
        if let Some((name, _)) = unverified {
            return Some(Obstacle::Unverified((*name).clone()));
        }
        let is_present = |member: &MemberName| {
            volumes.iter().any(|(name, _)| {
                *name == member && self.volume(member).is_some_and(|volume| !volume.is_lost())
            })
        };
        self.previous_memberships().into_iter().find_map(|voters| {
            let missing =
                voters.iter().map(|ordinal| self.member_name(*ordinal)).filter(|name| !is_present(name));
            let missing: Vec<_> = missing.map(|name| name.to_string()).collect();
            (missing.len() * 2 >= voters.len()).then_some(Obstacle::Missing(missing))
        })
    }

    /// Returns whether members may run only in inspect-only mode.
    pub(crate) fn is_fenced(&self) -> bool {
        self.copy_origin().is_some() || self.adoption_obstacle().is_some()
    }

    /// Returns the owner to write on a volume while no member serves. Writing this resource adopts the volumes.
    pub(crate) fn owner_to_record(&self, annotations: &VolumeAnnotations) -> String {
        self.adoption_obstacle().map_or(&self.cluster.uid, |_| &annotations.owner).clone()
    }
}
