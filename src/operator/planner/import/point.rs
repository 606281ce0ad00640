//! Compares the restore point in the spec with the one that the volumes were created from.
//!
//! A *fixed point* is one of `backup`, `backupId`, `snapshot`, `toRevision` and `toTime`. If the spec has one, and has no
//! `ifAvailable`, the volumes must record the same or none:
//!
//! | The volumes record another point, and | Result |
//! |---|---|
//! | A previous resource has left them | They are not started until the user keeps or discards them |
//! | This resource runs on them | They keep serving, and `status.pendingChanges` reports the edit |

use jiff::Timestamp;
use kvorum_api::{ImportPhase, KvorumClusterSpec, KvorumClusterStatus, RestoreBootstrap};
use serde_json::json;

use super::kubectl::{confirm_empty, or_patch, or_run};
use crate::assess::{Origin, assess};
use crate::condition::bounded;
use crate::observed::Observed;

pub(crate) const FIELD: &str = "spec.bootstrap.restore";

/// The point of a source that has no fixed one.
const LATEST: &str = "latest";

/// A revision or a time can occur in several histories.
const HISTORY: &str = " history=";

/// Returns the point as a volume records it.
pub(super) fn point_of(restore: &RestoreBootstrap) -> String {
    let Some(fixed) = fixed_point(restore) else { return LATEST.to_owned() };
    let history = restore.history.as_ref().map(|id| format!("{HISTORY}{id}"));
    fixed + &history.unwrap_or_default()
}

pub(super) fn fixed_point(restore: &RestoreBootstrap) -> Option<String> {
    let in_utc = |text: &String| text.parse::<Timestamp>().map_or(text.clone(), |time| time.to_string());
    let fields = [
        ("backup", restore.backup.as_ref().map(|backup| backup.name.clone())),
        ("backupId", restore.backup_id.clone()),
        ("snapshot", restore.snapshot.clone()),
        ("toRevision", restore.to_revision.map(|revision| revision.to_string())),
        ("toTime", restore.to_time.as_ref().map(in_utc)),
    ];
    fields.into_iter().find_map(|(field, value)| Some(format!("{field}={}", value?)))
}

/// Returns whether the source demands another point than the `recorded` one.
fn demands_other(restore: &RestoreBootstrap, recorded: &str) -> bool {
    let Some(fixed) = fixed_point(restore).filter(|_| !restore.if_available) else { return false };
    let is_same = match &restore.history {
        Some(_) => recorded == fixed || recorded == point_of(restore),
        None => recorded == fixed || recorded.starts_with(&format!("{fixed}{HISTORY}")),
    };
    !is_same
}

fn describe(point: &str) -> String {
    if point == LATEST { "the latest backup".to_owned() } else { format!("{point:.150}") }
}

/// Says why the volumes of a previous resource must not start. Returns `None` if they may.
pub(crate) fn describe_conflict(observed: &Observed) -> Option<String> {
    let assessment = assess(observed);
    let Origin::Restore(restore) = assessment.origin() else { return None };
    if observed.deleting {
        return None;
    }
    let volumes = observed.previous_volumes();
    let mut in_use = volumes.iter().filter(|(name, _)| assessment.is_in_use(name));
    let recorded = in_use.find_map(|(_, volume)| volume.restore.restored_point())?;
    demands_other(restore, recorded).then(|| {
        format!(
            "the retained volumes were restored from {}, but {FIELD} selects {}, so no member is started",
            describe(recorded),
            describe(&point_of(restore))
        )
    })
}

/// Returns the two ways to end a conflict.
pub(crate) fn advise_on_conflict(observed: &Observed) -> String {
    format!(
        "to keep the data on the volumes, {}; to quarantine the volumes and restore the new point, {}",
        keep_data(observed),
        confirm_empty(observed)
    )
}

/// Returns the edit that makes the source yield to existing data.
pub(super) fn keep_data(observed: &Observed) -> String {
    let patch = json!({ "spec": { "bootstrap": { "restore": { "ifAvailable": true } } } });
    let command = or_patch(observed, &format!("kvc {}", observed.cluster.name), &patch);
    format!("set {FIELD}.ifAvailable to true{command}")
}

/// Returns the point of an edit that no policy has rejected, and why a cluster with data does not apply it.
pub(crate) fn describe_edit(observed: &Observed) -> Option<(String, String)> {
    if !observed.owns_data() || observed.current_restore().is_some() {
        return None;
    }
    let restore = observed.spec.bootstrap.restore.as_ref()?;
    let is_other = match assess(observed).origin() {
        Origin::Restore(_) => demands_other(restore, observed.recorded_restore().restored_point()?),
        _ => demands_other(restore, LATEST),
    };
    is_other.then(|| {
        let why = format!(
            "it applies only to a new cluster, and this one was created with other data; to replace the data, restore \
             in place with spec.recovery.restore{}; to end this message, revert the edit, or {}",
            in_place_command(observed, restore).unwrap_or_default(),
            keep_data(observed)
        );
        (describe(&point_of(restore)), bounded(why))
    })
}

/// Returns `None` if the plugin's flags cannot name the source.
fn in_place_command(observed: &Observed, restore: &RestoreBootstrap) -> Option<String> {
    let time = restore.to_time.as_ref().and_then(|text| text.parse::<Timestamp>().ok());
    let schedule = restore.schedule.as_ref().map(|schedule| format!("--schedule={}", schedule.name));
    let mut flags = match (&restore.backup, restore.to_revision) {
        (Some(backup), _) => format!("--backup={}", backup.name),
        (None, Some(revision)) => format!("{} --to-revision={revision}", schedule?),
        (None, None) => format!("{} --to-time={}", schedule?, time?),
    };
    flags.extend(restore.history.as_ref().map(|id| format!(" --history={id}")));
    flags += observed.role_flag();
    Some(or_run(observed, &format!("kvorum restore {} --in-place {flags}", observed.cluster.name)))
}

/// Returns the error of an edit that moves the fixed point of a finished restore. On Kubernetes, a policy rejects it.
pub(crate) fn check_edit(
    old: &KvorumClusterSpec,
    new: &KvorumClusterSpec,
    status: &KvorumClusterStatus,
) -> Option<String> {
    let result = status.restore.as_ref().filter(|result| result.phase == ImportPhase::Completed)?;
    let restore = new.bootstrap.restore.as_ref()?;
    let before = old.bootstrap.restore.as_ref()?;
    let point = fixed_point(restore)?;
    // The revert of a removal names the point that was restored. `describe_edit` reports any other.
    let is_moved = fixed_point(before).is_some_and(|old| old != point);
    let has_no_effect = restore.if_available && result.source.is_none();
    (is_moved && !has_no_effect).then(|| {
        format!(
            "{FIELD} selects {point}, but the restore has finished and is not repeated: revert or remove that field; \
             to replace the data, restore in place with spec.recovery.restore"
        )
    })
}
