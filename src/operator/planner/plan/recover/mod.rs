//! Recovery from permanent quorum loss: etcd's `--force-new-cluster`, run on one surviving volume.
//!
//! | Stage | What happens | What it guarantees |
//! |---|---|---|
//! | [`revive`] | Every member with a volume is restarted | Most outages end here, without any loss |
//! | [`classify`] | The voters that are lost are counted | Silence never counts as loss |
//! | [`inspect`] | The survivors restart in inspect-only mode | Their logs no longer change |
//! | [`approve`] | The plan and its possible loss are published | Only a lossless plan runs unconfirmed |
//! | [`fence`] | The old voters are stopped | Those that may still run are no quorum |
//! | [`rebuild`] | The source starts with a token | It applies once, to the log that was planned on |
//!
//! **At most one cluster serves.** The rebuild starts only after the fence. It begins a new epoch, members refuse
//! peers of another epoch, and the operator never again starts a volume of an older epoch as a member.
//!
//! **No acknowledged write is lost silently.** Such a write is on a quorum of the voters. If the inspected volumes
//! intersect every quorum, the longest of their logs has it. [`record`](mod@record) proves which voters those were.
//! Without either proof, `kvorum_core::recovery` gives the verdict `LossPossible`, and the user must confirm.
//!
//! **The operator may crash at any time.** The start of the rebuild is recorded in the status and on the source's PVC.
//! All earlier stages are recomputed in each reconcile, so a quorum that returns cancels them.
//!
//! Copied volumes, and volumes that cannot be adopted, skip the first stage. If no volume is left, [`discard`] applies.
//! With `AcceptLoss`, [`loss`] takes the place of both confirmations.
//! If the user recovers with kvorumctl, the operator continues with the volume that has the later epoch.

mod backups;
mod rebuild;
mod fence;
mod approve;
mod inspect;
mod loss;
mod revive;
mod classify;
mod record;
mod stage;
mod stalled;

pub(crate) use self::backups::compare_with_backups;
pub(crate) use self::classify::detection_window_end;
pub(super) use self::loss::without_survivor;
pub use self::record::record_guard;
pub(crate) use self::record::{record, record_change, withdraw_proof};
pub(super) use self::stalled::explain;

use self::classify::{Members, Window};
use self::stage::wait_at;
use super::action::ask;
use super::{discard, restart};
use crate::advice::Advice;
use crate::assess::assess;
use crate::effective::EffectiveSpec;
use crate::hold::{Hold, Scope};
use crate::import::kubectl::confirm_empty;
use crate::in_place::backups::{Finding, finding};
use crate::observed::Observed;
use crate::reason::{RecoveryStage, WaitingOn};
use crate::step::{Plan, Step};
use kvorum_api::{ConditionReason, OperationKind, RecoveryPolicy};
use kvorum_core::recovery;

/// Plans for a cluster in which no member returns a linearizable member list.
pub(super) fn plan(effective: &EffectiveSpec, observed: &Observed) -> Plan {
    if let Some((started, source)) = rebuild::started_plan(observed) {
        return rebuild::rebuild(effective, observed, started, &source);
    }
    let members = Members::of(effective, observed);
    let is_bootstrapping = observed.memory().was_doing(OperationKind::Form);
    // The user may also discard a volume that is partly readable.
    let is_intact = !members.all.is_empty() && !members.all_lost();
    // Without PVCs, nothing may be left to name the members of a cluster that was lost before its first member list.
    let has_vanished =
        observed.accepts_loss() && members.all.is_empty() && assess(observed).in_use().next().is_none();
    if members.nothing_left() || has_vanished || (!is_intact && observed.is_data_loss_confirmed()) {
        return without_data(observed, &members);
    }
    let may_elect = !observed.accepts_loss() || members.quorum_may_return();
    if members.all.is_empty() || (is_bootstrapping && may_elect && !observed.is_fenced()) {
        return restart::without_list(effective, observed);
    }

    if members.quorum_may_return() && !members.are_of_earlier_epoch(observed) && !observed.is_fenced() {
        return revive::revive(effective, observed, &members);
    }
    // A volume that needs a later release cannot be inspected, and may hold the longest log.
    if observed.too_old().next().is_some() {
        return restart::without_list(effective, observed);
    }
    let Window { half, end } = Window::of(observed);
    let is_manual = effective.spec.recovery.policy == RecoveryPolicy::Manual;
    if is_manual && observed.now >= end {
        // A member that the user has recovered starts like any other.
        let plan = restart::without_list(effective, observed);
        if plan.step != Step::Nothing {
            return plan;
        }
    }
    // An inspection is quick and reversible, so it starts before the window ends.
    let is_inspection_due = observed.now >= if is_manual { end } else { half };
    if is_inspection_due && let Some(plan) = inspect::inspect(effective, observed, &members, end) {
        return plan;
    }
    if observed.now < end {
        let stage = if is_inspection_due { RecoveryStage::Holding } else { RecoveryStage::Suspected };
        let plan = restart::without_list(effective, observed);
        return match plan.step {
            Step::Nothing => wait_at(&members, stage, WaitingOn::DetectionWindow { at: end }, None),
            _ => plan,
        };
    }
    let survivors = members.survivors();
    match recovery::plan(&survivors, &members.evidence(effective, observed, &survivors)) {
        Ok(plan) => approve::approve(effective, observed, &members, plan),
        // The logs show a newer membership with a quorum. Once the status has it, `revive` applies.
        Err(recovery::PlanError::MajorityIsThere { .. }) => {
            wait_at(&members, RecoveryStage::Holding, WaitingOn::Quorum, None)
        }
        Err(refusal) => {
            let advice = Advice::FixOrRecoverManually;
            let stage = RecoveryStage::Refused { detail: refusal.to_string() };
            wait_at(&members, stage, advice.into(), None)
        }
    }
}

/// Without `AcceptLoss`, an empty cluster starts only if the user confirms the ID of the lost one.
fn without_data(observed: &Observed, members: &Members<'_>) -> Plan {
    let (lost, voters) = (members.lost(), members.voters().count());
    let is_standby_lost = observed.accepts_loss() && observed.awaits_import();
    let mut outcome = "refusing to bootstrap an empty cluster".to_owned();
    if observed.accepts_loss() && !is_standby_lost {
        match without_survivor(observed, lost.clone(), voters) {
            Ok(plan) => return plan,
            Err(cause) => outcome = format!("neither restoring nor starting empty, because {cause}"),
        }
    }
    if (observed.is_data_loss_confirmed() || is_standby_lost)
        && let Some(plan) = discard::plan(observed, true)
    {
        return plan;
    }
    if observed.cluster_id().is_none() {
        return wait_at(members, RecoveryStage::Suspected, WaitingOn::Responses, None);
    }
    let detail = format!(
        "data lost: the volumes of {} are missing, empty or corrupt (cluster size {voters}); {outcome}",
        lost.join(", ")
    );
    let advice = Advice::RestoreOrDiscard {
        restore: backups::restore_advice(observed),
        discard: confirm_empty(observed),
        is_retried: observed.accepts_loss() && matches!(finding(observed), Finding::Blocked(_)),
    };
    ask(Hold { reason: ConditionReason::DataLost, detail, advice, scope: Scope::Recovery })
}

/// Returns whether a rebuild has started.
pub(super) fn is_under_way(observed: &Observed) -> bool {
    rebuild::started_plan(observed).is_some()
}
