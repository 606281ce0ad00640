//! `backup drill`: restores into a throwaway member, and compares that with the cluster.

use std::path::PathBuf;
use std::time::Duration;

use kvorum_backup::{DrillOptions, Freshness};
use kvorum_core::transfer::TransferError;

use super::options::{SELECTION, invalid, name, out_of_range};
use super::output::{self, progress};
use super::run::{read_cluster_and_store, run, wait_for_cluster};
use crate::base::command::{Command, online_with};
use crate::base::fail::Failure;
use crate::base::flags::parse_duration;
use crate::base::options::{OTHER, Setting, Tracked, non_empty};
use crate::base::session::Session;
use crate::base::stderr::warn;

#[derive(clap::Args)]
#[command(next_help_heading = "Checks")]
struct Options {
    /// Consider only the backups and archive of this schedule
    #[arg(long, help_heading = SELECTION)]
    schedule: Option<String>,
    /// Without an archive: accept a latest point of up to this age, such as 26h
    #[arg(long, value_parser = parse_duration)]
    max_age: Option<Duration>,
    /// Without an archive: accept a latest point with at least this revision
    #[arg(long)]
    min_revision: Option<i64>,
    /// How long the archive may take to reach the cluster's current revision
    #[arg(long, default_value = "1m", value_parser = Tracked(parse_duration))]
    archive_wait: Setting<Duration>,
    /// Read only the archive segments that the latest point needs
    #[arg(long)]
    skip_archive_check: bool,
    /// The kvorum program (default: the one beside this program, or in $PATH)
    #[arg(long, value_name = "PATH", help_heading = OTHER)]
    server_binary: Option<String>,
}

pub(super) fn command() -> Command {
    online_with(
        "drill --store=<STORE>",
        "Restores into a throwaway member and compares it with the cluster",
        drill,
    )
}

async fn drill(session: Session, options: Options) -> Result<(), Failure> {
    run(session, 0, output::drilled, async |session| {
        let (client, store) = read_cluster_and_store(session)?;
        wait_for_cluster(session).await;
        let request = DrillOptions {
            freshness: freshness(&options)?,
            store: store.config()?,
            schedule: name("schedule", &options.schedule)?,
            check_archive: !options.skip_archive_check,
            server_binary: server_binary(non_empty(&options.server_binary))?,
            scratch_dir: store.scratch_dir(),
        };
        let drilled = kvorum_backup::drill(&client, &request, &progress()).await?;
        warn(&drilled.warnings);
        output::warn_of_question(drilled.result.question.as_deref());
        Ok(drilled)
    })
    .await
}

fn freshness(options: &Options) -> Result<Freshness, TransferError> {
    match (options.max_age, options.min_revision) {
        (None, None) => Ok(Freshness::Current(options.archive_wait.value)),
        (Some(Duration::ZERO), _) => Err(invalid("--max-age must be positive, such as 26h")),
        (_, Some(revision @ ..=0)) => Err(out_of_range("min-revision", revision, "1 or more")),
        _ if options.archive_wait.given.is_some() => Err(invalid(
            "--archive-wait is for an archive, and --max-age and --min-revision are not; remove one",
        )),
        (max_age, min_revision) => Ok(Freshness::Behind { max_age, min_revision }),
    }
}

/// Returns an absolute path, because the member has another working directory and no `PATH`.
fn server_binary(given: Option<&str>) -> Result<PathBuf, TransferError> {
    let found = match given {
        Some(path) => Some(PathBuf::from(path)),
        None => {
            let beside = std::env::current_exe().ok().map(|own| own.with_file_name("kvorum"));
            let path = std::env::var_os("PATH").unwrap_or_default();
            let in_path = std::env::split_paths(&path).filter(|directory| directory.is_absolute());
            beside
                .into_iter()
                .chain(in_path.map(|directory| directory.join("kvorum")))
                .find(|file| file.is_file())
        }
    };
    let found = found.ok_or_else(|| invalid("cannot find the kvorum program; set --server-binary"))?;
    found.canonicalize().map_err(|error| {
        invalid(format!("--server-binary={}: {error}; name the kvorum program", found.display()))
    })
}
