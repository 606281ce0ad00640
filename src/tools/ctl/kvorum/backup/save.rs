//! `backup save` and `backup archive`, which write to a store.

use std::path::Path;
use std::time::Duration;

use kvorum_backup::{ArchiveEvent, Archiver, Format, Keys, Monitor, StoreConfig};
use kvorum_core::duration::GoDuration;
use kvorum_core::transfer::{Risk, SaveResult, TransferError};

use super::options::{RISKS, RetentionOptions, invalid, name, out_of_range, required_schedule};
use super::output::{self, progress};
use super::run::{check_args, read_cluster_and_store, result_file, run, wait_for_cluster};
use super::store::StoreOptions;
use super::variables;
use crate::base::command::{Command, online_with};
use crate::base::fail::{Exit, Failure};
use crate::base::flags::parse_duration;
use crate::base::interrupt::Interrupt;
use crate::base::options::OTHER;
use crate::base::session::Session;
use crate::base::stderr::warn;
use crate::kvorum::{accept, transfer};

#[derive(clap::Args)]
#[command(next_help_heading = "Encryption")]
struct EncryptionOptions {
    /// Encrypt to this age public key; can be repeated
    #[arg(long, value_name = "RECIPIENT")]
    encrypt_to: Vec<String>,
    /// Encrypt to the public keys in this file; can be repeated
    #[arg(long, value_name = "PATH")]
    recipients_file: Vec<String>,
    /// Secret with which writers recognize the cluster in encrypted backups; restores do not need it
    /// (default: ~/.local/state/kvorum/digest-key, created on first use)
    #[arg(long, value_name = "PATH")]
    digest_key_file: Option<String>,
    /// Plaintext: store plaintext although the previous backup is encrypted
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = RISKS)]
    accept: Vec<String>,
}

impl EncryptionOptions {
    /// Returns the store with the keys for writing, and a warning about them.
    fn apply(
        &self,
        store: &StoreOptions,
        stores_data: bool,
    ) -> Result<(StoreConfig, Option<String>), TransferError> {
        // An unset shell variable must not turn encryption off, or drop a recipient.
        if self.encrypt_to.iter().any(String::is_empty) {
            return Err(invalid("--encrypt-to is empty; set an age public key, or remove the flag"));
        }
        let config = store.config()?;
        let digest_key_file = self.digest_key_file.as_deref().map(Path::new);
        let mut recipients = self.encrypt_to.clone();
        for path in &self.recipients_file {
            recipients.extend(Keys::read_recipients(path)?);
        }
        let (keys, mut warning) = Keys::for_writing(&recipients, digest_key_file)?;
        let key_flag = digest_key_file
            .map(|_| "digest-key-file")
            .or(store.identity_file.first().map(|_| "identity-file"));
        if stores_data && !keys.encrypts() && warning.is_none() {
            warning = key_flag.map(|flag| {
                format!("--{flag} does not encrypt, so this command stores plaintext; add --encrypt-to")
            });
        }
        Ok((StoreConfig { keys, ..config }, warning))
    }
}

#[derive(clap::Args)]
struct FormatOptions {
    /// auto stores a packed backup from feature level 5; etcd stores a snapshot that `zstd -d` unpacks (default: auto)
    #[arg(long)]
    format: Option<String>,
}

impl FormatOptions {
    fn read(&self) -> Result<Format, TransferError> {
        match self.format.clone().or_else(variables::format).as_deref() {
            None | Some("auto") => Ok(Format::Auto),
            Some("etcd") => Ok(Format::Etcd),
            Some(other) => Err(invalid(format!("--format is {other:?}; use auto or etcd"))),
        }
    }
}

#[derive(clap::Args)]
#[command(next_help_heading = "Backup")]
struct SaveOptions {
    /// Name of the backup (default: the time and a random suffix)
    #[arg(long)]
    name: Option<String>,
    /// Schedule that owns the backup. A backup without one is never pruned
    #[arg(long)]
    schedule: Option<String>,
    #[command(flatten)]
    format: FormatOptions,
    #[command(flatten)]
    retention: RetentionOptions,
    #[command(flatten)]
    encryption: EncryptionOptions,
    /// Request ID. Repeating a save with the same name and ID returns the first result
    #[arg(long, help_heading = OTHER)]
    id: Option<String>,
    /// Verify and return the existing backup of this --name, and take none
    #[arg(long, help_heading = OTHER)]
    adopt: bool,
    /// Record that another cluster's history is expected in the store. Restores pass over it, and retention keeps it
    #[arg(long, value_name = "HISTORY", value_delimiter = ',', help_heading = OTHER)]
    acknowledge: Vec<String>,
}

impl SaveOptions {
    fn request(&self, store: &StoreOptions) -> Result<kvorum_backup::SaveOptions, TransferError> {
        if self.adopt && self.name.is_none() {
            return Err(invalid("--adopt needs the --name of an existing backup"));
        }
        let is_id =
            |id: &&String| id.len() == 16 && id.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        if let Some(id) = self.acknowledge.iter().find(|id| !is_id(id)) {
            return Err(invalid(format!(
                "--acknowledge is {id:?}; use a history's 16 hexadecimal digits, as `kvorumctl backup list` shows them"
            )));
        }
        Ok(kvorum_backup::SaveOptions {
            retention: self.retention.read(&self.schedule)?,
            name: name("name", &self.name)?,
            schedule: name("schedule", &self.schedule)?,
            request_id: name("id", &self.id)?,
            adopt: self.adopt,
            format: self.format.read()?,
            for_auth_change: false,
            first_base_of: None,
            place: variables::writer_place(),
            acknowledged: variables::acknowledged().into_iter().chain(self.acknowledge.clone()).collect(),
            answer: variables::answer(),
            accepted: accept::read(&self.encryption.accept, &[Risk::Plaintext])?,
            warn: Some(warn),
            scratch_dir: store.scratch_dir(),
        })
    }
}

