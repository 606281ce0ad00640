//! How a restore or migration shows in the conditions, the phase and the events.

use std::iter::once;

use kvorum_api::ConditionStatus::{False, True, Unknown};
use kvorum_api::{
    Condition, ConditionReason, ConditionType, ImportPhase, ImportStatus, KvorumClusterStatus,
    MigrationStatus, Phase,
};

use crate::assess::assess;
use crate::condition::{Event, Verdict};
use crate::import::stores;
use crate::import::{Decision, record};
use crate::names::CLUSTER_LABEL;
use crate::observed::{Identity, Observed};
use crate::reported::EventReason;

/// Returns `status.restore` and `status.migration`.
pub(super) fn status(
    observed: &Observed,
    import: Option<&Decision>,
) -> (Option<ImportStatus>, Option<MigrationStatus>) {
    let (status, is_restore) = match import {
        Some(import) => (Some(import.status.clone()), assess(observed).origin().is_restore()),
        None => (observed.import_with_removed_source(), observed.last_status.migration.is_none()),
    };
    let (mut restore, mut migration) =
        if is_restore { (status.map(|status| status.import), None) } else { (None, status) };
    migration.iter_mut().for_each(|migration| migration.import.store_check = None);
    match stores::decide(observed).status {
        Some(check) => restore.get_or_insert_default().store_check = Some(Box::new(check)),
        None => restore.iter_mut().for_each(|restore| restore.store_check = None),
    }
    (restore, migration)
}

/// Returns the conditions DataImported and WayBackAvailable.
pub(super) fn conditions(import: &Decision) -> impl Iterator<Item = (ConditionType, Verdict)> {
    let status = if import.status.import.phase == ImportPhase::Completed { True } else { False };
    let way_back = import.way_back.iter().map(|(status, reason, message)| {
        (ConditionType::WayBackAvailable, Verdict::new(*status, *reason, message))
    });
    once((ConditionType::DataImported, Verdict::new(status, import.reason, &import.message))).chain(way_back)
}

/// Overrides a condition that is healthy only as far as the members go. Their own problems take precedence.
pub(super) fn adjust(
    observed: &Observed,
    import: Option<&Decision>,
    kind: ConditionType,
    verdict: Verdict,
) -> Verdict {
    let unusable = match kind {
        ConditionType::Ready | ConditionType::Available => Some(False),
        ConditionType::Degraded => Some(True),
        _ => None,
    };
    if observed.is_abandoned()
        && let Some(status) = unusable
    {
        let message = "an emergency return has made the source the primary, so this cluster refuses clients; back it \
             up if you need its last writes, and delete it; to undo that, run the step Finish with step.reclaim";
        return Verdict::new(status, ConditionReason::Abandoned, message);
    }
    if let Some(status) = unusable
        && record::is_abandoned_standby(observed)
    {
        return Verdict::new(status, ConditionReason::StandbyAbandoned, describe_abandoned_standby(observed));
    }
    let is_early =
        observed.is_cut_over && assess(observed).origin().migration().is_some() && observed.awaits_import();
    if kind == ConditionType::Degraded && !verdict.is_true() && is_early && !observed.is_forwarding() {
        let message = "clients are sent to this cluster, but it refuses writes until its migration is promoted; set the \
             chart's migration.cutOver to false until then";
        return Verdict::new(True, ConditionReason::CutOverBeforePromotion, message);
    }
    let is_unused = import.is_none() && record::for_members(observed).is_pending;
    if is_unused && matches!(kind, ConditionType::Ready | ConditionType::Available) && verdict.is_true() {
        let message = "the members wait for a restore that the spec does not have, and refuse clients";
        return Verdict::new(False, ConditionReason::ImportPending, message);
    }
    let Some(import) = import.filter(|import| import.status.import.phase != ImportPhase::Completed) else {
        return verdict;
    };
    let current = (import.reason, &import.message);
    // The last failure stays during a retry, so that Degraded does not flap.
    let problem = match &import.status.import.last_failure {
        _ if import.status.import.phase == ImportPhase::Failed => Some(current),
        last => last.as_ref().map(|failure| (failure.reason, &failure.message)),
    };
    let is_idle = verdict.reason == ConditionReason::Settled;
    let (status, (reason, message)) = match (kind, verdict.status, problem) {
        (ConditionType::Ready, True, _) => (False, problem.unwrap_or(current)),
        // Forwarding works without the follower, but only the follower shows that the source responds.
        (ConditionType::Available, True, _) if observed.is_forwarding() => {
            let follower = observed.import.follower.as_ref();
            (if follower.is_some_and(|follower| follower.error.is_none()) { True } else { Unknown }, current)
        }
        (ConditionType::Available, True, _) if observed.awaits_import() => (False, current),
        (ConditionType::Progressing, False, _) if is_idle && observed.awaits_import() => (True, current),
        (ConditionType::Degraded, False, Some(problem)) => (True, problem),
        _ => return verdict,
    };
    Verdict::new(status, reason, message)
}

fn describe_abandoned_standby(observed: &Observed) -> String {
    let Identity { name, namespace, .. } = &observed.cluster;
    format!(
        "the members are an unpromoted standby and refuse writes, but the spec has no restore or migration. To continue \
         it, delete the KvorumCluster, keep its PVCs, and create it with that section of spec.bootstrap again. To start \
         empty, also run `kubectl delete pvc -n {namespace} -l {CLUSTER_LABEL}={name}`"
    )
}

/// Names the import instead of `Unavailable` while the members have a quorum.
pub(super) fn phase(observed: &Observed, phase: Phase) -> Phase {
    let is_hidden = phase == Phase::Unavailable
        || observed.is_forwarding() && matches!(phase, Phase::Running | Phase::Pending);
    if !is_hidden || !observed.awaits_import() || observed.list().is_none() {
        return phase;
    }
    if assess(observed).origin().is_restore() { Phase::Restoring } else { Phase::Migrating }
}

/// Returns whether the reason is a normal stage of an import.
pub(super) fn is_progress(reason: ConditionReason) -> bool {
    use ConditionReason::{AwaitingPromotion, Forwarding, ImportPending, LoadingData, Promoting};
    matches!(reason, ImportPending | LoadingData | AwaitingPromotion | Forwarding | Promoting)
}

/// Returns a Warning if a requested import or promotion has just turned out not to take place, or if a restore warned.
pub(super) fn warning(previous: &KvorumClusterStatus, status: &KvorumClusterStatus) -> Option<Event> {
    let warning = |status: &KvorumClusterStatus| status.restore.as_ref()?.warning.clone();
    if warning(previous).is_none()
        && let Some(note) = warning(status)
    {
        return Some(Event { warning: true, reason: EventReason::RestoreWarning.into(), note });
    }
    let Condition { reason, message, .. } =
        status.conditions.iter().find(|condition| condition.kind == ConditionType::DataImported)?;
    let is_new = previous.conditions.iter().all(|condition| condition.message != *message);
    let refusals = [
        ConditionReason::ExistingDataKept,
        ConditionReason::PromotionRefused,
        ConditionReason::ForwardingRefused,
        ConditionReason::NewerBackupExists,
    ];
    (is_new && refusals.contains(reason)).then(|| Event {
        warning: true,
        reason: format!("{reason:?}"),
        note: message.clone(),
    })
}
