//! Compares what a recovery would keep with the newest backup or archived revision.

use kvorum_api::{BackupComparison, NewerSource};
use kvorum_core::recovery;

use crate::condition::bounded;
use crate::observed::{BackupSource, Backups, Observed, RestorePoint, Schedule};
use crate::reason::TO_THE_SECOND;

/// Returns `None` if the cluster has no backups.
pub(crate) fn compare_with_backups(observed: &Observed, plan: &recovery::Plan) -> Option<BackupComparison> {
    let survivor = &plan.source.name;
    let survivor_revision = plan.source.position.revision;
    let (newer, backup_revision, message) = match (&observed.backups, survivor_revision) {
        // The backups of a copy are those of its original.
        _ if observed.copy_origin().is_some() => return None,
        (backups, revision) if unreported(observed).is_some() => {
            let known = if let Backups::Newest(point) = backups { Some(point.revision) } else { None };
            let is_behind = known.zip(revision).is_some_and(|(known, revision)| known > revision);
            let (newer, verb) =
                if is_behind { (NewerSource::Backup, "is") } else { (NewerSource::Unknown, "may be") };
            let advice = restore_advice(observed);
            (
                newer,
                known,
                format!("a backup {verb} newer than {survivor}; to restore that instead, {advice}"),
            )
        }
        (Backups::None | Backups::Other { .. }, _) => return None,
        (Backups::Unreadable(error), _) => {
            (NewerSource::Unknown, None, format!("a backup may be newer than {survivor}: cannot {error}"))
        }
        (Backups::Newest(point), revision) => {
            let backup = describe(point);
            let restore = observed.restore_command(&point.source);
            let (newer, message) = match revision.map(|revision| (revision, revision - point.revision)) {
                None => (
                    NewerSource::Unknown,
                    format!(
                        "{survivor} does not report its revision, and {backup}; to restore that instead, run `{restore}`"
                    ),
                ),
                Some((revision, lead)) if lead < 0 => (
                    NewerSource::Backup,
                    format!(
                        "{backup}, which is {} revisions newer than {survivor} at {revision}; a restore loses less: run `{restore}`",
                        -lead
                    ),
                ),
                Some((revision, _)) if point.may_be_newer => (
                    NewerSource::Unknown,
                    format!(
                        "{survivor} is at revision {revision}, and {backup}, but the archiver stopped before it reported its last revisions; `kvorumctl backup list` shows them"
                    ),
                ),
                Some((revision, 0)) => (
                    NewerSource::Survivor,
                    format!(
                        "{survivor} is at revision {revision}, as are the backups: {backup}; a restore would gain nothing"
                    ),
                ),
                Some((revision, lead)) => (
                    NewerSource::Survivor,
                    format!(
                        "{survivor} is at revision {revision}, {lead} ahead of the backups: {backup}; this plan loses less"
                    ),
                ),
            };
            (newer, Some(point.revision), message)
        }
    };
    Some(BackupComparison { newer, survivor_revision, backup_revision, message: bounded(message) })
}

/// Returns a schedule whose store probably has later data than any status shows. An archive is the most likely.
fn unreported(observed: &Observed) -> Option<&Schedule> {
    let has_point = matches!(observed.backups, Backups::Newest(_));
    let schedules = observed.schedules.iter().flatten();
    let schedules =
        schedules.filter(|schedule| schedule.is_unreported && (schedule.has_archive || !has_point));
    schedules.min_by_key(|schedule| !schedule.has_archive)
}

/// Returns how to restore the source that loses least.
pub(super) fn restore_advice(observed: &Observed) -> String {
    let point = if let Backups::Newest(point) = &observed.backups { Some(point) } else { None };
    match (unreported(observed), point) {
        (Some(Schedule { name, .. }), point) => {
            let command = observed.restore_command(&BackupSource::Archive { schedule: name.clone() });
            let known = point.map(|point| format!("; {}", describe(point))).unwrap_or_default();
            format!("run `{command}` (it restores the latest point in that schedule's store{known})")
        }
        (None, Some(point)) => {
            format!("run `{}` ({})", observed.restore_command(&point.source), describe(point))
        }
        (None, None) => "restore a backup with spec.recovery.restore".to_owned(),
    }
}

fn describe(point: &RestorePoint) -> String {
    let source = match &point.source {
        BackupSource::Archive { schedule } => format!("the archive of KvorumBackupSchedule {schedule}"),
        BackupSource::Backup { name } => format!("KvorumBackup {name}"),
    };
    format!("{source} has revision {} of {}", point.revision, point.time.strftime(TO_THE_SECOND))
}
