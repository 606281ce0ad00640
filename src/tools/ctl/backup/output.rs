//! Text output, logs and progress bars of the `backup` commands.

use std::sync::Arc;

use indicatif::DecimalBytes;
use jiff::Timestamp;
use kvorum_backup::{ArchiveEvent, ListedBackup, ListedWindow, Listing, Progress, Verification};
use kvorum_core::transfer::{BackupInfo, PruneResult, RestoreResult, SaveResult};

use crate::globals::log_line;
use crate::print::table;
use crate::say;
use crate::terminal::{Unit, progress_bar};
use crate::text::lossy;

#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Pruned {
    #[serde(flatten)]
    pub result: PruneResult,
    /// These could overflow a termination message.
    #[serde(skip)]
    pub names: Vec<String>,
    pub dry_run: bool,
}

pub(super) fn progress() -> Progress {
    let bar = progress_bar("Connecting", Unit::Steps);
    Arc::new(move |stage, done, total| {
        if bar.message() != stage {
            bar.reset();
            bar.set_message(stage);
        }
        bar.set_length(total);
        bar.set_position(done);
    })
}

pub(super) fn saved(SaveResult { backup, pruned, prune_error, .. }: &SaveResult) -> String {
    let size = DecimalBytes(backup.size_bytes);
    let mut text =
        format!("Saved and verified backup {} (revision {}, {size})\n", backup.name, backup.revision);
    text.extend(pruned.iter().map(|result| prune_counts(result, "deleted")));
    text.extend(prune_error.iter().map(|error| format!("Warning: retention failed: {error}\n")));
    text
}

pub(super) fn pruned(pruned: &Pruned) -> String {
    let (verb, state) = if pruned.dry_run { ("Would delete", "to delete") } else { ("Deleted", "deleted") };
    let lines = pruned.names.iter().map(|name| format!("{verb} backup {name}\n"));
    lines.chain([prune_counts(&pruned.result, state)]).collect()
}

fn prune_counts(result: &PruneResult, state: &str) -> String {
    let PruneResult { kept_backups, deleted_backups, deleted_segments, .. } = result;
    format!(
        "Backups: {kept_backups} kept, {deleted_backups} {state}. Archive segments: {deleted_segments} {state}.\n"
    )
}

pub(super) fn verified(Verification { backup, segments, revision }: &Verification) -> String {
    match segments {
        0 => format!("Verified backup {} (revision {revision})\n", backup.name),
        _ => format!("Verified backup {} and the archive up to revision {revision}\n", backup.name),
    }
}

pub(super) fn fetched(backup: &BackupInfo) -> String {
    format!(
        "Fetched backup {} (revision {}, {})\n",
        backup.name,
        backup.revision,
        DecimalBytes(backup.snapshot_bytes)
    )
}

pub(super) fn restored(result: &RestoreResult) -> String {
    let RestoreResult { source, restored_revision, revision, .. } = result;
    if result.already_restored {
        return format!("The cluster was already restored from {source}, and is at revision {revision}\n");
    }
    let time = result.time.map(|time| format!(" of {time:.0}")).unwrap_or_default();
    format!(
        "Restored revision {restored_revision}{time} from {source}; the cluster is at revision {revision}\n"
    )
}

pub(super) fn listing(listing: &Listing) -> String {
    let backups: Vec<_> = listing.backups.iter().map(backup_row).collect();
    let mut text =
        lossy(&table::draw(&["NAME", "TIME", "REVISION", "SIZE", "SCHEDULE", "CLUSTER ID"], &backups));
    if !listing.windows.is_empty() {
        let windows: Vec<_> = listing.windows.iter().map(window_row).collect();
        text += &lossy(&table::draw(&["RECOVERABLE FROM", "TO", "REVISIONS", "SCHEDULE"], &windows));
    }
    text.extend(listing.warnings.iter().map(|warning| format!("Warning: {warning}\n")));
    text
}

fn backup_row(ListedBackup { info, intact }: &ListedBackup) -> Vec<String> {
    vec![
        info.name.clone(),
        format!("{:.0}", info.time),
        info.revision.to_string(),
        if *intact { DecimalBytes(info.size_bytes).to_string() } else { "DAMAGED".to_owned() },
        info.schedule.clone().unwrap_or_default(),
        info.cluster_id.clone(),
    ]
}

/// Rounds the times inward, so that both are valid targets.
fn window_row(ListedWindow { schedule, window, .. }: &ListedWindow) -> Vec<String> {
    let start = Timestamp::from_second(window.start_time.as_second() + 1).ok();
    let (start, end) = match start.filter(|start| *start <= window.end_time) {
        Some(start) => (start.to_string(), format!("{:.0}", window.end_time)),
        None => (window.start_time.to_string(), window.end_time.to_string()),
    };
    vec![start, end, format!("{}-{}", window.start_revision, window.end_revision), schedule.clone()]
}

pub(super) fn log_archive_event(event: ArchiveEvent<'_>) {
    say(&match event {
        ArchiveEvent::Started { chain, revision } => {
            log_line("info", "archiving", &[("chain", chain), ("after-revision", &revision.to_string())])
        }
        ArchiveEvent::ChainEnded { chain, cause } => log_line(
            "warn",
            "chain cannot continue; starting a new one",
            &[("chain", chain), ("cause", cause)],
        ),
        ArchiveEvent::BaseSaved(BackupInfo { name, revision, .. }) => {
            log_line("info", "saved base backup", &[("name", name), ("revision", &revision.to_string())])
        }
        ArchiveEvent::Failing(error) => log_line(
            "warn",
            "archiving failed; retrying",
            &[("reason", &error.reason.to_string()), ("error", &error.message)],
        ),
        ArchiveEvent::Recovered => log_line("info", "archiving recovered", &[]),
    });
}
