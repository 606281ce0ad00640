//! Decides where the members get their data.
//!
//! `spec.bootstrap.restore` applies only to a cluster that has not served other data. With `ifAvailable`, it also depends
//! on the source, which `import::stores` reads and publishes in `status.restore.storeCheck`:
//!
//! | The source has | A new cluster | Volumes that wait for a restore |
//! |---|---|---|
//! | A backup | Restores | Restore |
//! | No backup | Does not restore | Do not restore |
//! | Not been read | Does not restore yet | Keep waiting |

use std::borrow::Cow;

use kvorum_api::{Bootstrap, ImportPhase, InPlaceRestore, MigrateBootstrap, RestoreBootstrap};
use serde_json::json;

use super::{Assessment, VolumeRole, assess};
use crate::helper::short_hash;
use crate::observed::{Observed, RestoreRecord};

/// Where the members get their data. An origin stays after its import has completed.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Origin<'a> {
    /// Nothing is imported. The members resume their volumes, or bootstrap empty if there are none. A
    /// `spec.bootstrap.restore` has no effect.
    Volumes,
    /// `spec.bootstrap.restore`.
    Restore(&'a RestoreBootstrap),
    /// A restore in place has stopped the old members, and `spec.bootstrap` has no effect until it ends. The request is
    /// `None` after a cancellation: no job starts, but the new members must stay in standby.
    InPlace(Option<&'a InPlaceRestore>),
    /// `spec.bootstrap.migrate`.
    Migrate(&'a MigrateBootstrap),
}

impl<'a> Origin<'a> {
    /// Returns whether the members bootstrap in standby, and a job loads their data.
    pub fn imports_data(self) -> bool {
        self != Self::Volumes
    }

    pub fn is_restore(self) -> bool {
        matches!(self, Self::Restore(_) | Self::InPlace(_))
    }

    /// Returns the source of either kind of restore.
    pub fn restore(self) -> Option<Cow<'a, RestoreBootstrap>> {
        match self {
            Self::Restore(restore) => Some(Cow::Borrowed(restore)),
            Self::InPlace(request) => Some(Cow::Owned(request.map(Self::source_of).unwrap_or_default())),
            Self::Volumes | Self::Migrate(_) => None,
        }
    }

    pub fn migration(self) -> Option<&'a MigrateBootstrap> {
        match self {
            Self::Migrate(migrate) => Some(migrate),
            Self::Volumes | Self::Restore(_) | Self::InPlace(_) => None,
        }
    }

    pub(crate) fn source_of(request: &InPlaceRestore) -> RestoreBootstrap {
        let InPlaceRestore {
            backup,
            schedule,
            store,
            directory,
            identity_secret,
            history,
            role,
            accept,
            backup_id,
            to_revision,
            to_time,
            lower_revisions: _,
            confirm: _,
        } = request.clone();
        RestoreBootstrap {
            backup,
            schedule,
            store,
            directory,
            identity_secret,
            history,
            role,
            accept,
            backup_id,
            to_revision,
            to_time,
            ..Default::default()
        }
    }

    /// Identifies the source that `status.restore.storeCheck` has an answer for.
    pub(crate) fn key_of(restore: &RestoreBootstrap) -> String {
        short_hash(&json!(restore).to_string())
    }

    /// Returns whether a listing of the store shows the source. A KvorumBackup and a snapshot file are always restored.
    pub(crate) fn is_listed(restore: &RestoreBootstrap) -> bool {
        restore.backup.is_none() && restore.snapshot.is_none()
    }
}

impl<'a> Assessment<'a> {
    pub fn origin(&self) -> Origin<'a> {
        let observed = self.observed;
        match &observed.spec.bootstrap {
            _ if observed.is_replacing_in_place() && !observed.deleting => {
                Origin::InPlace(observed.restore_request())
            }
            Bootstrap { restore: Some(restore), .. } if applies(observed, restore) => {
                Origin::Restore(restore)
            }
            Bootstrap { migrate: Some(migrate), .. } => Origin::Migrate(migrate),
            Bootstrap { .. } => Origin::Volumes,
        }
    }

    /// Returns `spec.bootstrap` with the source of [`Self::origin`], for the command lines of members and jobs.
    pub fn bootstrap(&self) -> Bootstrap {
        let written = &self.observed.spec.bootstrap;
        let origin = self.origin();
        let restore = origin.restore().map(Cow::into_owned);
        match origin {
            // The new members get a static member list, because a discovery token can be used only once.
            Origin::InPlace(_) => {
                Bootstrap { restore, transfer_pod: written.transfer_pod.clone(), ..Bootstrap::default() }
            }
            Origin::Volumes | Origin::Restore(_) | Origin::Migrate(_) => {
                Bootstrap { restore, ..written.clone() }
            }
        }
    }
}

fn applies(observed: &Observed, restore: &RestoreBootstrap) -> bool {
    let recorded = observed.recorded_restore();
    let result = observed.memory().restore;
    if recorded.restored_point().is_some()
        || result.is_some_and(|result| result.phase == ImportPhase::Completed)
    {
        return true;
    }
    if !restore.if_available {
        // The cluster may have served while the section had `ifAvailable`. A restore in place resets the status.
        let has_served = observed.has_had_quorum() && observed.memory().in_place_restore.is_none();
        return !has_served || result.is_some() || recorded.is_pending;
    }
    match has_backup(observed, restore) {
        Some(true) => observed.cluster_id().is_none() || recorded.is_pending,
        Some(false) => false,
        None => recorded.is_pending,
    }
}

fn has_backup(observed: &Observed, restore: &RestoreBootstrap) -> Option<bool> {
    if !Origin::is_listed(restore) {
        return Some(true);
    }
    observed.store_check().filter(|check| check.source_key == Some(Origin::key_of(restore)))?.has_backup
}

impl Observed {
    /// Returns what the cluster's volumes record. A restore is pending only if they all say so.
    pub fn recorded_restore(&self) -> RestoreRecord {
        if self.annotations().all(|(_, annotations)| annotations.restore.is_empty()) {
            return RestoreRecord::default();
        }
        let in_use: Vec<_> = assess(self).in_use().collect();
        let mut all =
            in_use.iter().copied().chain(assess(self).annotated(|role| role == VolumeRole::Replaced));
        RestoreRecord {
            point: all.find_map(|(_, annotations)| annotations.restore.point.clone()),
            is_pending: !in_use.is_empty()
                && in_use.iter().all(|(_, annotations)| annotations.restore.is_pending),
        }
    }

    /// Returns whether a bootstrap grant was recorded for one of this resource's volumes.
    pub(crate) fn has_granted(&self) -> bool {
        let is_published = self.memory().bootstrap.is_some_and(|founding| !founding.leave.is_empty());
        is_published
            || self
                .active_annotations()
                .any(|(_, annotations)| annotations.owner == self.cluster.uid && annotations.grant.is_some())
    }

    /// Returns whether the status says that the cluster's volumes are being discarded for a new cluster.
    pub(crate) fn is_discarding(&self) -> bool {
        let discarded = self.store_check().and_then(|check| check.discarded_cluster_id.as_ref());
        discarded.is_some_and(|id| self.cluster_id().is_some_and(|current| current.to_string() == *id))
    }
}
