//! `backup list`, `verify` and `fetch`, which only read a store.

use kvorum_core::transfer::Risk;

use super::options::{PointOptions, RESTORE_RISKS, RISKS, SELECTION, Scope, backup_name, invalid, required};
use super::output::{self, progress};
use super::run::{read_store, run};
use crate::base::command::{Command, online_with};
use crate::base::fail::Failure;
use crate::base::session::Session;
use crate::base::stderr::{say, warn};
use crate::kvorum::accept;

pub(super) fn commands() -> [Command; 3] {
    [
        online_with("list --store=<STORE>", "Lists the backups, recoverable windows and histories", list),
        online_with("verify [NAME] --store=<STORE>", "Checks all data that a restore would read", verify),
        online_with(
            "fetch [NAME] <--store=<STORE>|--snapshot=<PATH>> --output=<PATH>",
            "Downloads a backup as an etcd snapshot (default: the newest)",
            fetch,
        ),
    ]
}

async fn list(session: Session, scope: Scope) -> Result<(), Failure> {
    run(session, 0, output::listing, async |session| {
        let store = read_store(session)?;
        let selection = scope.select(None)?;
        let listing = kvorum_backup::list(&store.config()?.open()?, &selection, &store.scratch_dir()).await?;
        let own_roles = listing.histories.iter().filter_map(|history| {
            history.open_role.as_ref().filter(|role| role.history == history.summary.id)
        });
        output::warn_of_roles(own_roles, &session.flags);
        Ok(listing)
    })
    .await
}

#[derive(clap::Args)]
struct VerifyOptions {
    #[command(flatten)]
    point: PointOptions,
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help = RESTORE_RISKS, help_heading = RISKS)]
    accept: Vec<String>,
}

async fn verify(session: Session, options: VerifyOptions) -> Result<(), Failure> {
    run(session, 1, output::verified, async |session| {
        let store = read_store(session)?;
        let selection = options.point.select(session)?;
        let scratch = store.scratch_dir();
        let store = store.config()?.open()?;
        let accepted = accept::read(&options.accept, &Risk::OF_RESTORE)?;
        let verified = kvorum_backup::verify(&store, &selection, &accepted, &scratch, &progress()).await?;
        warn(&verified.warnings);
        output::warn_of_question(verified.question.as_deref());
        verified.access.iter().for_each(|note| say(&output::access(note)));
        Ok(verified)
    })
    .await
}

#[derive(clap::Args)]
struct FetchOptions {
    /// File to write
    #[arg(long, value_name = "PATH", help_heading = "Output")]
    output: Option<String>,
    /// Same as the argument NAME
    #[arg(long, value_name = "NAME", help_heading = SELECTION)]
    backup: Option<String>,
    /// File with a backup's object that was copied out of its store, such as NAME.kvb.zst
    #[arg(long, value_name = "PATH", help_heading = SELECTION)]
    snapshot: Option<String>,
    #[command(flatten)]
    scope: Scope,
    /// OldAccess: write a snapshot whose users and roles have changed since. WithheldObjects: skip denied or cold
    /// objects
    #[arg(long, value_name = "NAMES", value_delimiter = ',', help_heading = RISKS)]
    accept: Vec<String>,
}

async fn fetch(session: Session, options: FetchOptions) -> Result<(), Failure> {
    run(session, 1, output::fetched, async |session| {
        let store = read_store(session)?;
        let selection = options.scope.select(backup_name(session, &options.backup)?)?;
        let path = required("output", &options.output)?;
        if options.snapshot.is_some() {
            if selection.backup.is_some() || selection.history.is_some() {
                return Err(invalid(
                    "--snapshot names the file to fetch; remove the backup's name and --history",
                ));
            }
            let file = required("snapshot", &options.snapshot)?;
            return kvorum_backup::fetch_file(file, &store.identities()?, path.as_ref(), &progress()).await;
        }
        let store = store.config()?.open()?;
        let accepted = accept::read(&options.accept, &[Risk::OldAccess, Risk::WithheldObjects])?;
        let (backup, warning) =
            kvorum_backup::fetch(&store, &selection, &accepted, path.as_ref(), &progress()).await?;
        warn(warning.as_slice());
        Ok(backup)
    })
    .await
}
