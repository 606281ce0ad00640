//! Text output, logs and progress bars of the `backup` commands.

use std::sync::Arc;

use indicatif::DecimalBytes;
use jiff::Timestamp;
use kvorum_backup::{
    ArchiveEvent, Drilled, EncryptionPolicy, ListedBackup, ListedHistory, ListedWindow, Listing, Progress,
    Saved, Verification,
};
use kvorum_core::transfer::{
    AccessNote, ArchiveStatus, BackupInfo, DrillResult, Gap, HistorySummary, OpenRole, PruneResult,
    RestoreResult, SaveResult, UnrelatedHistories,
};

use super::store::StoreOptions;
use crate::base::command_line::CommandLine;
use crate::base::flags::Flags;
use crate::base::print::table;
use crate::base::screen::printable;
use crate::base::stderr::{log_line, say, warn};
use crate::base::terminal::{Unit, progress_bar};
use crate::base::text::{lossy, shell_word};

#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Pruned {
    #[serde(flatten)]
    pub result: PruneResult,
    /// These could overflow a termination message.
    #[serde(skip)]
    pub names: Vec<String>,
    pub dry_run: bool,
    pub unrelated: UnrelatedHistories,
    /// What `delete --force` overrode.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<String>,
}

impl Pruned {
    pub(super) fn new(pruned: kvorum_backup::Pruned, dry_run: bool) -> Self {
        let kvorum_backup::Pruned { result, names, unrelated } = pruned;
        Self { result, names, dry_run, unrelated, losses: Vec::new() }
    }
}

#[derive(serde::Serialize)]
pub(super) struct Archiving {
    #[serde(flatten)]
    pub status: ArchiveStatus,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub encrypted: bool,
}

pub(crate) fn progress() -> Progress {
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

pub(super) fn saved(Saved { result, encrypted, .. }: &Saved) -> String {
    let SaveResult { backup, pruned, prune_error, unrelated, adopted } = result;
    let verb = match (adopted, &backup.suspect) {
        (true, _) => "Adopted existing",
        (false, Some(_)) => "Saved suspect",
        (false, None) => "Saved and verified",
    };
    let size = DecimalBytes(backup.size_bytes);
    let mut text = format!("{verb} backup {} (revision {}, {size})\n", backup.name, backup.revision);
    if *encrypted {
        text +=
            "It is encrypted. Its contents were checked before encryption, and its ciphertext in the store\n";
    }
    text += &suspect_warning(backup);
    text.extend(pruned.iter().map(|result| prune_counts(result, "deleted")));
    text.extend(prune_error.iter().map(|error| format!("Warning: retention failed: {error}\n")));
    text.extend(unrelated.iter().map(unrelated_warning));
    text
}

fn suspect_warning(backup: &BackupInfo) -> String {
    let warn = |cause| format!("Warning: backup {} may hold wrong data, because {cause}\n", backup.name);
    backup.suspect.iter().map(warn).collect()
}

fn unrelated_warning(unrelated: &UnrelatedHistories) -> String {
    let warn = |HistorySummary { id, revision, time, .. }: &HistorySummary| {
        format!(
            "Warning: the store also has history {id} of another cluster (revision {revision} at {time:.0}). \
             Retention leaves it alone. If you no longer need it, run `kvorumctl backup delete-history {id}` with the \
             same store flags.\n"
        )
    };
    // Either history of an open role may be production's, so neither is offered for deletion.
    let is_open = |id: &String| {
        unrelated.open_role.as_ref().is_some_and(|role| [&role.history, &role.original].contains(&id))
    };
    unrelated.listed.iter().filter(|history| !is_open(&history.id)).map(warn).collect()
}

pub(super) fn pruned(pruned: &Pruned) -> String {
    let (verb, state) = if pruned.dry_run { ("Would delete", "to delete") } else { ("Deleted", "deleted") };
    let lines = pruned.names.iter().map(|name| format!("{verb} backup {name}\n"));
    let losses = pruned.losses.iter().map(|loss| format!("Warning: forced, although {}\n", printable(loss)));
    lines
        .chain(losses)
        .chain([prune_counts(&pruned.result, state), unrelated_warning(&pruned.unrelated)])
        .collect()
}

fn prune_counts(result: &PruneResult, state: &str) -> String {
    let PruneResult { kept_backups, deleted_backups, deleted_segments, .. } = result;
    format!(
        "Backups: {kept_backups} kept, {deleted_backups} {state}. Archive segments: {deleted_segments} {state}.\n"
    )
}

pub(super) fn warn_of_roles<'a>(roles: impl IntoIterator<Item = &'a OpenRole>, flags: &Flags) {
    let store_flags = repeat_store(flags);
    warn(&Vec::from_iter(roles.into_iter().map(|role| role.describe(&store_flags))));
}