pub(super) fn save_command() -> Command {
    online_with("save --store=<STORE>", "Uploads and verifies a backup", save).details(
        "If the backup is stored but needs your attention, the exit status is 10 for a suspect backup, 11 for a cluster \
         whose role is undeclared, and 12 for a failed retention. With --result-file, it is 0.",
    )
}

async fn save(session: Session, options: SaveOptions) -> Result<(), Failure> {
    let mut problem = None;
    run(session, 0, output::saved, async |session| {
        let (client, store) = read_cluster_and_store(session)?;
        let mut request = options.request(&store)?;
        let ambiguity = options.retention.check_unit().err();
        if ambiguity.is_some() {
            request.retention = None;
        }
        let (store, warning) = options.encryption.apply(&store, !options.adopt)?;
        warn(warning.as_slice());
        let store = if request.adopt { store.open()? } else { store.create()? };
        warn(store.describe_creation().as_slice());
        // An adoption reads only the store, and its cluster may not exist yet.
        if !request.adopt {
            wait_for_cluster(session).await;
        }
        let mut saved = kvorum_backup::save(&client, &store, request, &progress()).await?;
        saved.result.prune_error = ambiguity.or(saved.result.prune_error);
        warn(&saved.warnings);
        output::warn_of_roles(
            saved.result.unrelated.iter().flat_map(|report| &report.open_role),
            &session.flags,
        );
        // The operator reads the result, and takes any other exit status for a backup that is missing.
        if result_file(session).is_empty() && !options.adopt {
            problem = find_problem(&saved.result);
        }
        Ok(saved)
    })
    .await?;
    problem.map_or(Ok(()), Err)
}

/// Returns why a job must not count a stored backup as a success.
fn find_problem(result: &SaveResult) -> Option<Failure> {
    let (exit, cause) = match (&result.backup.suspect, result.undeclared(), &result.prune_error) {
        (Some(_), ..) => {
            (Exit::Suspect, "it is suspect, so a restore does not choose it; see the warning above")
        }
        (_, Some(_), _) => (Exit::Undeclared, "the cluster's role is undeclared; follow the warning above"),
        (.., Some(_)) => (Exit::NotPruned, "the retention has failed; fix the cause above"),
        (None, None, None) => return None,
    };
    Some(Failure::new(exit, format!("backup {} is stored, but {cause}", result.backup.name)))
}

#[derive(clap::Args)]
#[command(next_help_heading = "Archive")]
struct ArchiveOptions {
    /// Schedule that owns the archive and its base backups
    #[arg(long)]
    schedule: Option<String>,
    /// Time between uploads, from 100ms to 1h
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    flush_interval: Duration,
    #[command(flatten)]
    format: FormatOptions,
    #[command(flatten)]
    encryption: EncryptionOptions,
    /// IP address and port on which to serve /status
    #[arg(long, default_value = "", help_heading = OTHER)]
    status_listen: String,
}

pub(super) fn archive_command() -> Command {
    online_with(
        "archive --store=<STORE> --schedule=<NAME>",
        "Archives changes continuously for point-in-time recovery",
        archive,
    )
}

/// A signal is the normal way to end this command.
async fn archive(mut session: Session, options: ArchiveOptions) -> Result<(), Failure> {
    let mut interrupt = Interrupt::catch()?;
    let work = async {
        let (client, store) = read_cluster_and_store(&mut session)?;
        check_args(&session, 0)?;
        let monitor = Monitor::new(output::log_archive_event);
        let (config, warning) = options.encryption.apply(&store, true)?;
        warning.iter().for_each(|warning| output::log_archive_event(ArchiveEvent::Warning(warning)));
        let encrypted = config.keys.encrypts();
        let archiver = Archiver {
            client,
            schedule: required_schedule(&options.schedule)?,
            flush_interval: check_flush_interval(options.flush_interval)?,
            format: options.format.read()?,
            accepted: accept::read(&options.encryption.accept, &[Risk::Plaintext])?,
            place: variables::writer_place(),
            store: config.create()?,
            scratch_dir: store.scratch_dir(),
            monitor: monitor.clone(),
        };
        archiver
            .store
            .describe_creation()
            .iter()
            .for_each(|note| output::log_archive_event(ArchiveEvent::Warning(note)));
        let status = move || output::Archiving { status: monitor.status(), encrypted };
        transfer::serve_status(&options.status_listen, status.clone()).await?;
        archiver.run(interrupt.wait()).await?;
        Ok(status())
    };
    let result = work.await;
    transfer::report(&result_file(&session), result).map(drop)
}

fn check_flush_interval(interval: Duration) -> Result<Duration, TransferError> {
    if !(Duration::from_millis(100)..=Duration::from_hours(1)).contains(&interval) {
        return Err(out_of_range("flush-interval", GoDuration::from(interval), "100ms to 1h"));
    }
    Ok(interval)
}
