//! Chooses between a survivor, the backups and an empty start, for `spec.recovery.policy: AcceptLoss`.
//!
//! These plans only wait. [`crate::in_place`] reads the backups during the stage `Verifying`, and begins a restore in
//! place at the stage `Restoring`.

use kvorum_api::{NewerSource, OperationKind};
use kvorum_core::recovery;

use super::backups::compare_with_backups;
use super::classify::detection_window_end;
use crate::in_place::backups::{Finding, finding};
use crate::observed::Observed;
use crate::plan::action::wait;
use crate::reason::{Reason, RecoveryStage, WaitingOn};
use crate::step::Plan;

/// Plans for a cluster that has no data left. An error says why only the user can go on.
pub(crate) fn without_survivor(
    observed: &Observed,
    lost: Vec<String>,
    voters: usize,
) -> Result<Plan, String> {
    let end = detection_window_end(observed);
    let (stage, waiting_on) = match finding(observed) {
        Finding::Blocked(cause) | Finding::OnlyForeign(cause) => return Err(cause),
        Finding::Reading => (RecoveryStage::Verifying, Some(WaitingOn::Stores)),
        _ if observed.now < end => (RecoveryStage::Verifying, Some(WaitingOn::DetectionWindow { at: end })),
        Finding::Backup { .. } | Finding::Nothing => (RecoveryStage::Restoring, None),
    };
    Ok(wait(
        Reason::Recover { lost, voters, stage, plan: None },
        waiting_on,
        Some(OperationKind::Recover),
        None,
    ))
}

/// Which source loses less.
pub(super) enum Newer {
    Survivor,
    Backup,
    /// The backups are being read.
    Pending,
    /// Contains why the backups cannot be compared or restored.
    Unknown(String),
}

/// The backups are read only if their status leaves a doubt, so a store that is down delays no other recovery.
pub(super) fn newer_source(observed: &Observed, plan: &recovery::Plan) -> Newer {
    let position = &plan.source.position;
    if observed.awaits_import() {
        return Newer::Survivor;
    }
    if !observed.has_read_backups {
        return Newer::Pending;
    }
    match compare_with_backups(observed, plan).map(|compared| compared.newer) {
        None | Some(NewerSource::Survivor) => return Newer::Survivor,
        Some(NewerSource::Unknown) if plan.verdict == recovery::Verdict::Lossless => return Newer::Survivor,
        Some(NewerSource::Unknown | NewerSource::Backup) => {}
    }
    match finding(observed) {
        Finding::Reading => Newer::Pending,
        Finding::Blocked(cause) => Newer::Unknown(cause),
        Finding::Backup { point, .. }
            if position.revision.map_or(!position.is_intact(), |revision| revision < point.revision) =>
        {
            Newer::Backup
        }
        Finding::Backup { .. } | Finding::OnlyForeign(_) | Finding::Nothing => Newer::Survivor,
    }
}
