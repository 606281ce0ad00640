//! A member's PVC or data directory, its annotations, and the node that it is bound to.

use std::collections::BTreeSet;

use kvorum_api::{DefaultTls, Protection};
use kvorum_core::recovery::Epoch;
use kvorum_core::types::{ClusterId, MemberId};
use serde::{Deserialize, Serialize};

use super::RestoreRecord;
use crate::settings::TlsMode;

/// A PVC, an `emptyDir`, or a data directory on the local platform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    pub state: VolumeState,
    /// It is part of the member's Pod, which has its annotations. Once that Pod stops, there is no volume.
    pub is_ephemeral: bool,
    /// The operator's annotations, if it has any.
    pub annotations: Option<VolumeAnnotations>,
    /// The only node that can mount it. `None` if it can move between nodes, or if nodes were not read.
    pub node: Option<String>,
    /// The state of its expansion, if it is smaller than the spec requests.
    pub smaller: Option<Growth>,
    /// The name of its PersistentVolume, which distinguishes it from a copy.
    pub persistent_volume: Option<String>,
    /// The PVC's request and binding. `None` if the platform has no PVCs.
    pub claim: Option<Claim>,
}

/// The request and binding of a PVC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The PVC's `spec.storageClassName`.
    pub class: Option<String>,
    /// `spec.storage.className` when the PVC was created, before admission. `None` if it was unset or is unknown.
    pub requested_class: Option<String>,
    /// The PVC's `spec.resources.requests.storage`.
    pub requested_bytes: u64,
    /// Whether the PVC is or was bound to a volume. If not, it contains no data.
    pub ever_bound: bool,
    /// The size of its volume, once it is bound.
    pub capacity_bytes: Option<u64>,
    /// The size that a shrink requested, before an admission webhook could round it up.
    pub shrunk_to_bytes: Option<u64>,
}

/// The sizes that show how far the volumes have grown if the status is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ClaimSizes {
    /// The largest request of a bound PVC, in bytes.
    pub requested: f64,
    /// The capacity of the smallest PVC, in bytes.
    pub capacity: f64,
}

/// `spec.storage` before automatic growth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeclaredStorage {
    pub size_bytes: u64,
    /// The space quota that a volume of this size gets if the spec names none.
    pub default_quota_bytes: u64,
}

/// The state of a volume expansion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Growth {
    Growing,
    /// Contains why the volume cannot be expanded.
    Refused(String),
}

/// Whether a node can run members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    Usable,
    /// It accepts no new Pods, but keeps the running ones.
    Cordoned,
    /// It accepts no new Pods, and is being drained.
    Draining,
    /// It has the taint `out-of-service`, so it runs no Pod. It may return with its volumes, as after a reboot.
    OutOfService,
    /// It was deleted, and its local volumes with it.
    Gone,
}

/// Whether a volume can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VolumeState {
    Usable,
    /// The PVC is terminating.
    Terminating,
    /// The PersistentVolume no longer exists.
    Lost,
}

impl Volume {
    /// Returns a volume of the requested size that any node can mount.
    pub fn usable(annotations: Option<VolumeAnnotations>) -> Self {
        Self {
            state: VolumeState::Usable,
            is_ephemeral: false,
            annotations,
            node: None,
            smaller: None,
            persistent_volume: None,
            claim: None,
        }
    }

    /// Returns whether it is being deleted.
    pub fn is_terminating(&self) -> bool {
        self.state == VolumeState::Terminating
    }

    /// Returns whether its member has been replaced, or is being replaced.
    pub(crate) fn is_quarantined(&self) -> bool {
        self.annotations.as_ref().is_some_and(|annotations| annotations.quarantined.is_some())
    }

    /// Returns whether its data is gone.
    pub fn is_lost(&self) -> bool {
        self.state == VolumeState::Lost
    }
}

/// The operator's annotations on a PVC. They identify the volume even if the resource and its status are lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeAnnotations {
    /// The UID of the resource that created or adopted the volume.
    pub owner: String,
    /// The cluster ID, once the cluster is bootstrapped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// The member ID, once it is assigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<MemberId>,
    /// The ordinals of all voters at the last update. During bootstrap, those of the initial members.
    pub voters: BTreeSet<u32>,
    /// The ordinal of the next new member at the last update, or 0 if it was not recorded.
    #[serde(default)]
    pub next_ordinal: u32,
    /// The number of the last bootstrap attempt that used the volume.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub attempt: u32,
    /// The ID of the data directory that received a bootstrap grant.
    #[serde(default, rename = "leave", skip_serializing_if = "Option::is_none")]
    pub grant: Option<String>,
    /// The recovery epoch of its data.
    #[serde(default, skip_serializing_if = "Epoch::is_first")]
    pub epoch: Epoch,
    /// The token that lets its member force a new cluster. It is removed once the cluster serves in that epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// When its member failed or was asked to move, and later when the member was removed. The quarantine period
    /// starts then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quarantined: Option<jiff::Timestamp>,
    /// Its member was removed, and the volume is never used again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub retired: bool,
    /// The TLS mode that the peer URLs in its data require.
    #[serde(default, skip_serializing_if = "TlsMode::is_off")]
    pub tls: TlsMode,
    /// How its data is protected.
    #[serde(default, skip_serializing_if = "ProtectionRecord::is_empty")]
    pub protections: ProtectionRecord,
    /// Where its member last ran, as `NAMESPACE/CLUSTER`. It tells a copy from its original. Kvorum 0.3 and the local
    /// platform record none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The origin of the volumes that this cluster began with, if they were copies. Every later volume inherits it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied_from: Option<String>,
    /// Where its data came from.
    #[serde(default, skip_serializing_if = "RestoreRecord::is_empty")]
    pub restore: RestoreRecord,
}

/// What a volume records about the protection of its data. See [`crate::assess::Protections`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ProtectionRecord {
    /// The sections of the spec that protect it.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub sections: BTreeSet<Protection>,
    /// The TLS that protects it without a section. It is never `Plaintext`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_tls: Option<DefaultTls>,
    /// The data has shown that it requires TLS, although the PVC recorded none. The spec may be just as outdated, so
    /// only `spec.tls` ends this.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub was_reverted: bool,
}

impl ProtectionRecord {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl VolumeAnnotations {
    /// Returns the annotations after the member's removal, which restarts a quarantine period.
    #[must_use]
    pub fn retired(self, now: jiff::Timestamp) -> VolumeAnnotations {
        let now = jiff::Timestamp::from_second(now.as_second()).unwrap_or(now);
        VolumeAnnotations { retired: true, quarantined: self.quarantined.map(|_| now), ..self }
    }
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}