/// Adds the user's store flags to the `declare` command that a message suggests.
pub(super) fn with_store(message: &str, flags: &Flags) -> String {
    let end = message
        .find("`kvorumctl backup declare ")
        .and_then(|start| Some(start + 1 + message[start + 1..].find('`')?));
    match end {
        Some(end) => format!("{}{}{}", &message[..end], repeat_store(flags), &message[end..]),
        None => message.to_owned(),
    }
}

/// Returns the flags with which another command reaches the same store, each after a space.
fn repeat_store(flags: &Flags) -> String {
    let names = StoreOptions::names().filter(|name| name.starts_with("store") || name.starts_with("sse"));
    let repeat = |name: String| format!(" --{name}={}", shell_word(flags.display(&name).as_bytes()));
    names.filter(|name| flags.changed(name)).map(repeat).collect()
}

pub(super) fn warn_of_question(question: Option<&str>) {
    warn(question.map(|question| format!("a real restore would refuse: {question}")).as_slice());
}

pub(super) fn access(note: &AccessNote) -> String {
    let end = if note.differences.is_empty() { "" } else { ":" };
    let differences = note.differences.iter().map(|difference| format!("  {difference}\n"));
    std::iter::once(format!("Note: {}{end}\n", note.summary)).chain(differences).collect()
}

/// Also gives the command that restores the point's own rules.
pub(super) fn restored_access(note: &AccessNote, line: &CommandLine) -> String {
    if note.accept.is_empty() {
        return access(note);
    }
    let command = line.with(&[&format!("--accept={}", note.accept)]);
    format!(
        "{}For the users and roles of that backup, run this against a new cluster:\n  {command}\n",
        access(note)
    )
}

pub(super) fn verified(
    Verification { backup, segments, revision, store_bytes, ciphertext_only, plaintext, .. }: &Verification,
) -> String {
    let verb = if *ciphertext_only { "Verified only the ciphertext of" } else { "Verified" };
    let mut text = match (segments, plaintext.filter(|_| *ciphertext_only)) {
        (0, _) => format!("{verb} backup {} (revision {revision})\n", backup.name),
        (_, Some("backup")) => format!(
            "Verified the plaintext backup {}, and only the ciphertext of the archive up to revision {revision}\n",
            backup.name
        ),
        (_, Some(_)) => format!(
            "Verified the plaintext archive up to revision {revision}, and only the ciphertext of backup {}\n",
            backup.name
        ),
        _ => format!("{verb} backup {} and the archive up to revision {revision}\n", backup.name),
    };
    text.extend(store_bytes.map(|bytes| format!("A restore needs a space quota of {bytes} bytes\n")));
    text + &suspect_warning(backup)
}

pub(super) fn declared(
    kvorum_backup::Declaration { history, role, of }: &kvorum_backup::Declaration,
) -> String {
    format!("History {history} is now a {} of {}\n", role.as_str(), of.join(", "))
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
    let time = result.time.map(|time| format!(" of {time}")).unwrap_or_default();
    format!(
        "Restored revision {restored_revision}{time} from {source}; the cluster is at revision {revision}\n"
    )
}

pub(super) fn drilled(Drilled { result, decrypted, .. }: &Drilled) -> String {
    let DrillResult { backup, revision, time, cluster_revision, digest, segments, .. } = result;
    let seconds = result.restore_milliseconds as f64 / 1000.0;
    let reference =
        if result.recorded_reference { "recorded with the backup" } else { "read from the cluster" };
    let kind = if *decrypted { "encrypted backup" } else { "backup" };
    format!(
        "Drill passed: restored revision {revision} of {time} from {kind} {backup} in {seconds:.1}s\n\
         Its {} keys match the digest {:.16}, {reference}\n\
         The cluster is at revision {cluster_revision}. Archive segments read: {segments}\n",
        digest.keys, digest.sha256
    )
}

