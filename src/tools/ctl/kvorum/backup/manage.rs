//! `backup prune`, `delete`, `delete-history`, `require-encryption` and `declare`, which maintain a store.

use kvorum_core::transfer::Risk;

use super::options::{RISKS, RetentionOptions, RoleOptions, backup_name, check_history, invalid, name_arg};
use super::output;
use super::run::{read_store, run};
use crate::base::command::{Command, online_with};
use crate::base::fail::Failure;
use crate::base::session::Session;
use crate::base::stderr::warn;
use crate::kvorum::accept;

const DELETION: &str = "Deletion";

pub(super) fn commands() -> [Command; 5] {
    let commands = [
        online_with("prune --store=<STORE> --schedule=<NAME> <--keep-last=<INT>|--keep-within=<DURATION>>", "Deletes a schedule's old backups and archive segments", prune),
        online_with("delete <NAME> --store=<STORE>", "Deletes one backup", delete).details(
            "Refuses if an archive needs the backup as its base, or if it is the newest or the last restorable \
             point of its history. It first downloads and checks the backups that take over. With --force, NAME can \
             also be the ID of an archive chain, or the path of an object that the store withholds.",
        ),
        online_with("delete-history <ID> --store=<STORE>", "Deletes all backups and archive segments of a history", delete_history),
        online_with("require-encryption --store=<STORE>", "Makes save and archive refuse to store plaintext", require_encryption),
        online_with("declare <ID> --store=<STORE> <--replace|--copy>", "Declares whether a history is production or a copy", declare),
    ];
    commands.map(Command::exact)
}

#[derive(clap::Args)]
#[command(next_help_heading = DELETION)]
struct PruneOptions {
    /// Schedule to prune
    #[arg(long)]
    schedule: Option<String>,
    /// Only show what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// History to prune (default: the one that the schedule wrote last)
    #[arg(long)]
    history: Option<String>,
    #[command(flatten)]
    retention: RetentionOptions,
}

async fn prune(session: Session, options: PruneOptions) -> Result<(), Failure> {
    run(session, 0, output::pruned, async |session| {
        let store = read_store(session)?;
        let retention = options.retention.read(&options.schedule)?;
        let retention = retention.ok_or_else(|| invalid("set --keep-last, --keep-within or both"))?;
        options.retention.check_unit()?;
        let request = kvorum_backup::PruneOptions {
            retention,
            history: check_history(&options.history)?,
            dry_run: options.dry_run,
            scratch_dir: store.scratch_dir(),
        };
        let pruned = kvorum_backup::prune(&store.config()?.open()?, &request).await?;
        output::warn_of_roles(&pruned.unrelated.open_role, &session.flags);
        Ok(output::Pruned::new(pruned, options.dry_run))
    })
    .await
}

#[derive(clap::Args)]
#[command(next_help_heading = DELETION)]
struct DeleteOptions {
    /// Only show what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// Delete it even if recoverable points are lost
    #[arg(long)]
    force: bool,
    /// Same as the argument NAME
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
}

async fn delete(
    session: Session,
    DeleteOptions { dry_run, force, backup }: DeleteOptions,
) -> Result<(), Failure> {
    run(session, 1, output::pruned, async |session| {
        let store = read_store(session)?;
        let name = backup_name(session, &backup)?.filter(|name| !name.is_empty());
        let name =
            &name.ok_or_else(|| invalid("name the backup; `kvorumctl backup list` shows the names"))?;
        let request =
            kvorum_backup::DeleteOptions { name, force, dry_run, scratch_dir: &store.scratch_dir() };
        let (pruned, losses) = kvorum_backup::delete_backup(&store.config()?.open()?, &request).await?;
        Ok(output::Pruned { losses, ..output::Pruned::new(pruned, dry_run) })
    })
    .await
}

#[derive(clap::Args)]
#[command(next_help_heading = DELETION)]
struct DeleteHistoryOptions {
    /// Only show what would be deleted
    #[arg(long)]
    dry_run: bool,
    /// OnlyHistory: leave the store without a backup. ActiveHistory: delete a history that is still being written, or that a restore would take
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = RISKS)]
    accept: Vec<String>,
}

async fn delete_history(session: Session, options: DeleteHistoryOptions) -> Result<(), Failure> {
    run(session, 1, output::pruned, async |session| {
        let store = read_store(session)?;
        let id = name_arg(session).filter(|id| !id.is_empty());
        let id = id.ok_or_else(|| invalid("name the history; `kvorumctl backup list` shows the IDs"))?;
        let scratch = store.scratch_dir();
        let store = store.config()?.open()?;
        let accepted = accept::read(&options.accept, &[Risk::OnlyHistory, Risk::ActiveHistory])?;
        let pruned = kvorum_backup::delete_history(&store, &id, &accepted, options.dry_run, &scratch).await?;
        Ok(output::Pruned::new(pruned, options.dry_run))
    })
    .await
}

#[derive(clap::Args)]
struct PolicyOptions {
    /// Allow plaintext again
    #[arg(long, help_heading = "Policy")]
    off: bool,
}

async fn require_encryption(session: Session, options: PolicyOptions) -> Result<(), Failure> {
    run(session, 0, output::policy, async |session| {
        let config = read_store(session)?.config()?;
        let store = if options.off { config.open()? } else { config.create()? };
        warn(store.describe_creation().as_slice());
        kvorum_backup::require_encryption(&store, !options.off).await
    })
    .await
}

async fn declare(session: Session, role: RoleOptions) -> Result<(), Failure> {
    run(session, 1, output::declared, async |session| {
        let store = read_store(session)?;
        let id = name_arg(session)
            .ok_or_else(|| invalid("name the history; `kvorumctl backup list` shows the IDs"))?;
        let role = role.read()?.ok_or_else(|| invalid("set --replace or --copy"))?;
        kvorum_backup::declare(&store.config()?.open()?, &id, role, &store.scratch_dir()).await
    })
    .await
}
