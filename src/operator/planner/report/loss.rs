//! Reports the losses that `spec.recovery.policy: AcceptLoss` has ended, and what would keep it from ending the next.

use kvorum_api::{AcceptedLoss, KvorumClusterStatus, LossSource, RecoveryPolicy, RecoveryVerdict};
use kvorum_core::feature::FeatureLevel;

use crate::assess::assess;
use crate::condition::Event;
use crate::feature::cluster_level;
use crate::in_place::{Decision, accepted};
use crate::observed::Observed;
use crate::reported::EventReason;

/// From this level on, the archive has the users and roles themselves.
const STORED_USERS_LEVEL: FeatureLevel = FeatureLevel(5);

const POLICY: &str = "spec.recovery.policy";
const MEDIUM: &str = "spec.storage.medium";

/// Returns `status.lastLoss`. A loss counts once the cluster serves again, so several attempts count once.
pub(super) fn last_loss(observed: &Observed, restore: &Decision, is_planned: bool) -> Option<AcceptedLoss> {
    let recovered = if is_planned { recovered(observed) } else { None };
    restore.loss.clone().or(recovered).or_else(|| observed.last_status.last_loss.clone())
}

/// The status drops its plan in the same reconcile.
fn recovered(observed: &Observed) -> Option<AcceptedLoss> {
    observed.list()?;
    let recovery = observed.last_status.recovery.as_ref()?;
    let plan = recovery.plan.as_ref().filter(|plan| plan.begun.is_some())?;
    let is_accepted = plan.verdict == RecoveryVerdict::LossPossible && recovery.history.last()?.automatic;
    if !is_accepted || plan.epoch != observed.epoch().to_string() || observed.awaits_import() {
        return None;
    }
    let point = plan.revision.map(|revision| format!(" at revision {revision}")).unwrap_or_default();
    let message =
        format!("the quorum was lost; continued from {}{point}, so later writes may be lost", plan.source);
    Some(accepted(observed, LossSource::Survivor, plan.revision, &message))
}

pub(super) fn event(previous: &KvorumClusterStatus, status: &KvorumClusterStatus) -> Option<Event> {
    let loss = status.last_loss.as_ref().filter(|loss| previous.last_loss.as_ref() != Some(loss))?;
    Some(Event { warning: true, reason: EventReason::LossAccepted.into(), note: loss.message.clone() })
}

/// Returns the fields that do not have their full effect, each with its value and the cause.
pub(super) fn blocked_fields(observed: &Observed) -> Vec<(&'static str, String, String)> {
    let spec = &observed.spec;
    let mut blocked =
        Vec::from_iter(obstacle(observed).map(|cause| (POLICY, "\"AcceptLoss\"".to_owned(), cause)));
    if let Some((medium, cause)) = spec.storage.medium.zip(medium_problem(observed)) {
        blocked.push((MEDIUM, format!("\"{medium:?}\""), cause));
    }
    if spec.hibernate && !observed.hibernates() {
        let cause =
            format!("members without PVCs would lose their data, so they keep running; remove {MEDIUM}");
        let is_moving = spec.storage.medium.is_none();
        let cause = if is_moving { "the members move to PVCs first".to_owned() } else { cause };
        blocked.push(("spec.hibernate", "true".to_owned(), cause));
    }
    blocked
}

fn medium_problem(observed: &Observed) -> Option<String> {
    if let Some(claim) = assess(observed).durable_volume() {
        return Some(format!(
            "PVC {claim} exists, so the members keep using PVCs; remove the field, or migrate the data to a new \
             cluster with spec.bootstrap.migrate"
        ));
    }
    let error = observed.nodes_error.as_ref().filter(|_| observed.spec.replicas < 3)?;
    Some(format!("a drain waits until you run `kubectl kvorum replace`, because {error}"))
}

/// Returns why a loss would wait for the user.
fn obstacle(observed: &Observed) -> Option<String> {
    if observed.spec.recovery.policy != RecoveryPolicy::AcceptLoss {
        return None;
    }
    if let Some(release) = observed.release_too_old_for_loss() {
        return Some(format!(
            "the members run Kvorum {release}, so a loss waits for you; set spec.image to 0.8 or later"
        ));
    }
    let schedules = || observed.schedules.iter().flatten();
    if let Some(cause) = &observed.missing_key {
        return Some(format!("a restore would wait for the private key, because {cause}"));
    }
    let level = cluster_level(observed).filter(|level| *level < STORED_USERS_LEVEL)?;
    if level == FeatureLevel::BASE {
        return Some("a restore needs feature level 1; remove spec.featureLevel".to_owned());
    }
    schedules().any(|schedule| schedule.has_archive).then(|| {
        format!(
            "at feature level {level}, a restore waits for you if users or roles have changed since the last \
             backup; remove spec.featureLevel"
        )
    })
}