pub(super) fn listing(listing: &Listing) -> String {
    let shows_keys = listing.expects_encryption;
    let row =
        |backup| backup_row(backup).into_iter().chain(shows_keys.then(|| recipients_cell(backup))).collect();
    let backups: Vec<Vec<_>> = listing.backups.iter().map(row).collect();
    let mut header = vec!["NAME", "TIME", "REVISION", "SIZE", "SCHEDULE", "CLUSTER ID", "HISTORY"];
    header.extend(shows_keys.then_some("ENCRYPTED TO"));
    let mut text = lossy(&table::draw(&header, &backups));
    let mut add_table = |header: &[&str], rows: Vec<Vec<String>>| {
        text.extend((!rows.is_empty()).then(|| lossy(&table::draw(header, &rows))));
    };
    let (windows, histories) = (&listing.windows, &listing.histories);
    let mut header = vec!["RECOVERABLE FROM", "TO", "REVISIONS", "SCHEDULE", "HISTORY"];
    header.extend(shows_keys.then_some("ENCRYPTED"));
    let row =
        |window| window_row(window).into_iter().chain(shows_keys.then(|| encryption_cell(window))).collect();
    add_table(&header, windows.iter().map(row).collect());
    add_table(
        &["GAP FROM", "TO", "REVISIONS"],
        windows.iter().flat_map(|window| &window.gaps).map(gap_row).collect(),
    );
    if histories.len() > 1 {
        add_table(
            &["HISTORY", "LAST TIME", "REVISION", "SIZE", "CONTINUES", "DECLARED"],
            histories.iter().map(history_row).collect(),
        );
    }
    text.extend(listing.requires_encryption.then_some("The store requires encryption\n"));
    let suspect = listing.backups.iter().map(|backup| suspect_warning(&backup.info));
    text.extend(suspect);
    text.extend(listing.warnings.iter().map(|warning| format!("Warning: {warning}\n")));
    text
}

pub(super) fn policy(policy: &EncryptionPolicy) -> String {
    let EncryptionPolicy { requires_encryption, plaintext_backups, plaintext_chains } = policy;
    let state = if *requires_encryption { "requires encryption" } else { "allows plaintext" };
    format!(
        "The store now {state}\nPlaintext that it already has: backups: {plaintext_backups}, archive chains: {plaintext_chains}\n"
    )
}

fn encryption_cell(window: &ListedWindow) -> String {
    let cell = match (window.encrypted, window.segments_encrypted) {
        (true, _) => "yes",
        (false, true) => "not every base",
        (false, false) => "no",
    };
    cell.to_owned()
}

/// Shows the start of each key. `-w json` has the whole.
fn recipients_cell(backup: &ListedBackup) -> String {
    if !backup.encrypted {
        return "not encrypted".to_owned();
    }
    let starts = backup.recipients.iter().map(|recipient| format!("{:.14}...", printable(recipient)));
    starts.collect::<Vec<_>>().join(",")
}

fn backup_row(ListedBackup { info, intact, .. }: &ListedBackup) -> Vec<String> {
    vec![
        info.name.clone(),
        format!("{:.0}", info.time),
        info.revision.to_string(),
        if *intact { DecimalBytes(info.size_bytes).to_string() } else { "DAMAGED".to_owned() },
        info.schedule.clone().unwrap_or_default(),
        info.cluster_id.clone(),
        info.history.clone(),
    ]
}

fn history_row(ListedHistory { summary, continues, role, .. }: &ListedHistory) -> Vec<String> {
    let HistorySummary { id, revision, time, snapshot_bytes } = summary;
    let size = DecimalBytes(*snapshot_bytes).to_string();
    vec![
        id.clone(),
        format!("{time:.0}"),
        revision.to_string(),
        size,
        continues.join(","),
        role.map_or("", |role| role.as_str()).to_owned(),
    ]
}

/// Rounds the times outward, so that neither is in the gap.
fn gap_row(gap: &Gap) -> Vec<String> {
    let end = Timestamp::from_second(gap.end_time.as_second() + 1).unwrap_or(gap.end_time);
    vec![
        format!("{:.0}", gap.start_time),
        end.to_string(),
        format!("{}-{}", gap.start_revision, gap.end_revision),
    ]
}

/// Both times are valid targets. The end is exact, because an earlier time can restore an earlier revision.
fn window_row(ListedWindow { schedule, window, history, .. }: &ListedWindow) -> Vec<String> {
    let start = Timestamp::from_second(window.start_time.as_second() + 1).ok();
    vec![
        start.filter(|start| *start <= window.end_time).unwrap_or(window.start_time).to_string(),
        window.end_time.to_string(),
        format!("{}-{}", window.start_revision, window.end_revision),
        schedule.clone(),
        history.clone(),
    ]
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
        ArchiveEvent::Warning(warning) => log_line("warn", warning, &[]),
        ArchiveEvent::GapRecorded(gap) => log_line(
            "warn",
            "fell behind; times in this period may not be restorable",
            &[("from", &gap.start_time.to_string()), ("to", &gap.end_time.to_string())],
        ),
        ArchiveEvent::UnrelatedFound(unrelated) => {
            let ids: Vec<_> = unrelated.listed.iter().map(|history| history.id.as_str()).collect();
            log_line("warn", "store has data of another cluster", &[("histories", &ids.join(","))])
        }
        ArchiveEvent::Failing(error) => log_line(
            "warn",
            "archiving failed; retrying",
            &[("reason", &error.reason.to_string()), ("error", &error.message)],
        ),
        ArchiveEvent::Recovered => log_line("info", "archiving recovered", &[]),
    });
}
