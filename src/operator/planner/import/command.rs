//! The `kvorumctl` command of each job. The platform adds the flags that depend on where the job runs.

use jiff::Timestamp;
use kvorum_api::{
    InPlaceRestore, MigrateBootstrap, MigrationAction, RestoreBootstrap, RestoreRole, SourceReference,
};
use kvorum_core::transfer::check::Hazard;
use serde::Deserialize;
use serde_json::json;

use crate::assess::assess;
use crate::helper::short_hash;
use crate::observed::Observed;
use crate::observed::import::JobKind;

#[derive(Clone, Debug, PartialEq)]
pub struct JobRequest {
    pub kind: JobKind,
    /// The token of a promotion. For other jobs, a hash of the fields whose change restarts them.
    pub key: String,
    pub args: Vec<String>,
    /// The KvorumBackupSchedule that a survey reads instead of the source in the spec.
    pub schedule: Option<SourceReference>,
}

/// The result of `kvorumctl backup verify`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Verification {
    pub(crate) revision: i64,
    pub(crate) time: Option<Timestamp>,
    #[serde(default)]
    pub(crate) backup: VerifiedBackup,
    /// What the restored data counts against the space quota. Unknown without decrypting.
    pub(crate) store_bytes: Option<i64>,
    /// The data is encrypted and the job had no private key, so a restore would fail.
    #[serde(default)]
    pub(crate) ciphertext_only: bool,
    /// The refusal that a restore would give.
    pub(crate) question: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct VerifiedBackup {
    pub(crate) history: Option<String>,
    /// In hexadecimal.
    pub(crate) cluster_id: Option<String>,
}

/// Returns the job that loads the data. `imported_from` lists the endpoints that a migration has used so far.
pub(super) fn transfer(observed: &Observed, imported_from: &[String]) -> Option<JobRequest> {
    let spec = &observed.spec;
    let bootstrap = assess(observed).bootstrap();
    let (kind, source, args) = if let Some(restore) = &bootstrap.restore {
        (JobKind::Restore, json!(restore), restore_args(observed, restore))
    } else {
        let mut migrate = MigrateBootstrap {
            fence: false,
            step: None,
            promotion_token: None,
            ..bootstrap.migrate.clone()?
        };
        // No other finding concerns the follower, so accepting one must not restart it.
        migrate.accept.retain(|name| *name == Hazard::OpenAccess.to_string());
        let mut args = migrate_args("follow", &migrate);
        args.extend(migrate.standby.then(|| "--standby".to_owned()));
        // Only an edit may discard the copy. A source that was wiped in place must not wipe its follower.
        if !imported_from.is_empty() && !migrate.endpoints.iter().any(|url| imported_from.contains(url)) {
            args.push("--restart".to_owned());
        }
        // The follower asks every member which writes it has forwarded, so it must know them all.
        let source = if migrate.forward { json!([migrate, observed.job_members()]) } else { json!(migrate) };
        (JobKind::Follow, source, args)
    };
    Some(JobRequest {
        kind,
        key: short_hash(&json!([source, bootstrap.transfer_pod, spec.image]).to_string()),
        args,
        schedule: None,
    })
}

/// Returns the job that runs `spec.bootstrap.migrate.step`. `kvorumctl` checks the confirmations.
pub(super) fn step(migrate: &MigrateBootstrap, token: &str, start_before: Timestamp) -> JobRequest {
    let step = migrate.step.clone().unwrap_or_default();
    let flag = |is_set: bool, name: &str| is_set.then(|| format!("--{name}"));
    let timeout = step.timeout_seconds.map(|seconds| format!("--timeout={seconds}s"));
    let (command, flags) = match step.action {
        MigrationAction::Promote => ("promote", [flag(migrate.locks_source(), "fence"), timeout]),
        MigrationAction::Mirror => ("mirror", [flag(step.clients_cut_off, "clients-cut-off"), None]),
        MigrationAction::Return => {
            ("return", [flag(step.discard_auth_changes, "discard-auth-changes"), timeout])
        }
        MigrationAction::Finish => ("finish", [flag(step.reclaim, "reclaim"), None]),
        MigrationAction::Failover => {
            let loss =
                step.accept_loss_after_revision.map(|revision| format!("--accept-loss-after={revision}"));
            ("failover", [loss, flag(step.without_auth, "without-auth")])
        }
        MigrationAction::Unlock => ("unlock", [None, None]),
        // The members get the source's address only with `forward`.
        MigrationAction::Check => {
            ("check", [flag(true, "report-only"), flag(!migrate.forward, "accept=Unreachable")])
        }
    };
    let mut args = migrate_args(command, migrate);
    args.extend(flags.into_iter().flatten());
    args.push(format!("--start-before={start_before}"));
    JobRequest { kind: JobKind::Promote, key: token.to_owned(), args, schedule: None }
}

