//! Decides what the volumes must record about their restore.
//!
//! The record follows the spec until the restore has completed. From then on, each new volume inherits it, also in a
//! recovery and a restore in place. The members' standby phase overrides a record that is outdated or erased.

use super::command::transfer;
use super::point::point_of;
use crate::arguments::names;
use crate::assess::{Origin, assess};
use crate::observed::import::{JobKind, StandbyPhase};
use crate::observed::{Member, Observed, RestoreRecord};

/// Returns the record of an initial member's volume.
pub(crate) fn for_new_cluster(observed: &Observed) -> RestoreRecord {
    match assess(observed).origin() {
        Origin::Volumes | Origin::Migrate(_) => RestoreRecord::default(),
        Origin::InPlace(_) => RestoreRecord { is_pending: true, ..observed.recorded_restore() },
        Origin::Restore(restore) => RestoreRecord { point: Some(point_of(restore)), is_pending: true },
    }
}

/// Returns the record of the volumes of a cluster that has a quorum.
pub(crate) fn for_members(observed: &Observed) -> RestoreRecord {
    let recorded = observed.recorded_restore();
    let origin = assess(observed).origin();
    match observed.import.standby.as_ref().map(|standby| standby.phase) {
        None => recorded,
        Some(StandbyPhase::Promoted) => RestoreRecord { is_pending: false, ..recorded },
        Some(StandbyPhase::OwnData) => RestoreRecord::default(),
        Some(_) if origin.migration().is_some() => RestoreRecord::default(),
        Some(_) if origin.is_restore() && may_restore_old_source(observed) => {
            RestoreRecord { is_pending: true, ..recorded }
        }
        Some(_) if origin.is_restore() => for_new_cluster(observed),
        Some(_) if is_unused_standby(observed) => RestoreRecord { is_pending: true, ..recorded },
        Some(_) => RestoreRecord::default(),
    }
}

/// A job that was started before an edit may still complete.
fn may_restore_old_source(observed: &Observed) -> bool {
    let wanted = transfer(observed, &[]).map(|request| request.key);
    observed.import.jobs.is_none()
        || observed.job(JobKind::Restore).is_some_and(|job| Some(&job.key) != wanted.as_ref())
}

/// Returns whether the members report that they wait for a restore, although the spec has no source.
pub(super) fn is_unused_standby(observed: &Observed) -> bool {
    let phase = observed.import.standby.as_ref().map(|standby| standby.phase);
    // A restore also passes through `Following`, between its snapshot and its promotion.
    let is_interrupted = matches!(phase, Some(StandbyPhase::Loading | StandbyPhase::Following))
        && observed.recorded_restore().is_pending;
    // With this flag, the user imports the data with kvorumctl.
    (observed.import.is_waiting || is_interrupted)
        && !assess(observed).origin().imports_data()
        && !names(&observed.spec, &["kvorum-standby"])
}

/// Returns whether the leader is a standby that nothing will promote, for example after an interrupted migration whose
/// section was removed. The operator handles volumes that wait for a restore itself.
pub(crate) fn is_abandoned_standby(observed: &Observed) -> bool {
    let is_standby_leader = |member: &Member| {
        member.running().is_some_and(|status| status.leader == Some(status.member))
            && member.state.value().is_some_and(|state| state.is_standby)
    };
    observed.members.values().any(is_standby_leader)
        && !assess(observed).origin().imports_data()
        && !names(&observed.spec, &["kvorum-standby"])
        && !for_members(observed).is_pending
}
