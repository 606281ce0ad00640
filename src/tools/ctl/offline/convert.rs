//! `convert`: checks an etcd member before its conversion in place, and returns a converted one to etcd's files.

use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use kvorum_bootstrap::ConversionVerdict;

use crate::base::command::{Command, command_with, group, online_with};
use crate::base::fail::Failure;
use crate::base::options::{non_empty, scratch_dir};
use crate::base::print::Format;
use crate::base::session::Session;
use crate::base::stdout::print;

pub(crate) fn command() -> Command {
    let check = online_with("check --data-dir=<PATH>", "Checks whether a running etcd member can be converted", check)
        .details(
            "Run it as root on each member's host, with the endpoints of all members. It changes nothing, and exits with 1 \
             if a check has failed or its result is unknown. -w json prints JSON.",
        );
    let undo = command_with(
        "undo --data-dir=<PATH>",
        "Moves etcd's original files back into a stopped member's directory",
        undo,
    )
    .details(
        "Fails if the cluster has changed since the conversion. Check all members with --dry-run first.",
    );
    group("convert", "Manages the in-place conversion from etcd", [check, undo.exact()])
}

#[derive(clap::Args)]
struct CheckOptions {
    /// etcd's --data-dir
    #[arg(long, value_name = "PATH")]
    data_dir: Option<String>,
    /// etcd's --wal-dir, if it has one
    #[arg(long, value_name = "PATH")]
    wal_dir: Option<String>,
    /// Directory for a temporary snapshot; the default is $TMPDIR or /tmp
    #[arg(long, value_name = "PATH")]
    scratch_dir: Option<String>,
}

async fn check(mut session: Session, options: CheckOptions) -> Result<(), Failure> {
    let (Some(directory), []) = (non_empty(&options.data_dir).map(Path::new), session.args()) else {
        return Err(Failure::bad_args("convert check takes --data-dir=DIR and no arguments"));
    };
    let wal_dir = non_empty(&options.wal_dir).map(Path::new);
    let (client, printer) = session.open()?;
    // The file has no name, so an interrupted check leaves no copy of the data behind.
    let scratch_dir = scratch_dir(&options.scratch_dir);
    let file = tempfile::tempfile_in(&scratch_dir).map_err(|error| {
        Failure::failed(format!("cannot create a file in {scratch_dir:?}: {error}; set --scratch-dir"))
    })?;
    let scratch = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    let (checks, advice) = kvorum_bootstrap::check_conversion(&client, directory, wal_dir, &scratch).await;
    if printer.format == Format::Json {
        let checks: serde_json::Map<_, _> =
            checks.iter().map(|(name, verdict)| (name.to_string(), serde_json::json!(verdict))).collect();
        print(format!("{}\n", serde_json::json!({ "checks": checks })))?;
    } else {
        for (name, verdict) in &checks {
            let (result, message) = match verdict {
                ConversionVerdict::Passed(message) => ("passed", message),
                ConversionVerdict::Failed(message) => ("FAILED", message),
                ConversionVerdict::Unknown(message) => ("UNKNOWN", message),
            };
            print(format!("{result:<8} {name:<10} {message}\n"))?;
        }
        print(
            "Not checked: the other members' files and flags, the clients' certificates, and how etcd will stop.\n",
        )?;
    }
    let open = checks.iter().filter(|(_, verdict)| !matches!(verdict, ConversionVerdict::Passed(_)));
    match open.map(|(name, _)| *name).collect::<Vec<_>>().join(", ") {
        names if names.is_empty() => Ok(()),
        names => Err(Failure::failed(format!("{advice}. These checks did not pass: {names}"))),
    }
}

#[derive(clap::Args)]
struct UndoOptions {
    /// The server's --data-dir
    #[arg(long, value_name = "PATH")]
    data_dir: Option<String>,
    /// The server's --wal-dir, if it has one
    #[arg(long, value_name = "PATH")]
    wal_dir: Option<String>,
    /// Only check that no write would be lost
    #[arg(long)]
    dry_run: bool,
}

fn undo(session: Session, UndoOptions { data_dir, wal_dir, dry_run }: UndoOptions) -> Result<(), Failure> {
    let (Some(directory), []) = (non_empty(&data_dir), session.args()) else {
        return Err(Failure::bad_args("convert undo takes --data-dir=DIR and no arguments"));
    };
    let wal_dir = non_empty(&wal_dir).map(Path::new);
    kvorum_bootstrap::undo_conversion(Path::new(directory), wal_dir, dry_run).map_err(Failure::failed)?;
    print(match dry_run {
        true => format!("{directory} has no writes since the conversion and can return to etcd\n"),
        false => format!(
            "{directory} holds etcd's original files again\n\
             etcd resumes at its old Raft term. Once it runs, restart clients that reject a lower term, such as Patroni\n"
        ),
    })
}