/// Returns the job that starts or stops forwarding, as the spec requests.
pub(super) fn forward(migrate: &MigrateBootstrap, requires_auth: bool) -> JobRequest {
    let mut args = migrate_args("forward", migrate);
    if !migrate.forward {
        args.push("--stop".to_owned());
    } else if requires_auth {
        args.push("--require-auth".to_owned());
    }
    let key = short_hash(&json!([args, migrate.tls, migrate.credentials_secret]).to_string());
    JobRequest { kind: JobKind::Forward, key, args, schedule: None }
}

/// Returns the job that reads everything that a restore from this source would read.
pub(crate) fn verify(restore: &RestoreBootstrap, key: &str) -> JobRequest {
    let command = ["backup", "verify"].map(str::to_owned);
    let args = command.into_iter().chain(restore.backup_id.clone()).chain(selection_args(restore));
    JobRequest { kind: JobKind::Verify, key: key.to_owned(), args: args.collect(), schedule: None }
}

fn restore_args(observed: &Observed, restore: &RestoreBootstrap) -> Vec<String> {
    // Without the flag, kvorumctl also skips beyond the clock.
    let is_default = restore.bump_revision == RestoreBootstrap::default().bump_revision;
    let lowers = observed.may_lower_revisions()
        && observed.restore_request().is_some_and(|request| request.lower_revisions);
    // With --lower-revisions, kvorumctl ignores a floor of more than 14 digits.
    let floor =
        observed.memory().revision_floor.filter(|_| observed.current_restore().is_some() && is_default);
    // The old members have stopped, so the load must not choose again among the histories.
    let verified = observed.verified_history().filter(|_| !names_data(restore) && restore.backup.is_none());
    let flags = [
        observed.restore_request().is_some_and(InPlaceRestore::is_empty).then(|| "--empty".to_owned()),
        verified.map(|id| format!("--history={id}")),
        restore.backup_id.as_ref().map(|id| format!("--backup={id}")),
        restore.snapshot.as_ref().map(|path| format!("--snapshot={path}")),
        restore.role.map(|role| if role == RestoreRole::Copy { "--copy" } else { "--replace" }.to_owned()),
        restore.skip_hash_check.then(|| "--skip-hash-check".to_owned()),
        (!is_default).then(|| format!("--bump-revision={}", restore.bump_revision)),
        floor.map(|floor| format!("--above-revision={floor}")),
        lowers.then(|| "--lower-revisions".to_owned()),
        lowers.then(|| "--clients-will-restart".to_owned()),
    ];
    let command = ["backup", "restore"].map(str::to_owned);
    let selected = super::stores::select(observed, restore);
    let selection = selection_args(selected.as_ref().unwrap_or(restore));
    command.into_iter().chain(selection).chain(flags.into_iter().flatten()).collect()
}

fn names_data(restore: &RestoreBootstrap) -> bool {
    restore.history.is_some() || restore.backup_id.is_some() || restore.snapshot.is_some()
}

fn selection_args(restore: &RestoreBootstrap) -> impl Iterator<Item = String> + use<> {
    // An ID or a path may name data that the schedule did not write, such as a manual backup.
    let schedule = restore.schedule.as_ref().filter(|_| !names_data(restore));
    let flags = [
        schedule.map(|schedule| format!("--schedule={}", schedule.name)),
        restore.history.as_ref().map(|id| format!("--history={id}")),
        restore.to_revision.map(|revision| format!("--to-revision={revision}")),
        restore.to_time.as_ref().map(|time| format!("--to-time={time}")),
    ];
    flags.into_iter().flatten()
}

fn migrate_args(command: &str, migrate: &MigrateBootstrap) -> Vec<String> {
    let endpoints = format!("--source-endpoints={}", migrate.endpoints.join(","));
    let mut args = vec!["migrate".to_owned(), command.to_owned(), endpoints];
    let server_name = migrate.tls.as_ref().and_then(|tls| tls.server_name.as_ref());
    args.extend(server_name.map(|name| format!("--source-server-name={name}")));
    // `kvorumctl` 0.6 would exit on the new name, so that travels in a variable.
    let mut names = migrate.accept.clone();
    names.retain(|name| name != MigrateBootstrap::WRITABLE_SOURCE);
    args.extend((!names.is_empty()).then(|| format!("--accept={}", names.join(","))));
    args
}
