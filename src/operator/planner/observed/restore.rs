//! What the volumes and the status record about the origin of a cluster's data.

use kvorum_api::StoreCheck;
use serde::{Deserialize, Serialize};

use super::Observed;

/// What a volume records about `spec.bootstrap.restore`. It is empty if the cluster was created without that section,
/// or by Kvorum 0.6 or older.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RestoreRecord {
    /// The point that the cluster was created from, such as `latest` or `toRevision=42`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<String>,
    /// The members wait for a restore, and have never served a client.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_pending: bool,
}

impl RestoreRecord {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the point of a restore that has completed.
    pub(crate) fn restored_point(&self) -> Option<&str> {
        if self.is_pending { None } else { self.point.as_deref() }
    }
}

impl Observed {
    /// Returns `status.restore.storeCheck`.
    pub fn store_check(&self) -> Option<&StoreCheck> {
        self.memory().restore?.store_check.as_deref()
    }

    /// Returns whether a restore in place has stopped the old members.
    pub(crate) fn is_replacing_in_place(&self) -> bool {
        self.current_restore().is_some_and(|current| current.replaced.is_some())
    }

    /// Returns whether the members have had a quorum under this resource.
    pub(crate) fn has_had_quorum(&self) -> bool {
        self.memory().recovery.is_some_and(|recovery| recovery.membership.is_some())
    }
}
