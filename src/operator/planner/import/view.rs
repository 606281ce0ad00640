//! Hides `spec.bootstrap.restore` from the other planners while it has no effect.
//!
//! With `ifAvailable`, the section applies to a new cluster once its source is known to have a backup, and to volumes
//! that wait for a restore unless it is known to have none. [`super::stores`] finds that out.

use kvorum_api::{DefaultTls, ImportPhase, RestoreBootstrap, StaticBootstrap};
use serde_json::json;

use crate::helper::short_hash;
use crate::observed::Observed;

/// Moves a section without effect to [`Observed::ignored_restore`].
pub fn view(mut observed: Observed) -> Observed {
    // The cluster that replaces empty volumes stays as they were, although they are quarantined.
    let replaces_empty_volumes = observed
        .store_check()
        .is_some_and(|check| check.discarded_cluster_id.is_some() && check.has_backup == Some(true));
    if replaces_empty_volumes && observed.memory().default_tls == Some(DefaultTls::Plaintext) {
        observed.spec.bootstrap.plaintext = true;
    }
    if is_ignored(&observed) {
        let bootstrap = &mut observed.spec.bootstrap;
        observed.ignored_restore = bootstrap.restore.take().map(Box::new);
        if bootstrap.discovery.is_none() && bootstrap.srv.is_none() {
            bootstrap.static_list = Some(StaticBootstrap {});
        }
    }
    observed
}

/// Returns whether [`view`] hides the section.
pub(super) fn is_ignored(observed: &Observed) -> bool {
    let Some(restore) = &observed.spec.bootstrap.restore else { return false };
    let recorded = observed.recorded_restore();
    let result = observed.memory().restore;
    let is_restored = recorded.restored_point().is_some()
        || result.is_some_and(|result| result.phase == ImportPhase::Completed);
    if is_restored {
        return false;
    }
    if !restore.if_available {
        // The cluster has served while the section had `ifAvailable`. A restore in place resets the status.
        let has_served = observed.has_had_quorum() && observed.memory().in_place_restore.is_none();
        return has_served && result.is_none() && !recorded.is_pending;
    }
    match has_backup(observed, restore) {
        Some(true) => observed.cluster_id().is_some() && !recorded.is_pending,
        Some(false) => true,
        None => !recorded.is_pending,
    }
}

fn has_backup(observed: &Observed, restore: &RestoreBootstrap) -> Option<bool> {
    if !is_listed(restore) {
        return Some(true);
    }
    observed.store_check().filter(|check| check.source_key == Some(source_key(restore)))?.has_backup
}

/// Returns whether a listing of the store shows the source. A KvorumBackup and a snapshot file are always restored.
pub(super) fn is_listed(restore: &RestoreBootstrap) -> bool {
    restore.backup.is_none() && restore.snapshot.is_none()
}

pub(super) fn source_key(restore: &RestoreBootstrap) -> String {
    short_hash(&json!(restore).to_string())
}
